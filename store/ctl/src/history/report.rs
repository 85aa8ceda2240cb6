//! The output and the exit status of `undo`.

use std::process::ExitCode;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::plan::{Action, KeyStatus, Plan, SkipReason, Step};
use crate::print;

/// The exit status of an undo that has done all that it may, but has skipped keys.
const SKIPPED_STATUS: u8 = 3;

pub(super) struct Report {
    pub(super) revision: i64,
    pub(super) is_dry_run: bool,
    pub(super) is_json: bool,
}

/// The number of keys with each result. In a dry run, pending keys count as written.
#[derive(Default)]
struct Counts {
    recreated: usize,
    reverted: usize,
    deleted: usize,
    already_undone: usize,
    skipped: usize,
    remaining: usize,
}

pub(super) fn count_keys(count: usize) -> String {
    if count == 1 { "1 key".to_owned() } else { format!("{count} keys") }
}

impl Report {
    /// Whether no key needs a write.
    pub(super) fn is_complete(plan: &Plan) -> bool {
        let needs_write =
            |step: &Step| matches!(step.status(), KeyStatus::Pending | KeyStatus::Revived);
        !plan.steps().iter().any(needs_write)
    }

    /// Prints the report of a complete undo or of a dry run, and returns the exit status.
    pub(super) fn finish(&self, plan: &Plan) -> ExitCode {
        self.print(plan);
        let skipped = self.counts(plan).skipped;
        if skipped == 0 {
            return ExitCode::SUCCESS;
        }
        let verb = if self.is_dry_run { "would skip" } else { "skipped" };
        eprintln!(
            "synod: {verb} {}; `synod history KEY --values` shows a key's values",
            count_keys(skipped)
        );
        ExitCode::from(SKIPPED_STATUS)
    }

    pub(super) fn print(&self, plan: &Plan) {
        if self.is_json {
            print::say(&self.json(plan).to_string());
            return;
        }
        let mut lines: Vec<String> =
            plan.steps().iter().filter_map(|step| self.line(step)).collect();
        lines.push(self.summary(plan));
        print::say(&lines.join("\n"));
    }

    fn counts(&self, plan: &Plan) -> Counts {
        let mut counts = Counts::default();
        for step in plan.steps() {
            let count = match (step.status(), step.action()) {
                (KeyStatus::AlreadyUndone, _) => &mut counts.already_undone,
                (KeyStatus::Skipped(_), _) => &mut counts.skipped,
                (KeyStatus::Pending | KeyStatus::Revived, _) if !self.is_dry_run => {
                    &mut counts.remaining
                }
                (_, Action::Recreate) => &mut counts.recreated,
                (_, Action::Revert) => &mut counts.reverted,
                (_, Action::Delete) => &mut counts.deleted,
            };
            *count += 1;
        }
        counts
    }

    /// The line for a key, if it needs the user's attention or is part of a dry run's plan.
    fn line(&self, step: &Step) -> Option<String> {
        let key = || print::prefix(&step.key);
        match step.status() {
            KeyStatus::Pending if self.is_dry_run => {
                Some(format!("{} {}", action_name(step), key()))
            }
            KeyStatus::Skipped(reason) => Some(format!("skip {}: {}", key(), explain(reason))),
            // A repeated undo cannot tell this key from one that was undone correctly.
            KeyStatus::Revived => Some(format!(
                "check {}: it was recreated, but another client had just deleted it again",
                key()
            )),
            KeyStatus::Pending | KeyStatus::Undone | KeyStatus::AlreadyUndone => None,
        }
    }

    fn summary(&self, plan: &Plan) -> String {
        let counts = self.counts(plan);
        let named = [
            (counts.recreated, "recreated"),
            (counts.reverted, "reverted"),
            (counts.deleted, "deleted"),
            (counts.already_undone, "already undone"),
            (counts.skipped, "skipped"),
            (counts.remaining, "remaining"),
        ];
        let parts = named.iter().filter(|(count, _)| *count > 0);
        let parts: Vec<_> =
            parts.map(|(count, name)| format!("{} {name}", count_keys(*count))).collect();
        let end = match plan.written().first().zip(plan.written().last()) {
            _ if self.is_dry_run => " (dry run: nothing was written)".to_owned(),
            None => String::new(),
            Some((first, last)) if first == last => format!(" (written in revision {first})"),
            Some((first, last)) => format!(" (written in revisions {first} to {last})"),
        };
        format!("undo of revision {}: {}{end}", self.revision, parts.join(", "))
    }

    fn json(&self, plan: &Plan) -> Value {
        let key = |step: &Step| {
            let status = match step.status() {
                KeyStatus::Pending => "pending",
                KeyStatus::Undone => "undone",
                KeyStatus::AlreadyUndone => "alreadyUndone",
                KeyStatus::Skipped(_) => "skipped",
                KeyStatus::Revived => "revived",
            };
            let key = STANDARD.encode(&step.key);
            let mut entry = json!({ "key": key, "action": action_name(step), "status": status });
            if let KeyStatus::Skipped(reason) = step.status() {
                entry["reason"] = explain(reason).into();
            }
            entry
        };
        json!({
            "revision": self.revision,
            "dryRun": self.is_dry_run,
            "writtenRevisions": plan.written(),
            "keys": plan.steps().iter().map(key).collect::<Value>(),
        })
    }
}

fn action_name(step: &Step) -> &'static str {
    match step.action() {
        Action::Recreate => "recreate",
        Action::Revert => "revert",
        Action::Delete => "delete",
    }
}

fn explain(reason: SkipReason) -> String {
    match reason {
        SkipReason::Changed { revision } => format!("changed in revision {revision}"),
        SkipReason::LeaseEnded { lease } => format!("its lease {lease:x} has ended"),
        SkipReason::PermissionDenied => "permission denied".to_owned(),
        SkipReason::TooLarge => "too large for a transaction; see --max-request-bytes".to_owned(),
    }
}
