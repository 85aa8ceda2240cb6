//! The keys and values of one kind of object, computed from its number so that millions need no
//! memory.
//!
//! The values are a model of pods, not a recording. Fifty objects share 85 % of their bytes, 10 %
//! belong to the object, and 5 % change with each update.

use bytes::Bytes;
use synod_core::Rng;

/// Objects with the same template, as the pods of a deployment.
const GROUP: u64 = 50;
/// Objects in a namespace.
const NAMESPACE: u64 = 1000;
/// Places in a value where the template is interrupted.
const SECTIONS: usize = 5;

const FIELDS: &str = "apiVersion args capabilities command configMap containerID containerPort dnsPolicy emptyDir \
    enableServiceLinks env expirationSeconds failureThreshold fieldPath fieldRef generateName hostIP imageID \
    imagePullPolicy initialDelaySeconds key lastProbeTime limits matchExpressions metadata mountPath name nodeName \
    nodeSelector phase podIP preemptionPolicy priority projected qosClass requests restartPolicy runAsNonRoot \
    schedulerName startedAt status terminationGracePeriodSeconds tolerationSeconds type uid valueFrom volumes";

/// Generates the objects under one prefix.
pub(crate) struct Objects {
    prefix: String,
    bytes: usize,
    is_random: bool,
    fields: Vec<&'static str>,
    /// The group that was used last, and its template.
    group: Option<u64>,
    template: Vec<u8>,
}

impl Objects {
    pub(crate) fn new(prefix: String, bytes: usize, is_random: bool) -> Objects {
        let fields = FIELDS.split_whitespace().collect();
        Objects { prefix, bytes, is_random, fields, group: None, template: Vec::new() }
    }

    pub(crate) fn key(&self, id: u64) -> Bytes {
        format!("{}namespace-{:05}/object-{id:08}", self.prefix, id / NAMESPACE).into()
    }

    /// The value that replaces the one of this revision. Its length varies by a few bytes, as that
    /// of real objects does.
    pub(crate) fn value(&mut self, id: u64, revision: i64) -> Bytes {
        let seed = id << 8 ^ self.bytes as u64;
        let mut update = Rng::new(Rng::new(!seed).next_u64() ^ revision as u64);
        let mut out = Vec::with_capacity(self.bytes + 32);
        if self.is_random {
            while out.len() < self.bytes {
                out.extend_from_slice(&update.next_u64().to_le_bytes());
            }
            out.truncate(self.bytes);
            return out.into();
        }
        self.select(id / GROUP);
        let mut own = Rng::new(seed);
        for section in self.template.chunks(self.template.len().div_ceil(SECTIONS).max(1)) {
            put_hex(&mut out, self.bytes / 10 / SECTIONS, &mut own);
            out.extend_from_slice(section);
            let changed = self.bytes / 20 / SECTIONS + update.below(3) as usize;
            put_hex(&mut out, changed, &mut update);
        }
        out.into()
    }

    fn select(&mut self, group: u64) {
        if self.group.replace(group) == Some(group) {
            return;
        }
        let (length, mut rng) = (self.bytes * 85 / 100, Rng::new(group | 1 << 62));
        self.template.clear();
        while self.template.len() < length {
            for before in ["\"f:", "\":{\"", "\":\""] {
                self.template.extend_from_slice(before.as_bytes());
                let field = self.fields[rng.below(self.fields.len() as u64) as usize];
                self.template.extend_from_slice(field.as_bytes());
            }
            put_hex(&mut self.template, rng.below(12) as usize, &mut rng);
            self.template.extend_from_slice(b"\"},");
        }
        self.template.truncate(length);
    }
}

/// The end of the range of keys under a prefix that ends with a slash.
pub(crate) fn prefix_end(prefix: &str) -> Bytes {
    format!("{}0", &prefix[..prefix.len() - 1]).into()
}

fn put_hex(out: &mut Vec<u8>, digits: usize, rng: &mut Rng) {
    let end = out.len() + digits;
    while out.len() < end {
        let bits = rng.next_u64();
        let word: [u8; 16] =
            std::array::from_fn(|at| b"0123456789abcdef"[(bits >> (4 * at)) as usize & 15]);
        out.extend_from_slice(&word);
    }
    out.truncate(end);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of one value's 32-byte pieces that occur in the other.
    fn shared(one: &[u8], other: &[u8]) -> f64 {
        let known: std::collections::HashSet<&[u8]> = other.windows(32).collect();
        one.chunks(32).filter(|piece| known.contains(piece)).count() as f64
            / one.chunks(32).len() as f64
    }

    #[test]
    fn objects_are_alike_in_groups() {
        let mut pods = Objects::new("pods/".to_owned(), 10_000, false);
        let first = pods.value(0, 0);
        assert!((10_000..10_020).contains(&first.len()));
        assert!((0.9..0.96).contains(&shared(&first, &pods.value(0, 7))));
        assert!((0.8..0.86).contains(&shared(&first, &pods.value(GROUP - 1, 0))));
        assert!(shared(&first, &pods.value(GROUP, 0)) < 0.3);
        assert_eq!(first, pods.value(0, 0));
        let mut random = Objects::new("pods/".to_owned(), 10_001, true);
        let first = random.value(0, 0);
        assert_eq!((first.len(), shared(&first, &random.value(0, 7))), (10_001, 0.0));
    }
}
