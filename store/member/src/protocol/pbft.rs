//! Serves PBFT.
//!
//! A member needs its own secret key and the public keys of all members, as `synod keygen` writes
//! them. Both files are read once at the start. A file that is missing, malformed or of another
//! cluster is refused, as is a secret key that other users can read.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use synod_core::NodeId;
use synod_front::contract::{Cell, Offer};
use synod_front::flag_values::ConfigError;
use synod_protocols::pbft::{Digest, Keys, Options, Pbft, Subject};
use synod_proxy::keys::{read_public, read_secret};
use synod_proxy::testimony::signer::Signing;

use super::{Chosen, OptionSources, Served, Sizes};
use crate::flag::Flag;

impl Served for Pbft {
    const FLAGS: &'static [Flag] = &[
        Flag::honoured(
            "pbft-key",
            "",
            "This member's secret key [<data-dir>/pbft.key]; see `synod keygen`",
        ),
        Flag::honoured(
            "pbft-peers-keys",
            "",
            "The public keys of all members [<data-dir>/pbft.keys]",
        ),
    ];
    const SIZES: Sizes = Sizes {
        usual: 4,
        possible: |members| members >= 4,
        rule: "four or more: tolerating f Byzantine members takes 3f + 1",
    };

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let path = |flag: &str, usual: &str| match from.flags.text(flag) {
            "" => from.data_dir.join(usual),
            given => PathBuf::from(given),
        };
        let secret = read_secret(&path("pbft-key", "pbft.key"))?;
        let file = path("pbft-peers-keys", "pbft.keys");
        let by_name = read_public(&file)?;
        let mut public: BTreeMap<NodeId, [u8; 32]> = BTreeMap::new();
        for (id, name, _) in from.founding {
            let Some(key) = by_name.get(name) else {
                return Err(ConfigError::new(format!(
                    "{}: no key for member {name}; every member of --initial-cluster needs a line \
                     NAME KEY",
                    file.display()
                )));
            };
            public.insert(*id, *key);
        }
        if let Some(stranger) = by_name
            .keys()
            .find(|name| !from.founding.iter().any(|(_, founder, _)| founder == *name))
        {
            return Err(ConfigError::new(format!(
                "{}: {stranger} is not a member of --initial-cluster",
                file.display()
            )));
        }
        let keys = Keys::new(from.cluster, from.me, secret, &public).map_err(|wrong| {
            ConfigError::new(format!(
                "--pbft-key and --pbft-peers-keys={}: {wrong}",
                file.display()
            ))
        })?;
        keys.cover(from.founders.voters.iter().copied()).map_err(|wrong| {
            ConfigError::new(format!("--pbft-peers-keys={}: {wrong}", file.display()))
        })?;
        let options = Options {
            view_timeout: from.election_timeout * 2,
            heartbeat: from.heartbeat * 2,
            // `--snapshot-count` counts commands, but the protocol counts batches. The conversion
            // assumes full batches, of 1024 commands.
            snapshot_every: from.snapshot_commands.div_ceil(1024),
            snapshot_bytes: from.snapshot_bytes.unwrap_or(Options::default().snapshot_bytes),
            keys,
            ..Options::default()
        };
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn signing(options: &Options) -> Option<Signing> {
        let keys = options.keys.clone();
        Some(Arc::new(move |what| keys.sign(Subject::Reply, Digest(what)).0))
    }

    fn offer(_: &Chosen) -> Offer {
        Offer {
            reconfigure: Cell::No(
                "pbft does not support membership changes: every member must hold every other \
                 member's key from the start",
            ),
            transfer: Cell::Noted("only to the next member in the fixed order of primaries"),
            ..Offer::EVERYTHING
        }
    }
}
