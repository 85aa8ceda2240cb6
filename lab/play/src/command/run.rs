//! Lets the user watch the end of a simulated run in the playground.
//!
//! `synod play` accepts the flags of `synod simulate`, such as `--protocol pbft --seed 7`. This
//! module runs that simulation, and encodes its [film](super::film) as the JSON that the page gets
//! from `/run`.

use std::collections::VecDeque;

use bytes::Bytes;
use serde_json::json;
use synod_simulate::RunArgs;

use super::film::{FILM_BY_PROTOCOL, Film, Step};
use crate::whys::WHYS;

/// The bytes of the steps that a page gets: the browser keeps all of them.
const STEPS_BYTES_MAX: usize = 16 << 20;

/// Runs a seed, and returns `{"about": {...}, "steps": [...]}`.
pub(super) fn film_as_json(args: &RunArgs) -> anyhow::Result<Bytes> {
    let film = record_film(args)?;
    let steps = encode_latest_steps(&film.steps)?;
    // The page says whether it shows the whole run. The beginning can be dropped in two places: by
    // the film's own limits, and by the limit on bytes here.
    let is_truncated = film.is_truncated || steps.len() < film.steps.len();
    let about = json!({
        "protocol": film.protocol,
        "seed": args.seed,
        "command": film.command,
        "property": film.property,
        "evidence": film.evidence,
        "cut": is_truncated,
    });
    // The steps are JSON already, because they had to be measured.
    Ok(format!("{{\"about\": {about}, \"steps\": [{}]}}", steps.join(",")).into())
}

fn record_film(args: &RunArgs) -> anyhow::Result<Film> {
    // `wishes` turns the flags into options for the simulator.
    let options = args.wishes()?;
    let found = FILM_BY_PROTOCOL.iter().find(|(name, _)| *name == args.protocol);
    let Some((name, record)) = found else {
        let names: Vec<&str> = FILM_BY_PROTOCOL.iter().map(|(name, _)| *name).collect();
        anyhow::bail!("there is no protocol `{}`; there are: {}", args.protocol, names.join(", "));
    };
    println!("Running seed {} of {name} ...", args.seed);

    // The simulator catches a panic, such as a protocol's failed assertion, and reports it as a
    // violation, which the page shows. The empty hook keeps that panic out of the terminal.
    std::panic::set_hook(Box::new(|_| {}));
    let film = record(args.seed, &options, &WHYS);
    // Taking the empty hook restores the default one, so that later panics are printed.
    drop(std::panic::take_hook());
    Ok(film?)
}

/// Encodes as many steps as fit into [`STEPS_BYTES_MAX`], and returns them oldest first. It keeps
/// the latest steps, because they lead to the violation.
fn encode_latest_steps(steps: &[Step]) -> serde_json::Result<Vec<String>> {
    let mut bytes_left = STEPS_BYTES_MAX;
    let mut encoded = VecDeque::new();
    for step in steps.iter().rev() {
        let json = serde_json::to_string(step)?;
        // An earlier, smaller step might still fit, but would leave a gap in the film.
        if json.len() > bytes_left {
            break;
        }
        bytes_left -= json.len();
        encoded.push_front(json);
    }
    Ok(encoded.into())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use synod_sim::families::{PbftFamily, RaftFamily};
    use synod_sim::trace::Recorder;
    use synod_store_sim::protocols::Simulator;

    use super::*;
    use crate::command::film::STEPS_MAX;

    fn args(flags: &str) -> RunArgs {
        RunArgs::typed(flags.split(' ')).expect("options of a run")
    }

    fn filmed(flags: &str) -> Value {
        serde_json::from_slice(&film_as_json(&args(flags)).expect("it runs")).expect("JSON")
    }

    /// PBFT with four replicas tolerates one Byzantine replica, so two can break agreement.
    const TWO_LIARS: &str = "--protocol pbft --nodes 4 --faults none --seconds 1 --liars 2";

    /// Finds the first seed with which these flags violate a property. Returns the flags with that
    /// seed, and the trace hash of its run.
    fn violating<F: synod_sim::family::Family>(flags: &str, property: &str) -> (String, u64) {
        let options = args(flags).wishes().expect("options of a run");
        // The bound is arbitrary. It only ends the test if no seed violates the property.
        for seed in 1..2000 {
            let outcome = Simulator::of::<F>()
                .run_observed(seed, &options, Recorder::default(), Box::new(|_| {}))
                .expect("it runs");
            if outcome.violation.is_some_and(|violation| violation.property == property) {
                return (format!("{flags} --seed {seed}"), outcome.hash);
            }
        }
        panic!("no seed violates {property} with {flags}")
    }

    fn is_violation(step: &Value) -> bool {
        step["title"].as_str().expect("a title").starts_with("violated: ")
    }

    fn has_log(node: &Value) -> bool {
        node["log"].as_array().is_some_and(|log| !log.is_empty())
    }

    /// A run that fails ends with the violation, one that passes does not; either way the steps are
    /// the latest ones, in their order, and the replicas have logs.
    #[test]
    fn a_film_shows_how_a_run_ends() {
        let (disagrees, _) = violating::<PbftFamily>(TWO_LIARS, "agreement");
        // `--liars` also selects the replicas that may lose their disks. Two of three can leave the
        // cluster without a quorum. That violation is found only when the time is over, after the
        // last event. So this case tests the step that the film adds for such a violation.
        let (hangs, _) = violating::<RaftFamily>(
            "--nodes 3 --faults wipe,members --seconds 3 --liars 2",
            "termination",
        );
        let passes = "--seed 1 --nodes 3 --seconds 1";
        for (flags, property) in
            [(&*disagrees, Some("agreement")), (&hangs, Some("termination")), (passes, None)]
        {
            let film = filmed(flags);
            assert_eq!(film["about"]["property"].as_str(), property);
            let steps = film["steps"].as_array().expect("steps");
            // A run that passes fills the film, but a run may fail before it has `STEPS_MAX` steps.
            let fewest = if property.is_some() { 1 } else { STEPS_MAX };
            assert!((fewest..=STEPS_MAX).contains(&steps.len()), "{flags}: {}", steps.len());
            assert_eq!(steps.iter().position(is_violation), property.map(|_| steps.len() - 1));
            let times: Vec<u64> =
                steps.iter().filter_map(|step| step["frame"]["time"].as_u64()).collect();
            assert!(times.len() == steps.len() && times.is_sorted());
            let last = steps.last().expect("a step");
            let nodes = last["frame"]["nodes"].as_array().expect("replicas");
            assert!(nodes.iter().any(has_log));
        }
    }

    /// Looking at a run does not change it: its last step has the run's trace hash.
    #[test]
    fn a_film_is_the_run_itself() {
        let (flags, hash) = violating::<PbftFamily>(TWO_LIARS, "agreement");
        let film = filmed(&flags);
        let last = film["steps"].as_array().and_then(|steps| steps.last()).expect("a step");
        assert_eq!(last["frame"]["hash"], json!(format!("{hash:016x}")));
    }
}
