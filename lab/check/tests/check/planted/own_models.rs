//! A model that a user has written gets the features of the built-in ones.

use crate::referees::generate::Random;
use crate::referees::{brute, generate};
use serde_json::Value as Json;
use synod_check::budget::Budget;
use synod_check::custom::{Checker, NondeterministicModel, Operation, PowerSet, Recorder};
use synod_check::history::{Call, Outcome, Reply, Value};
use synod_check::model::Model;
use synod_check::verdict::Property;

/// A call on the cell whose number is the first field. Only the reply of `Get` matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    Set(u8, i64),
    Add(u8, i64),
    Get(u8),
}

impl Request {
    fn cell(&self) -> String {
        let (Request::Set(cell, _) | Request::Add(cell, _) | Request::Get(cell)) = self;
        cell.to_string()
    }
}

/// A model of one number, which ignores the cell that a request names. Like a model that was
/// written quickly, it does not implement the optional `reads_only`, so the checker must find out
/// by itself that a `Get` changes nothing.
struct Cell;

impl Model for Cell {
    type Call = Request;
    type Reply = i64;
    type State = i64;

    fn initial(&self) -> i64 {
        0
    }

    fn step(&self, state: &i64, call: &Request, reply: Option<&i64>) -> Option<i64> {
        match call {
            Request::Set(_, value) => Some(*value),
            Request::Add(_, amount) => Some(state + amount),
            Request::Get(_) => reply.is_none_or(|read| read == state).then_some(*state),
        }
    }
}

/// A cell that starts with 0 or 100, and may lose any change.
struct Lossy;

impl NondeterministicModel for Lossy {
    type Call = Request;
    type Reply = i64;
    type State = i64;

    fn initial(&self) -> Vec<i64> {
        vec![0, 100]
    }

    fn step(&self, state: &i64, call: &Request, reply: Option<&i64>) -> Vec<i64> {
        Cell.step(state, call, reply).map_or(Vec::new(), |next| vec![next, *state])
    }
}

/// Calls with their replies, one after another, by three processes in rotation.
fn in_turn(calls: impl IntoIterator<Item = (Request, i64)>) -> Vec<Operation<Request, i64>> {
    let mut operations = Vec::new();
    for (i, (call, reply)) in calls.into_iter().enumerate() {
        let invoked = 2 * i as i64;
        operations.push(Operation::answered(i as u64 % 3, call, reply, invoked, invoked + 1));
    }
    operations
}

/// A thousand writes of one cell, each read back; read 700 returns the value before. The writes of
/// 699 and 700 have the indexes 1396 and 1398, and the stale read has 1399.
fn stale_read() -> Vec<Operation<Request, i64>> {
    in_turn(
        (1..=1000).flat_map(|i| {
            [(Request::Set(0, i), 0), (Request::Get(0), if i == 700 { 699 } else { i })]
        }),
    )
}

/// Of two thousand operations, the counter-example keeps the three that show a stale read.
#[test]
fn a_stale_read_shrinks_to_two_writes_and_the_read() {
    let checker = Checker::new(&Cell);
    let operations = stale_read();
    let report = checker.check(&operations, &Budget::default()).expect("valid times");
    let example = report.counter_example().expect("a violation");
    assert_eq!(
        (&example.operations[..], example.accused, example.start),
        (&[1396, 1398, 1399][..], 1399, None)
    );
    assert_eq!(
        report.sentence(),
        "not linearizable: process 1 called Get(0) and got 699, but the state was 700"
    );
    assert!(
        report.explain().contains("3 of 2000 operations, from the initial state"),
        "{}",
        report.explain()
    );
}

/// Every addition contributes to the sum, so none can be left out. The counter-example then
/// replaces the beginning of the history by the state that it leads to.
#[test]
fn a_long_beginning_is_replaced_by_its_state() {
    let operations =
        in_turn((0..1000).map(|_| (Request::Add(0, 1), 0)).chain([(Request::Get(0), 998)]));
    let checker = Checker::new(&Cell);
    let report = checker.check(&operations, &Budget::default()).expect("valid times");
    let example = report.counter_example().expect("a violation");
    assert_eq!((&example.operations[..], example.start), (&[998, 999, 1000][..], Some(998)));
    assert_eq!(example.states, [1000]);
}

