//! Quorum and joint-consensus arithmetic: against its definition, our own tables, and the tables of
//! etcd-io/raft.
#![allow(clippy::disallowed_methods)] // a test may read files

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use synod_core::quorum::{self, Outcome};
use synod_core::{Change, ChangeError, Index, Members, NodeId, Rng};

/// One case of a table: the command line, the lines of input, the lines of the answer.
struct Case {
    line: usize,
    command: String,
    input: Vec<String>,
    answer: Vec<String>,
}

/// The nodes 1 to 5 that a bit mask selects.
fn subset(mask: u64) -> BTreeSet<NodeId> {
    (0..5).filter(|bit| mask >> bit & 1 == 1).map(|bit| NodeId(bit + 1)).collect()
}

/// The definition of a quorum: more than half of each set of voters that is not empty.
fn is_quorum(members: &Members, agrees: impl Fn(NodeId) -> bool) -> bool {
    [&members.voters, &members.outgoing].into_iter().all(|voters| {
        voters.is_empty() || 2 * voters.iter().filter(|node| agrees(**node)).count() > voters.len()
    })
}

/// Every joint configuration of five nodes, with every assignment of three indexes or votes to
/// them.
#[test]
fn commit_index_and_votes_agree_with_the_definition() {
    for masks in 0..32 * 32 {
        let members = Members {
            voters: subset(masks % 32),
            outgoing: subset(masks / 32),
            ..Members::default()
        };
        for assignment in 0..3u64.pow(5) {
            let digit = |node: NodeId| assignment / 3u64.pow(node.0 as u32 - 1) % 3;
            let highest =
                (0..3).rev().find(|index| is_quorum(&members, |node| digit(node) >= *index));
            let expected = highest.filter(|_| masks != 0).map(Index);
            let found = quorum::joint_reached(&members, |node| Index(digit(node)));
            assert_eq!(found, expected, "{members:?}, assignment {assignment}");

            let vote = |node| [Some(false), None, Some(true)][digit(node) as usize];
            let expected = if is_quorum(&members, |node| vote(node) == Some(true)) {
                Outcome::Won
            } else if is_quorum(&members, |node| vote(node) != Some(false)) {
                Outcome::Pending
            } else {
                Outcome::Lost
            };
            assert_eq!(
                quorum::joint_vote(&members, vote),
                expected,
                "{members:?}, assignment {assignment}"
            );
        }
    }
}

/// Random changes give each node the role that it was last assigned, are refused exactly when the
/// rules say so, and never lead to a configuration with a quorum that is disjoint from one of its
/// predecessor.
#[test]
fn configuration_changes_agree_with_a_model() {
    let mut rng = Rng::new(1);
    let mut members = Members { voters: subset(1), ..Members::default() };
    let (mut voters, mut learners) = (subset(1), subset(0));
    let mut accepted = [0; 3];
    for _ in 0..10_000 {
        let kind = rng.below(3) as usize;
        let (mut next_voters, mut next_learners, mut changes) =
            (voters.clone(), learners.clone(), Vec::new());
        for _ in 0..if kind == 2 { 0 } else { rng.between(1, 3) } {
            let node = NodeId(rng.between(1, 5));
            next_voters.remove(&node);
            next_learners.remove(&node);
            let change =
                [Change::AddVoter, Change::AddLearner, Change::Remove][rng.below(3) as usize](node);
            match change {
                Change::AddVoter(_) => next_voters.insert(node),
                Change::AddLearner(_) => next_learners.insert(node),
                Change::Remove(_) => false,
            };
            changes.push(change);
        }
        let may_start = !members.is_joint() && !next_voters.is_empty();
        let (outcome, allowed) = match kind {
            0 => (members.simple(&changes), may_start && (&voters ^ &next_voters).len() <= 1),
            1 => (members.enter_joint(&changes), may_start),
            _ => (members.leave_joint(), members.is_joint()),
        };
        assert_eq!(outcome.is_ok(), allowed, "kind {kind}, {members:?}, {changes:?}: {outcome:?}");
        let Ok(after) = outcome else { continue };
        let outgoing = if kind == 1 { voters } else { BTreeSet::new() };
        assert_eq!((&after.voters, &after.outgoing), (&next_voters, &outgoing));
        // A voter of the outgoing configuration becomes a learner only when that configuration is
        // left.
        assert_eq!(after.learners, &next_learners - &outgoing);
        assert_eq!(after.learners_next, &next_learners & &outgoing);
        for side in (0..32).map(subset) {
            let split = is_quorum(&members, |node| side.contains(&node))
                && is_quorum(&after, |node| !side.contains(&node));
            assert!(!split, "{members:?} and {after:?} have disjoint quorums");
        }
        (members, voters, learners) = (after, next_voters, next_learners);
        accepted[kind] += 1;
    }
    assert!(accepted.iter().all(|count| *count > 500), "{accepted:?}");
}

