//! What one seller does, step by step.
//!
//! A seller is a program of its own: it may stand still between any two steps (a collected heap, a
//! swapped page, a phone call), and its clock runs as it likes. It knows only what it was told.

use std::time::Duration;

use serde::Serialize;
use synod_core::{Rng, Time};
use synod_store_sim::store::{Answer, Ask, Said};
use synod_store_sim::store::{Ended, Record};

use super::keys::{LOCK_KEY, SEATS_KEY, held, number, pack};
use super::way::Way;
use crate::lab::ReadLevel;

/// A seat that a customer was told is his.
#[derive(Clone, Debug, Serialize)]
pub struct Sale {
    /// Which seat.
    pub seat: u64,
    /// Which cinema: 1 or 2.
    pub cinema: u64,
    /// Which of all sellers.
    pub seller: usize,
    /// When the seller learned how many seats are left, in milliseconds since the box office
    /// opened.
    pub looked_ms: f64,
    /// When the seller asked for the sale.
    pub asked_ms: f64,
    /// When the customer was told.
    pub told_ms: f64,
    /// Why the seat was sold again; none for its first sale.
    pub cause: Option<ResaleCause>,
    /// When the seller sent the read.
    #[serde(skip)]
    look_began_ms: f64,
    /// The value that it read, which only one write stored.
    #[serde(skip)]
    read: u64,
}

/// Why a seller took a seat for free that another sale had taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResaleCause {
    /// It began to read before the first sale was acknowledged.
    Race,
    /// It began to read afterwards, and still got the value that the first sale had overwritten.
    StaleRead,
    /// It began to read afterwards, and another write had stored the same count again.
    CountRewritten,
}

impl Sale {
    /// Why this sale happened although `first` sold the same seat.
    pub(super) fn cause_after(&self, first: &Sale) -> ResaleCause {
        if self.look_began_ms <= first.told_ms {
            ResaleCause::Race
        } else if self.read == first.read {
            ResaleCause::StaleRead
        } else {
            ResaleCause::CountRewritten
        }
    }
}

/// What a seller wants to do now.
pub(super) enum Next {
    /// Nothing for so long.
    Wait(Duration),
    /// To ask the store.
    Ask(Ask, ReadLevel),
}

/// So far apart are the cinemas' clocks at first, at most; and so much faster one may run, in parts
/// in a thousand.
const CLOCKS_APART: Duration = Duration::from_millis(20);
const DRIFT_MAX: u64 = 10;

/// How a seller's clock differs from the true time.
struct Clock {
    /// It is ahead by so much at first,
    ahead: Duration,
    /// and faster by so many parts in a thousand.
    fast: u64,
}

impl Clock {
    fn drawn(rng: &mut Rng) -> Clock {
        Clock { ahead: rng.span(Duration::ZERO, CLOCKS_APART), fast: rng.below(DRIFT_MAX + 1) }
    }

    fn shows(&self, now: Time) -> Duration {
        let passed = now.since(Time::ZERO);
        passed + passed * self.fast as u32 / 1000 + self.ahead
    }
}

/// An hour in which one of the cinemas may sell; shorter than other hours, so that a run has many.
const HOUR: Duration = Duration::from_millis(500);
/// A lock whose holder was not heard of for so long is free.
const LOCK_LASTS: Duration = Duration::from_millis(400);
/// A seller gives the lock back after so many sales.
const SALES_A_LOCK: u32 = 8;
/// One step in so many, a seller stands still.
const STILL_ONCE_IN: u64 = 40;
const STILL_MAX: Duration = Duration::from_millis(1500);

pub(super) struct Seller {
    way: Way,
    place: usize,
    clock: Clock,
    /// What the store last said of the seats, and when that was asked and answered.
    seats: Option<(u64, [Time; 2])>,
    /// What the store last said of the lock, and since when it says so.
    lock: Option<(u64, Time)>,
    /// The lock's value while it is this seller's, how often that was used, and until when it
    /// counts on it.
    mine: Option<(u64, u32, Time)>,
    /// The hour in which it looked at the seats.
    hour: u64,
}

impl Seller {
    pub(super) fn new(way: Way, place: usize, rng: &mut Rng) -> Seller {
        Seller {
            way,
            place,
            clock: Clock::drawn(rng),
            seats: None,
            lock: None,
            mine: None,
            hour: 0,
        }
    }

    /// 1 or 2.
    pub(super) fn cinema(&self) -> u64 {
        1 + (self.place % 2) as u64
    }

    /// Whether it asks its own cinema's replica alone.
    pub(super) fn asks_at_home(&self) -> bool {
        matches!(self.way, Way::AskTheOther | Way::WeakRead)
    }

    /// What passes before its next step.
    pub(super) fn rest(&self, rng: &mut Rng) -> Duration {
        rng.span(Duration::from_micros(100), Duration::from_millis(3))
    }

    /// How long the seller stands still between deciding on a request and sending it, if it does.
    /// That is the pause that matters: the seller has checked its hour or its lock already, and may
    /// have lost it when the request leaves.
    pub(super) fn pause(&self, rng: &mut Rng) -> Option<Duration> {
        (rng.below(STILL_ONCE_IN) == 0).then(|| rng.span(Duration::ZERO, STILL_MAX))
    }

