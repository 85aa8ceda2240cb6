//! Saves a counter-example, and plays it with the script runner.
//!
//! The script runner has its own cluster and its own oracle, and drives the protocol through the
//! same replica as a server does. So a counter-example that fails there too is not an artefact of
//! the search.

use std::path::{Path, PathBuf};

use synod_core::Described;
use synod_search::{CounterExample, Property};
use synod_sim::script::{Runner, replay_with_hash};

/// Writes the script to the target directory, and returns its path.
pub(crate) fn save<P: Described>(name: &str, counter_example: &CounterExample) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("search").join(P::NAME);
    std::fs::create_dir_all(&directory).expect("the target directory is writable");
    let path = directory.join(format!("{name}.trace"));
    std::fs::write(&path, &counter_example.script).expect("the target directory is writable");
    path
}

/// Checks that the script runner reports the same violation as the search.
pub(crate) fn assert_fails_as_script(counter_example: &CounterExample, runner: Runner) {
    let script = &counter_example.script;
    let Err(error) = replay_with_hash(script, runner) else {
        panic!("this script passes:\n{script}")
    };
    let expected = match counter_example.violation.property {
        // The script runner sees a lost value when another value takes its position.
        Property::Durability => Property::Agreement,
        property => property,
    };
    assert_eq!(error.violated_property(), Some(expected.to_string().as_str()), "{error}\n{script}");
}
