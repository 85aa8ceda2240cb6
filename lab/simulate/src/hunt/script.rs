//! Scripts that control every message: the protocols' golden traces, and those in `scripts/`, which
//! only mutants need.

use std::panic::catch_unwind;

use synod_sim::mutants::{ActiveMutant, Mutant};
use synod_store_sim::store::StoreSubject;

use super::Evidence;
use crate::replay::replay;

/// A script with its recorded effects.
pub(super) struct Script {
    pub(super) protocol: &'static str,
    /// Its file, from the root of the repository.
    pub(super) path: &'static str,
    pub(super) text: &'static str,
}

impl Script {
    /// A link for the report, from a directory three levels below the repository's root.
    pub(super) fn link(&self) -> String {
        let name = self.path.rsplit('/').next().unwrap_or(self.path);
        format!("script [{name}](../../../{})", self.path)
    }

    /// Replays it without and with the mutant.
    pub(super) fn judge(&self, mutant: Mutant) -> anyhow::Result<Evidence> {
        let (path, protocol) = (self.path, self.protocol);
        let (effects, _) =
            replay(protocol, self.text).map_err(|error| anyhow::anyhow!("{path}:{error}"))?;
        anyhow::ensure!(
            effects == self.text,
            "the effects differ without the mutant; see `synod simulate script --protocol {protocol} {path}`"
        );
        let mutate = |line: &str| match line.trim_start_matches("quietly ").starts_with("cluster ")
            && mutant.part == protocol
        {
            true => format!("{line} mutant={}\n", mutant.name),
            false => format!("{line}\n"),
        };
        let text: String = self.text.lines().map(mutate).collect();
        let _active =
            ActiveMutant::<StoreSubject>::new((mutant.part != protocol).then_some(mutant.name));
        Ok(match catch_unwind(|| replay(protocol, &text)) {
            Ok(Ok((effects, _))) if effects == text => Evidence::SameTrace,
            Ok(Ok(_)) => Evidence::ChangedTrace,
            Ok(Err(error)) => match error.violated_property() {
                Some(property) => Evidence::Violation(property),
                // A refused command shows nothing about the mutant.
                None => anyhow::bail!("{path}:{error}"),
            },
            Err(_) => Evidence::Violation("no panic"),
        })
    }
}
