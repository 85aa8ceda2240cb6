//! A member's signer, with the recent results for each proxy.
//!
//! Results are kept for proxies that reconnect or repeat a command at another member. They are not
//! replicated, and their number and size are limited: the oldest are dropped first. A proxy that
//! repeats a command whose result was dropped gets a refusal. If too few members still have the
//! result, the proxy's client learns that the outcome is unknown.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::Wire as _;
use synod_front::background::run_reading;
use synod_kv::once::{Answered, ClientId};
use synod_kv::op::OpReply;
use tokio::sync::Notify;

use super::messages::{Item, Testimony, encode_items, statement};

/// Results kept for one proxy.
const ANSWERS_MAX: usize = 8192;
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// Proxies for which results are kept, unless more are connected; the disconnected one that was
/// silent for longest is dropped first.
const PROXIES_MAX: usize = 32;
/// Results for proxies that wait for values on disk; a member with more leaves further ones to the
/// other members.
const READING_MAX: usize = 4096;

/// Signs a SHA-256 with the member's secret key.
pub type Signing = Arc<dyn Fn([u8; 32]) -> [u8; 64] + Send + Sync>;

/// Keeps a member's recent results for each proxy, and signs the messages that carry them.
pub struct AnswerSigner {
    name: String,
    cluster: u64,
    signing: Signing,
    proxies: Mutex<HashMap<ClientId, AnswerCache>>,
    /// The proxy and request number of each result whose values another thread is reading from
    /// disk.
    reading: Mutex<HashSet<(ClientId, u64)>>,
}

/// The recent results for one proxy.
#[derive(Default)]
struct AnswerCache {
    /// The results, oldest first, each with a sequence number by which a listener finds the new
    /// ones.
    answers: VecDeque<(u64, Item)>,
    /// The total size of the results in `answers`.
    bytes: usize,
    /// The sequence number of the next result.
    next: u64,
    /// The logical time of the latest result. The cache with the lowest time is evicted first.
    last_used: u64,
    changed: Arc<Notify>,
}

impl AnswerCache {
    /// Whether an [`AnswerStream`] reads this cache. Each one shares the notifier.
    fn has_listener(&self) -> bool {
        Arc::strong_count(&self.changed) > 1
    }

    /// Whether the oldest result must be dropped. A single result may have any size, or it could
    /// never be sent.
    fn is_over_limit(&self) -> bool {
        let is_too_large = self.bytes > ANSWER_BYTES_MAX && self.answers.len() > 1;
        self.answers.len() > ANSWERS_MAX || is_too_large
    }

    /// Adds the result of request `number`, and drops the oldest results to make room.
    fn keep(&mut self, number: u64, bytes: Bytes) {
        self.bytes += bytes.len();
        self.answers.push_back((self.next, Item::Answer { number, bytes }));
        self.next += 1;
        while self.is_over_limit() {
            if let Some((_, Item::Answer { bytes, .. })) = self.answers.pop_front() {
                self.bytes -= bytes.len();
            }
        }
    }
}

/// Returns a proxy's cache. For a new proxy, it first makes room within [`PROXIES_MAX`].
fn cache_for(proxies: &mut HashMap<ClientId, AnswerCache>, client: ClientId) -> &mut AnswerCache {
    while proxies.len() >= PROXIES_MAX && !proxies.contains_key(&client) {
        // A connected proxy keeps its cache, or its stream would not be woken for later results.
        let disconnected = proxies.iter().filter(|(_, cache)| !cache.has_listener());
        let least_recent = disconnected.min_by_key(|(_, cache)| cache.last_used).map(|(id, _)| *id);
        let Some(evicted) = least_recent else { break };
        proxies.remove(&evicted);
    }
    proxies.entry(client).or_default()
}

/// A connection's position in the results for its proxy.
pub struct AnswerStream {
    client: ClientId,
    /// The sequence number of the first result that this connection has not read.
    next_unread: u64,
    /// Notified when there are new results.
    pub changed: Arc<Notify>,
}

impl AnswerSigner {
    /// The signer for the member with this name.
    #[must_use]
    pub fn new(name: String, cluster: u64, signing: Signing) -> AnswerSigner {
        AnswerSigner {
            name,
            cluster,
            signing,
            proxies: Mutex::default(),
            reading: Mutex::default(),
        }
    }

