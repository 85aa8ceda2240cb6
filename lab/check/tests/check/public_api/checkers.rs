//! The public items of the modules `brute`, `eventual`, `linearizable`, `sequential` and `transactions` in release
//! 0.3.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

use synod_check::budget::{Budget, Limit};
use synod_check::history::{History, Key, Operation, Time};
use synod_check::linearizable::blocks::{Conflict, Member};
use synod_check::linearizable::revisions::Binds;
use synod_check::linearizable::search::{Entry, Search};
use synod_check::linearizable::{Algorithm, PartVerdict, blocks, revisions, search};
use synod_check::model::Model;
use synod_check::model::store::Origin;
use synod_check::reads_from::ReadsFrom;
use synod_check::transactions::{Anomaly, Judge};
use synod_check::verdict::{Edge, Exhausted, Finding, Level, Report, Staleness, Verdict};
use synod_check::{brute, eventual, linearizable, sequential, transactions};

use super::AutoTraits;

const _: usize = brute::OPERATIONS_MAX;

fn brute_functions() {
    let _: fn(&History, Level) -> Option<bool> = brute::holds;
    let _: fn(&History) -> Option<bool> = brute::last_reads_agree;
}

fn eventual_functions() {
    let _: fn(&History, &Budget<'_>) -> (Verdict, String, Option<Staleness>) = eventual::check;
    let _: fn(&History) -> bool = eventual::last_reads_agree;
}

fn linearizable_functions() {
    let _: fn(&History, &[u32], &Budget<'_>) -> Verdict = linearizable::search_part;
    let _: fn(&History, &[u32], &Budget<'_>) -> (Verdict, Algorithm) = linearizable::check_part;
    let _: fn(&History, &Budget<'_>) -> (Verdict, String) = linearizable::check;
    let _: fn(&History, &Budget<'_>) -> (Verdict, String, Vec<PartVerdict>) =
        linearizable::check_parts;
}

fn algorithm_fields(name: &'static str, because: Option<&'static str>) -> Algorithm {
    Algorithm { name, because }
}

fn algorithm_traits(
    value: Algorithm,
) -> impl Clone + Copy + Debug + Display + PartialEq + Eq + PartialOrd + Ord + AutoTraits {
    value
}

fn part_verdict_fields(
    key: Option<Key>,
    operations: usize,
    verdict: Verdict,
    algorithm: Algorithm,
) -> PartVerdict {
    PartVerdict { key, operations, verdict, algorithm }
}

fn part_verdict_traits(value: PartVerdict) -> impl AutoTraits {
    value
}

fn blocks_functions() {
    let _: fn(&[Operation], Vec<Member>, usize) -> Result<Vec<u32>, Conflict> = blocks::order;
}

fn member_fields(operation: u32, block: u32, position: u32) -> Member {
    Member { operation, block, position }
}

fn member_traits(value: Member) -> impl Clone + Copy + Debug + AutoTraits {
    value
}

fn conflict_variants(value: Conflict) {
    match value {
        Conflict::Within { .. } | Conflict::Between { .. } => {}
    }
    let _ = |earlier: u32, later: u32| Conflict::Within { earlier, later };
    let _ = |one: (Option<u32>, u32), other: (u32, u32)| Conflict::Between { one, other };
}

fn conflict_traits(value: Conflict) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn revisions_functions() {
    let _: fn(&History, &[u32], Binds, &Budget<'_>) -> Option<Verdict> = revisions::check;
    let _: fn(&History) -> Origin = revisions::origin;
}

fn binds_variants(value: Binds) {
    match value {
        Binds::RealTime | Binds::Session => {}
    }
}

fn binds_traits(value: Binds) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

const _: usize = search::OPEN_MAX;

fn search_search<M: Model>(model: &M, entries: &[Entry<'_, M>], budget: &Budget<'_>) -> Search {
    search::search::<M>(model, entries, budget)
}

fn entry_fields<'a, M: Model>(
    call: &'a M::Call,
    reply: Option<&'a M::Reply>,
    invoked: Time,
    completed: Time,
) -> Entry<'a, M> {
    Entry { call, reply, invoked, completed }
}

fn entry_traits<'a, M: Model>(value: Entry<'a, M>) -> impl Send + Sync + Unpin {
    value
}

fn entry_is_unwind_safe_and_ref_unwind_safe<'a, M: Model>(
    value: Entry<'a, M>,
) -> impl UnwindSafe + RefUnwindSafe
where
    M::Call: RefUnwindSafe,
    M::Reply: RefUnwindSafe,
{
    value
}

fn search_variants(value: Search) {
    match value {
        Search::Linearization(..) | Search::None { .. } | Search::Exhausted { .. } => {}
    }
    let _: fn(Vec<u32>) -> Search = Search::Linearization;
    let _ = |stuck: u32, open: Vec<u32>, longest: Vec<u32>| Search::None { stuck, open, longest };
    let _ = |limit: Limit, passed: usize, all: usize| Search::Exhausted { limit, passed, all };
}

fn search_traits(value: Search) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn sequential_functions() {
    let _: fn(&History, &Budget<'_>) -> (Verdict, String) = sequential::check;
    let _: fn(&ReadsFrom, &Budget<'_>) -> Result<bool, Exhausted> = sequential::violates;
}

const _: &str = transactions::ALGORITHM;

fn transactions_functions() {
    let _: fn(Level, &History) -> String = transactions::branch;
    let _: fn(&History, &Report) -> String = transactions::brief;
    let _: fn(&Report) -> Option<&Finding> = transactions::next;
    let _: fn(&History, &Edge) -> String = transactions::step;
}

fn anomaly_variants(value: Anomaly) {
    match value {
        Anomaly::DirtyWrite
        | Anomaly::Aborted
        | Anomaly::Intermediate
        | Anomaly::CircularFlow
        | Anomaly::LostUpdate
        | Anomaly::ReadSkew
        | Anomaly::WriteSkew
        | Anomaly::LongFork
        | Anomaly::AntiDependencies
        | Anomaly::Internal
        | Anomaly::FutureRead
        | Anomaly::Unrepeatable
        | Anomaly::NeverWritten
        | Anomaly::TwoOrders
        | Anomaly::Duplicate
        | Anomaly::StaleRead
        | Anomaly::Session => {}
    }
}

fn anomaly_traits(
    value: Anomaly,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn anomaly_methods() {
    let _: [Anomaly; 17] = Anomaly::ALL;
    let _: fn(Anomaly) -> &'static str = Anomaly::name;
    let _: fn(&str) -> Option<Anomaly> = Anomaly::of;
}

fn judge_traits(value: Judge<'_, '_>) -> impl Send + Sync + Unpin {
    value
}

fn judge_methods<'a, 'b: 'a>() {
    let _: fn(&'a History, &Budget<'b>) -> Judge<'a, 'b> = Judge::new;
    let _: fn(&mut Judge<'a, 'b>, Level) -> Verdict = Judge::level;
}
