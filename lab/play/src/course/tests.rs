//! Compares what the lessons say with what their runs do.
//!
//! A line `# check: FACT` must be one of the [`facts`] of the last frame of its block:
//!
//! | fact | meaning |
//! |---|---|
//! | `n1 is leader`, `n1 is down` | a replica's role, or the state of its process |
//! | `n1 is in term 2`, `n1 voted for n2 in term 2` | its term, or its promise |
//! | `n1 has [a] (b) !c!` | its log: `a` is decided, `b` is not, and `c` has lost its position |
//! | `n1 has a snapshot up to 4` | the end of its snapshot |
//! | `n2 times out first` | its election timer has the least time left |
//! | `write x at n1: answered` | a client's write |
//! | `read at n3: waiting`, `local read at n3: answered x=1` | a client's read, with its result |
//! | `n1 -> n2 Prepare`, `n1 -> n2 forged Promise`, `2 in flight` | the messages in flight |
//! | `agreement is violated` | the run has stopped, because it violated this property |

use std::collections::BTreeSet;

use super::{Block, FILES, Lesson, Tag, lessons};
use crate::clients::{Request, RequestKind};
use crate::frames::{Frame, ReplicaView};
use crate::game::{FRAMES_MAX, ScriptResult};
use crate::picture::{Cell, CellState, MAIN_BRANCH};
use crate::protocols;
use crate::whys::WHYS;

fn play(lesson: &Lesson) -> ScriptResult {
    let protocol = protocols::find(&lesson.protocol).expect("a protocol");
    (protocol.play)(&lesson.script, 0, &WHYS)
}

fn count_commands(script: &str) -> usize {
    script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).count()
}

/// Describes the main branch of a log, as in `n1 has [a] (b) !c!`.
fn log_fact(node: &ReplicaView) -> String {
    let mut fact = format!("{} has", node.id);
    for cell in node.log.cells.iter().filter(|cell| cell.branch == MAIN_BRANCH) {
        let (open, close) = match cell.state {
            CellState::Decided => ('[', ']'),
            CellState::Pending | CellState::Written => ('(', ')'),
            CellState::Doomed => ('!', '!'),
        };
        fact.push_str(&format!(" {open}{}{close}", cell.text));
    }
    if node.log.cells.is_empty() {
        fact.push_str(" nothing");
    }
    fact
}

/// Describes a request, as in `write x at n1: answered`.
fn request_fact(request: &Request) -> String {
    let Request { node, kind, value, state, .. } = request;
    let state = format!("{state:?}").to_lowercase();
    let fact = match kind {
        RequestKind::Write => format!("write {value} at {node}: {state}"),
        RequestKind::Read => format!("read at {node}: {state} {value}"),
        RequestKind::LocalRead => format!("local read at {node}: {state} {value}"),
    };
    fact.trim_end().to_owned()
}

/// Everything that a lesson can check in a frame, except for a violation.
fn facts(frame: &Frame) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for node in &frame.nodes {
        let id = &node.id;
        facts.insert(format!("{id} is {}", node.process));
        facts.insert(format!("{id} is {}", node.status.role));
        facts.insert(format!("{id} is in {}", node.status.term));
        facts.insert(format!("{id} {}", node.status.promise));
        facts.insert(format!("{id} has a snapshot up to {}", node.log.base));
        facts.insert(log_fact(node));
    }
    let timers = frame.nodes.iter().filter_map(|node| Some((node.timer?.left, &node.id)));
    if let Some((_, id)) = timers.min() {
        facts.insert(format!("{id} times out first"));
    }
    facts.extend(frame.requests.iter().map(request_fact));
    for packet in &frame.network.flights {
        let forged = if packet.truth.is_some() { "forged " } else { "" };
        facts.insert(format!("{} -> {} {forged}{}", packet.from, packet.to, packet.kind));
    }
    facts.insert(format!("{} in flight", frame.network.flight_count));
    facts
}

