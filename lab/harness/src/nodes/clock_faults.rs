//! The fault `clock`: decides when each server's wall clock is wrong, and records whether the fault
//! has had an effect.

use std::time::Duration;

use anyhow::Context;

use super::clocks::find_bypass;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::schedule::FaultKind;

/// An offset is a power of two between these, in seconds.
const OFFSET_EXPONENTS: (u64, u64) = (2, 8);

impl ProgramRun<'_> {
    /// Gives each clock the offset that the present faults demand, and notes which faults a server
    /// has seen.
    pub(super) fn update_clocks(&mut self, now: Duration) -> Step {
        let Some(clocks) = &mut self.clocks else { return Ok(()) };
        let readers = clocks.take_readers();
        for (node, server) in self.servers.iter().enumerate() {
            let mut offset = 0;
            if let Some(number) = self.nemesis.holding(FaultKind::Clock, node) {
                let fault = &mut self.nemesis.started[number];
                let seconds =
                    1 << fault.rng.clone().between(OFFSET_EXPONENTS.0, OFFSET_EXPONENTS.1);
                // One fault tries both directions: the clock is ahead in its first half, and behind
                // in the second.
                let middle = (fault.report.from + fault.report.to) / 2;
                offset = if now < middle { seconds } else { -seconds };
                let has_read = clocks.offsets[node] != 0 && readers.contains(&node);
                if has_read
                    && fault.report.effect.is_none()
                    && server.pid().is_some_and(|pid| find_bypass(pid).is_none())
                {
                    fault.report.effect =
                        Some(format!("the server read a clock that was off by {seconds} s"));
                }
            }
            if offset != clocks.offsets[node] {
                clocks.set(node, offset).context("cannot set a node's clock")?;
                self.events.mark(
                    Kind::Fault,
                    Some(node),
                    now,
                    &format!("its wall clock is off by {offset:+} s"),
                );
            }
        }
        Ok(())
    }

    /// Records why a `clock` fault that ends now has had no effect, if it has had none.
    pub(super) fn explain_clock_fault(&mut self, number: usize) {
        let fault = &self.nemesis.started[number];
        if fault.report.effect.is_some() {
            return;
        }
        let Some(&node) = fault.targets.first() else { return };
        let reason = match self.servers[node].pid() {
            Some(pid) => find_bypass(pid)
                .unwrap_or_else(|| "the server did not ask the C library for the time".into()),
            None => "the server was down".to_owned(),
        };
        let text = format!("the clock skew did not reach {}: {reason}", self.nodes[node].name);
        self.nemesis.misses.push((FaultKind::Clock, text));
    }
}
