//! The end of a simulated run as frames: the last steps before a violation, or before the end of a
//! run that passed.
//!
//! A random run is no script, so it can be watched, not changed. It runs twice: the first time
//! tells where it ends, and the second time, which is the same, draws the events there.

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

use crate::excerpt::short;
use crate::frames::{
    EFFECTS_MAX, Explanation, Frame, Network, Packet, ReplicaView, compared, draw,
};
use crate::picture::Shown;
use crate::whys::Whys;

/// The steps of a run that the playground shows: the latest ones.
pub(crate) const STEPS_MAX: usize = 300;

/// The events in which these steps are looked for; in the others nothing happens that could be
/// seen.
const EVENTS_DRAWN_MAX: u64 = 600;

/// The characters of a step's title.
const TITLE_MAX: usize = 60;

/// The end of a run.
#[derive(Debug)]
pub(crate) struct Film {
    /// The protocol.
    pub(crate) protocol: &'static str,
    /// The command that runs it.
    pub(crate) command: String,
    /// The violated property, if any.
    pub(crate) property: Option<&'static str>,
    /// What violates it.
    pub(crate) evidence: String,
    /// The latest steps; a violation is the last one.
    pub(crate) steps: Vec<Step>,
    /// Whether the run had more steps before these.
    pub(crate) cut: bool,
}

/// An event that did something.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Step {
    /// What happened first.
    pub(crate) title: String,
    /// The simulation after it.
    pub(crate) frame: Frame,
}

type Camera = fn(u64, &RunOptions, &'static Whys) -> Result<Film, RunOptionsError>;

macro_rules! cameras {
    ($($module:ident: $protocol:ident,)*) => {
        &[$((synod_protocols::$module::$protocol::NAME, film::<Simulated<synod_protocols::$module::$protocol>>)),*]
    };
}

/// [`film`] for each protocol.
pub(super) const CAMERAS: &[(&str, Camera)] = synod_protocols::each_protocol!(cameras);

/// Runs a seed, and keeps its last steps.
///
/// # Errors
/// If the options are invalid.
pub(crate) fn film<S: Shown>(
    seed: u64,
    wishes: &RunOptions,
    whys: &'static Whys,
) -> Result<Film, RunOptionsError> {
    let events = Rc::new(Cell::new(0));
    let count = events.clone();
    let count = Box::new(move |world: &World<StoreSubject>| count.set(world.events_handled()));
    Simulator::of::<S>().run_observed(seed, wishes, Recorder::default(), count)?;

    let first = events.get().saturating_sub(EVENTS_DRAWN_MAX);
    let reel = Rc::new(RefCell::new(Reel::default()));
    let recorder = Recorder::recording();
    let (film, recording) = (reel.clone(), recorder.clone());
    let mut logs = Logs::new();
    let see = Box::new(move |world: &World<StoreSubject>| {
        let happenings = recording.take();
        if world.events_handled() > first && !happenings.is_empty() {
            film.borrow_mut()
                .add(step::<S>(world, &mut logs, &happenings, whys), world.violation().is_some());
        }
    });
    let outcome = Simulator::of::<S>().run_observed(seed, wishes, recorder, see)?;

    let mut reel = reel.take();
    let violation = outcome.violation.as_ref();
    if let Some(violation) = violation.filter(|_| !reel.ends_with_violation)
        && let Some(Step { frame, .. }) = reel.steps.back().cloned()
    {
        // It was found after the last event, in the whole history for instance, or it ended the
        // simulator.
        let told = outcome.happenings.iter().filter_map(effect).take(EFFECTS_MAX);
        let step = Explanation { effects: told.collect(), whys: Vec::new() };
        let network = Network { lost: Vec::new(), ..frame.network };
        let frame = Frame { step, network, ..frame };
        reel.add(Step { title: violated(violation.property), frame }, true);
    }
    Ok(Film {
        protocol: S::NAME,
        command: report::command(S::NAME, seed, wishes),
        property: violation.map(|violation| violation.property),
        evidence: violation.map_or_else(String::new, |violation| violation.what.clone()),
        cut: reel.cut || first > 0,
        steps: reel.steps.into(),
    })
}

#[derive(Default)]
struct Reel {
    steps: VecDeque<Step>,
    cut: bool,
    ends_with_violation: bool,
}

impl Reel {
    fn add(&mut self, step: Step, is_violation: bool) {
        if self.steps.len() == STEPS_MAX {
            self.steps.pop_front();
            self.cut = true;
        }
        self.steps.push_back(step);
        self.ends_with_violation = is_violation;
    }
}

fn step<S: Shown>(
    world: &World<StoreSubject>,
    logs: &mut Logs,
    happenings: &[TraceEvent],
    whys: &Whys,
) -> Step {
    let effects: Vec<String> = happenings.iter().filter_map(effect).collect();
    let packets = world.under_way();
    let lost = happenings.iter().filter_map(|it| match it.what {
        TraceKind::Lost { flight, .. } => Some(flight),
        _ => None,
    });
    let frame = Frame {
        time: world.now().0 / 1_000,
        hash: format!("{:016x}", world.trace_hash()),
        step: Explanation {
            whys: whys.of_step(S::NAME, "", &effects.join("\n")),
            effects: effects.into_iter().take(EFFECTS_MAX).collect(),
        },
        nodes: compared::<S>(world.stills(logs).map(|still| node::<S>(&still)).collect()),
        network: Network::new(packets.iter().map(packet), lost.collect(), world.cut_links()),
        told: Vec::new(),
        requests: Vec::new(),
    };
    let violated = world.violation().map(|violation| violated(violation.property));
    Step { title: violated.unwrap_or_else(|| title(happenings)), frame }
}

fn node<S: Shown>(still: &MachineView<'_, StoreSubject>) -> ReplicaView {
    let (written, unsynced) = still.records.split_at(still.durable);
    let pending = unsynced.iter().chain(still.waiting.iter().copied());
    let drawn = draw::<S, _>(still.id, still.replica, written, pending);
    ReplicaView {
        is: if still.paused { "paused" } else { drawn.is },
        lies: still.lies,
        stuck: still.stuck,
        applied: still.replica.map_or(0, |replica| replica.machine().count as usize),
        ..drawn
    }
}

fn packet(packet: &PacketInFlight) -> Packet {
    let text = packet.packet.as_ref().map_or_else(|| "Damaged".to_owned(), show_envelope);
    Packet::new(packet.flight, [packet.from, packet.to], &text)
}

/// An event in the words of a script's effects. What is sent can be seen in progress.
fn effect(happening: &TraceEvent) -> Option<String> {
    let node = happening.node.map(|node| format!("{node:?} ")).unwrap_or_default();
    match &happening.what {
        TraceKind::Sent { .. } => None,
        TraceKind::Arrived { from, text, .. } => Some(short(&format!("{from:?} => {node}{text}"))),
        what => Some(short(&format!("{node}{}", what.text()))),
    }
}

fn violated(property: &str) -> String {
    format!("violated: {property}")
}

fn title(happenings: &[TraceEvent]) -> String {
    let Some(first) = happenings.first() else { return String::new() };
    let node = first.node.map(|node| format!("{node:?} ")).unwrap_or_default();
    let text = match &first.what {
        TraceKind::Arrived { from, text, .. } => format!("{from:?} → {node}{}", kind_of(text)),
        TraceKind::Sent { to, text, .. } => format!("{node}sends {} to {to:?}", kind_of(text)),
        what => format!("{node}{}", what.text()),
    };
    match text.char_indices().nth(TITLE_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
