//! Records the film of a simulated run, with a [frame](crate::frames) for each step. If the run
//! violates a property, such as agreement, the violation is the last step.
//!
//! The simulator handles one *event* at a time, such as the arrival of a packet, and writes what
//! happens in it to a *trace*. An event counts as a step if it has left something in the trace. A
//! random run is not a script, so the user can watch it, but cannot change it.
//!
//! Drawing a frame reads every replica's log, which is too much work for each event of a long run.
//! But nobody knows in advance which events are the last ones. So the seed runs twice: the first
//! run counts the events, and the second, which is identical, draws only those near the end.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use serde::Serialize;
use synod_core::Described as _;
use synod_sim::families::Simulated;
use synod_sim::packet::{kind_of, show_envelope};
use synod_sim::report;
use synod_sim::swarm::{RunOptions, RunOptionsError};
use synod_sim::trace::{Recorder, TraceEvent, TraceKind};
use synod_sim::world::{Logs, MachineView, PacketInFlight, World};
use synod_store_sim::protocols::Simulator;
use synod_store_sim::store::StoreSubject;

use crate::excerpt::shorten;
use crate::frames::{EFFECTS_MAX, Explanation, Frame, Network, Packet, ReplicaView, to_micros};
use crate::picture::Shown;
use crate::replicas;
use crate::whys::Whys;

/// The steps of a run that the playground shows: the latest ones.
pub(super) const STEPS_MAX: usize = 300;

/// How many of the last events are searched for these steps. Earlier events are not drawn. It is
/// larger than [`STEPS_MAX`], because not every event is a step.
const EVENTS_DRAWN_MAX: u64 = 600;

/// The characters of a step's title.
const TITLE_MAX: usize = 60;

/// The end of a simulated run.
#[derive(Debug)]
pub(super) struct Film {
    pub(super) protocol: &'static str,
    /// The `synod simulate` command that repeats the run.
    pub(super) command: String,
    /// The violated property, or `None` if the run passed.
    pub(super) property: Option<&'static str>,
    /// The description of the violation. It is empty if the run passed.
    pub(super) evidence: String,
    /// The latest steps, oldest first.
    pub(super) steps: Vec<Step>,
    /// Whether the film leaves out the beginning of the run.
    pub(super) is_truncated: bool,
}

/// An event in which something happened.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Step {
    /// The violated property, or else the first thing that happened in the event.
    title: String,
    /// The cluster after the event.
    frame: Frame,
}

