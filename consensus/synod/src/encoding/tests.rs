//! Type changes in every representation of serde, with seeded values.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_core::Rng;

use super::format::Format;
use super::preview::{is_misread, reading};
use super::restored;
use crate::{BoxError, decode, encode};

trait Stored: Serialize + DeserializeOwned {}
impl<T: Serialize + DeserializeOwned> Stored for T {}

macro_rules! types {
    ($($item:item)*) => { $(
        #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        $item
    )* };
}

fn three() -> u32 {
    3
}

fn is_three(number: &u32) -> bool {
    *number == 3
}

// A struct, and its later versions.
types! {
    struct Job { id: u32, #[serde(default)] retries: u32 }
    struct Aliased { id: u32, #[serde(alias = "retries", default = "three")] attempts: u32 }
    struct Skipping { id: u32, #[serde(default = "three", skip_serializing_if = "is_three")] retries: u32 }
    struct Reworked {
        #[serde(alias = "retries", default = "three", skip_serializing_if = "is_three")]
        attempts: u32,
        #[serde(default = "three")]
        priority: u32,
        // The field is required, or this struct would accept any map. The check of snapshots can
        // wrongly refuse nested untagged enums with such a variant, as the manual says.
        #[serde(alias = "id", deserialize_with = "Option::deserialize")]
        number: Option<u64>,
    }
    struct Removed { id: u32 }
    struct Forgotten { id: u32, #[serde(default = "three")] attempts: u32 }
}

/// Holds values of `T` in any nesting of serde's representations.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Nest<T: Eq + Hash> {
    Plain(T),
    Set(HashSet<T>),
    Keys(HashMap<T, u8>),
    Flat(Box<Flat<T, Self>>),
    Internal(Box<Internal<T, Self>>),
    Adjacent(Box<Adjacent<T, Self>>),
    Untagged(Box<Untagged<T, Self>>),
    Labels(Labels<Self>),
    List(Vec<Option<Self>>),
    Map(HashMap<String, Self>),
    Json(serde_json::Value),
}

types! {
    struct Flat<T, N> { inner: N, #[serde(flatten)] own: T }
    #[serde(tag = "op")]
    enum Internal<T, N> { Own(T), Inner { inner: N } }
    #[serde(tag = "op", content = "data")]
    enum Adjacent<T, N> { Both(T, N) }
    #[serde(untagged)]
    enum Untagged<T, N> { Inner { inner: N }, Own(T), Fallback { id: u32 } }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Labels<N> {
    owner: u8,
    #[serde(flatten)]
    labels: HashMap<String, N>,
}

/// The same seed gives the same shape for every `T`. `job` gets an ID and a number of retries.
fn nest<T: Eq + Hash>(rng: &mut Rng, depth: u32, job: &dyn Fn(u32, u32) -> T) -> Nest<T> {
    let own = |rng: &mut Rng| job(rng.next_u64() as u32, [0, 0, 3, 7][rng.below(4) as usize]);
    let inner = |rng: &mut Rng| nest(rng, depth - 1, job);
    let count = rng.below(4) as usize;
    // The keys of maps collide with the names of fields.
    let keys = ["retries", "attempts", "id"].map(String::from).into_iter().take(count);
    match rng.below(if depth == 0 { 6 } else { 16 }) {
        0 => Nest::Plain(own(rng)),
        1 => Nest::Set((0..count).map(|_| own(rng)).collect()),
        2 => Nest::Keys((0..count).map(|_| (own(rng), 1)).collect()),
        3 => Nest::Json(json!({ "retries": count, "attempts": [null, { "id": -0.5 }] })),
        4 => Nest::Internal(Box::new(Internal::Own(own(rng)))),
        5 => Nest::Untagged(Box::new(Untagged::Own(own(rng)))),
        6 => Nest::Flat(Box::new(Flat { inner: inner(rng), own: own(rng) })),
        7 | 8 => Nest::Internal(Box::new(Internal::Inner { inner: inner(rng) })),
        9 => Nest::Adjacent(Box::new(Adjacent::Both(own(rng), inner(rng)))),
        10 => Nest::Untagged(Box::new(Untagged::Inner { inner: inner(rng) })),
        11 | 12 => {
            Nest::Labels(Labels { owner: 1, labels: keys.map(|key| (key, inner(rng))).collect() })
        }
        13 => Nest::Map(keys.map(|key| (key, inner(rng))).collect()),
        _ => Nest::List((0..count).map(|_| Some(inner(rng))).collect()),
    }
}

fn generate<T: Eq + Hash>(seed: u64, job: impl Fn(u32, u32) -> T) -> Nest<T> {
    nest(&mut Rng::new(seed), 4, &job)
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("SYNOD_SEEDS").map_or(300, |count| count.parse().unwrap())
}

fn written(format: Format, value: &impl Serialize) -> Vec<u8> {
    format.append(value, Vec::new()).unwrap()
}

fn as_command<New: Stored>(old: &impl Serialize) -> Result<New, BoxError> {
    Format::Named.command(&written(Format::Named, old))
}

fn as_snapshot<New: Stored>(old: &impl Serialize) -> Result<New, BoxError> {
    let (state, unchecked) = restored::watch(|| decode(&encode(old)));
    let state = state?;
    if let Some(value) = unchecked {
        value.check(|bytes| {
            *bytes = encode(&state);
            Ok(())
        })?;
    }
    Ok(state)
}

fn passes_preview<Peer: Stored, Own: Stored>(command: &Own) -> bool {
    let bytes = written(Format::Named, command);
    match reading::<Peer>(&bytes) {
        Ok(Some(reading)) => !is_misread::<Own>(&bytes, &reading),
        Ok(None) => true,
        Err(_) => false,
    }
}

#[track_caller]
fn assert_refused<New: Stored + Debug>(old: &impl Serialize, word: &str) {
    let error = as_command::<New>(old).unwrap_err().to_string();
    assert!(error.contains(word), "{error}");
}

/// Checks a change from `Job` to `New`: a value is refused exactly if `is_lost` holds for the
/// retries of one of its jobs, and is otherwise read as `convert` says.
fn check_change<New: Stored + Debug + Eq + Hash>(
    convert: fn(u32, u32) -> New,
    is_lost: fn(u32) -> bool,
) {
    for seed in seeds() {
        let is_intact = Cell::new(true);
        let old = generate(seed, |id, retries| {
            is_intact.set(is_intact.get() && !is_lost(retries));
            Job { id, retries }
        });
        let expected = is_intact.get().then(|| generate(seed, convert));
        for result in [as_command::<Nest<New>>(&old), as_snapshot(&old)] {
            assert_eq!(result.as_ref().ok(), expected.as_ref(), "seed {seed}: {old:?} {result:?}");
        }
        assert_eq!(passes_preview::<Nest<New>, _>(&old), is_intact.get(), "seed {seed}: {old:?}");
    }
}

#[test]
fn compatible_changes_are_accepted_in_every_representation() {
    check_change(|id, retries| Job { id, retries }, |_| false);
    check_change(|id, attempts| Aliased { id, attempts }, |_| false);
    check_change(|id, retries| Skipping { id, retries }, |_| false);
    check_change(
        |id, attempts| Reworked { attempts, priority: 3, number: Some(id.into()) },
        |_| false,
    );
}

#[test]
fn a_removed_field_is_noticed_in_every_representation() {
    check_change(|id, _| Removed { id }, |retries| retries != 0);
}

#[test]
fn a_forgotten_alias_is_noticed_in_every_representation() {
    for seed in seeds() {
        let all_retries = RefCell::new(Vec::new());
        let old = generate(seed, |id, retries| {
            all_retries.borrow_mut().push(retries);
            Job { id, retries }
        });
        let all_retries = all_retries.into_inner();
        // Stored data may lose an empty field. A proposal may not.
        let loses_a_value = all_retries.iter().any(|retries| *retries != 0);
        for result in [as_command::<Nest<Forgotten>>(&old), as_snapshot(&old)] {
            assert_eq!(result.is_err(), loses_a_value, "seed {seed}: {old:?}");
        }
        assert_eq!(
            passes_preview::<Nest<Forgotten>, _>(&old),
            all_retries.is_empty(),
            "seed {seed}"
        );
    }
}

#[test]
fn sorted_bytes_are_equal_exactly_for_equal_values() {
    for seed in seeds() {
        let value = generate(seed, |id, retries| Job { id, retries });
        let bytes = written(Format::Sorted, &value);
        for limit in [3, 7] {
            let other = generate(seed, |id, retries| Job { id, retries: retries.min(limit) });
            assert_eq!(bytes == written(Format::Sorted, &other), value == other, "seed {seed}");
        }
        assert_eq!(Format::Named.command::<Nest<Job>>(&bytes).unwrap(), value);
    }
}

#[test]
fn flattened_maps_are_sorted_and_their_order_is_no_difference() {
    let flat = Flat { inner: 1, own: BTreeMap::from([("a", 2)]) };
    assert_eq!(written(Format::Sorted, &flat), b"\xae\x81a\x02\x85inner\x01\xaf");

    let labels = (0..20).map(|id| (id.to_string(), Job { id, retries: 1 })).collect();
    let command = written(Format::Named, &Labels { owner: 1, labels });
    assert_eq!(reading::<Labels<Aliased>>(&command).unwrap(), None);
}

#[test]
fn other_may_replace_a_variant_in_the_log_but_not_in_a_proposal() {
    #[track_caller]
    fn assert_only_replayed<New: Stored>(old: &impl Serialize, word: &str) {
        assert!(as_command::<New>(old).is_ok());
        let error = reading::<New>(&written(Format::Named, old)).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }
    types! {
        enum Mode { #[serde(alias = "Quick")] Fast, #[serde(other)] Unknown }
        #[serde(tag = "op")]
        enum Op { #[serde(alias = "Put")] Set { mode: Mode }, #[serde(other)] Unknown }
        #[serde(tag = "op", content = "data")]
        enum Pair { #[serde(alias = "Put")] Set(Mode), #[serde(other)] Unknown }
    }
    let put = |mode| json!({ "op": "Put", "mode": mode });
    assert_eq!(as_command::<Op>(&put("Quick")).unwrap(), Op::Set { mode: Mode::Fast });
    assert_eq!(as_command::<Op>(&put("Unknown")).unwrap(), Op::Set { mode: Mode::Unknown });
    assert!(as_command::<Pair>(&json!({ "op": "Put", "data": "Quick" })).is_ok());
    assert_only_replayed::<Op>(&put("Slow"), "`Slow`");
    assert_only_replayed::<Mode>(&"Slow", "`Slow`");
    assert_only_replayed::<HashMap<Mode, u8>>(&json!({ "Slow": 0 }), "`Slow`");
    assert_only_replayed::<Op>(&json!({ "op": "Pause" }), "`Pause`");
    assert_only_replayed::<Pair>(&json!({ "op": "Pause" }), "`Pause`");
    assert!(as_snapshot::<Op>(&json!({ "op": "Pause", "seconds": 1 })).is_err());
}

#[test]
fn a_loss_is_noticed_inside_a_renamed_variant_and_an_omitted_field() {
    types! {
        enum Action { #[serde(alias = "Submit")] Enqueue(Removed) }
        struct Omitting { #[serde(skip_serializing)] job: Removed }
    }
    let submit = |retries| json!({ "inner": 1, "Submit": Job { id: 1, retries } });
    assert!(as_command::<Flat<Action, u8>>(&submit(0)).is_ok());
    assert_refused::<Flat<Action, u8>>(&submit(1), "`retries`");

    let job = |retries| json!({ "inner": 1, "job": Job { id: 1, retries } });
    assert!(as_command::<Flat<Omitting, u8>>(&job(0)).is_ok());
    assert_refused::<Flat<Omitting, u8>>(&job(1), "`retries`");
}

#[test]
fn fallbacks_and_rounding_in_buffered_content_are_noticed() {
    assert_refused::<Flat<Option<Job>, u8>>(&json!({ "inner": 1, "retries": 2 }), "`retries`");
    assert_refused::<Untagged<Job, u8>>(&json!({ "id": 1, "retries": -2 }), "`retries`");
    assert_refused::<Internal<Job, f32>>(&json!({ "op": "Inner", "inner": 0.1 }), "f32");
    assert!(as_command::<Internal<Job, f32>>(&json!({ "op": "Inner", "inner": 0.5 })).is_ok());
}

#[test]
fn only_the_chosen_variant_of_an_untagged_enum_counts() {
    types! {
        #[serde(untagged)]
        enum Either<A, B> { First(A), Second(B) }
        struct Limited { retries: Either<u32, String>, limit: u32 }
        struct Both { job: Skipping, limit: Either<String, u32> }
        struct Anything {}
    }
    let job = Job { id: 1, retries: 3 };
    assert_refused::<Either<Limited, Removed>>(&job, "`retries`");
    assert!(as_snapshot::<Either<Limited, Removed>>(&job).is_err());
    assert!(as_command::<Either<Both, Anything>>(&json!({ "job": job, "limit": 1 })).is_ok());
}

#[test]
fn a_field_may_be_written_but_not_read() {
    types! { struct Cache { #[serde(skip_deserializing)] total: u32 } }
    let value = Flat { inner: 1, own: Cache { total: 5 } };
    assert!(as_snapshot::<Flat<Cache, u8>>(&value).is_ok());
    assert!(as_command::<Flat<Cache, u8>>(&value).is_ok());
    assert!(passes_preview::<Flat<Cache, u8>, _>(&value));
}

#[test]
fn a_preview_compares_values_whatever_the_defaults() {
    types! {
        struct Grown { id: u32, #[serde(default)] retries: u32, #[serde(default = "three")] priority: u32 }
    }
    assert!(passes_preview::<Skipping, _>(&Job { id: 1, retries: 3 }));
    assert!(passes_preview::<Reworked, _>(&Job { id: 1, retries: 7 }));
    assert!(passes_preview::<Aliased, _>(&Skipping { id: 1, retries: 0 }));
    assert!(!passes_preview::<Grown, _>(&Skipping { id: 1, retries: 3 }));
    assert!(!passes_preview::<Removed, _>(&Skipping { id: 1, retries: 0 }));
}

#[test]
fn order_matters_to_a_preview_in_lists_but_not_in_sets() {
    // Serde buffers a flattened variant before it is written, which hides the type of the set.
    #[derive(Serialize, Deserialize)]
    enum Hidden {
        Tags { tags: HashSet<u32> },
    }
    let hidden = Flat { inner: 1, own: Hidden::Tags { tags: (0..20).collect() } };
    assert!(passes_preview::<Flat<Hidden, u8>, _>(&hidden));
    assert!(!passes_preview::<BTreeSet<u32>, _>(&vec![2, 1]));
}

#[test]
fn one_loss_is_found_among_thousands_of_similar_differences() {
    types! {
        #[serde(tag = "op")]
        enum Op<A, B> { Common(A), Rare(B) }
    }
    let mut ops: Vec<_> = (0..3000).map(|id| Op::Common(Job { id, retries: 3 })).collect();
    ops.insert(2000, Op::Rare(Job { id: 1, retries: 3 }));
    assert!(as_command::<HashSet<Op<Skipping, Aliased>>>(&ops).is_ok());
    assert_refused::<HashSet<Op<Skipping, Removed>>>(&ops, "`retries`");
    assert_refused::<Vec<Op<Aliased, Forgotten>>>(&ops, "`retries`");
}

#[test]
fn the_number_of_passes_does_not_grow_with_the_value() {
    thread_local!(static PASSES: Cell<u32> = const { Cell::new(0) });
    #[derive(Serialize)]
    struct Counted<T>(T);
    impl<'de, T: Deserialize<'de>> Deserialize<'de> for Counted<T> {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            PASSES.set(PASSES.get() + 1);
            T::deserialize(from).map(Counted)
        }
    }
    fn passes<New: Stored>(count: u32) -> u32 {
        let job = |id| (format!("job {id}"), Internal::<_, ()>::Own(Job { id, retries: id + 1 }));
        let jobs: BTreeMap<_, _> = (0..count).map(job).collect();
        as_command::<Counted<HashMap<String, Internal<New, ()>>>>(&jobs).unwrap();
        PASSES.take()
    }
    assert_eq!(passes::<Job>(500), 1);
    assert_eq!(passes::<Aliased>(500), passes::<Aliased>(5000));
}
