//! Generates requests: methods, keys and values.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_core::Rng;

use crate::plan::{Choice, Kind, Plan};

/// An encoded request.
pub struct Ask {
    /// The method.
    pub method: Method,
    /// The message, with gRPC's prefix.
    pub framed: Bytes,
}

/// Generates the requests of one connection.
#[derive(Clone)]
pub struct Workload {
    kind: Kind,
    keys: u64,
    key_bytes: usize,
    /// The longest value; shorter ones are prefixes of it.
    value: Bytes,
    /// Room for long requests, used again once they are sent: fresh memory for each would cost page
    /// faults.
    room: BytesMut,
    lengths: RangeInclusive<usize>,
    choice: Picker,
    rng: Rng,
    next: u64,
    /// Granted leases that are still to be revoked.
    granted: VecDeque<i64>,
    granted_max: usize,
    /// Distinguishes this run's lease ids from those of earlier runs.
    salt: u64,
}

/// The operation on a single key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read { is_serializable: bool },
    Write,
}

#[derive(Clone)]
enum Picker {
    Uniform,
    Sequential,
    Zipf(Zipf),
    Hot(u64),
}

/// A lease is revoked after this many further grants, or after four times the number of requests in
/// flight: its own grant has completed by then.
const GRANTED_MAX: usize = 256;

/// Requests from this length on share a buffer.
const LONG_BYTES: usize = 64 << 10;

/// The percentage of requests to hot keys, if there are any.
const HOT_PERCENT: u64 = 90;

/// Draws from a Zipf distribution by rejection-inversion (Hörmann and Derflinger, 1996): no table
/// for any number of keys.
#[derive(Clone)]
struct Zipf {
    exponent: f64,
    low: f64,
    high: f64,
    keys: f64,
    shortcut: f64,
}

impl Zipf {
    fn new(keys: u64, exponent: f64) -> Zipf {
        let mut zipf = Zipf { exponent, low: 0.0, high: 0.0, keys: keys as f64, shortcut: 0.0 };
        zipf.low = zipf.area(1.5) - 1.0;
        zipf.high = zipf.area(zipf.keys + 0.5);
        zipf.shortcut = 2.0 - zipf.inverse(zipf.area(2.5) - 2f64.powf(-exponent));
        zipf
    }

    /// The integral of x^-s from 1 to x.
    fn area(&self, x: f64) -> f64 {
        let rest = 1.0 - self.exponent;
        if rest.abs() < 1e-9 { x.ln() } else { (x.powf(rest) - 1.0) / rest }
    }

    fn inverse(&self, area: f64) -> f64 {
        let rest = 1.0 - self.exponent;
        if rest.abs() < 1e-9 { area.exp() } else { (1.0 + area * rest).max(0.0).powf(1.0 / rest) }
    }

    /// A random rank, from 0.
    fn draw(&self, rng: &mut Rng) -> u64 {
        loop {
            let area = self.high + rng.unit() * (self.low - self.high);
            let x = self.inverse(area);
            let rank = x.round().clamp(1.0, self.keys);
            if rank - x <= self.shortcut
                || area >= self.area(rank + 0.5) - rank.powf(-self.exponent)
            {
                return rank as u64 - 1;
            }
        }
    }
}

impl Workload {
    /// The requests of `plan` for one connection, whose number is `lane`.
    #[must_use]
    pub fn new(plan: &Plan, lane: u64) -> Workload {
        let mut rng = Rng::new(plan.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(lane));
        // Incompressible values, the same in every run.
        let value: Vec<u8> = (0..plan.value_bytes).map(|_| rng.below(256) as u8).collect();
        let choice = match plan.choice {
            Choice::Uniform => Picker::Uniform,
            Choice::Sequential => Picker::Sequential,
            Choice::Zipf(exponent) => Picker::Zipf(Zipf::new(plan.keys, exponent)),
            Choice::Hot(keys) => Picker::Hot(keys),
        };
        Workload {
            kind: plan.kind,
            keys: plan.keys,
            key_bytes: plan.key_bytes,
            value: value.into(),
            room: BytesMut::new(),
            lengths: plan.value_lengths(),
            choice,
            rng,
            // Each connection starts at another key, so that they do not all write the same one.
            next: lane.wrapping_mul(plan.keys / plan.connections.max(1) as u64),
            granted: VecDeque::new(),
            granted_max: GRANTED_MAX.max(4 * plan.streams),
            salt: RandomState::new().hash_one(lane),
        }
    }

