//! Serves causal broadcast.

use std::time::Duration;

use synod_front::contract::{Cell, Offer};
use synod_front::flag_values::ConfigError;
use synod_protocols::causal::{Causal, Options};

use super::{Chosen, OptionSources, Served};

impl Served for Causal {
    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let mut options = Options::timed(from.heartbeat.max(Duration::from_millis(1)));
        options.zero = from.zero;
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn offer(_: &Chosen) -> Offer {
        const NO_ORDER: &str =
            "writes have no total order, so a read cannot be up to date with all of them";
        Offer {
            writes: Cell::Noted(
                "acknowledged once this member has them on disk; of two concurrent writes, the \
                 same one wins on all members",
            ),
            linearizable: Cell::No(NO_ORDER),
            sequential: Cell::No(NO_ORDER),
            compares: Cell::No("the compared value may differ on another replica"),
            revisions: Cell::No("each member numbers revisions in its own delivery order"),
            leases: Cell::No(
                "there is no leader to expire a lease, and no total order for the expiry",
            ),
            reconfigure: Cell::Noted(
                "there are no learners: a new member is a full member at once, and catches up by \
                 itself",
            ),
            transfer: Cell::No("all members are equal; there is no leader"),
            alarms: Cell::Noted(
                "the list is empty: each member enforces its own quota, and alarms cannot be \
                 raised or disarmed",
            ),
            users: Cell::No(
                "writes have no total order, so members would disagree on which preceded the \
                 revocation of a permission",
            ),
            ..Offer::EVERYTHING
        }
    }
}