/// Our own tables are right.
#[test]
fn own_tables() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    assert_eq!(run_quorum(&directory.join("quorum.txt")), 9);
    assert_eq!(run_confchange(&directory.join("confchange.txt")), 8);
}

/// Every row of etcd-raft's four quorum tables gives its answer.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_quorum_tables_of_etcd() {
    let directory = published("quorum");
    assert_eq!(tables(&directory).len(), 4, "tables in {}", directory.display());
    let cases: usize = tables(&directory).iter().map(|table| run_quorum(table)).sum();
    assert!(cases > 120, "only {cases} cases were found in {}", directory.display());
}

/// Every row of etcd-raft's nine tables of configuration changes gives its answer.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_confchange_tables_of_etcd() {
    let directory = published("confchange");
    assert_eq!(tables(&directory).len(), 9, "tables in {}", directory.display());
    let cases: usize = tables(&directory).iter().map(|table| run_confchange(table)).sum();
    assert!(cases > 50, "only {cases} cases were found in {}", directory.display());
}

/// The directory of public test files, laid out as `tests/data/README.md` describes.
fn oracles() -> PathBuf {
    std::env::var_os("SYNOD_ORACLES")
        .expect("SYNOD_ORACLES names the directory of public test files")
        .into()
}

fn published(name: &str) -> PathBuf {
    oracles().join("raft").join(name).join("testdata")
}

fn tables(directory: &Path) -> Vec<PathBuf> {
    let mut tables: Vec<PathBuf> = std::fs::read_dir(directory)
        .unwrap_or_else(|error| panic!("{}: {error}", directory.display()))
        .map(|entry| entry.expect("an entry").path())
        .collect();
    tables.sort();
    tables
}

fn cases(path: &Path) -> Vec<Case> {
    let text = std::fs::read_to_string(path).expect("a table");
    let mut cases = Vec::new();
    let mut lines = text.lines().enumerate().peekable();
    while let Some((number, line)) = lines.next() {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let mut case = Case {
            line: number + 1,
            command: line.to_owned(),
            input: Vec::new(),
            answer: Vec::new(),
        };
        for (_, line) in lines.by_ref().take_while(|(_, line)| *line != "----") {
            case.input.push(line.to_owned());
        }
        while let Some((_, line)) = lines.next_if(|(_, line)| !line.trim().is_empty()) {
            case.answer.push(line.to_owned());
        }
        cases.push(case);
    }
    cases
}

