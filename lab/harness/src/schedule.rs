//! The schedule of a run, which is fixed before the run starts.
//!
//! A schedule is drawn from a seed, or given as text in `--schedule`, such as
//! `partition:halves@2+5:n1,kill@8+1:ack`. Every schedule can be printed in that form, so a failing
//! run can be replayed, also with fewer faults. `fault` defines a single fault and its text.
//!
//! The order of the random draws here is fixed, because users record seeds. A subject may vary the
//! drawn faults, so only the text of a schedule is sure to replay in a later release.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use synod_core::Rng;
pub use synod_sim::partition::Shape;

pub use crate::fault::{Aim, Fault, FaultKind};

// Without a bound, a tiny interval in a long run would give millions of faults.
/// The most faults of one kind in a drawn schedule of `synod test`.
pub(crate) const FAULTS_PER_KIND_MAX: usize = 500;

/// A fault that is shorter than this is *very short*: it ends about when the nodes notice it.
pub(crate) const VERY_SHORT: Duration = Duration::from_millis(400);

/// The shapes that split the nodes into two groups with no link between them. They are the first
/// two of `Shape::ALL`: `OneAlone` and `Halves`.
const COMPLETE_SHAPES: &[Shape] = Shape::ALL.split_at(2).0;
/// The shapes that leave some links between the groups, or leave them for some of the time.
const PARTIAL_SHAPES: &[Shape] = Shape::ALL.split_at(2).1;

/// The faults of one run, ordered by their start. Faults may overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule(pub Vec<Fault>);

impl Schedule {
    /// Draws faults of these kinds. Each kind is on and off in turn, for `interval` on average, and
    /// occurs at least once. The kinds are independent, so their faults overlap:
    ///
    /// ```text
    /// partition  ..####....#####...###..
    /// pause      ...###...####.....#####
    /// ```
    pub fn draw(
        seed: u64,
        kinds: &[FaultKind],
        interval: Duration,
        time_limit: Duration,
    ) -> Schedule {
        let mut faults = Vec::new();
        for &kind in kinds {
            faults.extend(draw_kind(seed, kind, interval, time_limit));
        }
        Schedule::sorted(faults)
    }

    /// Like [`Schedule::draw`], but the kinds take turns, so that at most two faults are active at
    /// once.
    ///
    /// Real servers need seconds to recover. Under many kinds at once they would never serve, and a
    /// run would show nothing.
    pub fn draw_in_turns(
        seed: u64,
        kinds: &[FaultKind],
        interval: Duration,
        time_limit: Duration,
    ) -> Schedule {
        let mut rng = Rng::new(seed);
        // A *turn* is the time for one fault and one pause, and a *round of faults* has a turn for
        // each kind.
        let usual_turn = interval * 2;
        // Every kind must occur, so the first round must fit into the time limit. It gets one spare
        // turn, because its last fault may last into the next turn.
        let longest_turn = time_limit / (kinds.len() as u32 + 1);
        let turn = usual_turn.min(longest_turn);
        // A duration is at most 1.5 times its mean, so no fault lasts longer than a turn. Only one
        // fault starts in each turn, so a fault can overlap only with those of the adjacent turns.
        let mean_duration = turn * 2 / 3;
        // Each kind draws its place in the round once, and keeps it in all rounds.
        let mut free_places: Vec<usize> = (0..kinds.len()).collect();
        let mut faults = Vec::new();
        for &kind in kinds {
            let place_in_round =
                free_places.swap_remove(rng.below(free_places.len() as u64) as usize);
            // Only the durations, shapes and aims of these faults are used; they get new starts
            // below. Drawing them for twice the time limit gives enough of them for all rounds.
            let of_kind = draw_kind(seed, kind, mean_duration, time_limit * 2);
            for (round, mut fault) in of_kind.into_iter().enumerate() {
                let turns_before = round * kinds.len() + place_in_round;
                // A fault starts in the last 60% of its turn, so that clients have written some
                // data before the run's first fault.
                let at = turn.mul_f64(turns_before as f64 + 0.4 + rng.unit() * 0.6);
                // The surplus faults fall after the time limit, and are dropped.
                if at < time_limit {
                    // The text of a schedule has only whole milliseconds.
                    fault.at = Duration::from_millis(at.as_millis() as u64);
                    faults.push(fault);
                }
            }
        }
        Schedule::sorted(faults)
    }

    fn sorted(mut faults: Vec<Fault>) -> Schedule {
        faults.sort_by_key(|fault| fault.at);
        Schedule(faults)
    }
}

