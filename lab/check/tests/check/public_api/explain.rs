//! The public items of the modules `explain`, `html` and `json` in release 0.3.

use synod_check::assessment::Assessment;
use synod_check::explain::{piece, shrink, words};
use synod_check::history::{History, Key, Operation, Time, Value};
use synod_check::reads_from::{Op, ReadsFrom};
use synod_check::verdict::{Edge, Evidence, Finding, Level, Report};
use synod_check::{explain, html, json};

fn explain_functions() {
    let _: fn(&History, Level, &Evidence) -> String = explain::headline;
    let _: fn(&History, &Finding) -> String = explain::explain;
    let _: fn(&History, &Report) -> String = explain::in_brief;
    let _: fn(&History, &Edge) -> String = explain::step;
}

const _: usize = piece::OPERATIONS_MAX;

fn piece_functions() {
    let _: fn(&History, Level, &Evidence) -> Option<Evidence> = piece::narrowed;
    let _: fn(&History, Time, &mut dyn FnMut(&History) -> bool) -> Option<Vec<u32>> =
        piece::smallest;
}

const _: usize = shrink::READABLE_MAX;

fn shrink_functions() {
    let _: fn(&ReadsFrom, &[Op], &mut dyn FnMut(&ReadsFrom) -> bool) -> Vec<Op> = shrink::smallest;
}

fn words_functions() {
    let _: fn(&History, &Operation) -> String = words::who;
    let _: fn(&History, &Operation) -> String = words::did;
    let _: fn(&History, Key) -> String = words::key;
    let _: fn(&History, Value) -> String = words::value;
    let _: fn(&History, &Operation) -> String = words::the;
}

const _: usize = html::OPERATIONS_SHOWN_MAX;

fn html_functions() {
    let _: fn(&History, &Report) -> String = html::page;
    let _: fn(&History, Vec<Finding>) -> Report = html::report_of;
}

fn json_functions() {
    let _: fn(&History, &Report) -> String = json::line;
    let _: fn(&Assessment<'_>) -> String = json::assessment_line;
}
