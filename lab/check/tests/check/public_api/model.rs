//! The public items of `synod_check::model` in release 0.3.

use std::fmt::Debug;
use std::hash::Hash;

use synod_check::etcd::{Range, RangeReply, Request};
use synod_check::history::{Call, History, Key, Reply, Value};
use synod_check::model;
use synod_check::model::store::{Changes, Entry, Mismatch, Names, Origin, Slot, Store, StoreModel};
use synod_check::model::{
    Bag, Bank, Counter, KeyValue, Model, Mutex, Overdraft, PriorityQueue, Queue, Register, Set,
    Stack, Transactions, Versioned, store,
};
use synod_check::verdict::Evidence;

use super::AutoTraits;

fn model_functions() {
    let _: fn(&History) -> Result<Bank, Evidence> = model::bank_of;
}

fn bag_fields() -> Bag {
    Bag
}

fn bag_traits(
    value: Bag,
) -> impl Model<Call = Call, Reply = Reply, State = (Box<[Value]>, u32)> + AutoTraits {
    value
}

fn bank_fields(accounts: Box<[Key]>, overdraft: Overdraft) -> Bank {
    Bank { accounts, overdraft }
}

fn bank_traits(value: Bank) -> impl Model<Call = Call, Reply = Reply> + AutoTraits {
    value
}

fn overdraft_variants(value: Overdraft) {
    match value {
        Overdraft::Allowed | Overdraft::Refused => {}
    }
}

fn overdraft_traits(value: Overdraft) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn counter_fields(initial: i64) -> Counter {
    Counter { initial }
}

fn counter_traits(
    value: Counter,
) -> impl Model<Call = Call, Reply = Reply, State = i64> + AutoTraits {
    value
}

fn key_value_fields<'a>(history: &'a History) -> KeyValue<'a> {
    KeyValue { history }
}

fn key_value_traits(
    value: KeyValue<'_>,
) -> impl Model<Call = Call, Reply = Reply, State = Box<str>> + AutoTraits {
    value
}

fn transactions_fields(initial: Value) -> Transactions {
    Transactions { initial }
}

fn transactions_traits(value: Transactions) -> impl Model<Call = Call, Reply = Reply> + AutoTraits {
    value
}

fn mutex_fields() -> Mutex {
    Mutex
}

fn mutex_traits(value: Mutex) -> impl Model<Call = Call, Reply = Reply> + AutoTraits {
    value
}

fn priority_queue_fields(rank: Box<[u32]>) -> PriorityQueue {
    PriorityQueue { rank }
}

fn priority_queue_traits(
    value: PriorityQueue,
) -> impl Model<Call = Call, Reply = Reply, State = Box<[Value]>> + AutoTraits {
    value
}

fn priority_queue_methods() {
    let _: fn(&History) -> PriorityQueue = PriorityQueue::new;
}

fn queue_fields() -> Queue {
    Queue
}

fn queue_traits(
    value: Queue,
) -> impl Model<Call = Call, Reply = Reply, State = Box<[Value]>> + AutoTraits {
    value
}

fn register_fields(initial: Value) -> Register {
    Register { initial }
}

fn register_traits(
    value: Register,
) -> impl Model<Call = Call, Reply = Reply, State = Value> + AutoTraits {
    value
}

fn set_fields() -> Set {
    Set
}

fn set_traits(
    value: Set,
) -> impl Model<Call = Call, Reply = Reply, State = Box<[Value]>> + AutoTraits {
    value
}

fn stack_fields() -> Stack {
    Stack
}

fn stack_traits(
    value: Stack,
) -> impl Model<Call = Call, Reply = Reply, State = Box<[Value]>> + AutoTraits {
    value
}

fn versioned_fields<'a>(history: &'a History) -> Versioned<'a> {
    Versioned { history }
}

fn versioned_traits(
    value: Versioned<'_>,
) -> impl Model<Call = Call, Reply = Reply, State = (i64, Value)> + AutoTraits {
    value
}

fn versioned_methods<'a>() {
    let _: fn(&Versioned<'a>, Value) -> Option<i64> = Versioned::number;
}

fn store_functions() {
    let _: fn(&Entry, &synod_check::etcd::KeyValue) -> Result<(), Mismatch> = store::agrees;
    let _: fn(&Request) -> Changes = store::changes;
}

fn slot_variants(value: Slot) {
    match value {
        Slot::Unknown | Slot::Absent | Slot::Present(..) => {}
    }
    let _: fn(Entry) -> Slot = Slot::Present;
}

fn slot_traits(value: Slot) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn entry_fields(value: Value, create: i64, modified: i64, version: i64, lease: i64) -> Entry {
    Entry { value, create, modified, version, lease }
}

fn entry_traits(value: Entry) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn names_traits(value: Names) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn names_methods() {
    let _: fn(&History) -> Names = Names::new;
}

fn origin_variants(value: Origin) {
    match value {
        Origin::Fresh | Origin::Unknown(..) => {}
    }
    let _: fn(i64) -> Origin = Origin::Unknown;
}

fn origin_traits(value: Origin) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn store_fields(value: Store) {
    let _: i64 = value.revision;
    let _: i64 = value.compacted;
}

fn store_traits(value: Store) -> impl Clone + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn store_methods() {
    let _: fn(&Names, Origin) -> Store = Store::new;
    let _: fn(&Store) -> Vec<i64> = Store::expirable;
    let _: fn(
        &mut Store,
        &Names,
        &Request,
        Option<&synod_check::etcd::Reply>,
    ) -> Result<(), Mismatch> = Store::apply;
    let _: fn(&mut Store, i64) = Store::revoke;
    let _: fn(&mut Store, &Names, &Range, &RangeReply) -> Result<(), Mismatch> = Store::range;
    let _: fn(&Store, &Names, Key) -> Slot = Store::slot;
}

fn store_slots<'a>(
    this: &'a Store,
    names: &'a Names,
) -> impl Iterator<Item = (Key, Slot)> + 'a + Send + Sync {
    Store::slots(this, names)
}

fn mismatch_fields() {
    let _: fn(String) -> Mismatch = Mismatch;
}

fn mismatch_traits(value: Mismatch) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn store_model_fields<'a>(names: &'a Names, origin: Origin) -> StoreModel<'a> {
    StoreModel { names, origin }
}

fn store_model_traits(
    value: StoreModel<'_>,
) -> impl Model<Call = Call, Reply = Reply, State = Store> + AutoTraits {
    value
}

fn changes_variants(value: Changes) {
    match value {
        Changes::Never | Changes::Perhaps | Changes::Surely => {}
    }
}

fn changes_traits(value: Changes) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}