/// The type of [`film`] for one protocol.
type FilmFn = fn(u64, &RunOptions, &'static Whys) -> Result<Film, RunOptionsError>;

/// Makes [`FILM_BY_PROTOCOL`] from a list of the form `raft: Raft, paxos: Paxos,`.
macro_rules! film_table {
    ($($module:ident: $protocol:ident,)*) => {
        &[$((
            synod_protocols::$module::$protocol::NAME,
            film::<Simulated<synod_protocols::$module::$protocol>>,
        )),*]
    };
}

/// Each protocol's name, and [`film`] for that protocol.
pub(super) const FILM_BY_PROTOCOL: &[(&str, FilmFn)] = synod_protocols::each_protocol!(film_table);

/// Runs a seed, and keeps its last steps. `whys` has the explanations that are shown beside them.
///
/// # Errors
/// If the options are invalid.
fn film<S: Shown>(
    seed: u64,
    options: &RunOptions,
    whys: &'static Whys,
) -> Result<Film, RunOptionsError> {
    let skipped_events = count_events::<S>(seed, options)?.saturating_sub(EVENTS_DRAWN_MAX);

    // The *observer* is a closure that the simulator calls after each event. The simulator owns it,
    // so it gets shared handles to the steps and to the recorder of the trace.
    let latest = Rc::new(RefCell::new(LatestSteps::default()));
    let recorder = Recorder::recording();
    let observer = {
        let latest = latest.clone();
        let recorder = recorder.clone();
        let mut log_cache = Logs::new();
        Box::new(move |world: &World<StoreSubject>| {
            // Take the trace of a skipped event too, or it would appear in the first step.
            let trace = recorder.take();
            if world.events_handled() > skipped_events && !trace.is_empty() {
                let step = draw_step::<S>(world, &mut log_cache, &trace, whys);
                let mut latest = latest.borrow_mut();
                latest.push(step);
                latest.ends_with_violation = world.violation().is_some();
            }
        })
    };
    let outcome = Simulator::of::<S>().run_observed(seed, options, recorder, observer)?;
    let mut latest = latest.take();

    let violation = outcome.violation.as_ref();
    // The observer misses a violation that is found after the last event, as by a check of the
    // whole history. It also misses a panic, which stops the simulator in the middle of an event.
    if let Some(violation) = violation
        && !latest.ends_with_violation
    {
        // `happenings` has only the entries of the trace that the observer has not taken.
        latest.push_late_violation(violation.property, &outcome.happenings);
    }
    Ok(Film {
        protocol: S::NAME,
        command: report::command(S::NAME, seed, options),
        property: violation.map(|violation| violation.property),
        evidence: violation.map_or_else(String::new, |violation| violation.what.clone()),
        is_truncated: latest.has_dropped_steps || skipped_events > 0,
        steps: latest.steps.into(),
    })
}

/// Runs a seed without drawing it, and returns the number of its events.
fn count_events<S: Shown>(seed: u64, options: &RunOptions) -> Result<u64, RunOptionsError> {
    let count = Rc::new(Cell::new(0));
    let observer = {
        let count = count.clone();
        Box::new(move |world: &World<StoreSubject>| count.set(world.events_handled()))
    };
    Simulator::of::<S>().run_observed(seed, options, Recorder::default(), observer)?;
    Ok(count.get())
}

/// The last [`STEPS_MAX`] steps of the run so far.
#[derive(Default)]
struct LatestSteps {
    steps: VecDeque<Step>,
    has_dropped_steps: bool,
    /// Whether a property was violated when the observer drew its last step.
    ends_with_violation: bool,
}

impl LatestSteps {
    fn push(&mut self, step: Step) {
        if self.steps.len() == STEPS_MAX {
            self.steps.pop_front();
            self.has_dropped_steps = true;
        }
        self.steps.push_back(step);
    }

    /// Adds a step for a violation that the observer did not see. The simulation is gone by then,
    /// so the step repeats the last frame, with the rest of the `trace` as its effects.
    fn push_late_violation(&mut self, property: &str, trace: &[TraceEvent]) {
        // A film without steps has no frame to repeat. `Film::property` still names the violation.
        let Some(last) = self.steps.back() else { return };
        let mut frame = last.frame.clone();
        let effects = trace.iter().filter_map(effect_text).take(EFFECTS_MAX).collect();
        frame.explanation = Explanation { effects, whys: Vec::new() };
        // The page would otherwise show the losses of the previous step a second time.
        frame.network.lost.clear();
        self.push(Step { title: violation_title(property), frame });
    }
}

/// Draws the cluster after an event that has left this `trace`.
fn draw_step<S: Shown>(
    world: &World<StoreSubject>,
    log_cache: &mut Logs,
    trace: &[TraceEvent],
    whys: &Whys,
) -> Step {
    let mut effects: Vec<String> = trace.iter().filter_map(effect_text).collect();
    // No user's command caused the event, so the command is empty. The list of effects is cut only
    // afterwards, so that the effects which the frame has no room for are explained too.
    let whys = whys.of_step(S::NAME, "", &effects.join("\n"));
    effects.truncate(EFFECTS_MAX);

    // `stills` yields a view of each machine. The cache saves reading an unchanged log again.
    let mut nodes: Vec<ReplicaView> =
        world.stills(log_cache).map(|machine| draw_replica::<S>(&machine)).collect();
    replicas::mark_doomed::<S>(&mut nodes);
    replicas::shorten_logs(&mut nodes);

    let flights = world.under_way();
    // A lost packet is no longer in flight, so only the trace has its number.
    let mut lost = Vec::new();
    for entry in trace {
        if let TraceKind::Lost { flight, .. } = entry.what {
            lost.push(flight);
        }
    }

    let frame = Frame {
        time: to_micros(world.now()),
        hash: format!("{:016x}", world.trace_hash()),
        explanation: Explanation { effects, whys },
        nodes,
        network: Network::new(flights.iter().map(draw_packet), lost, world.cut_links()),
        // Only the frames of a script list falsified messages and clients' requests.
        lies: Vec::new(),
        requests: Vec::new(),
    };
    let title = match world.violation() {
        Some(violation) => violation_title(violation.property),
        None => event_title(trace),
    };
    Step { title, frame }
}

/// Draws a machine's replica together with the faults that the simulator has given it.
fn draw_replica<S: Shown>(machine: &MachineView<'_, StoreSubject>) -> ReplicaView {
    // A crash may lose two kinds of records: those that are written but not synced, and those that
    // still wait for the disk. Both are drawn as pending.
    let (durable, unsynced) = machine.records.split_at(machine.durable);
    let pending = unsynced.iter().chain(machine.waiting.iter().copied());
    let mut view = replicas::draw::<S, _>(machine.id, machine.replica, durable, pending);
    if machine.paused {
        view.process = "paused";
    }
    view.is_liar = machine.lies;
    view.is_disk_stuck = machine.stuck;
    if let Some(replica) = machine.replica {
        view.applied = replica.machine().count as usize;
    }
    view
}

fn draw_packet(in_flight: &PacketInFlight) -> Packet {
    let text = match &in_flight.packet {
        Some(envelope) => show_envelope(envelope),
        // The network has corrupted the bytes, so there is no message to show.
        None => "Damaged".to_owned(),
    };
    Packet::new(in_flight.flight, in_flight.from, in_flight.to, &text)
}

/// Words an entry of the trace like an effect of a script, so that the same explanations apply.
/// Sending has no effect line, because the frame shows the packet in flight.
fn effect_text(entry: &TraceEvent) -> Option<String> {
    let node = node_prefix(entry);
    let text = match &entry.what {
        TraceKind::Sent { .. } => return None,
        TraceKind::Arrived { from, text, .. } => format!("{from:?} => {node}{text}"),
        other => format!("{node}{}", other.text()),
    };
    Some(shorten(&text))
}

fn violation_title(property: &str) -> String {
    format!("violated: {property}")
}

/// Names an event after the first entry of its trace, such as `n1 → n2 Append`.
fn event_title(trace: &[TraceEvent]) -> String {
    let Some(first) = trace.first() else { return String::new() };
    let node = node_prefix(first);
    let title = match &first.what {
        TraceKind::Arrived { from, text, .. } => format!("{from:?} → {node}{}", kind_of(text)),
        TraceKind::Sent { to, text, .. } => format!("{node}sends {} to {to:?}", kind_of(text)),
        other => format!("{node}{}", other.text()),
    };
    // A title gets much less room than the texts of a frame, so `shorten` would keep too much.
    match title.char_indices().nth(TITLE_MAX) {
        Some((end, _)) => format!("{}…", &title[..end]),
        None => title,
    }
}

/// The name of the entry's replica and a space, or nothing if the entry belongs to no replica.
fn node_prefix(entry: &TraceEvent) -> String {
    match entry.node {
        Some(node) => format!("{node:?} "),
        None => String::new(),
    }
}
