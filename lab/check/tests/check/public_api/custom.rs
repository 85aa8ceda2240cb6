//! The public items of `synod_check::custom` in release 0.3.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

use synod_check::budget::Budget;
use synod_check::custom::{
    Checker, CounterExample, InvalidOperation, NondeterministicModel, Operation, Pending, PowerSet,
    Recorder, Report, StateSet,
};
use synod_check::history::Time;
use synod_check::model::Model;
use synod_check::verdict::Exhausted;

use super::AutoTraits;

fn power_set_fields<M>() {
    let _: fn(M) -> PowerSet<M> = PowerSet;
}

fn power_set_is_send<M: Send>(value: PowerSet<M>) -> impl Send {
    value
}

fn power_set_is_sync<M: Sync>(value: PowerSet<M>) -> impl Sync {
    value
}

fn power_set_is_unpin<M: Unpin>(value: PowerSet<M>) -> impl Unpin {
    value
}

fn power_set_is_unwind_safe<M: UnwindSafe>(value: PowerSet<M>) -> impl UnwindSafe {
    value
}

fn power_set_is_ref_unwind_safe<M: RefUnwindSafe>(value: PowerSet<M>) -> impl RefUnwindSafe {
    value
}

fn power_set_is_model<M: NondeterministicModel>(
    value: PowerSet<M>,
) -> impl Model<Call = M::Call, Reply = M::Reply, State = StateSet<M::State>> {
    value
}

fn state_set_is_send<S: Send>(value: StateSet<S>) -> impl Send {
    value
}

fn state_set_is_sync<S: Sync>(value: StateSet<S>) -> impl Sync {
    value
}

fn state_set_is_hash_and_unpin<S>(value: StateSet<S>) -> impl Hash + Unpin {
    value
}

fn state_set_is_unwind_safe<S: UnwindSafe>(value: StateSet<S>) -> impl UnwindSafe {
    value
}

fn state_set_is_ref_unwind_safe<S: RefUnwindSafe>(value: StateSet<S>) -> impl RefUnwindSafe {
    value
}

fn state_set_is_clone<S: Clone>(value: StateSet<S>) -> impl Clone {
    value
}

fn state_set_is_from_iterator<S: Eq + Hash>(value: StateSet<S>) -> impl FromIterator<S> {
    value
}

fn state_set_is_partial_eq_and_eq<S: Eq>(value: StateSet<S>) -> impl PartialEq + Eq {
    value
}

fn state_set_is_debug<S: Debug>(value: StateSet<S>) -> impl Debug {
    value
}

fn state_set_iter<S>(this: &StateSet<S>) -> impl Iterator<Item = &S> {
    StateSet::<S>::iter(this)
}

fn invalid_operation_fields(value: InvalidOperation) {
    let _: usize = value.index;
    let _: Time = value.invoked;
    let _: Time = value.completed;
}

fn invalid_operation_traits(
    value: InvalidOperation,
) -> impl Clone + Debug + Display + PartialEq + Eq + std::error::Error + AutoTraits {
    value
}

fn operation_fields<C, R>(value: Operation<C, R>) {
    let _: u64 = value.process;
    let _: C = value.call;
    let _: Time = value.invoked;
    let _: Option<(R, Time)> = value.answer;
}

fn operation_is_send<C: Send, R: Send>(value: Operation<C, R>) -> impl Send {
    value
}

fn operation_is_sync<C: Sync, R: Sync>(value: Operation<C, R>) -> impl Sync {
    value
}

fn operation_is_unpin<C: Unpin, R: Unpin>(value: Operation<C, R>) -> impl Unpin {
    value
}

fn operation_is_unwind_safe<C: UnwindSafe, R: UnwindSafe>(
    value: Operation<C, R>,
) -> impl UnwindSafe {
    value
}

fn operation_is_ref_unwind_safe<C: RefUnwindSafe, R: RefUnwindSafe>(
    value: Operation<C, R>,
) -> impl RefUnwindSafe {
    value
}

fn operation_is_clone<C: Clone, R: Clone>(value: Operation<C, R>) -> impl Clone {
    value
}

fn operation_is_debug<C: Debug, R: Debug>(value: Operation<C, R>) -> impl Debug {
    value
}

fn operation_is_partial_eq<C: PartialEq, R: PartialEq>(value: Operation<C, R>) -> impl PartialEq {
    value
}

fn operation_is_eq<C: Eq, R: Eq>(value: Operation<C, R>) -> impl Eq {
    value
}

fn operation_methods<C, R>() {
    let _: fn(u64, C, R, Time, Time) -> Operation<C, R> = Operation::<C, R>::answered;
    let _: fn(u64, C, Time) -> Operation<C, R> = Operation::<C, R>::unanswered;
    let _: fn(&Operation<C, R>) -> Option<&R> = Operation::<C, R>::reply;
    let _: fn(&Operation<C, R>) -> Option<Time> = Operation::<C, R>::completed;
}

