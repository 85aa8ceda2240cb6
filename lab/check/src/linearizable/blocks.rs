//! Linearizability in O(n log n), if every reply determines its place in the order of writes.
//!
//! A *block* is a group of operations that must be contiguous in every linearization: a write with
//! its reads, a chain of compare-and-sets, or a put with the appends and gets that grew from it. A
//! shortcut finds the blocks, and gives each operation a *position* in its block. Operations with
//! equal positions may have any order. This module checks the result against real time.
//!
//! A block's *zone* is given by its earliest completion and its latest invocation. Block A must
//! come before block B if A's earliest completion precedes B's latest invocation. For example, a
//! write of 1, a write of 2 and a read of 1 follow one another. The block of 1 must come before the
//! block of 2 because of its write, and after it because of its read. So there is no linearization.
//!
//! If these constraints have a cycle, they have one of only two blocks. Write P → A if P must come
//! before A. Let A be the block of the cycle with the earliest completion, and Q → P → A the two
//! steps that lead to it. Q → P means that Q's earliest completion precedes P's latest invocation.
//! A's earliest completion is no later than Q's, so A → P holds as well as P → A. A sweep over the
//! sorted zones finds such a pair.
//!
//! For registers with unique values this is the result of Gibbons and Korach (SIAM J. Comput.
//! 1997). The log-linear form for registers is in arXiv 2410.04581.

use crate::containers::Impossible;
use crate::history::{NEVER, Operation, Time};

/// An operation's place in a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    /// The operation's index in the list that is given to [`order`].
    pub(crate) operation: u32,
    /// The number of its block, counted from 0 without gaps. Block 0 belongs to the initial value,
    /// and comes before all others.
    pub(crate) block: u32,
    /// Its place in the block. Members with a lower position must come before it.
    pub(crate) position: u32,
}

/// The operations of one key, grouped into blocks.
pub(super) struct Placement {
    /// The operations that took effect, in any order.
    pub(super) members: Vec<Member>,
    /// The number of blocks.
    pub(super) blocks: usize,
}

/// Why a shortcut has no [`Placement`].
pub(super) enum Unplaced {
    /// Some replies contradict one another, so there is no linearization.
    Impossible(Impossible),
    /// The shortcut does not apply, so the search must decide. The report shows this reason.
    Declined(&'static str),
}

impl Unplaced {
    /// These operations contradict one another, for this reason.
    pub(super) fn impossible(operations: Vec<u32>, reason: impl Into<String>) -> Unplaced {
        Unplaced::Impossible(Impossible::new(operations, reason.into()))
    }

    /// These operations contradict one another. The reason is left empty, and the code that builds
    /// the evidence words it.
    pub(super) fn among(operations: Vec<u32>) -> Unplaced {
        Unplaced::Impossible(Impossible::among(operations))
    }
}

/// Why blocks have no linearization. The numbers are those of [`Member::operation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// The positions in one block contradict real time.
    Within {
        /// The operation with the lower position.
        earlier: u32,
        /// The operation with the higher position, which completed before `earlier` was invoked.
        later: u32,
    },
    /// Each of two blocks must come before the other.
    Between {
        /// The first operation of one block to complete, and its last to be invoked. The first is
        /// `None` for block 0, whose initial value is there before any operation.
        one: (Option<u32>, u32),
        /// The first operation of the other block to complete, and its last to be invoked.
        other: (u32, u32),
    },
}

/// What real time says about one block. Throughout, an operation precedes another only if it
/// completed strictly before the other was invoked; equal times count as concurrent.
#[derive(Clone, Copy)]
struct Zone {
    /// The earliest completion in the block; `Time::MIN` for block 0.
    first_completion: Time,
    /// The operation that completes first.
    first_completed: u32,
    /// The latest invocation in the block.
    last_invocation: Time,
    /// The operation that is invoked last.
    last_invoked: u32,
    /// The block is `members[start..end]` of the sorted members.
    start: u32,
    end: u32,
}

