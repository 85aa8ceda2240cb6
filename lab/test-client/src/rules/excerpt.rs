//! The messages that a finding quotes.

use crate::event::Record;

/// The messages that a finding of `synod test-client` quotes.
const QUOTED_MESSAGES_MAX: usize = 10;

/// The last messages about one watch, lease, write or token, and the faults before them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Excerpt(Vec<Line>);

/// A message, and how often it has occurred before the next fault.
#[derive(Clone, Debug)]
struct Line {
    first: Record,
    count: usize,
}

impl Excerpt {
    pub(super) fn push(&mut self, record: &Record) {
        let mut since_fault =
            self.0.iter_mut().rev().take_while(|line| !line.first.event.is_fault());
        if let Some(equal) = since_fault.find(|line| line.first.event == record.event) {
            equal.count += 1;
            return;
        }
        if self.0.len() == QUOTED_MESSAGES_MAX {
            // The first faults are the cause, and stay. Half of the lines are left for the reaction.
            let is_message = |line: &Line| !line.first.event.is_fault();
            let half = QUOTED_MESSAGES_MAX / 2;
            self.0.remove(self.0[..half].iter().position(is_message).unwrap_or(half));
        }
        self.0.push(Line { first: record.clone(), count: 1 });
    }

    /// Adds the run's faults if the excerpt has none, as for a watch that was opened after them.
    pub(super) fn ensure_faults(&mut self, faults: &Excerpt) {
        if !self.0.iter().any(|line| line.first.event.is_fault()) {
            self.0.extend(faults.0.iter().cloned());
            self.0.sort_by_key(|line| line.first.at);
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let text = |Line { first, count }: &Line| match count {
            1 => first.to_string(),
            _ => format!("{first} ({count} times)"),
        };
        self.0.iter().map(text).collect()
    }
}