    /// The next request.
    pub fn ask(&mut self) -> Ask {
        match self.kind {
            Kind::Put => self.put(),
            Kind::Get => self.get(false),
            Kind::SerializableGet => self.get(true),
            Kind::Mixed { reads } => {
                if self.rng.below(100) < u64::from(reads) {
                    self.get(false)
                } else {
                    self.put()
                }
            }
            Kind::Range { limit } => {
                let key = self.key();
                let range = pb::RangeRequest {
                    key,
                    range_end: Bytes::from_static(b"\0"),
                    limit: i64::try_from(limit).unwrap_or(0),
                    ..pb::RangeRequest::default()
                };
                framed(Method::Range, &range)
            }
            Kind::Txn => self.txn(),
            Kind::Lease if self.granted.len() >= self.granted_max => {
                let id = self.granted.pop_front().unwrap_or_default();
                framed(Method::LeaseRevoke, &pb::LeaseRevokeRequest { id })
            }
            Kind::Lease => {
                let id = ((self.rng.next_u64() ^ self.salt) >> 2) as i64 | 1;
                self.granted.push_back(id);
                framed(Method::LeaseGrant, &pb::LeaseGrantRequest { ttl: 60, id })
            }
        }
    }

    /// The operation and key of the next request, if it [can be recorded](Kind::is_recordable).
    pub(crate) fn access(&mut self) -> (u64, Access) {
        let access = match self.kind {
            Kind::Mixed { reads } if self.rng.below(100) >= u64::from(reads) => Access::Write,
            Kind::Get | Kind::Mixed { .. } => Access::Read { is_serializable: false },
            Kind::SerializableGet => Access::Read { is_serializable: true },
            _ => Access::Write,
        };
        (self.pick(), access)
    }

    /// Encodes such a request. The value is its number, padded to the configured length.
    pub(crate) fn recorded(&mut self, key: String, access: Access, value: Option<u64>) -> Ask {
        match access {
            Access::Read { is_serializable } => {
                let range = pb::RangeRequest {
                    key: key.into(),
                    serializable: is_serializable,
                    ..pb::RangeRequest::default()
                };
                framed(Method::Range, &range)
            }
            Access::Write => {
                let length = drawn(&self.lengths, &mut self.rng);
                let value = format!("{:<length$}", value.unwrap_or_default());
                framed(
                    Method::Put,
                    &pb::PutRequest {
                        key: key.into(),
                        value: value.into(),
                        ..pb::PutRequest::default()
                    },
                )
            }
        }
    }

    /// Forgets leases whose grant may have failed; they expire by themselves.
    pub fn forget_leases(&mut self) {
        self.granted.clear();
    }

    fn pick(&mut self) -> u64 {
        match &self.choice {
            Picker::Uniform => self.rng.below(self.keys),
            Picker::Zipf(zipf) => zipf.draw(&mut self.rng),
            Picker::Hot(keys) => {
                let among = if self.rng.below(100) < HOT_PERCENT { *keys } else { self.keys };
                self.rng.below(among)
            }
            Picker::Sequential => {
                self.next = self.next.wrapping_add(1);
                self.next % self.keys
            }
        }
    }

    fn key(&mut self) -> Bytes {
        let number = self.pick();
        key_name(number, self.key_bytes)
    }

    fn put(&mut self) -> Ask {
        let number = self.pick();
        let length = drawn(&self.lengths, &mut self.rng);
        let bytes = self.key_bytes + length + 24;
        if bytes < LONG_BYTES {
            let mut out = BytesMut::with_capacity(bytes);
            encode_put(&mut out, number, self.key_bytes, &self.value[..length]);
            return finish(Method::Put, out);
        }
        self.room.reserve(bytes);
        encode_put(&mut self.room, number, self.key_bytes, &self.value[..length]);
        finish(Method::Put, self.room.split())
    }