impl Zone {
    /// The zone of a block, which is not empty and is sorted by position. Its members begin at
    /// index `start` of all members. Returns a conflict if their order contradicts real time.
    fn of(operations: &[Operation], block: &[Member], start: usize) -> Result<Zone, Conflict> {
        let mut zone = Zone {
            first_completion: NEVER,
            first_completed: block[0].operation,
            last_invocation: Time::MIN,
            last_invoked: block[0].operation,
            start: start as u32,
            end: (start + block.len()) as u32,
        };
        for member in block {
            let operation = &operations[member.operation as usize];
            // So far, `zone` covers the members that are ordered before this operation. If this
            // operation completed before any of them was invoked, it also completed before the
            // latest of their invocations. So one comparison is enough.
            if operation.completed < zone.last_invocation {
                let earlier = zone.last_invoked;
                return Err(Conflict::Within { earlier, later: member.operation });
            }
            if operation.completed < zone.first_completion {
                zone.first_completion = operation.completed;
                zone.first_completed = member.operation;
            }
            if operation.invoked > zone.last_invocation {
                zone.last_invocation = operation.invoked;
                zone.last_invoked = member.operation;
            }
        }
        // The initial value is there before any operation, as if its write had completed at the
        // beginning of time. That puts its block before all others.
        if block[0].block == 0 {
            zone.first_completion = Time::MIN;
        }
        Ok(zone)
    }

    /// A zone is *forward* if one of its operations completes before another is invoked. Its block
    /// then occupies the object from its first completion to its last invocation. In a *backward*
    /// zone all operations overlap, so its block needs only one moment between these two times.
    fn is_forward(&self) -> bool {
        self.first_completion < self.last_invocation
    }

    /// The earlier of the zone's two times.
    fn begins(&self) -> Time {
        self.first_completion.min(self.last_invocation)
    }

    fn must_precede(&self, other: &Zone) -> bool {
        self.first_completion < other.last_invocation
    }

    /// The conflict with a zone that sorts later. Block 0 sorts first, so `other` is never it.
    fn conflict_with(&self, other: &Zone) -> Conflict {
        let is_initial = self.first_completion == Time::MIN;
        let first = if is_initial { None } else { Some(self.first_completed) };
        Conflict::Between {
            one: (first, self.last_invoked),
            other: (other.first_completed, other.last_invoked),
        }
    }
}

/// Returns a linearization of the members, or the operations that rule one out.
///
/// `members` may be in any order. `blocks` is the number of their blocks, and only sizes a buffer.
pub(crate) fn order(
    operations: &[Operation],
    mut members: Vec<Member>,
    blocks: usize,
) -> Result<Vec<u32>, Conflict> {
    // Members with equal positions may have any order. They are sorted by invocation, because that
    // order never contradicts real time, so `Zone::of` finds no false conflict between them.
    members.sort_unstable_by_key(|member| {
        let invoked = operations[member.operation as usize].invoked;
        (member.block, member.position, invoked, member.operation)
    });
    let mut zones = Vec::with_capacity(blocks);
    let mut start = 0;
    for block in members.chunk_by(|one, next| one.block == next.block) {
        zones.push(Zone::of(operations, block, start)?);
        start += block.len();
    }
    sort_zones(&mut zones)?;
    let mut order = Vec::with_capacity(members.len());
    for zone in &zones {
        let block = &members[zone.start as usize..zone.end as usize];
        order.extend(block.iter().map(|member| member.operation));
    }
    Ok(order)
}

/// Sorts the zones into an order that real time allows, or finds two that conflict.
///
/// Two forward zones conflict if they overlap. A backward zone conflicts with a forward zone that
/// it lies inside. Two backward zones never conflict. If no two zones conflict, real time allows
/// the order in which they begin.
fn sort_zones(zones: &mut [Zone]) -> Result<(), Conflict> {
    // If two zones begin together, the backward one goes first: it can take its single moment right
    // at the beginning, and may have no time left after the forward one.
    zones.sort_unstable_by_key(|zone| (zone.begins(), zone.is_forward()));
    // In a conflict, the zone that sorts first is forward, and still occupies the object when the
    // other zone needs it. The earlier forward zone that ends last then occupies it too. So each
    // zone is compared with that one alone.
    let mut furthest: Option<&Zone> = None;
    for zone in zones.iter() {
        if let Some(earlier) = furthest
            && earlier.must_precede(zone)
            && zone.must_precede(earlier)
        {
            return Err(earlier.conflict_with(zone));
        }
        let ends_later =
            furthest.is_none_or(|earlier| zone.last_invocation > earlier.last_invocation);
        if zone.is_forward() && ends_later {
            furthest = Some(zone);
        }
    }
    Ok(())
}
