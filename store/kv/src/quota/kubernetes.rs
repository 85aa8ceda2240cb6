//! The quotas that can stop a Kubernetes cluster once they are full.
//!
//! A quota refuses only puts, so that a client can always free space. But Kubernetes needs puts to
//! delete some objects, to keep its nodes alive, and to compact. The keys here are those of an API
//! server with the default `--etcd-prefix`.

use super::QuotaLimits;

/// Keys that Kubernetes must be able to write.
struct VitalKeys {
    prefix: &'static str,
    /// Whether Kubernetes must also create keys here. A limit on the number of keys never refuses
    /// an update.
    needs_new_keys: bool,
    /// What happens while the writes are refused.
    consequence: &'static str,
}

const VITAL_KEYS: [VitalKeys; 6] = [
    // The API server updates this key in a transaction before each compaction. It is outside
    // `--etcd-prefix`.
    VitalKeys {
        prefix: "compact_rev_key",
        needs_new_keys: true,
        consequence: "compaction stops, so no space is freed",
    },
    // Deleting a pod or a namespace starts with an update that sets its deletion timestamp.
    VitalKeys {
        prefix: "/registry/pods/",
        needs_new_keys: false,
        consequence: "pods cannot be deleted",
    },
    VitalKeys {
        prefix: "/registry/namespaces/",
        needs_new_keys: false,
        consequence: "namespaces cannot be deleted",
    },
    VitalKeys {
        prefix: "/registry/leases/",
        needs_new_keys: true,
        consequence: "node heartbeats and leader elections fail",
    },
    VitalKeys {
        prefix: "/registry/masterleases/",
        needs_new_keys: true,
        consequence: "API servers cannot register their addresses",
    },
    VitalKeys {
        prefix: "/registry/minions/",
        needs_new_keys: false,
        consequence: "nodes cannot report their status",
    },
];

impl VitalKeys {
    fn are_limited_by(&self, prefix: &[u8], limits: QuotaLimits) -> bool {
        let vital = self.prefix.as_bytes();
        let overlaps = vital.starts_with(prefix) || prefix.starts_with(vital);
        let limits_new_keys = self.needs_new_keys && limits.keys > 0;
        let can_refuse = limits.bytes > 0 || limits_new_keys;
        overlaps && can_refuse
    }
}

/// A warning for the operator who sets a quota, if the quota covers keys that Kubernetes must be
/// able to write.
#[must_use]
pub fn warning(prefix: &[u8], limits: QuotaLimits) -> Option<String> {
    let mut consequences = Vec::new();
    for keys in &VITAL_KEYS {
        if keys.are_limited_by(prefix, limits) {
            consequences.push(keys.consequence);
        }
    }
    if consequences.is_empty() {
        return None;
    }
    Some(format!(
        "this quota is unsafe if Kubernetes uses the cluster. Once it is full: {}. \
         Limit a narrower prefix instead, such as /registry/events/",
        consequences.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: QuotaLimits = QuotaLimits { bytes: 1, keys: 0 };
    const KEYS: QuotaLimits = QuotaLimits { bytes: 0, keys: 1 };

    /// A quota is unsafe if it contains vital keys or lies among them; its warning names only what
    /// it can break.
    #[test]
    fn quotas_on_vital_keys_get_a_warning() {
        let names = |prefix: &str, limits, words| {
            warning(prefix.as_bytes(), limits).unwrap().contains(words)
        };
        for prefix in ["", "/", "/reg", "/registry/", "/registry/pods", "/registry/pods/team/"] {
            assert!(names(prefix, BYTES, "pods cannot be deleted"), "{prefix}");
        }
        assert!(names("", BYTES, "compaction") && names("c", BYTES, "compaction"));
        assert!(!names("/", BYTES, "compaction"));
        assert!(names("/registry/", KEYS, "heartbeats") && !names("/registry/", KEYS, "pods"));
    }

    /// Events, other tenants, the number of pods, and the removal of a quota are safe.
    #[test]
    fn other_quotas_get_none() {
        assert_eq!(warning(b"/registry/events/", BYTES), None);
        assert_eq!(warning(b"/tenant/", BYTES), None);
        assert_eq!(warning(b"/registry/pods/", KEYS), None);
        assert_eq!(warning(b"", QuotaLimits::NONE), None);
    }
}
