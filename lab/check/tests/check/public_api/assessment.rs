//! The public items of the modules `assessment`, `bracket`, `guarantees`, `ladder`, `reading`, `ruling`, `watch`
//! and `workload` in release 0.3.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use synod_check::assessment::{Assessment, Recording, Requirement};
use synod_check::bracket::Bracket;
use synod_check::budget::Budget;
use synod_check::guarantees::{Guarantee, GuaranteeFinding};
use synod_check::history::{Datum, History};
use synod_check::ruling::Ruling;
use synod_check::verdict::{Finding, Level, Report, Verdict, WatchFinding};
use synod_check::workload::{Plant, Store, Workload};
use synod_check::{ladder, reading, watch};

use super::AutoTraits;

fn recording_fields(value: Recording) {
    let _: History = value.history;
}

fn recording_traits(value: Recording) -> impl Clone + Debug + From<History> + AutoTraits {
    value
}

fn recording_methods() {
    let _: fn(&Recording) -> bool = Recording::has_model;
    let _: fn(&mut Recording) = Recording::judge_as_transactions;
    let _: fn(&mut Recording, i64) = Recording::set_total;
    let _: fn(&Recording) -> String = Recording::read_as;
    let _: fn(&Recording) -> Option<&Datum> = Recording::assumed_initial;
}

fn requirement_variants(value: Requirement) {
    match value {
        Requirement::Level(..) | Requirement::Guarantee(..) => {}
    }
    let _: fn(Level) -> Requirement = Requirement::Level;
    let _: fn(Guarantee) -> Requirement = Requirement::Guarantee;
}

fn requirement_traits(
    value: Requirement,
) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn requirement_methods() {
    let _: fn(&str) -> Option<Requirement> = Requirement::by_name;
    let _: fn(Requirement) -> &'static str = Requirement::name;
    let _: fn(Requirement) -> bool = Requirement::is_isolation_level;
}

fn assessment_fields<'a>(value: Assessment<'a>) {
    let _: &'a Recording = value.recording;
    let _: Report = value.report;
    let _: Vec<Finding> = value.isolation;
    let _: Vec<GuaranteeFinding> = value.guarantees;
}

fn assessment_traits(value: Assessment<'_>) -> impl Clone + Debug + AutoTraits {
    value
}

fn assessment_methods<'a>() {
    let _: fn(&'a Recording, &Budget<'_>) -> Assessment<'a> = Assessment::of;
    let _: for<'this> fn(&'this Assessment<'a>, Level) -> Option<&'this Finding> =
        Assessment::finding;
    let _: for<'this> fn(&'this Assessment<'a>, Guarantee) -> Option<&'this GuaranteeFinding> =
        Assessment::guarantee;
    let _: fn(&Assessment<'a>, Requirement) -> Option<bool> = Assessment::decided;
    let _: fn(&Assessment<'a>) -> String = Assessment::summary;
    let _: fn(&Assessment<'a>, Option<Requirement>) -> Option<String> = Assessment::explanation;
}

fn bracket_fields(value: Bracket) {
    let _: String = value.name;
    let _: Requirement = value.stronger;
    let _: Vec<Requirement> = value.weaker;
}

fn bracket_traits(value: Bracket) -> impl Clone + Debug + AutoTraits {
    value
}

fn bracket_methods() {
    let _: fn(&str) -> Option<Bracket> = Bracket::by_name;
    let _: fn() -> Vec<&'static str> = Bracket::names;
    let _: fn(&Bracket) -> bool = Bracket::is_isolation_level;
    let _: fn(&Bracket) -> bool = Bracket::is_exact;
    let _: fn(&Bracket, &Assessment<'_>) -> (Option<bool>, Requirement) = Bracket::decided;
}

fn guarantee_variants() {
    let _: Guarantee = Guarantee::ReadUncommitted;
    let _: Guarantee = Guarantee::NoLostAdds;
    let _: Guarantee = Guarantee::UniqueIds;
    let _: Guarantee = Guarantee::Echo;
    let _: Guarantee = Guarantee::Kafka;
    let _: Guarantee = Guarantee::Delivered;
    let _: Guarantee = Guarantee::ConstantTotal;
    let _: Guarantee = Guarantee::Bank;
}

fn guarantee_traits(
    value: Guarantee,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Hash + AutoTraits {
    value
}

fn guarantee_methods() {
    let _: &'static [Guarantee] = Guarantee::ALL;
    let _: fn(Guarantee) -> &'static str = Guarantee::name;
    let _: fn(Guarantee) -> &'static str = Guarantee::title;
    let _: fn(&str) -> Option<Guarantee> = Guarantee::by_name;
}

fn guarantee_finding_fields(value: GuaranteeFinding) {
    let _: Guarantee = value.guarantee;
    let _: Verdict = value.verdict;
    let _: &'static str = value.algorithm;
    let _: Duration = value.elapsed;
}

fn guarantee_finding_traits(value: GuaranteeFinding) -> impl Clone + Debug + AutoTraits {
    value
}

fn guarantee_finding_methods() {
    let _: fn(&GuaranteeFinding, &History) -> Option<String> = GuaranteeFinding::explain;
}

fn ladder_functions() {
    let _: fn(&History, &Budget<'_>) -> Report = ladder::check;
}

fn reading_functions() {
    let _: fn(&History) -> String = reading::read_as;
    let _: fn(&History) -> usize = reading::unanswered;
}

fn ruling_fields(value: Ruling) {
    let _: Option<bool> = value.holds;
    let _: String = value.sentence;
    let _: String = value.explanation;
    let _: Vec<u32> = value.operations;
    let _: Option<Report> = value.report;
}

fn ruling_traits(value: Ruling) -> impl Clone + Debug + AutoTraits {
    value
}

fn ruling_methods() {
    let _: fn(&Recording, Requirement, &Budget<'_>) -> Ruling = Ruling::of;
}

const _: [&str; 9] = watch::GUARANTEES;

fn watch_functions() {
    let _: fn(&History) -> Vec<WatchFinding> = watch::check;
}

fn store_variants(value: Store) {
    match value {
        Store::Linearizable | Store::Sequential | Store::Convergent | Store::CausalMemory => {}
    }
}

fn store_traits(value: Store) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn plant_variants(value: Plant) {
    match value {
        Plant::Nothing
        | Plant::StaleRead
        | Plant::LostUpdate
        | Plant::SplitBrain
        | Plant::ReorderedSession => {}
    }
}

fn plant_traits(value: Plant) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn workload_fields(
    processes: usize,
    keys: usize,
    operations: usize,
    write_percent: usize,
    store: Store,
    plant: Plant,
    seed: u64,
) -> Workload {
    Workload { processes, keys, operations, write_percent, store, plant, seed }
}

fn workload_traits(value: Workload) -> impl Clone + Copy + Debug + AutoTraits {
    value
}

fn workload_methods() {
    let _: fn(Store, usize, u64) -> Workload = Workload::new;
    let _: fn(Workload, Plant) -> Workload = Workload::with;
    let _: fn(&Workload) -> History = Workload::history;
}