/// Asserts that every `check:` of a lesson's file holds in the lesson's run.
fn assert_checks_hold(lesson: &Lesson, file: &str) {
    let name = lesson.name;
    let played = play(lesson);
    assert_eq!(played.frames.len(), count_commands(&lesson.script), "{name}: {:?}", played.error);

    let mut commands_run = 0;
    let mut expects_violation = false;
    for block in file.split("\n\n").map(Block::parse) {
        if block.script.is_empty() {
            continue;
        }
        commands_run += count_commands(&block.script);
        let mut facts = facts(&played.frames[commands_run - 1]);
        if let Some(error) = &played.error
            && error.command == commands_run
        {
            // The message is `PROPERTY is violated: DETAILS`, and the fact is its first part.
            let violation = error.problem.split(':').next().unwrap_or_default();
            facts.insert(violation.to_owned());
        }

        let checks: Vec<_> = block.tags.iter().filter(|(tag, _)| *tag == Tag::Check).collect();
        assert!(!checks.is_empty(), "{name}: this step checks nothing:\n{}", block.script);
        for (_, check) in checks {
            assert!(facts.contains(check), "{name}: `{check}` is not among {facts:#?}");
            expects_violation |= check.ends_with("is violated");
        }
    }
    assert_eq!(played.error.is_some(), expects_violation, "{name}: {:?}", played.error);
}

/// Every step has a check, all checks hold, and a run fails only where its lesson says so.
#[test]
fn every_step_does_what_its_lesson_says() {
    let files = FILES.iter().flat_map(|(_, files)| *files);
    for (lesson, (_, file)) in lessons().zip(files) {
        assert_checks_hold(lesson, file);
    }
}

/// The runs of a lesson. Each `cluster` command begins a new one.
fn runs(lesson: &Lesson) -> Vec<Vec<Frame>> {
    let commands = lesson.script.lines().filter(|line| count_commands(line) == 1);
    let mut runs: Vec<Vec<Frame>> = Vec::new();
    for (command, frame) in commands.zip(play(lesson).frames) {
        if command.starts_with("cluster ") {
            runs.push(Vec::new());
        }
        runs.last_mut().expect("a lesson begins with a cluster").push(frame);
    }
    runs
}

/// The position and the content of an entry, and its term if that is a part of its identity.
type Entry<'a> = (u64, &'a str, Option<&'a str>);

fn entry<'a>(lesson: &Lesson, cell: &'a Cell) -> Entry<'a> {
    let has_term = ["raft", "primary-backup"].contains(&lesson.protocol.as_str());
    (cell.at, &cell.text, has_term.then_some(&cell.mark))
}

fn cells(frame: &Frame) -> impl Iterator<Item = &Cell> {
    frame.nodes.iter().flat_map(|node| &node.log.cells)
}

fn entries_marked<'a>(lesson: &Lesson, frame: &'a Frame, state: CellState) -> BTreeSet<Entry<'a>> {
    cells(frame).filter(|cell| cell.state == state).map(|cell| entry(lesson, cell)).collect()
}

/// An entry that is marked "will be lost" is never decided, also where a lesson breaks a rule.
#[test]
fn no_doomed_entry_wins() {
    let mut doomed_count = 0;
    for lesson in lessons() {
        for run in runs(lesson) {
            let mut doomed = BTreeSet::new();
            for frame in &run {
                doomed.extend(entries_marked(lesson, frame, CellState::Doomed));
                let decided = entries_marked(lesson, frame, CellState::Decided);
                assert_eq!(doomed.intersection(&decided).next(), None, "{}", lesson.name);
            }
            doomed_count += doomed.len();
        }
    }
    assert!(doomed_count > 0, "some lessons lose entries");
}

