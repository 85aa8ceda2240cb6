//! Serves the primary-backup protocol.

use std::time::Duration;

use synod_front::contract::{Cell, Offer};
use synod_front::flag_values::ConfigError;
use synod_protocols::backup::{AfterLoss, Options, PrimaryBackup, Replication};

use super::{Chosen, LEADER_PRIORITY, OptionSources, Served, Variant};
use crate::flag::Flag;

const REPLICATION: &[(&str, Replication)] =
    &[("sync", Replication::Sync), ("async", Replication::Async)];
const AFTER_LOSS: &[(&str, AfterLoss)] =
    &[("refuse", AfterLoss::Refuse), ("serve", AfterLoss::Serve)];

impl Served for PrimaryBackup {
    const FLAGS: &'static [Flag] = &[
        Flag::honoured(
            "replication",
            "sync",
            "When a write is acknowledged: sync, once every backup has it on disk; async, once the \
             primary has",
        ),
        Flag::honoured(
            "backup-timeout",
            "auto",
            "How long an unresponsive backup blocks writes (sync) before a view change removes it; \
             auto: the election timeout",
        ),
        Flag::honoured(
            "after-loss",
            "refuse",
            "Linearizable reads after a failover that may have lost writes (async): refuse or \
             serve",
        ),
        LEADER_PRIORITY,
    ];
    const VARIANTS: &'static [Variant] = &[
        Variant { name: "sync", flags: &[("replication", "sync")] },
        Variant { name: "async", flags: &[("replication", "async")] },
    ];

    fn check(flags: &Chosen) -> Result<(), ConfigError> {
        flags.word("replication", REPLICATION)?;
        flags.word("after-loss", AFTER_LOSS)?;
        backup_timeout(flags)?;
        super::leader_priority(flags).map(drop)
    }

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let flags = from.flags;
        let mut options = Options::timed(from.heartbeat, from.election_timeout);
        options.replication = flags.word("replication", REPLICATION)?;
        options.after_loss = flags.word("after-loss", AFTER_LOSS)?;
        if let Some(timeout) = backup_timeout(flags)? {
            options.backup_timeout = timeout;
        }
        from.memory.fit(&mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn offer(flags: &Chosen) -> Offer {
        if !matches!(flags.word("replication", REPLICATION), Ok(Replication::Async)) {
            return Offer::EVERYTHING;
        }
        const LOST: &str = "after a failover that may have lost acknowledged writes: refused, \
                            unless after-loss=serve";
        Offer {
            writes: Cell::Noted(
                "acknowledged once the primary has them on disk: a failover loses writes that no \
                 backup has received",
            ),
            linearizable: Cell::Noted(LOST),
            revisions: Cell::Noted("a failover may roll back revisions: watches are then canceled"),
            leases: Cell::Noted(
                "a failover may roll back grants and renewals that no backup has received",
            ),
            users: Cell::Noted("a failover may roll back the revocation of a permission"),
            ..Offer::EVERYTHING
        }
    }
}

/// The flag's value; `None` to derive it from the election timeout.
fn backup_timeout(flags: &Chosen) -> Result<Option<Duration>, ConfigError> {
    if flags.text("backup-timeout") == "auto" {
        Ok(None)
    } else {
        flags.span("backup-timeout").map(Some)
    }
}
