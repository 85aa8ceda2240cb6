//! The end of a simulated run for the page.

use std::collections::VecDeque;

use bytes::Bytes;
use serde_json::json;
use synod_simulate::RunArgs;

use super::film::CAMERAS;
use crate::protocols::WHYS;

/// The bytes of the steps that a page gets: the browser keeps all of them.
const STEPS_BYTES_MAX: usize = 16 << 20;

/// Runs a seed, and returns its last steps as JSON.
pub(super) fn film(args: &RunArgs) -> anyhow::Result<Bytes> {
    let wishes = args.wishes()?;
    let (name, camera) =
        CAMERAS.iter().find(|(name, _)| *name == args.protocol).ok_or_else(|| {
            let names: Vec<&str> = CAMERAS.iter().map(|(name, _)| *name).collect();
            anyhow::anyhow!(
                "there is no protocol `{}`; there are: {}",
                args.protocol,
                names.join(", ")
            )
        })?;
    println!("Running seed {} of {name} ...", args.seed);
    // A failed assertion is a finding, which the page shows. It needs no backtrace in the terminal.
    std::panic::set_hook(Box::new(|_| {}));
    let film = camera(args.seed, &wishes, &WHYS);
    let _ = std::panic::take_hook();
    let film = film?;
    // If not all steps fit, the latest ones are kept: they lead to the violation.
    let mut room = STEPS_BYTES_MAX;
    let mut is_cut = film.cut;
    let mut steps = VecDeque::new();
    for step in film.steps.iter().rev() {
        let step = serde_json::to_string(step)?;
        if step.len() > room {
            is_cut = true;
            break;
        }
        room -= step.len();
        steps.push_front(step);
    }
    let about = json!({
        "protocol": film.protocol, "seed": args.seed, "command": film.command, "property": film.property,
        "evidence": film.evidence, "cut": is_cut,
    });
    let steps: Vec<String> = steps.into();
    Ok(format!("{{\"about\": {about}, \"steps\": [{}]}}", steps.join(",")).into())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use synod_sim::families::{PbftFamily, RaftFamily};
    use synod_sim::trace::Recorder;
    use synod_store_sim::protocols::Simulator;

    use super::*;
    use crate::command::film::STEPS_MAX;

    fn args(words: &str) -> RunArgs {
        RunArgs::typed(words.split(' ')).expect("options of a run")
    }

    fn filmed(words: &str) -> Value {
        serde_json::from_slice(&film(&args(words)).expect("it runs")).expect("JSON")
    }

    const TWO_LIARS: &str = "--protocol pbft --nodes 4 --faults none --seconds 1 --liars 2";

    /// The options with the first seed that violates a property, and the trace hash of that run.
    fn violating<F: synod_sim::family::Family>(words: &str, property: &str) -> (String, u64) {
        let options = args(words).wishes().expect("options of a run");
        let found = (1..2000).find_map(|seed| {
            let outcome = Simulator::of::<F>()
                .run_observed(seed, &options, Recorder::default(), Box::new(|_| {}))
                .expect("it runs");
            outcome.violation.filter(|it| it.property == property)?;
            Some((format!("{words} --seed {seed}"), outcome.hash))
        });
        found.unwrap_or_else(|| panic!("no seed violates {property} with {words}"))
    }

    /// A run that fails ends with the violation, one that passes does not; either way the steps are
    /// the latest ones, in their order, and the replicas have logs.
    #[test]
    fn a_film_shows_how_a_run_ends() {
        let (failed, _) = violating::<PbftFamily>(TWO_LIARS, "agreement");
        // Found when the time is over, not at an event.
        let (never, _) = violating::<RaftFamily>(
            "--nodes 3 --faults wipe,members --seconds 3 --liars 2",
            "termination",
        );
        let passed = "--seed 1 --nodes 3 --seconds 1";
        for (words, property) in
            [(&*failed, Some("agreement")), (&never, Some("termination")), (passed, None)]
        {
            let film = filmed(words);
            assert_eq!(film["about"]["property"].as_str(), property);
            let steps = film["steps"].as_array().expect("steps");
            // A run may fail before it has that many steps.
            let fewest = if property.is_some() { 1 } else { STEPS_MAX };
            assert!((fewest..=STEPS_MAX).contains(&steps.len()), "{words}: {}", steps.len());
            let violated =
                |step: &Value| step["title"].as_str().expect("a title").starts_with("violated: ");
            assert_eq!(steps.iter().position(violated), property.map(|_| steps.len() - 1));
            let times: Vec<u64> =
                steps.iter().filter_map(|step| step["frame"]["time"].as_u64()).collect();
            assert!(times.len() == steps.len() && times.is_sorted());
            let nodes = steps.last().expect("a step")["frame"]["nodes"]
                .as_array()
                .expect("replicas")
                .clone();
            assert!(
                nodes.iter().any(|node| node["log"].as_array().is_some_and(|log| !log.is_empty()))
            );
        }
    }

    /// Looking at a run does not change it: its last step has the run's trace hash.
    #[test]
    fn a_film_is_the_run_itself() {
        let (words, hash) = violating::<PbftFamily>(TWO_LIARS, "agreement");
        let film = filmed(&words);
        let last = film["steps"].as_array().and_then(|steps| steps.last()).expect("a step");
        assert_eq!(last["frame"]["hash"], json!(format!("{hash:016x}")));
    }
}
