//! Proof of work against spam: a client pays for each request with hashes (Dwork and Naor, 1992).
//!
//! The puzzle is that of Hashcash. A *stamp* is a number that gives the hash of a request some
//! leading zero bits. The sender can only find a stamp by trying numbers, but the server checks it
//! with one hash. All hashes are really computed, with the double SHA-256 of Synod's blocks, and
//! costs are counted in hashes so that no clock is needed.

use std::collections::BTreeSet;

use serde::Serialize;
use synod_protocols::pow::{Hash, double_sha};

/// The requests that the ordinary user sends.
pub const USER_REQUESTS: u64 = 10;

/// The requests that the spammer wants to send.
pub const SPAM_REQUESTS: u64 = 10_000;

/// What the spammer does about the stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tactic {
    /// He computes a stamp for each request, until his hashes are used up.
    Pay,
    /// He computes nothing, and sends every request with an arbitrary stamp.
    Guess,
    /// He computes one stamp, and sends that request again and again.
    Replay,
}

/// The setup of one run.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Trial {
    /// The zero bits that the server demands. With 0 it demands no stamp.
    pub bits: u32,
    /// What the spammer does.
    pub tactic: Tactic,
    /// The hashes that the spammer can afford.
    pub budget: u64,
    /// The seed, which is a part of every request.
    pub seed: u64,
}

/// What one sender paid and achieved.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Account {
    /// The requests that reached the server.
    pub sent: u64,
    /// The requests that the server accepted.
    pub accepted: u64,
    /// The hashes that the sender computed.
    pub hashes: u64,
}

/// The result of one run.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Outcome {
    /// The setup.
    pub trial: Trial,
    /// The ordinary user.
    pub user: Account,
    /// The spammer.
    pub spammer: Account,
    /// The hashes that the server computed to check the stamps of both.
    pub server_hashes: u64,
}

fn hash(request: &str, stamp: u64) -> Hash {
    double_sha(&[request.as_bytes(), &stamp.to_le_bytes()].concat())
}

fn has_zero_bits(hash: &Hash, bits: u32) -> bool {
    let [a, b, c, d, ..] = hash.0;
    u32::from_be_bytes([a, b, c, d]).leading_zeros() >= bits
}

struct Server {
    bits: u32,
    /// The hashes of accepted requests. Without them, one stamp would pay for any number of copies.
    spent: BTreeSet<Hash>,
    hashes: u64,
}

impl Server {
    fn accepts(&mut self, request: &str, stamp: u64) -> bool {
        if self.bits == 0 {
            return true;
        }
        self.hashes += 1;
        let hash = hash(request, stamp);
        has_zero_bits(&hash, self.bits) && self.spent.insert(hash)
    }
}

impl Account {
    /// Searches for a stamp. Returns `None` once this sender has computed `budget` hashes in all.
    fn find_stamp(&mut self, request: &str, bits: u32, budget: u64) -> Option<u64> {
        if bits == 0 {
            return Some(0);
        }
        let mut stamp = 0;
        while self.hashes < budget {
            self.hashes += 1;
            if has_zero_bits(&hash(request, stamp), bits) {
                return Some(stamp);
            }
            stamp += 1;
        }
        None
    }

    fn send(&mut self, server: &mut Server, request: &str, stamp: u64) {
        self.sent += 1;
        self.accepted += u64::from(server.accepts(request, stamp));
    }

    /// Sends these requests with valid stamps, as far as the budget allows.
    fn pay_for(
        &mut self,
        server: &mut Server,
        requests: impl Iterator<Item = String>,
        budget: u64,
    ) {
        for request in requests {
            let Some(stamp) = self.find_stamp(&request, server.bits, budget) else { return };
            self.send(server, &request, stamp);
        }
    }
}

/// Lets the spammer and then the ordinary user send their requests to one server.
#[must_use]
pub fn run(trial: Trial) -> Outcome {
    let Trial { bits, tactic, budget, seed } = trial;
    let mut server = Server { bits, spent: BTreeSet::new(), hashes: 0 };
    // A request names its recipient, so a stamp is worthless for any other recipient.
    let spam = |recipient: u64| format!("day {seed}, to reader {recipient}: buy now");
    let mut spammer = Account::default();
    match tactic {
        Tactic::Pay => spammer.pay_for(&mut server, (0..SPAM_REQUESTS).map(spam), budget),
        Tactic::Guess => {
            for recipient in 0..SPAM_REQUESTS {
                spammer.send(&mut server, &spam(recipient), 0);
            }
        }
        Tactic::Replay => {
            let request = spam(0);
            if let Some(stamp) = spammer.find_stamp(&request, bits, budget) {
                for _ in 0..SPAM_REQUESTS {
                    spammer.send(&mut server, &request, stamp);
                }
            }
        }
    }
    let mut user = Account::default();
    let letters = (0..USER_REQUESTS).map(|friend| format!("day {seed}, to friend {friend}: hello"));
    user.pay_for(&mut server, letters, u64::MAX);
    Outcome { trial, user, spammer, server_hashes: server.hashes }
}
