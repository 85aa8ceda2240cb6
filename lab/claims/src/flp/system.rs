//! The model of Fischer, Lynch and Paterson: processes, and a buffer of messages from which a
//! scheduler takes what it likes.
//!
//! The processes are the shipped protocols, each behind [`Protocol`](synod_core::Protocol), with
//! disks that are as fast as thought. There are no clocks: nothing happens but that a process
//! receives a message. The network loses nothing; a scheduler may only keep a message back. So a
//! configuration follows from the inputs and the choices made since, and is built again from them
//! wherever the search needs one.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{
    Batch, Command, CommandId, Config, Delivery, Index, Input, Members, NodeId, Output, Protocol,
    Recovered, Time,
};

/// A message in progress.
pub(super) struct Flight<M> {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: M,
    /// How many messages were sent before it.
    pub(super) number: u64,
}

struct Process<P: Protocol> {
    protocol: P,
    out: Output<P>,
    decided: Option<u8>,
}

/// A configuration: every process, and the buffer, oldest first.
pub(super) struct System<P: Protocol> {
    processes: Vec<Process<P>>,
    pub(super) buffer: Vec<Flight<P::Message>>,
    sent: u64,
    /// Stands still, unless an experiment has clocks.
    pub(super) now: Time,
}

/// The longest time that protocols take for a timer: with these none ever ends, and a slow process
/// looks like a dead one.
pub(super) const NEVER: Duration = Duration::from_secs(3600);

impl<P: Protocol> System<P> {
    /// Processes that each want 0 or 1.
    pub(super) fn new(inputs: &[bool], options: &P::Options) -> System<P> {
        System::seeded(inputs, options, 0)
    }

    /// As [`System::new`]; the seed is where their coins begin.
    pub(super) fn seeded(inputs: &[bool], options: &P::Options, seed: u64) -> System<P> {
        let mut system = System::idle(inputs.len(), options, seed);
        inputs.iter().enumerate().for_each(|(place, wish)| system.wish(place, *wish));
        system
    }

    /// Processes that want nothing yet.
    pub(super) fn idle(count: usize, options: &P::Options, seed: u64) -> System<P> {
        let members = Members::of((1..=count as u64).map(NodeId));
        let open = |id: u64| {
            let (id, members, options) = (NodeId(id), members.clone(), options.clone());
            let config = Config { id, members, seed: seed ^ id.0, options };
            let mut out = Output::default();
            let protocol = P::open(&config, Recovered::default(), Time::ZERO, &mut out);
            Process { protocol, out, decided: None }
        };
        let processes = (1..=count as u64).map(open).collect();
        let mut system = System { processes, buffer: Vec::new(), sent: 0, now: Time(1) };
        // What replicas say to one another when they start is no part of a decision.
        (0..count).for_each(|place| system.settle(place));
        system.buffer.clear();
        system
    }

    /// A process is asked for 0 or 1.
    pub(super) fn wish(&mut self, place: usize, wish: bool) {
        let id = CommandId { origin: NodeId(place as u64 + 1), number: 1 };
        let payload = Bytes::from_static(if wish { b"1" } else { b"0" });
        self.step(place, Input::Propose(Batch::from([Command { id, payload }])));
    }

    /// When the next timer ends, for experiments that have clocks.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.processes.iter().filter_map(|process| process.protocol.deadline()).min()
    }

    /// It is later, and every process looks at its timers.
    pub(super) fn pass(&mut self, now: Time) {
        self.now = now.max(self.now);
        (0..self.processes.len()).for_each(|place| self.step(place, Input::Timeout));
    }

    /// Takes a message out of the buffer; its receiver hears it.
    pub(super) fn deliver(&mut self, place: usize) {
        let Flight { from, to, message, .. } = self.buffer.remove(place);
        self.step(to.0 as usize - 1, Input::Message { from, message });
    }

    fn step(&mut self, place: usize, input: Input<P::Message>) {
        let process = &mut self.processes[place];
        process.protocol.step(self.now, input, &mut process.out);
        self.settle(place);
    }

    /// Everything that follows from the last input: the disk has it at once.
    fn settle(&mut self, place: usize) {
        let process = &mut self.processes[place];
        process.out.settle(&mut process.protocol, self.now);
        for delivery in process.out.deliveries.drain(..) {
            if let Delivery::Batch { at: Index(1), batch } = delivery {
                process.decided =
                    batch.first().and_then(|command| command.payload.first().copied());
            }
        }
        process.out.answers.clear();
        for sent in process.out.messages.drain(..) {
            self.sent += 1;
            let from = NodeId(place as u64 + 1);
            self.buffer.push(Flight {
                from,
                to: sent.to,
                message: sent.message,
                number: self.sent,
            });
        }
    }

    /// What was decided, if anybody has decided.
    pub(super) fn decided(&self) -> Option<u8> {
        self.processes.iter().find_map(|process| process.decided)
    }

    /// Everything that the processes hold and that is in progress, with rounds and ballots counted
    /// from the oldest that still matters: two configurations that look alike go on alike.
    pub(super) fn looks(&self) -> String {
        let mut text = String::new();
        for process in &self.processes {
            let mut records = Vec::new();
            process.protocol.checkpoint(&mut records);
            let last = records.len().saturating_sub(LAST_RECORDS);
            let _ = write!(text, "{:?};", &records[last..]);
        }
        for flight in &self.buffer {
            let _ = write!(text, "{:?}>{:?} {:?};", flight.from, flight.to, flight.message);
        }
        relative(&text)
    }
}

/// Of what a disk holds, older things are settled.
const LAST_RECORDS: usize = 3;

/// Rounds (`round: 7`) and ballots (`b7`) by their order instead of their size. Round numbers keep
/// whether they are even, which a coinless Ben-Or looks at.
pub(super) fn relative(text: &str) -> String {
    let mut places = Vec::new();
    let letters = text.as_bytes();
    let mut at = 0;
    while at < letters.len() {
        let is_ballot = letters[at] == b'b' && at > 0 && !letters[at - 1].is_ascii_alphanumeric();
        let start = if is_ballot {
            at + 1
        } else if text[at..].starts_with("round: ") {
            at + 7
        } else {
            at += 1;
            continue;
        };
        let end = letters[start..]
            .iter()
            .position(|byte| !byte.is_ascii_digit())
            .map_or(letters.len(), |n| start + n);
        if let Ok(number) = text[start..end].parse::<u64>() {
            places.push((start, end, number));
        }
        at = end.max(at + 1);
    }
    let is_rounds = text.contains("round: ");
    let mut known: BTreeMap<u64, u64> = places.iter().map(|(.., number)| (*number, 0)).collect();
    let least = known.keys().next().copied().unwrap_or(0);
    for (rank, (number, new)) in known.iter_mut().enumerate() {
        *new = if is_rounds { number - (least - least % 2) } else { rank as u64 };
    }
    let (mut out, mut copied) = (String::with_capacity(text.len()), 0);
    for (start, end, number) in places {
        out.push_str(&text[copied..start]);
        let _ = write!(out, "{}", known[&number]);
        copied = end;
    }
    out.push_str(&text[copied..]);
    out
}

#[cfg(test)]
mod tests {
    use super::relative;

    /// Ballots go by rank, rounds by distance and parity; other numbers stay.
    #[test]
    fn only_rounds_are_relative() {
        assert_eq!(relative("{b7n1, b9n3, slot: 4}"), "{b0n1, b1n3, slot: 4}");
        assert_eq!(
            relative("Report { round: 7, value: true } Report { round: 8 }"),
            "Report { round: 1, value: true } Report { round: 2 }"
        );
    }
}