/// Under a consensus protocol, an entry turns green only when a majority has it. It then stays at
/// its position, unless the lesson ends with a violation.
#[test]
fn a_decided_entry_has_a_majority_and_stays() {
    let has_majorities =
        |lesson: &&Lesson| ["raft", "multipaxos", "paxos", "pbft"].contains(&&*lesson.protocol);
    for lesson in lessons().filter(has_majorities) {
        let name = lesson.name;
        let runs = runs(lesson);
        let violating_run = play(lesson).error.map(|_| runs.len() - 1);
        for (number, run) in runs.iter().enumerate() {
            // Replicas that are added later begin as learners.
            let voters = run[0].nodes.len();
            let mut decided: BTreeSet<Entry<'_>> = BTreeSet::new();
            for frame in run {
                // A liar votes for entries that its own row does not show.
                let liars = frame.nodes.iter().filter(|node| node.is_liar).count();
                for new in entries_marked(lesson, frame, CellState::Decided) {
                    if decided.contains(&new) {
                        continue;
                    }
                    let (position, ..) = new;
                    let copies = cells(frame).filter(|cell| entry(lesson, cell) == new).count();
                    let snapshots = frame.nodes.iter().filter(|node| node.log.base >= position);
                    let holders = copies + snapshots.count() + liars;
                    assert!(2 * holders > voters, "{name}: {holders} of {voters} have {new:?}");
                    let has_rival = decided.iter().any(|(other, ..)| *other == position);
                    assert!(!has_rival || violating_run == Some(number), "{name}: {new:?}");
                    decided.insert(new);
                }
            }
        }
    }
}

/// A lesson is short, and its run continues after the question, so that the run can answer it.
#[test]
fn every_lesson_asks_before_its_run_answers() {
    for lesson in lessons() {
        let name = lesson.name;
        let steps: Vec<&str> = lesson.script.split("\n\n").collect();
        // The bounds are a matter of taste.
        assert!((3..=8).contains(&steps.len()), "{name} has {} steps", steps.len());
        for step in &steps {
            assert!(step.starts_with("# ") && count_commands(step) > 0, "{name}: {step}");
        }
        // The server sends at most `FRAMES_MAX` frames in one response, and a whole lesson must fit
        // into one.
        assert!(count_commands(&lesson.script) <= FRAMES_MAX, "{name}");
        assert!(lesson.question.ends_with('?') && lesson.question_step + 1 < steps.len(), "{name}");
        assert!(lesson.choices.len() >= 2 && lesson.right_choice.is_some(), "{name}");
        assert!(!lesson.title.is_empty() && !lesson.answer.is_empty(), "{name}");
        // A mutant is a deliberate bug in a protocol, and releases contain none.
        assert!(!lesson.script.contains("mutant="), "{name} must run in a build without mutants");
    }
}

/// A line of a step's text that begins with `right:` by accident would add a choice.
#[test]
fn choices_stand_beside_their_question() {
    for (name, text) in FILES.iter().flat_map(|(_, files)| *files) {
        for block in text.split("\n\n").map(Block::parse) {
            let count = |wanted: Tag| block.tags.iter().filter(|(tag, _)| *tag == wanted).count();
            assert_eq!(count(Tag::Right), count(Tag::Question), "{name}");
            assert_eq!(count(Tag::Wrong) > 0, count(Tag::Question) > 0, "{name}");
        }
    }
}

#[test]
fn tags_are_not_part_of_the_served_script() {
    let text = "# title: A title\n\n# One.\ncluster 1\n\n# Two: more.\nstep\n# question: Is it\n#   so?\n\
                # wrong: No\n# right: Yes\n# check: n1 is up\n\n# answer: First.\n# answer: Second.\n";
    let lesson = Lesson::parse("example", text);
    assert_eq!(lesson.script, "# One.\ncluster 1\n\n# Two: more.\nstep\n");
    assert_eq!(lesson.question, "Is it so?");
    assert_eq!(lesson.question_step, 1);
    assert_eq!(lesson.choices, ["No", "Yes"]);
    assert_eq!(lesson.right_choice, Some(1));
    assert_eq!(lesson.answer, "First.\nSecond.");
}