/// Draws the faults of one kind, in the order of time. They do not overlap.
fn draw_kind(seed: u64, kind: FaultKind, interval: Duration, time_limit: Duration) -> Vec<Fault> {
    // Each kind has its own generator, so adding a kind to `--nemesis` does not change the others.
    // The salt is a fixed number that differs from kind to kind.
    let mut rng = Rng::new(Rng::new(seed).next_u64() ^ kind.salt());
    // The mean of the first start is at most a quarter of the time limit, so every kind occurs
    // however long the interval is.
    let mut at = draw_around(interval.min(time_limit / 4), &mut rng);
    // Only partitions use this draw. Skipping it for other kinds would change their schedules.
    let first_partial_shape = rng.below(PARTIAL_SHAPES.len() as u64) as usize;
    let mut faults = Vec::new();
    while at < time_limit && faults.len() < FAULTS_PER_KIND_MAX {
        let number = faults.len();
        let full_duration = draw_around(interval, &mut rng);
        // A node that is back at once finds other bugs than one that stays away. So half of the
        // kills and power losses last only about a twentieth of the usual time. The next fault does
        // not come sooner for that.
        let restarts_at_once =
            matches!(kind, FaultKind::Kill | FaultKind::Power) && rng.chance(0.5);
        let duration = if restarts_at_once {
            draw_around(full_duration / 20, &mut rng)
        } else {
            full_duration
        };
        let shape = match kind {
            FaultKind::Partition => Some(draw_shape(number, first_partial_shape, &mut rng)),
            _ => None,
        };
        let aim = draw_aim(kind, number, &mut rng);
        faults.push(Fault { kind, shape, at, duration, aim });

        let pause = draw_around(interval, &mut rng);
        at += full_duration + pause;
    }
    faults
}

/// Draws a time from 0.5 to 1.5 times `mean`, in whole milliseconds, as the text of a schedule has
/// them. It is at least 1 ms, so that a tiny mean gives no fault without a duration.
fn draw_around(mean: Duration, rng: &mut Rng) -> Duration {
    let mean = mean.as_millis() as u64;
    Duration::from_millis(rng.between(mean / 2, mean + mean / 2).max(1))
}

/// Draws the shape of the partition with this number, counted from 0.
///
/// Every other partition splits the network completely, which exposes most bugs. The partial shapes
/// take turns in between, so that a long run has all of them. They start at the random position
/// `first_partial_shape`, so that short runs do not all get the same ones.
fn draw_shape(number: usize, first_partial_shape: usize, rng: &mut Rng) -> Shape {
    if number.is_multiple_of(2) {
        COMPLETE_SHAPES[rng.below(COMPLETE_SHAPES.len() as u64) as usize]
    } else {
        PARTIAL_SHAPES[(first_partial_shape + number / 2) % PARTIAL_SHAPES.len()]
    }
}

