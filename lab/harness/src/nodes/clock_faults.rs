//! The fault `clock`: decides when each server's wall clock is wrong, and records whether the fault
//! has had an effect. The *skew* is the size of the error. [`super::clocks`] shifts the clocks,
//! with a library that replaces the time functions of the C library.
//!
//! A shifted clock that the server never sees tests nothing. So a fault counts only if the node has
//! read the shifted clock, and none of the server's processes bypasses it. A Go program, for
//! example, *bypasses* the shift, because it does not ask the C library for the time.

use std::time::Duration;

use anyhow::Context;

use super::clocks::find_bypass;
use super::nemesis::StartedFault;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::schedule::FaultKind;

/// The lowest and the highest exponent of a skew, which is a power of two: 4 to 256 seconds. Powers
/// of two try timeouts and leases of very different lengths.
const SKEW_EXPONENTS: (u64, u64) = (2, 8);

/// The size of a fault's skew, in seconds. It is drawn from a copy of the fault's generator, so
/// that every call returns the same value.
fn skew_seconds(fault: &StartedFault) -> i64 {
    let (lowest, highest) = SKEW_EXPONENTS;
    1 << fault.rng.clone().between(lowest, highest)
}

/// The offset that a fault gives the clock now, in seconds. One fault tries both directions: the
/// clock is ahead in its first half, and behind in the second.
fn offset_seconds(fault: &StartedFault, now: Duration) -> i64 {
    let middle = (fault.report.from + fault.report.to) / 2;
    let skew = skew_seconds(fault);
    if now < middle { skew } else { -skew }
}

impl ProgramRun<'_> {
    /// Gives each clock the offset that the present faults demand, and notes which faults a server
    /// has seen.
    pub(super) fn update_clocks(&mut self, now: Duration) -> Step {
        // A run has `clocks` only if its schedule has a `clock` fault.
        let Some(clocks) = &mut self.clocks else { return Ok(()) };
        let nodes_that_read = clocks.take_nodes_that_read();
        for (node, server) in self.servers.iter().enumerate() {
            // Without an active fault the offset is 0, which also corrects the clock after a fault.
            let mut offset = 0;
            if let Some(fault_index) = self.nemesis.active_fault(FaultKind::Clock, node) {
                let fault = &mut self.nemesis.started[fault_index];
                offset = offset_seconds(fault, now);
                // The node has read its clock before this call. So it has seen the old offset,
                // which is still 0 if the fault has only just started.
                let has_read_skew = clocks.offsets[node] != 0 && nodes_that_read.contains(&node);
                // That read may come from a helper, such as the start script, while the server
                // itself bypasses the shift. The search for a bypass reads `/proc` and is slow, so
                // it comes last, and stops once the fault has an effect.
                if has_read_skew
                    && fault.report.effect.is_none()
                    && server.pid().is_some_and(|pid| find_bypass(pid).is_none())
                {
                    let seconds = skew_seconds(fault);
                    fault.report.effect =
                        Some(format!("the server read a clock that was off by {seconds} s"));
                }
            }
            if offset != clocks.offsets[node] {
                clocks.set(node, offset).context("cannot set a node's clock")?;
                let text = format!("its wall clock is off by {offset:+} s");
                self.events.mark(Kind::Fault, Some(node), now, &text);
            }
        }
        Ok(())
    }

    /// Records why a `clock` fault that ends now has had no effect, if it has had none.
    /// `fault_index` is the fault's position among the started ones.
    pub(super) fn explain_clock_fault(&mut self, fault_index: usize) {
        let fault = &self.nemesis.started[fault_index];
        if fault.report.effect.is_some() {
            return;
        }
        // No target has seen the skew, so the first one serves as the example. A fault has no
        // target if it waited in vain for an event, such as a new leader. The report says that
        // already.
        let Some(&node) = fault.targets.first() else { return };
        let reason = match self.servers[node].pid() {
            Some(pid) => find_bypass(pid)
                .unwrap_or_else(|| "the server did not ask the C library for the time".into()),
            None => "the server was down".to_owned(),
        };
        let text = format!("the clock skew did not reach {}: {reason}", self.nodes[node].name);
        // A miss becomes a warning, or makes the verdict unknown if no `clock` fault has worked.
        self.nemesis.misses.push((FaultKind::Clock, text));
    }
}
