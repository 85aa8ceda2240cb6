//! The race test, which both members run at the same time before they rely on a store.
//!
//! Some S3 servers ignore the condition of a write, or check it without a lock. Both members could
//! then win a claim. So the members first compete for a scratch object, which counts the wins of
//! each. In a round, a member reads the object and sends several writes for that version at once.
//!
//! - Two winners of one member are seen in their responses.
//! - With one winner of each member, a count is overwritten, and the next read shows that.
//!
//! Each member must see a win of the other, which also proves that both use the same store.
//! Passing the test does not prove that a store has no rarer race.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::store::{Store, SwapOutcome, in_time};
use crate::BoxError;

/// The end of the name of a scratch object. No other object is ever deleted.
pub const RACE_SUFFIX: &str = "-race";

/// The rounds of each member, after both have arrived.
const ROUNDS: u8 = 32;
/// No round begins after this time. Some servers make each loser of a race wait for a second.
const ROUNDS_END_AFTER: Duration = Duration::from_secs(4);
/// The concurrent writes of one member in a round.
const WRITERS: u8 = 4;
/// How long the race test of a witness may take. It then has no result, and is repeated.
const RACE_MAX: Duration = Duration::from_secs(50);
/// How long a member waits for its peer's first write in the race test. The test then has no
/// result, and is repeated.
const MEETING_MAX: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(50);
/// Rounds in a row without a winner, after which the race test gives up.
const IDLE_ROUNDS_MAX: u32 = 4;
/// The pause after a round without a winner. Google allows one write a second to an object.
const IDLE_PAUSE: Duration = Duration::from_millis(1100);
const DISAPPEARED: &str = "the object of the race test has disappeared";

/// Which of the two members this is. The first one creates the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    First,
    Second,
}

/// Why a store cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RaceError {
    /// The store is unsafe.
    #[error("the bucket failed the race test: {0}")]
    Refused(&'static str),
    /// The test has no result, and can be repeated.
    #[error("{0}")]
    Failed(#[from] BoxError),
}

fn failed(why: &str) -> RaceError {
    RaceError::Failed(why.into())
}

/// Runs this member's side of the test for the witness whose object will be called `name`.
pub(crate) async fn run(store: &dyn Store, name: &str, lane: Lane) -> Result<(), RaceError> {
    let name = &format!("{name}{RACE_SUFFIX}");
    let mut racer = Racer { store, name, lane, wins: [0; 2], version: None };
    let outcome = timeout(RACE_MAX, racer.run()).await;
    let outcome = outcome.unwrap_or_else(|_| Err(failed("the race test has timed out")));
    // Each attempt has a new name. A misconfigured peer must not fill the store with them.
    if lane == Lane::First && matches!(outcome, Err(RaceError::Failed(_))) {
        let _ = in_time(store.delete(name)).await;
    }
    outcome
}

/// One member's side of the test. The object has three bytes: the wins of each lane, and the number
/// of the last writer.
struct Racer<'a> {
    store: &'a dyn Store,
    name: &'a str,
    lane: Lane,
    /// The wins that the object is known to have, by lane.
    wins: [u8; 2],
    /// The version that was read last; `None` until the object exists.
    version: Option<String>,
}