    fn get(&mut self, is_serializable: bool) -> Ask {
        let number = self.pick();
        // Frequent requests are encoded by hand, because the generator competes with the server for
        // CPU.
        let mut out = BytesMut::with_capacity(self.key_bytes + 16);
        out.put_bytes(0, 5);
        put_field(&mut out, 1, self.key_bytes);
        put_key(&mut out, number, self.key_bytes);
        if is_serializable {
            out.put_slice(&[7 << 3, 1]);
        }
        finish(Method::Range, out)
    }

    fn txn(&mut self) -> Ask {
        let key = self.key();
        let value = self.value.slice(..drawn(&self.lengths, &mut self.rng));
        framed(Method::Txn, &guarded(pb::PutRequest { key, value, ..pb::PutRequest::default() }))
    }
}

/// A put behind a comparison of its key's version, which always succeeds.
pub(crate) fn guarded(put: pb::PutRequest) -> pb::TxnRequest {
    let key = put.key.clone();
    let get = pb::RangeRequest { key: key.clone(), ..pb::RangeRequest::default() };
    let compare = pb::Compare {
        result: pb::compare::CompareResult::Greater.into(),
        target: pb::compare::CompareTarget::Version.into(),
        key,
        target_union: Some(pb::compare::TargetUnion::Version(-1)),
        ..pb::Compare::default()
    };
    let op = |request| pb::RequestOp { request: Some(request) };
    pb::TxnRequest {
        compare: vec![compare],
        success: vec![op(pb::request_op::Request::RequestPut(put))],
        failure: vec![op(pb::request_op::Request::RequestRange(get))],
    }
}

/// A uniformly distributed length.
pub(crate) fn drawn(lengths: &RangeInclusive<usize>, rng: &mut Rng) -> usize {
    let (least, most) = (*lengths.start(), *lengths.end());
    if least == most { most } else { least + rng.below((most - least) as u64 + 1) as usize }
}

/// A key's name: its number with leading zeros.
#[must_use]
pub fn key_name(number: u64, bytes: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(bytes);
    put_key(&mut out, number, bytes);
    out.freeze()
}