/// The values of `name=(a, b, c)` in a command line; empty when it is absent, zero or `()`.
fn list(command: &str, name: &str) -> Vec<String> {
    let Some(start) = command.find(&format!(" {name}=(")) else { return Vec::new() };
    let rest = &command[start + name.len() + 3..];
    let inside = &rest[..rest.find(')').expect("a closing parenthesis")];
    inside.split([',', ' ']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn nodes(command: &str, name: &str) -> Vec<NodeId> {
    list(command, name).iter().map(|id| NodeId(id.parse().expect("a node"))).collect()
}

fn run_quorum(path: &Path) -> usize {
    let cases = cases(path);
    for case in &cases {
        let (incoming, outgoing) = (nodes(&case.command, "cfg"), nodes(&case.command, "cfgj"));
        let members = Members {
            voters: incoming.iter().copied().collect(),
            outgoing: outgoing.iter().copied().collect(),
            ..Members::default()
        };
        // Values are given in the order in which the nodes are first named.
        let mut named = Vec::new();
        for node in incoming.into_iter().chain(outgoing) {
            if !named.contains(&node) {
                named.push(node);
            }
        }
        let answer = if case.command.starts_with("committed") {
            let values = list(&case.command, "idx");
            let reached: BTreeMap<NodeId, Index> = named
                .into_iter()
                .zip(values.iter().map(|v| Index(v.parse().unwrap_or(0))))
                .collect();
            let value = |node| reached.get(&node).copied().unwrap_or_default();
            let joint = quorum::joint_reached(&members, value);
            if members.outgoing.is_empty() {
                assert_eq!(joint, quorum::majority_reached(&members.voters, value));
            }
            joint.map_or("∞".to_owned(), |index| index.to_string())
        } else {
            let values = list(&case.command, "votes");
            let votes: BTreeMap<NodeId, Option<bool>> = named
                .into_iter()
                .zip(values.iter().map(|v| match v.as_str() {
                    "y" => Some(true),
                    "n" => Some(false),
                    _ => None,
                }))
                .collect();
            let vote = |node| votes.get(&node).copied().flatten();
            match quorum::joint_vote(&members, vote) {
                Outcome::Won => "VoteWon",
                Outcome::Lost => "VoteLost",
                Outcome::Pending => "VotePending",
            }
            .to_owned()
        };
        let expected = case.answer.last().expect("an answer").trim();
        let expected = expected.strip_prefix("<empty majority quorum>").unwrap_or(expected);
        assert_eq!(answer, expected, "{}:{}: {}", path.display(), case.line, case.command);
    }
    cases.len()
}

fn run_confchange(path: &Path) -> usize {
    let mut members = Members::default();
    // Where replication to each node starts: the step at which it was first known, kept through
    // role changes.
    let mut next: BTreeMap<NodeId, usize> = BTreeMap::new();
    let cases = cases(path);
    for (step, case) in cases.iter().enumerate() {
        let changes: Vec<Change> = case.input.iter().flat_map(|line| changes(line)).collect();
        let (name, outcome) = match case.command.split(' ').next().expect("a word") {
            "simple" => ("simple", members.simple(&changes)),
            "enter-joint" => ("enter", members.enter_joint(&changes)),
            "leave-joint" => ("leave", members.leave_joint()),
            other => panic!("{}:{}: unknown command {other}", path.display(), case.line),
        };
        let mut answer = Vec::new();
        match outcome {
            Ok(after) => {
                assert!(after.is_sound());
                next.retain(|node, _| after.contains(*node));
                for node in after.all() {
                    next.entry(node).or_insert(step.max(1));
                }
                members = after;
                let auto = if case.command.contains("autoleave=true") { " autoleave" } else { "" };
                answer.push(shown(&members) + auto);
                for node in members.all() {
                    let learner = if members.learners.contains(&node) { " learner" } else { "" };
                    answer.push(format!(
                        "{}: StateProbe match=0 next={}{learner}",
                        node.0, next[&node]
                    ));
                }
            }
            Err(error) => answer.push(wording(name, &members, &error).to_owned()),
        }
        // Our own tables do without the lines of progress.
        answer.truncate(case.answer.len());
        assert_eq!(answer, case.answer, "{}:{}: {}", path.display(), case.line, case.command);
    }
    cases.len()
}

fn changes(line: &str) -> Vec<Change> {
    let change = |word: &str| {
        let node = NodeId(word[1..].parse().expect("a node"));
        match &word[..1] {
            "v" => Some(Change::AddVoter(node)),
            "l" => Some(Change::AddLearner(node)),
            "r" => Some(Change::Remove(node)),
            "u" => None, // an update of what the configuration does not hold
            other => panic!("unknown change {other}"),
        }
    };
    line.split_whitespace().filter_map(change).collect()
}

fn wording(command: &str, members: &Members, error: &ChangeError) -> &'static str {
    match (error, command) {
        (ChangeError::NotJoint, _) => "can't leave a non-joint config",
        (ChangeError::AlreadyJoint, "simple") => "can't apply simple config change in joint config",
        (ChangeError::AlreadyJoint, _) => "config is already joint",
        (ChangeError::NoVoters, "enter") if members.voters.is_empty() => {
            "can't make a zero-voter config joint"
        }
        (ChangeError::NoVoters, _) => "removed all voters",
        (ChangeError::TooManyAtOnce, _) => {
            "more than one voter changed without entering joint config"
        }
    }
}

fn shown(members: &Members) -> String {
    let set = |nodes: &BTreeSet<NodeId>| {
        let names: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
        format!("({})", names.join(" "))
    };
    let mut text = format!("voters={}", set(&members.voters));
    if members.is_joint() {
        text += &format!("&&{}", set(&members.outgoing));
    }
    for (name, nodes) in
        [("learners", &members.learners), ("learners_next", &members.learners_next)]
    {
        if !nodes.is_empty() {
            text += &format!(" {name}={}", set(nodes));
        }
    }
    text
}