impl Racer<'_> {
    async fn run(&mut self) -> Result<(), RaceError> {
        timeout(MEETING_MAX, self.meet()).await.map_err(|_| {
            failed("the members have not seen each other's writes; check that both reach the same witness")
        })??;
        if !self.store.needs_race_test() {
            return Ok(());
        }
        let outdated = self.version.clone();
        let start = Instant::now();
        for _ in 0..ROUNDS {
            self.round(WRITERS).await?;
            if start.elapsed() >= ROUNDS_END_AFTER {
                break;
            }
        }
        for expected in [outdated.as_deref(), None] {
            if !self.accepts_write(expected).await {
                continue;
            }
            // The first member deletes the object if its own test fails, and this write may have
            // recreated it. That happens only once.
            if self.accepts_write(expected).await {
                return Err(RaceError::Refused("it accepted a write whose condition was false"));
            }
            let _ = in_time(self.store.delete(self.name)).await;
            return Err(failed(DISAPPEARED));
        }
        Ok(())
    }

    /// Whether a write with this condition succeeds. An error, such as throttling, is no success.
    async fn accepts_write(&self, expected: Option<&str>) -> bool {
        let outcome = in_time(self.store.swap(self.name, expected, vec![0; 3])).await;
        matches!(outcome, Ok(SwapOutcome::Written(_)))
    }

    /// Waits until the first member has written, and then the second.
    async fn meet(&mut self) -> Result<(), RaceError> {
        for lane in [Lane::First, Lane::Second] {
            while self.wins[lane as usize] == 0 {
                if lane == self.lane {
                    self.round(1).await?;
                } else {
                    sleep(POLL_EVERY).await;
                    self.read().await?;
                }
            }
        }
        Ok(())
    }

    /// Competes for the present version until either member has replaced it.
    async fn round(&mut self, writers: u8) -> Result<(), RaceError> {
        let contested = self.version.clone();
        let mut last_error = BoxError::from("the bucket refuses writes whose condition is true");
        for _ in 0..IDLE_ROUNDS_MAX {
            let mut wins = self.wins;
            wins[self.lane as usize] = wins[self.lane as usize].saturating_add(1);
            let writes = (0..writers).map(|writer| {
                let bytes = vec![wins[0], wins[1], writer];
                in_time(self.store.swap(self.name, contested.as_deref(), bytes))
            });
            let mut winners = 0;
            for outcome in join_all(writes).await {
                match outcome {
                    Ok(SwapOutcome::Written(_)) => winners += 1,
                    Ok(SwapOutcome::Conflict) => {}
                    Err(error) => last_error = error,
                }
            }
            match winners {
                0 => {}
                1 => self.wins = wins,
                _ => {
                    return Err(RaceError::Refused(
                        "it accepted several conditional writes for one version",
                    ));
                }
            }
            self.read().await?;
            if self.version != contested {
                return Ok(());
            }
            sleep(IDLE_PAUSE).await;
        }
        Err(last_error.into())
    }

    /// Reads the object, and checks that it has all wins that are known.
    async fn read(&mut self) -> Result<(), RaceError> {
        let object = match in_time(self.store.read(self.name)).await? {
            Some(object) => object,
            None if self.wins == [0; 2] => return Ok(()),
            None => return Err(failed(DISAPPEARED)),
        };
        match object.bytes[..] {
            [first, second, _] if first >= self.wins[0] && second >= self.wins[1] => {
                self.wins = [first, second];
                self.version = Some(object.version);
                Ok(())
            }
            _ => Err(RaceError::Refused("a read lacks a conditional write that had succeeded")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::witness::store::{Object, Response};

    /// A gateway to one object. It checks and writes under `lock`, if it has one.
    #[derive(Clone, Debug, Default)]
    struct Gateway {
        object: Arc<Mutex<Option<Object>>>,
        lock: Option<Arc<tokio::sync::Mutex<()>>>,
    }

    impl Store for Gateway {
        fn read<'a>(&'a self, _: &'a str) -> Response<'a, Option<Object>> {
            Box::pin(async {
                sleep(POLL_EVERY / 5).await;
                Ok(self.object.lock().clone())
            })
        }

        fn swap<'a>(
            &'a self,
            _: &'a str,
            expected: Option<&'a str>,
            bytes: Vec<u8>,
        ) -> Response<'a, SwapOutcome> {
            Box::pin(async move {
                let lock = self.lock.clone().unwrap_or_default();
                let _held = lock.lock().await;
                if self.object.lock().as_ref().map(|object| &*object.version) != expected {
                    return Ok(SwapOutcome::Conflict);
                }
                sleep(POLL_EVERY / 2).await;
                let version = format!("{bytes:?}");
                *self.object.lock() = Some(Object { version: version.clone(), bytes });
                Ok(SwapOutcome::Written(version))
            })
        }
    }

    async fn race(first: &Gateway, second: &Gateway) -> String {
        let outcome =
            tokio::try_join!(run(first, "w", Lane::First), run(second, "w", Lane::Second));
        outcome.map_or_else(|error| error.to_string(), |_| "passed".to_owned())
    }

    /// A lock in each member's gateway looks correct to either member alone, and is refused.
    #[tokio::test]
    async fn only_a_store_with_one_lock_passes() {
        let locked = || Gateway { lock: Some(Arc::default()), ..Gateway::default() };
        let sound = locked();
        assert_eq!(race(&sound, &sound).await, "passed");

        let unlocked = Gateway::default();
        assert!(race(&unlocked, &unlocked).await.contains("several conditional writes"));

        let first = locked();
        let second = Gateway { object: first.object.clone(), ..locked() };
        assert!(race(&first, &second).await.contains("a read lacks"));
    }
}
