//! `--mutant=NAME`: serves with one rule left out, to show that `synod test --cluster` finds the
//! bug.
//!
//! The flag exists only with the cargo feature `mutants`. The log's mutants lose data only when the
//! power fails, so they need `synod test --server`.

use synod_core::{AnyOptions, ProtocolType};
use synod_kv::mutants::Mutant as StoreMutant;
use synod_replica::mutants::Mutant as ReplicaMutant;
use synod_wal::mutants::Mutant as LogMutant;

use crate::error::MemberError;
use crate::flag::Flag;

pub(crate) const FLAG: Flag = Flag::honoured(
    "mutant",
    "",
    "Disable this rule of the protocol, the log, the replica or the store; for tests only",
);

/// Activates a mutant: the protocol's through its options, the others on this thread, which runs
/// replica and store.
pub(crate) fn activate(
    protocol: &ProtocolType,
    name: &str,
    mut options: AnyOptions,
) -> Result<AnyOptions, MemberError> {
    if name.is_empty() {
        return Ok(options);
    }
    let of_store = StoreMutant::ALL.iter().copied().find(|mutant| mutant.name() == name);
    let of_replica = ReplicaMutant::ALL.iter().copied().find(|mutant| mutant.name() == name);
    let of_log = LogMutant::ALL.iter().copied().find(|mutant| mutant.name() == name);
    let is_outside_protocol = of_log.is_some() || of_store.is_some() || of_replica.is_some();
    let is_known = is_outside_protocol || protocol.set_option(&mut options, "mutant", name);
    if !is_known {
        let mut names: Vec<&str> = protocol.mutants().into_iter().map(|(name, _)| name).collect();
        names.extend(ReplicaMutant::ALL.iter().map(|mutant| mutant.name()));
        names.extend(StoreMutant::ALL.iter().map(|mutant| mutant.name()));
        names.extend(LogMutant::ALL.iter().map(|mutant| mutant.name()));
        return Err(MemberError::Options(format!(
            "--mutant={name}: expected {}",
            names.join(", ")
        )));
    }
    StoreMutant::activate(of_store);
    ReplicaMutant::activate(of_replica);
    LogMutant::activate(of_log);
    tracing::warn!(mutant = name, "running with a planted bug");
    Ok(options)
}