/// Draws the aim of the fault with this number among those of its kind.
///
/// An aim that is listed twice is twice as likely. The exact weights are a matter of judgment, but
/// the lists favor the nodes and moments that put data at risk:
///
/// - `Busiest` is the node that sends the most messages, which is usually the leader.
/// - `Ack` is a node that has just acknowledged a write, and may not have replicated or synced it.
/// - `MidWrite` is the busiest node while a write has reached only one peer, or is being synced.
/// - `NewLeader` is the next node to become the leader, which may not have synced its new term or
///   vote. Only a power loss discards unsynced data, so only its list has this aim. A `leader`
///   fault also uses it, but later, when it moves to a successor.
///
/// The lists cannot change without changing the schedules of recorded seeds.
fn draw_aim(kind: FaultKind, number: usize, rng: &mut Rng) -> Aim {
    let aims: &[Aim] = match kind {
        FaultKind::Partition | FaultKind::Pause => {
            &[Aim::Busiest, Aim::Busiest, Aim::Ack, Aim::Ack, Aim::Random]
        }
        // Killing all nodes makes the cluster recover from its files alone. A pause has no `All`:
        // nodes lose nothing in it, and none would be left to move on without the others.
        FaultKind::Kill => &[Aim::Busiest, Aim::Ack, Aim::Ack, Aim::Random, Aim::All],
        FaultKind::Loss | FaultKind::Duplicate | FaultKind::Reorder => {
            &[Aim::All, Aim::All, Aim::Busiest]
        }
        FaultKind::Members | FaultKind::SlowDisk => &[Aim::Busiest, Aim::Random],
        FaultKind::Leader => &[Aim::MidWrite, Aim::Busiest],
        // Replication hides a missing sync unless all copies are lost at once. So every other power
        // loss, starting with the first, hits all nodes.
        FaultKind::Power if number.is_multiple_of(2) => &[Aim::All],
        FaultKind::Power => &[Aim::MidWrite, Aim::MidWrite, Aim::Ack, Aim::NewLeader],
        FaultKind::DiskError | FaultKind::DiskFull => &[Aim::Busiest, Aim::Random, Aim::All],
        FaultKind::Clock => &[Aim::Busiest, Aim::Random],
        FaultKind::StartupPower => &[Aim::Random, Aim::All],
        // For a wipe or a corruption, the aim is a placeholder: a run points them all at one node,
        // so that the other copies of the data survive. A command of the user has unknown effects,
        // so no node is favored.
        FaultKind::Wipe | FaultKind::Corrupt | FaultKind::Command(_) => &[Aim::Random],
    };
    aims[rng.below(aims.len() as u64) as usize].clone()
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        let faults: Vec<String> = self.0.iter().map(Fault::to_string).collect();
        f.write_str(&faults.join(","))
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Schedule, String> {
        let mut faults = Vec::new();
        for word in text.split(',').map(str::trim) {
            // `none` is how an empty schedule is printed. An empty word comes from a spare comma or
            // from an empty flag, and is tolerated.
            if !matches!(word, "" | "none") {
                faults.push(word.parse()?);
            }
        }
        Ok(Schedule::sorted(faults))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(seed: u64, interval: u64, time_limit: u64) -> Schedule {
        let kinds = FaultKind::NAMES.map(|(kind, _)| kind);
        Schedule::draw(seed, &kinds, Duration::from_secs(interval), Duration::from_secs(time_limit))
    }

    /// A schedule survives its text, and has every kind even if the interval exceeds the time
    /// limit.
    #[test]
    fn schedules_round_trip() {
        for seed in 0..200 {
            let kinds = FaultKind::NAMES.map(|(kind, _)| kind);
            let draw = if seed < 100 { Schedule::draw } else { Schedule::draw_in_turns };
            let schedule =
                draw(seed, &kinds, Duration::from_secs(1 + seed % 30), Duration::from_secs(5));
            assert_eq!(schedule.to_string().parse(), Ok(schedule.clone()));
            assert!(
                FaultKind::NAMES
                    .iter()
                    .all(|(kind, _)| schedule.0.iter().any(|fault| fault.kind == *kind))
            );
        }
        assert_eq!(" none ".parse(), Ok(Schedule::default()));
    }

    /// A seed draws the schedule that a user has recorded for it, whatever kinds are added.
    #[test]
    fn seeds_keep_their_schedules() {
        let kinds = [FaultKind::Kill, FaultKind::DiskError];
        let schedule =
            Schedule::draw(1, &kinds, Duration::from_millis(200), Duration::from_millis(500));
        assert_eq!(
            schedule.to_string(),
            "disk-error@0.086+0.154:busiest,kill@0.129+0.197:busiest,disk-error@0.458+0.262:all"
        );
    }

    /// A long run has partitions of all eight shapes, and each of them cuts links of its target. An
    /// isolated target loses all 8 of its directed links to the four other nodes, and with any
    /// other shape at least 3.
    #[test]
    fn partitions_have_all_shapes_and_hit_their_target() {
        let schedule = drawn(3, 1, 100);
        for shape in Shape::ALL {
            let fault =
                schedule.0.iter().find(|fault| fault.shape == Some(shape)).expect("every shape");
            let cuts = fault.cuts(5, 3, &mut fault.rng(3));
            let of_target = cuts.iter().filter(|(from, to)| *from == 3 || *to == 3).count();
            assert!(
                of_target >= if shape == Shape::OneAlone { 8 } else { 3 },
                "{shape:?}: {cuts:?}"
            );
        }
    }

    /// A malformed fault is refused with its cause.
    #[test]
    fn malformed_faults_are_refused() {
        for (text, cause) in [
            ("kill", "KIND[:SHAPE]@START"),
            ("ki/l@1+1", "unknown fault `ki/l`"),
            ("partition:star@1+1", "unknown shape `star`"),
            ("kill:halves@1+1", "only a partition"),
            ("kill@-1+1", "number of seconds"),
            ("kill@1+1e300", "number of seconds"),
            ("partition@1+1:all", "one node"),
        ] {
            let error = text.parse::<Schedule>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