    /// The next step. `serial` makes what it writes one of a kind.
    pub(super) fn next(&mut self, now: Time, serial: u64) -> Next {
        if matches!(self.way, Way::Hours | Way::HoursAlone) {
            let clock = self.clock.shows(now);
            let hour = (clock.as_nanos() / HOUR.as_nanos()) as u64;
            if hour % 2 != self.cinema() % 2 {
                let left = HOUR.as_nanos() - clock.as_nanos() % HOUR.as_nanos();
                return Next::Wait(Duration::from_nanos(left as u64 + 1_000));
            }
            if self.hour != hour {
                // The other one has sold meanwhile.
                (self.hour, self.seats) = (hour, None);
            }
        }
        if matches!(self.way, Way::FencedLock | Way::LockAlone)
            && let Some(step) = self.see_to_the_lock(now, serial)
        {
            return step;
        }
        let Some((value, _)) = self.seats else {
            let sees =
                if self.way == Way::WeakRead { ReadLevel::Local } else { ReadLevel::Linearizable };
            return Next::Ask(Ask::Get { key: SEATS_KEY }, sees);
        };
        if number(value) == 0 {
            self.seats = None;
            return Next::Wait(Duration::from_millis(50)); // Sold out; unless somebody knows better.
        }
        let less = pack(serial, number(value) - 1);
        let ask = if self.way.is_right() {
            Ask::Swap { key: SEATS_KEY, expected: value, value: less }
        } else {
            Ask::Put { key: SEATS_KEY, value: less, lease: 0 }
        };
        Next::Ask(ask, ReadLevel::Linearizable)
    }

    /// What the lock asks for before a sale; nothing while this seller holds it.
    fn see_to_the_lock(&mut self, now: Time, serial: u64) -> Option<Next> {
        if let Some((value, used, until)) = self.mine {
            if used < SALES_A_LOCK && now < until {
                return None;
            }
            self.mine = None;
            self.lock = None;
            if now < until {
                let free = pack(serial, 0);
                return Some(Next::Ask(
                    Ask::Swap { key: LOCK_KEY, expected: value, value: free },
                    ReadLevel::Linearizable,
                ));
            }
        }
        self.seats = None;
        Some(match self.lock {
            None => Next::Ask(Ask::Get { key: LOCK_KEY }, ReadLevel::Linearizable),
            // Held, and not for long enough to be given up.
            Some((value, since)) if number(value) > 0 && now.since(since) < LOCK_LASTS => {
                self.lock = Some((value, since));
                Next::Ask(Ask::Get { key: LOCK_KEY }, ReadLevel::Linearizable)
            }
            Some((value, _)) => {
                let own = pack(serial, self.place as u64 + 1);
                Next::Ask(
                    Ask::Swap { key: LOCK_KEY, expected: value, value: own },
                    ReadLevel::Linearizable,
                )
            }
        })
    }

    /// An answer came, or none; a sale when it made one.
    pub(super) fn hear(&mut self, record: &Record, opened: Time) -> Option<Sale> {
        let done = matches!(
            record.ended,
            Ended::Said(Said { answer: Answer::Done | Answer::Swapped(Ok(())), .. })
        );
        match record.ask {
            Ask::Get { key: LOCK_KEY } | Ask::Swap { key: LOCK_KEY, .. } if !done => {
                let value = held(record);
                let since = match (self.lock, value) {
                    (Some((known, since)), Some(value)) if known == value => since,
                    _ => record.completed,
                };
                self.lock = value.map(|value| (value, since));
                None
            }
            Ask::Swap { key: LOCK_KEY, value, .. } => {
                if number(value) > 0 {
                    // Counted from before it was asked for: others count from when they see it.
                    self.mine = Some((value, 0, record.invoked + LOCK_LASTS));
                }
                None
            }
            Ask::Get { .. } => {
                self.seats = held(record).map(|value| (value, [record.invoked, record.completed]));
                None
            }
            Ask::Swap { expected, value, .. } if done => self.sold(expected, value, record, opened),
            Ask::Put { value, .. } if done => {
                let (before, _) = self.seats?;
                self.sold(before, value, record, opened)
            }
            // Another seller was faster, and the store says what is there now; or the outcome is
            // unknown, and the customer leaves.
            _ => {
                self.seats = held(record).map(|value| (value, [record.invoked, record.completed]));
                None
            }
        }
    }

    fn sold(&mut self, before: u64, after: u64, record: &Record, opened: Time) -> Option<Sale> {
        let ms = |at: Time| at.since(opened).as_secs_f64() * 1e3;
        let [look_began, looked] = self.seats.map_or([record.invoked; 2], |(_, at)| at);
        if let Some((_, used, _)) = &mut self.mine {
            *used += 1;
        }
        // Who compares knows what is there now; who does not had better look again.
        self.seats = self.way.is_right().then_some((after, [record.invoked, record.completed]));
        Some(Sale {
            seat: number(before),
            cinema: self.cinema(),
            seller: self.place + 1,
            looked_ms: ms(looked),
            asked_ms: ms(record.invoked),
            told_ms: ms(record.completed),
            cause: None,
            look_began_ms: ms(look_began),
            read: before,
        })
    }
}
