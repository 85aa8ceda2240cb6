//! Consistent reads from an API server's cache, as Kubernetes 1.38 does one for each update.
//!
//! A read *probes* the store's revision, and then waits until the cache's watch has come that far.
//! While reads wait, the cache requests progress notifications.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use crate::measure::Meter;
use crate::wire::{Wants, Wire};
use crate::workload::{Ask, framed};

/// The least time between two requests for progress.
const PROGRESS_PERIOD: Duration = Duration::from_millis(100);

pub(super) struct Reads {
    probe: Ask,
    /// The stream of the watch.
    watch: u32,
    /// The number of reads that have begun, which is also the token of the last probe.
    begun: u64,
    /// When each probe in flight was sent.
    probing: HashMap<u64, Instant>,
    /// The start of each read that waits for the watch, and its revision.
    waiting: VecDeque<(Instant, i64)>,
    opened: Instant,
    next_request: Instant,
}

impl Reads {
    pub(super) fn new(prefix: &str, watch: u32) -> Reads {
        let key = prefix.trim_end_matches('/').to_owned().into();
        Reads {
            probe: framed(Method::Range, &pb::RangeRequest { key, ..Default::default() }),
            watch,
            begun: 0,
            probing: HashMap::new(),
            waiting: VecDeque::new(),
            opened: Instant::now(),
            next_request: Instant::now(),
        }
    }

    /// Sends probes until `due` reads have begun, as far as the connection has room.
    pub(super) fn begin(&mut self, wire: &mut Wire, due: u64) {
        while self.begun < due && wire.has_room() {
            self.begun += 1;
            wire.begin(&self.probe, self.begun, Wants::Answer);
            self.probing.insert(self.begun, Instant::now());
        }
    }

    /// Takes the response to a probe, or its error.
    pub(super) fn on_probe(
        &mut self,
        token: u64,
        answer: Result<&[u8], String>,
        meter: &mut Meter,
    ) {
        let Some(started) = self.probing.remove(&token) else { return };
        let decode = |bytes| pb::RangeResponse::decode(bytes).map_err(|error| error.to_string());
        match answer.and_then(decode) {
            Ok(answer) => {
                self.waiting.push_back((started, answer.header.unwrap_or_default().revision));
            }
            Err(why) => meter.record_failure(&why),
        }
    }

    /// Ends the reads up to the revision `fresh_at`, and requests progress if others still wait.
    pub(super) fn settle(&mut self, wire: &mut Wire, fresh_at: i64, meter: &mut Meter) {
        if self.waiting.is_empty() {
            return;
        }
        let now = Instant::now();
        while let Some((started, _)) = self.waiting.pop_front_if(|(_, at)| *at <= fresh_at) {
            meter.record_success(now - self.opened, now - started, 0);
        }
        if !self.waiting.is_empty() && now >= self.next_request {
            self.next_request = now + PROGRESS_PERIOD;
            let request = pb::watch_request::RequestUnion::ProgressRequest(Default::default());
            let request = pb::WatchRequest { request_union: Some(request) };
            wire.say(self.watch, &framed(Method::Watch, &request));
        }
    }
}
