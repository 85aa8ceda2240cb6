//! `--feature-gates NAME=true,...`: the names that later releases of etcd use for existing boolean
//! flags.

use synod_front::flag_values::ConfigError;

/// Each gate and its flag.
const GATES: &[(&str, &str)] = &[
    ("CompactHashCheck", "compact-hash-check-enabled"),
    ("InitialCorruptCheck", "initial-corrupt-check"),
    ("LeaseCheckpoint", "experimental-enable-lease-checkpoint"),
    ("LeaseCheckpointPersist", "experimental-enable-lease-checkpoint-persist"),
    ("SetMemberLocalAddr", "set-member-localaddr"),
    ("StopGRPCServiceOnDefrag", "experimental-stop-grpc-service-on-defrag"),
    ("TxnModeWriteWithSharedBuffer", "experimental-txn-mode-write-with-shared-buffer"),
];

/// Gates for internals of etcd that Synod does not have. They are accepted, with a warning if they
/// are turned on: all set the flag `experimental-inner-gates`, which has no other effect.
const INNER: &[&str] = &["AllAlpha", "AllBeta", "FastLeaseKeepAlive", "PriorityRequest"];

/// The flags that the value sets, each with its own value. The caller must check that the values
/// are booleans; a gate without `=` has an empty value.
///
/// # Errors
/// If a gate does not exist.
pub(super) fn switches(value: &str) -> Result<Vec<(&'static str, String)>, ConfigError> {
    let gates = value.split(',').map(str::trim).filter(|gate| !gate.is_empty());
    gates
        .map(|gate| {
            let (name, set) = gate.split_once('=').unwrap_or((gate, ""));
            let known = GATES.iter().find(|(known, _)| *known == name.trim());
            let names = || GATES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
            match known {
                Some((_, switch)) => Ok((*switch, set.trim().to_owned())),
                None if INNER.contains(&name.trim()) => {
                    Ok(("experimental-inner-gates", set.trim().to_owned()))
                }
                None => Err(ConfigError::new(format!(
                    "--feature-gates={value}: unknown gate {name}; known gates: {}",
                    names()
                ))),
            }
        })
        .collect()
}
