//! Injects disk faults: every call to a simulated disk passes this gate, which counts calls and
//! triggers traps.

use std::fmt;
use std::io;

/// A call to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    /// The directory is read.
    List,
    /// A file is created.
    Create,
    /// A file is opened.
    Open,
    /// A file gets another name.
    Rename,
    /// A file is removed.
    Remove,
    /// The directory is synced.
    SyncDir,
    /// Room is reserved.
    Preallocate,
    /// A file is truncated.
    Shrink,
    /// Bytes are written.
    Write,
    /// Bytes are synced.
    SyncData,
    /// A file's bytes and metadata are synced.
    SyncAll,
    /// A file is synced, and dropped from the page cache.
    Settle,
    /// Bytes are read.
    Read,
}

impl Call {
    /// Whether the call changes or syncs anything. Only such calls are crash points, and can
    /// trigger a trap.
    #[must_use]
    pub fn changes(self) -> bool {
        !matches!(self, Call::List | Call::Open | Call::Read)
    }

    /// Whether this call makes data durable.
    #[must_use]
    pub fn syncs(self) -> bool {
        matches!(self, Call::SyncDir | Call::SyncData | Call::SyncAll | Call::Settle)
    }
}

/// A crash point: a call, the kind of file, and whether before or after the call's effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site {
    /// The call.
    pub call: Call,
    /// The kind of file.
    pub file: &'static str,
    /// Before or after the effect.
    pub moment: Moment,
}

/// The moment relative to a call's effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moment {
    /// The call has no effect, or only a part of one.
    Before,
    /// The call took effect, but did not return.
    After,
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let moment = match self.moment {
            Moment::Before => "before",
            Moment::After => "after",
        };
        write!(f, "{moment} {:?} {}", self.call, self.file)
    }
}

/// What a trap does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The power fails before the call takes effect (of a write, any part may have been done).
    CutBefore,
    /// The power fails when the call has taken effect.
    CutAfter,
    /// The call fails; the next one does not.
    FailOnce,
    /// The call and every later one of its kind fail, until the disk is disarmed.
    FailForEver,
}

/// A fault that triggers at a future call.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Trap {
    /// How many matching calls pass before it triggers.
    pub skip: u64,
    /// The kind of call that counts, or `None` for all kinds. `List`, `Open` and `Read` never
    /// count.
    pub only: Option<Call>,
    /// What it does.
    pub effect: Effect,
}

/// The number of passes and of power failures at each crash point.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// Each crash point with its passes and its power failures, in the order of first use.
    pub sites: Vec<(Site, u64, u64)>,
}

impl Coverage {
    /// Adds to the counts of a crash point.
    fn count(&mut self, site: Site, passes: u64, power_failures: u64) {
        let place = match self.sites.iter().position(|(known, ..)| *known == site) {
            Some(place) => place,
            None => {
                self.sites.push((site, 0, 0));
                self.sites.len() - 1
            }
        };
        let (_, all_passes, all_power_failures) = &mut self.sites[place];
        *all_passes += passes;
        *all_power_failures += power_failures;
    }

    /// Adds another disk's counts.
    pub fn add(&mut self, other: &Coverage) {
        for &(site, passes, power_failures) in &other.sites {
            self.count(site, passes, power_failures);
        }
    }
}

/// Decides whether a call on a file fails.
type Check = Box<dyn FnMut(Call, &str) -> io::Result<()> + Send>;

/// The state of the gate.
#[derive(Default)]
pub(super) struct Gate {
    pub(super) check: Option<Check>,
    /// The number of calls so far, reads included.
    pub(super) calls: u64,
    trap: Option<Trap>,
    /// The call that fails permanently, since a trap has triggered.
    failing: Option<Call>,
    /// The crash point, if the power fails after the present call.
    cut_behind: Option<Site>,
    /// The crash point at which the power has failed. While it is set, no call passes.
    died_at: Option<Site>,
    /// The counts so far.
    pub(super) coverage: Coverage,
}

/// The kind of a file, by which crash points are counted. The empty name is the directory, and an
/// unknown name counts as a segment of the log.
fn kind_of(name: &str) -> &'static str {
    match name {
        "" => "folder",
        "outline" => "outline",
        "runs" | "peers" => "record of runs",
        name if name.ends_with(".tmp") || name.ends_with(".part") || name.ends_with(".new") => {
            "temporary"
        }
        name if name.contains("snap") => "snapshot",
        name if name.contains("lock") => "lock",
        name if name.contains("incoming") => "incoming",
        name if name.starts_with("values-") => "file of values",
        _ => "segment",
    }
}

fn dead() -> io::Error {
    io::Error::other("the power is off")
}

impl Gate {
    pub(super) fn arm(&mut self, trap: Trap) {
        self.trap = Some(trap);
    }

    pub(super) fn disarm(&mut self) {
        self.trap = None;
        self.failing = None;
        self.check = None;
    }

    pub(super) fn died_at(&self) -> Option<Site> {
        self.died_at
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failing.is_some()
    }

    /// Whether some kind of call fails permanently now, or will once the trap triggers.
    pub(super) fn is_to_fail(&self) -> bool {
        self.is_failing() || self.trap.is_some_and(|trap| trap.effect == Effect::FailForEver)
    }

    pub(super) fn restore_power(&mut self) {
        self.died_at = None;
        self.cut_behind = None;
        self.trap = None;
    }

    /// Fails if the power is off.
    fn alive(&self) -> io::Result<()> {
        if self.died_at.is_some() { Err(dead()) } else { Ok(()) }
    }

    /// Counts a call on the file `name` before its effect, and fails if a fault hits it. After the
    /// effect of a call that changes anything, the caller must call `leave`.
    pub(super) fn pass(&mut self, call: Call, name: &str) -> io::Result<()> {
        self.calls += 1;
        self.alive()?;
        if let Some(check) = &mut self.check {
            check(call, name)?;
        }
        if !call.changes() {
            return Ok(());
        }
        let site = Site { call, file: kind_of(name), moment: Moment::Before };
        self.coverage.count(site, 1, 0);
        if self.failing == Some(call) {
            return Err(io::Error::other("simulated: the disk fails"));
        }
        let Some(trap) = &mut self.trap else { return Ok(()) };
        if trap.only.is_some_and(|only| only != call) {
            return Ok(());
        }
        if trap.skip > 0 {
            trap.skip -= 1;
            return Ok(());
        }
        let effect = trap.effect;
        self.trap = None;
        match effect {
            Effect::CutBefore => {
                self.coverage.count(site, 0, 1);
                self.died_at = Some(site);
                Err(dead())
            }
            Effect::CutAfter => {
                self.cut_behind = Some(Site { moment: Moment::After, ..site });
                Ok(())
            }
            Effect::FailOnce => Err(io::Error::other("simulated: the disk fails once")),
            Effect::FailForEver => {
                self.failing = Some(call);
                Err(io::Error::other("simulated: the disk fails"))
            }
        }
    }

    /// Cuts the power after a call's effect, if a `CutAfter` trap has triggered in `pass`.
    pub(super) fn leave(&mut self) -> io::Result<()> {
        match self.cut_behind.take() {
            Some(site) => {
                self.coverage.count(site, 1, 1);
                self.died_at = Some(site);
                Err(dead())
            }
            None => Ok(()),
        }
    }
}