fn pending_is_send_and_sync<'a, C: Send, R: Send>(value: Pending<'a, C, R>) -> impl Send + Sync {
    value
}

fn pending_traits<'a, C, R>(value: Pending<'a, C, R>) -> impl Unpin + UnwindSafe + RefUnwindSafe {
    value
}

fn pending_methods<'a, C: 'a, R: 'a>() {
    let _: fn(Pending<'a, C, R>, R) = Pending::<C, R>::complete;
    let _: fn(Pending<'a, C, R>) = Pending::<C, R>::fail;
}

fn recorder_is_send_and_sync<C: Send, R: Send>(value: Recorder<C, R>) -> impl Send + Sync {
    value
}

fn recorder_is_unpin<C: Unpin, R: Unpin>(value: Recorder<C, R>) -> impl Unpin {
    value
}

fn recorder_traits<C, R>(value: Recorder<C, R>) -> impl Default + UnwindSafe + RefUnwindSafe {
    value
}

fn recorder_methods<C, R>() {
    let _: fn(&Recorder<C, R>, u64, C) -> Pending<'_, C, R> = Recorder::<C, R>::invoke;
    let _: fn(Recorder<C, R>) -> Vec<Operation<C, R>> = Recorder::<C, R>::finish;
}

fn report_traits<'a, M: Model>(value: Report<'a, M>) -> impl Unpin
where
    M::State: Unpin,
{
    value
}

fn report_methods<'a, M: Model + 'a>() {
    let _: fn(&Report<'a, M>) -> Option<bool> = Report::<M>::linearizable;
    let _: for<'this> fn(&'this Report<'a, M>) -> Option<&'this CounterExample<M::State>> =
        Report::<M>::counter_example;
    let _: fn(&Report<'a, M>) -> Vec<usize> = Report::<M>::order;
    let _: fn(&Report<'a, M>) -> String = Report::<M>::sentence;
    let _: fn(&Report<'a, M>) -> String = Report::<M>::explain;
    let _: fn(&Report<'a, M>, &str) -> String = Report::<M>::page;
}

fn report_partitions<'this, 'a, M: Model>(
    this: &'this Report<'a, M>,
) -> impl Iterator<Item = (&'this str, Result<bool, &'this Exhausted>)> {
    Report::<M>::partitions(this)
}

fn counter_example_fields<S>(value: CounterExample<S>) {
    let _: Vec<usize> = value.operations;
    let _: Option<S> = value.start;
    let _: usize = value.accused;
    let _: Vec<S> = value.states;
}

fn counter_example_is_send<S: Send>(value: CounterExample<S>) -> impl Send {
    value
}

fn counter_example_is_sync<S: Sync>(value: CounterExample<S>) -> impl Sync {
    value
}

fn counter_example_is_unpin<S: Unpin>(value: CounterExample<S>) -> impl Unpin {
    value
}

fn counter_example_is_unwind_safe<S: UnwindSafe>(value: CounterExample<S>) -> impl UnwindSafe {
    value
}

fn counter_example_is_ref_unwind_safe<S: RefUnwindSafe>(
    value: CounterExample<S>,
) -> impl RefUnwindSafe {
    value
}

fn counter_example_is_clone<S: Clone>(value: CounterExample<S>) -> impl Clone {
    value
}

fn counter_example_is_debug<S: Debug>(value: CounterExample<S>) -> impl Debug {
    value
}

fn checker_traits<'a, M: Model>(value: Checker<'a, M>) -> impl Unpin {
    value
}

fn checker_methods<'a, M: Model + 'a>() {
    let _: for<'r> fn(
        &'r Checker<'a, M>,
        &'r [Operation<M::Call, M::Reply>],
        &Budget<'_>,
    ) -> Result<Report<'r, M>, InvalidOperation> = Checker::<M>::check;
}

fn checker_new<'a, M: Model>(model: &'a M) -> Checker<'a, M>
where
    M::Call: Debug,
    M::Reply: Debug,
    M::State: Debug,
{
    Checker::<M>::new(model)
}

fn checker_partition_by<'a, M: Model>(
    this: Checker<'a, M>,
    object: impl Fn(&M::Call) -> String + 'a,
) -> Checker<'a, M> {
    Checker::<M>::partition_by(this, object)
}

fn checker_describe_operation<'a, M: Model>(
    this: Checker<'a, M>,
    describe: impl Fn(&M::Call, Option<&M::Reply>) -> String + 'a,
) -> Checker<'a, M> {
    Checker::<M>::describe_operation(this, describe)
}

fn checker_describe_state<'a, M: Model>(
    this: Checker<'a, M>,
    describe: impl Fn(&M::State) -> String + 'a,
) -> Checker<'a, M> {
    Checker::<M>::describe_state(this, describe)
}