/// Each partition has a state and a verdict of its own, and the sentence names the one that fails.
#[test]
fn partitions_are_checked_alone() {
    let calls = [
        (Request::Set(1, 5), 0),
        (Request::Set(2, 6), 0),
        (Request::Get(1), 5),
        (Request::Get(2), 7),
    ];
    let operations = in_turn(calls);
    let budget = Budget::default();
    let whole = Checker::new(&Cell);
    let by_cell = Checker::new(&Cell).partition_by(Request::cell);
    assert_eq!(
        whole.check(&operations[..3], &budget).expect("valid times").linearizable(),
        Some(false)
    );
    let report = by_cell.check(&operations[..3], &budget).expect("valid times");
    assert_eq!((report.linearizable(), report.order()), (Some(true), vec![0, 1, 2]));
    let report = by_cell.check(&operations, &budget).expect("valid times");
    assert_eq!(report.partitions().collect::<Vec<_>>(), [("1", Ok(true)), ("2", Ok(false))]);
    assert!(report.sentence().contains(r#"in partition "2", process 0 called Get(2) and got 7"#));
}

/// A nondeterministic model keeps all possible states until a read selects one.
#[test]
fn a_nondeterministic_model_allows_each_outcome_until_one_is_read() {
    let checker = Checker::new(&PowerSet(Lossy));
    for (reads, possible) in
        [([0, 0], true), ([1, 1], true), ([101, 101], true), ([2, 2], false), ([0, 1], false)]
    {
        let operations = in_turn([
            (Request::Add(0, 1), 0),
            (Request::Get(0), reads[0]),
            (Request::Get(0), reads[1]),
        ]);
        let report = checker.check(&operations, &Budget::default()).expect("valid times");
        assert_eq!(report.linearizable(), Some(possible), "{reads:?}");
        if reads == [2, 2] {
            assert!(
                report.sentence().ends_with("but the state was 0 or 1 or 100 or 101"),
                "{}",
                report.sentence()
            );
        }
    }
}

/// The verdict is that of brute force, and the counter-example is a violation by itself. That holds
/// with timeouts, for any order of the input, and with a model that lets the search look ahead.
#[test]
fn verdicts_agree_with_brute_force_and_counter_examples_fail_alone() {
    let mut violated = 0;
    for seed in 0..2_000 {
        let mut random = Random::new(seed);
        let mut history = generate::tiny(&mut random);
        // The model is a single register, so keep only one key.
        history.operations.retain(|operation| operation.key.0 == 0);
        for operation in history.operations.iter_mut().filter(|_| random.percent(10)) {
            operation.outcome = Outcome::Unknown;
            operation.completed = i64::MAX;
        }
        // The checker gets them backwards, because it must not rely on their order.
        let operations = history.operations.iter().rev().map(|one| match one.reply() {
            Some(reply) => {
                Operation::answered(0, one.call.clone(), reply.clone(), one.invoked, one.completed)
            }
            None => Operation::unanswered(0, one.call.clone(), one.invoked),
        });
        let operations: Vec<Operation<Call, Reply>> = operations.collect();
        let model = Register(history.initial);
        let checker = Checker::new(&model);
        let report = checker.check(&operations, &Budget::default()).expect("valid times");
        assert_eq!(
            report.linearizable(),
            brute::holds(&history, Property::Linearizable),
            "seed {seed}"
        );
        let Some(example) = report.counter_example() else { continue };
        violated += 1;
        assert!(
            example.operations.contains(&example.accused) && !example.states.is_empty(),
            "seed {seed}"
        );
        // Translate the indexes of the reversed operations back to those of the history.
        let mut kept: Vec<u32> =
            example.operations.iter().map(|i| (operations.len() - 1 - i) as u32).collect();
        kept.sort_unstable();
        let mut alone = history.restricted(&kept);
        alone.initial = example.start.unwrap_or(history.initial);
        assert_eq!(brute::holds(&alone, Property::Linearizable), Some(false), "seed {seed}");
    }
    assert!(violated > 200, "{violated}");
}

/// Too few steps give no verdict, an operation that ends before it starts is an error, and an empty
/// history is linearizable.
#[test]
fn an_exhausted_budget_is_unknown_and_reversed_times_are_refused() {
    // Each subset of these 24 concurrent additions has another sum, and none gives -1. The search
    // would have to visit 2^24 states to refute the read.
    let writes = (0..24).map(|i| Operation::answered(i, Request::Add(0, 1 << i), 0, 0, 10));
    let operations: Vec<_> =
        writes.chain([Operation::answered(0, Request::Get(0), -1, 20, 30)]).collect();
    let checker = Checker::new(&Cell);
    let report = checker
        .check(&operations, &Budget { steps_max: 1_000, ..Budget::default() })
        .expect("valid times");
    assert_eq!(report.linearizable(), None);
    assert!(report.sentence().ends_with("(limit: steps)"), "{}", report.sentence());
    let reversed = [Operation::answered(0, Request::Get(0), 0, 5, 4)];
    let error = checker.check(&reversed, &Budget::default()).err().expect("an error");
    assert!(
        error.to_string().starts_with("operation 0 is invoked at 5 and completes at 4"),
        "{error}"
    );
    assert_eq!(
        checker.check(&[], &Budget::default()).expect("valid times").linearizable(),
        Some(true)
    );
}

/// The recorder gives threads a linearizable history of a locked cell, without the failed calls.
#[test]
fn threads_record_a_linearizable_history_of_a_mutex() {
    let (recorder, cell) = (Recorder::default(), std::sync::Mutex::new(0));
    std::thread::scope(|scope| {
        for process in 0..4 {
            let (recorder, cell) = (&recorder, &cell);
            scope.spawn(move || {
                for _ in 0..50 {
                    let add = recorder.invoke(process, Request::Add(0, 1));
                    *cell.lock().expect("no panic") += 1;
                    add.complete(0);
                    recorder.invoke(process, Request::Set(0, -1)).fail();
                    recorder
                        .invoke(process, Request::Get(0))
                        .complete(*cell.lock().expect("no panic"));
                }
            });
        }
    });
    let operations = recorder.finish();
    let checker = Checker::new(&Cell);
    assert_eq!(operations.len(), 400);
    assert_eq!(
        checker.check(&operations, &Budget::default()).expect("valid times").linearizable(),
        Some(true)
    );
}

/// The page has the counter-example, and the longest legal order that the search found, with the
/// state after each of its operations. A state that looks like markup is escaped, so the only two
/// `</script>` are the page's own.
#[test]
fn the_page_has_the_counter_example_the_longest_order_and_its_states() {
    let checker = Checker::new(&Cell).describe_state(|state| format!("</script>{state}"));
    let operations = stale_read();
    let page = checker.check(&operations, &Budget::default()).expect("valid times").page("cell");
    assert!(
        page.contains("<title>cell: not linearizable</title>")
            && page.matches("</script>").count() == 2
    );
    let data =
        page.split("application/json\">").nth(1).and_then(|rest| rest.split("</script>").next());
    let data: Json = serde_json::from_str(data.expect("data")).expect("JSON");
    let finding = &data["findings"][0];
    assert_eq!(finding["operations"], serde_json::json!([1396, 1398, 1399]));
    assert_eq!(finding["order"].as_array().map(Vec::len), Some(1399));
    let text =
        |column: &str, i: usize| data[column][i].as_u64().map(|text| &data["texts"][text as usize]);
    assert_eq!(text("text", 1399), Some(&Json::from("called Get(0) and got 699")));
    assert_eq!(
        (text("state", 1398), text("state", 1399)),
        (Some(&Json::from("</script>700")), None)
    );
}

/// A register with this initial value, for the calls of a generated history.
struct Register(Value);

impl Model for Register {
    type Call = Call;
    type Reply = Reply;
    type State = Value;

    fn initial(&self) -> Value {
        self.0
    }

    fn step(&self, state: &Value, call: &Call, reply: Option<&Reply>) -> Option<Value> {
        let is_refused = reply == Some(&Reply::Flag(false));
        match *call {
            Call::Read => reply.is_none_or(|read| *read == Reply::Value(*state)).then_some(*state),
            Call::Write(value) => Some(value),
            Call::Cas { expected, new } if expected == *state => (!is_refused).then_some(new),
            Call::Cas { .. } => (is_refused || reply.is_none()).then_some(*state),
            _ => None,
        }
    }
}