    /// Stores the results of commands, and wakes the streams that send them.
    pub fn keep(self: &Arc<Self>, answers: Vec<Answered>) {
        for answered in answers {
            let needs_disk = answered.reply.result.as_ref().is_ok_and(OpReply::is_unread);
            if needs_disk {
                self.read_and_store(answered);
            } else {
                self.store(&answered);
            }
        }
    }

    /// Reads a result's values from disk on another thread, so that the caller does not wait, and
    /// then stores the result. With `READING_MAX` reads in progress, drops the result instead.
    fn read_and_store(self: &Arc<Self>, mut answered: Answered) {
        let signer = self.clone();
        let command = (answered.client, answered.number);
        if self.reading.lock().len() >= READING_MAX {
            return;
        }
        self.reading.lock().insert(command);
        drop(run_reading(move || {
            // A disk error is local to this member. It is not the command's result, so it is not
            // signed.
            let is_complete =
                answered.reply.result.as_mut().is_ok_and(|reply| reply.read().is_ok());
            if is_complete {
                signer.store(&answered);
            }
            signer.reading.lock().remove(&command);
        }));
    }

    /// Whether a command was applied, but the values of its result are still being read from disk.
    pub fn is_reading(&self, client: ClientId, number: u64) -> bool {
        self.reading.lock().contains(&(client, number))
    }

    /// Adds a complete result to its proxy's cache, and wakes that proxy's streams.
    fn store(&self, answered: &Answered) {
        let bytes = answered.reply.to_bytes();
        let mut proxies = self.proxies.lock();
        let newest = proxies.values().map(|cache| cache.last_used).max().unwrap_or_default();
        let cache = cache_for(&mut proxies, answered.client);
        cache.last_used = newest + 1;
        cache.keep(answered.number, bytes);
        // The first call wakes the streams that wait now. The second leaves a permit for a stream
        // that is about to wait.
        cache.changed.notify_waiters();
        cache.changed.notify_one();
    }

    /// Subscribes to further results for this proxy.
    pub fn listen(&self, client: ClientId) -> AnswerStream {
        let mut proxies = self.proxies.lock();
        let cache = cache_for(&mut proxies, client);
        AnswerStream { client, next_unread: cache.next, changed: cache.changed.clone() }
    }

    /// Adds the results since the last call to `items`.
    pub fn hear(&self, answers: &mut AnswerStream, items: &mut Vec<Item>) {
        let proxies = self.proxies.lock();
        let Some(cache) = proxies.get(&answers.client) else { return };
        let fresh = cache
            .answers
            .iter()
            .rev()
            .take_while(|(place, _)| *place >= answers.next_unread)
            .count();
        items.extend(
            cache.answers.iter().skip(cache.answers.len() - fresh).map(|(_, item)| item.clone()),
        );
        answers.next_unread = cache.next;
    }

    /// The result of a command, if it is still stored.
    pub fn recall(&self, client: ClientId, wanted: u64) -> Option<Item> {
        let proxies = self.proxies.lock();
        let mut answers = proxies.get(&client)?.answers.iter().rev();
        answers
            .find(|(_, item)| matches!(item, Item::Answer { number, .. } if *number == wanted))
            .map(|(_, item)| item.clone())
    }

    /// Builds the signed message for `items`. `nonce` identifies the proxy's connection, and
    /// `place` is the message's sequence number on it: the caller must count from 0 without gaps.
    pub fn say(&self, client: ClientId, nonce: u64, place: u64, items: &[Item]) -> Testimony {
        let items = encode_items(items);
        let signature = (self.signing)(statement(client, nonce, place, &items));
        Testimony { name: self.name.clone(), cluster: self.cluster, place, items, signature }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disconnected_proxies_make_room_for_new_ones() {
        let signer = AnswerSigner::new("n1".to_owned(), 1, Arc::new(|_: [u8; 32]| [0u8; 64]));
        let connected = signer.listen(ClientId(0));
        for id in 1..10 * PROXIES_MAX {
            drop(signer.listen(ClientId(id as u128)));
        }
        let proxies = signer.proxies.lock();
        assert_eq!(proxies.len(), PROXIES_MAX);
        assert!(proxies.contains_key(&connected.client));
    }
}