fn put_key(out: &mut BytesMut, number: u64, bytes: usize) {
    let start = out.len();
    out.put_bytes(b'0', bytes);
    let (mut rest, mut at) = (number, out.len());
    while rest > 0 && at > start {
        at -= 1;
        out[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
}

/// Appends a put of the key with this number to an empty buffer, after room for gRPC's prefix.
fn encode_put(out: &mut BytesMut, number: u64, key_bytes: usize, value: &[u8]) {
    out.put_bytes(0, 5);
    put_field(out, 1, key_bytes);
    put_key(out, number, key_bytes);
    put_field(out, 2, value.len());
    out.put_slice(value);
}

/// Appends the header of a length-delimited protobuf field.
fn put_field(out: &mut BytesMut, field: u8, length: usize) {
    out.put_u8(field << 3 | 2);
    prost::encoding::encode_varint(length as u64, out);
}

fn finish(method: Method, mut out: BytesMut) -> Ask {
    let length = (out.len() - 5) as u32;
    out[1..5].copy_from_slice(&length.to_be_bytes());
    Ask { method, framed: out.freeze() }
}

/// Encodes a message as a request.
pub fn framed(method: Method, message: &impl Message) -> Ask {
    let mut out = BytesMut::with_capacity(message.encoded_len() + 5);
    out.put_bytes(0, 5);
    message.encode(&mut out).expect("the buffer grows as needed");
    finish(method, out)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hand-written encoders and the generated ones give the same bytes.
    #[test]
    fn hand_written_encoders_match() {
        let plan = Plan { value_bytes: 300, ..Plan::default() };
        for kind in [Kind::Put, Kind::Get, Kind::SerializableGet] {
            let ask = Workload::new(&Plan { kind, ..plan.clone() }, 3).ask();
            assert_eq!(
                u32::from_be_bytes(ask.framed[1..5].try_into().unwrap()) as usize,
                ask.framed.len() - 5
            );
            let message = &ask.framed[5..];
            if kind == Kind::Put {
                let put = pb::PutRequest::decode(message).unwrap();
                assert_eq!((put.key.len(), put.value.len()), (16, 300));
                assert!(put.key.iter().all(u8::is_ascii_digit));
            } else {
                let range = pb::RangeRequest::decode(message).unwrap();
                assert_eq!(range.serializable, kind == Kind::SerializableGet);
                assert_eq!(range.key.len(), 16);
            }
        }
    }

    /// Keys have Zipf's distribution: for s = 1 the first is drawn twice as often as the second.
    #[test]
    fn zipf_is_zipf() {
        let (zipf, mut rng) = (Zipf::new(1000, 1.0), Rng::new(7));
        let mut counts = [0u32; 1000];
        for _ in 0..200_000 {
            counts[zipf.draw(&mut rng) as usize] += 1;
        }
        let harmonic: f64 = (1..=1000).map(|k| 1.0 / f64::from(k)).sum();
        for rank in [1u32, 2, 10, 100] {
            let expected = 200_000.0 / harmonic / f64::from(rank);
            let seen = f64::from(counts[rank as usize - 1]);
            assert!(
                (seen - expected).abs() < 5.0 * expected.sqrt(),
                "rank {rank}: {seen}, not {expected}"
            );
        }
    }

    /// A lease is revoked once, long after its grant; runs use different ids.
    #[test]
    fn leases_are_revoked_late() {
        let plan = Plan { kind: Kind::Lease, ..Plan::default() };
        let grants = || {
            let mut workload = Workload::new(&plan, 0);
            let asks: Vec<Ask> = (0..GRANTED_MAX + 3).map(|_| workload.ask()).collect();
            let (early, late) = asks.split_at(GRANTED_MAX);
            assert!(early.iter().all(|ask| ask.method == Method::LeaseGrant));
            let methods: Vec<Method> = late.iter().map(|ask| ask.method).collect();
            assert_eq!(methods, [Method::LeaseRevoke, Method::LeaseGrant, Method::LeaseRevoke]);
            let first = pb::LeaseGrantRequest::decode(&early[0].framed[5..]).unwrap().id;
            assert_eq!(pb::LeaseRevokeRequest::decode(&late[0].framed[5..]).unwrap().id, first);
            first
        };
        assert_ne!(grants(), grants());
    }

    /// Lengths are uniformly distributed, including both limits.
    #[test]
    fn values_of_many_lengths() {
        let plan = Plan { value_bytes: 30, value_bytes_min: Some(10), ..Plan::default() };
        let mut workload = Workload::new(&plan, 0);
        let mut seen = [0u32; 31];
        for _ in 0..21_000 {
            let put = pb::PutRequest::decode(&workload.ask().framed[5..]).unwrap();
            seen[put.value.len()] += 1;
        }
        assert!(seen[..10].iter().all(|count| *count == 0));
        assert!(seen[10..].iter().all(|count| (800..1200).contains(count)), "{seen:?}");
    }

    /// Nine in ten requests use hot keys, and some use the others.
    #[test]
    fn hot_keys_are_hot() {
        let plan = Plan { choice: Choice::Hot(10), keys: 1000, ..Plan::default() };
        let mut workload = Workload::new(&plan, 0);
        let hot = (0..10_000).filter(|_| workload.pick() < 10).count();
        assert!((8_850..9_170).contains(&hot), "{hot}");
    }

    /// A lease is not revoked before its grant has completed, even with more streams than the usual
    /// distance.
    #[test]
    fn leases_outlast_many_streams() {
        let mut workload =
            Workload::new(&Plan { kind: Kind::Lease, streams: 1000, ..Plan::default() }, 0);
        assert!((0..4000).all(|_| workload.ask().method == Method::LeaseGrant));
        assert_eq!(workload.ask().method, Method::LeaseRevoke);
    }

    /// With sequential keys, each connection covers all of them, from a different start.
    #[test]
    fn lanes_begin_apart() {
        let plan =
            Plan { choice: Choice::Sequential, connections: 4, keys: 100, ..Plan::default() };
        let first = |lane| Workload::new(&plan, lane).pick();
        assert_eq!([first(0), first(1), first(2), first(3)], [1, 26, 51, 76]);
    }
}
