//! The public items of the modules `causal`, `reads_from` and `registers` in release 0.3.

use std::fmt::Debug;
use std::ops::Range;

use synod_check::budget::Budget;
use synod_check::causal::clocks::Clocks;
use synod_check::causal::order;
use synod_check::causal::order::{CausalOrder, Derived, Extra, Group, KeyWrites, Readers, View};
use synod_check::causal::saturate::{Ending, Rules, Saturation};
use synod_check::history::History;
use synod_check::reads_from::{Op, ReadsFrom, Source, Undecidable};
use synod_check::registers::Registers;
use synod_check::verdict::{Exhausted, Level, Verdict};
use synod_check::{causal, reads_from, registers};

use super::AutoTraits;

const _: [Level; 8] = causal::LEVELS;

fn causal_functions() {
    let _: fn(&ReadsFrom, Level, &Budget<'_>) -> Result<bool, Exhausted> = causal::violates;
    let _: fn(&History, &Budget<'_>) -> Vec<(Level, Verdict, String)> = causal::check;
}

fn clocks_traits(value: Clocks) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn clocks_methods() {
    let _: fn(&ReadsFrom, &Budget<'_>) -> Result<Clocks, Exhausted> = Clocks::zero;
    let _: fn(&Clocks, &ReadsFrom, Op, usize) -> u32 = Clocks::seen;
    let _: fn(&Clocks, &ReadsFrom, Op) -> Vec<u32> = Clocks::all;
    let _: fn(&Clocks, &ReadsFrom, Op, Op) -> bool = Clocks::at_or_before;
    let _: fn(&mut Clocks, &ReadsFrom, Op, Op) -> bool = Clocks::join;
    let _: fn(&mut Clocks, &ReadsFrom, Op) -> bool = Clocks::follow;
    let _: fn(&Clocks) -> usize = Clocks::bytes;
    let _: fn(&mut Clocks) = Clocks::clear;
}

fn order_functions() {
    let _: fn(&ReadsFrom, &Readers, &Extra, View<'_>, &mut Vec<Op>) -> Option<()> =
        order::topological;
    let _: fn(&ReadsFrom, &Readers, &Budget<'_>) -> Result<CausalOrder, Exhausted> =
        order::causal_clocks;
    let _: fn(&ReadsFrom, &Extra, View<'_>, &mut Clocks, Op) -> bool = order::advance;
    let _: fn(&ReadsFrom, &Extra, View<'_>, &[Op]) -> Vec<Op> = order::cycle;
}

fn derived_fields(before: Op, after: Op, because: Op) -> Derived {
    Derived { before, after, because }
}

fn derived_traits(value: Derived) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn extra_traits(value: Extra) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn extra_methods() {
    let _: fn(usize) -> Extra = Extra::new;
    let _: fn(&mut Extra, Derived) = Extra::push;
    let _: fn(&Extra) -> &[Derived] = Extra::edges;
    let _: fn(&mut Extra) = Extra::clear;
}

fn extra_after(this: &Extra, op: Op) -> impl Iterator<Item = &Derived> + Send + Sync {
    Extra::after(this, op)
}

fn extra_after_until(
    this: &Extra,
    op: Op,
    number: usize,
) -> impl Iterator<Item = (usize, &Derived)> + Send + Sync {
    Extra::after_until(this, op, number)
}

fn extra_before(this: &Extra, op: Op) -> impl Iterator<Item = &Derived> + Send + Sync {
    Extra::before(this, op)
}

fn view_variants<'a>(value: View<'a>) {
    match value {
        View::Everything | View::Pipelined { .. } | View::Past { .. } => {}
    }
    let _ = |session: usize| View::Pipelined { session };
    let _ = |session: usize, prefix: &'a [u32]| View::Past { session, prefix };
}

fn view_traits(value: View<'_>) -> impl Clone + Copy + Debug + AutoTraits {
    value
}

fn view_methods<'a>() {
    let _: fn(&View<'a>, &ReadsFrom, Op) -> bool = View::contains;
    let _: fn(&View<'a>, &ReadsFrom, Op) -> Option<Op> = View::source;
    let _: fn(&View<'a>, &ReadsFrom, Op) -> bool = View::explains;
}

fn readers_traits(value: Readers) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn readers_methods() {
    let _: fn(&ReadsFrom) -> Readers = Readers::of;
    let _: fn(&Readers, Op) -> &[Op] = Readers::of_write;
}

fn causal_order_alias(value: CausalOrder) -> Result<(Clocks, Vec<Op>), Vec<Op>> {
    value
}

fn key_writes_traits(value: KeyWrites) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn key_writes_methods() {
    let _: fn(&ReadsFrom) -> KeyWrites = KeyWrites::of;
    let _: fn(&KeyWrites, u32) -> &[Group] = KeyWrites::groups;
    let _: fn(&KeyWrites) -> usize = KeyWrites::group_count;
    let _: fn(&KeyWrites, u32) -> Range<usize> = KeyWrites::group_numbers;
    let _: fn(&KeyWrites, &ReadsFrom, Op) -> usize = KeyWrites::group_of;
    let _: for<'this> fn(&'this KeyWrites, &Group) -> &'this [Op] = KeyWrites::of_group;
    let _: fn(&KeyWrites, &ReadsFrom, &Group, u32) -> Option<Op> = KeyWrites::last_within;
}

fn group_fields(value: Group) {
    let _: u32 = value.session;
}

fn group_traits(value: Group) -> impl Clone + Copy + Debug + AutoTraits {
    value
}

fn rules_variants(value: Rules) {
    match value {
        Rules::EarlierWrites | Rules::Both => {}
    }
}

fn rules_traits(value: Rules) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn saturation_fields<'a>(value: Saturation<'a>) {
    let _: Extra = value.extra;
    let _: Clocks = value.clocks;
    let _: Vec<Op> = value.order;
    let _: u32 = value.passes;
}

fn saturation_traits(value: Saturation<'_>) -> impl AutoTraits {
    value
}

fn saturation_methods<'a>() {
    let _: fn(
        &'a ReadsFrom,
        &'a Readers,
        &'a KeyWrites,
        &Budget<'_>,
    ) -> Result<Saturation<'a>, Exhausted> = Saturation::new;
    let _: fn(&mut Saturation<'a>, View<'_>, Rules, &Budget<'_>) -> Result<Ending, Exhausted> =
        Saturation::run;
}

fn ending_variants(value: Ending) {
    match value {
        Ending::Consistent | Ending::Cycle(..) | Ending::LateInitialRead { .. } => {}
    }
    let _: fn(Vec<Op>) -> Ending = Ending::Cycle;
    let _ = |read: Op, write: Op| Ending::LateInitialRead { read, write };
}

fn ending_traits(value: Ending) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

const _: usize = reads_from::OPERATIONS_MAX;

fn op_alias(value: Op) -> u32 {
    value
}

fn source_variants(value: Source) {
    match value {
        Source::Nothing | Source::Initial | Source::ThinAir | Source::Write(..) => {}
    }
    let _: fn(Op) -> Source = Source::Write;
}

fn source_traits(value: Source) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn undecidable_variants(value: Undecidable) {
    match value {
        Undecidable::Ambiguous { .. } | Undecidable::NotRegister { .. } | Undecidable::TooLong => {}
    }
    let _ = |read: u32, one: Option<u32>, other: u32| Undecidable::Ambiguous { read, one, other };
    let _ = |operation: u32| Undecidable::NotRegister { operation };
}

fn undecidable_traits(value: Undecidable) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn undecidable_methods() {
    let _: fn(&Undecidable, &History) -> String = Undecidable::words;
}

fn reads_from_traits(value: ReadsFrom) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn reads_from_methods() {
    let _: fn(&History) -> Result<ReadsFrom, Undecidable> = ReadsFrom::of;
    let _: fn(&ReadsFrom) -> usize = ReadsFrom::len;
    let _: fn(&ReadsFrom) -> bool = ReadsFrom::is_empty;
    let _: fn(&ReadsFrom) -> usize = ReadsFrom::sessions;
    let _: fn(&ReadsFrom) -> usize = ReadsFrom::keys;
    let _: fn(&ReadsFrom, usize) -> Range<Op> = ReadsFrom::session;
    let _: fn(&ReadsFrom, Op) -> usize = ReadsFrom::session_of;
    let _: fn(&ReadsFrom, Op) -> u32 = ReadsFrom::position;
    let _: fn(&ReadsFrom, Op) -> Option<Op> = ReadsFrom::previous;
    let _: fn(&ReadsFrom, Op) -> Option<Op> = ReadsFrom::next;
    let _: fn(&ReadsFrom, Op) -> u32 = ReadsFrom::key;
    let _: fn(&ReadsFrom, Op) -> Source = ReadsFrom::source;
    let _: fn(&ReadsFrom, Op) -> Option<Op> = ReadsFrom::source_write;
    let _: fn(&ReadsFrom, Op) -> bool = ReadsFrom::reads;
    let _: fn(&ReadsFrom, Op) -> bool = ReadsFrom::writes;
    let _: fn(&ReadsFrom, Op) -> u32 = ReadsFrom::origin;
    let _: fn(&ReadsFrom) -> Option<Op> = ReadsFrom::thin_air;
    let _: fn(&ReadsFrom) -> usize = ReadsFrom::left_out;
    let _: fn(&ReadsFrom) -> Range<Op> = ReadsFrom::ops;
    let _: fn(&ReadsFrom, &[Op]) -> ReadsFrom = ReadsFrom::restricted;
    let _: fn(&ReadsFrom, &[Op]) -> Vec<Op> = ReadsFrom::closed;
    let _: fn(&ReadsFrom, &[Op]) -> Vec<Op> = ReadsFrom::with_sources;
}

fn registers_functions() {
    let _: fn(&History) -> Option<Registers> = registers::of;
}

fn registers_fields(history: History, origin: Vec<u32>, cut: usize) -> Registers {
    Registers { history, origin, cut }
}

fn registers_traits(value: Registers) -> impl AutoTraits {
    value
}
