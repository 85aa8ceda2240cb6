//! Reproduces published measurements: figure 16 of the Raft paper, and the effect of partial
//! connectivity on Raft.
//!
//! Figure 16 (Ongaro and Ousterhout, 2014, section 9.3) shows how long five servers are without a
//! leader after a crash, depending on the randomness of their election timeouts. The parameters are
//! the paper's: a broadcast takes 15 ms, the heartbeat interval is half the minimum timeout, the
//! leader crashes at a random time between two heartbeats, and some servers have shorter logs and
//! cannot win. The cases of partial connectivity are those of Ng, Haridi and Carbone, "Omni-Paxos"
//! (2023), section 2: quorum loss, constrained election, and a chain.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use synod_chart::{Axis, Chart, Color, markdown, progress};
use synod_core::{NodeId, Rng, Time};
use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;

use synod_store_sim::protocols::{Plan, RAFT};

/// Write the tables and figures into a folder
#[derive(Args)]
pub(crate) struct Options {
    /// Directory for the pages and figures
    #[arg(long, default_value = "docs/evidence/papers")]
    into: PathBuf,

    /// Elections for each curve
    #[arg(long, default_value_t = 1000)]
    trials: u64,
}

pub(super) fn run(options: &Options) -> anyhow::Result<ExitCode> {
    std::fs::create_dir_all(&options.into)?;
    let curves: Vec<Curve> = JITTERS
        .iter()
        .map(|jitter| measure(*jitter, ON_ITS_WAY, options.trials))
        .collect::<anyhow::Result<_>>()?;
    write(&options.into, "figure16.svg", &figure(&curves))?;
    let delays = delays(options.trials.div_ceil(4))?;
    write(&options.into, "figure16.md", &(table(&curves, options.trials) + &delays))?;
    write(&options.into, "connectivity.md", &connectivity()?)?;
    Ok(ExitCode::SUCCESS)
}

fn write(folder: &Path, name: &str, content: &str) -> anyhow::Result<()> {
    let path = folder.join(name);
    let kind = if name.ends_with(".svg") {
        synod_output::Kind::Figure
    } else {
        synod_output::Kind::Report
    };
    synod_output::write(&path, kind, content)
        .map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
    progress::clear();
    println!("{}", path.display());
    Ok(())
}

/// The widths of the random part in milliseconds, as in the upper half of the figure.
const JITTERS: [u64; 6] = [0, 1, 5, 25, 50, 150];

/// The paper's result for a curve.
fn paper(jitter: u64) -> &'static str {
    match jitter {
        0 => "over 10 s, many split votes",
        5 => "median 287 ms",
        50 => "worst 513 ms",
        _ => "not stated",
    }
}

/// The longest time of a trial.
const WAIT_MAX: Duration = Duration::from_secs(100);

/// The latency of a message in microseconds: with the response and the disk, a broadcast takes 15
/// ms.
const ON_ITS_WAY: u64 = 7000;

struct Curve {
    jitter: u64,
    /// Times without a leader in milliseconds, ascending.
    times: Vec<f64>,
}

fn plan_of(seed: u64, nodes: u64, set: &[(&str, String)]) -> anyhow::Result<Plan> {
    let set = set.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let wishes = RunOptions {
        nodes: Some(nodes),
        faults: FaultSet::NONE,
        options: set,
        ..RunOptions::default()
    };
    let mut plan = RAFT.draw(seed, &wishes)?;
    // The papers measure Raft's own timeouts, without a failure detector or a preferred leader.
    (plan.detection, plan.preferred) = (synod_sim::swarm::Detection::Off, Vec::new());
    Ok(plan)
}

fn measure(jitter: u64, on_its_way: u64, trials: u64) -> anyhow::Result<Curve> {
    let mut times = Vec::new();
    for trial in 0..trials {
        progress::step(
            trial as usize,
            trials as usize,
            &format!("elections with timeouts of 150-{} ms", 150 + jitter),
        );
        let set = [
            ("election_timeout", "150ms".to_owned()),
            ("election_jitter", format!("{jitter}ms")),
            ("heartbeat", "75ms".to_owned()),
            ("pre_vote", "off".to_owned()),
            ("check_quorum", "off".to_owned()),
            ("lease_reads", "off".to_owned()),
        ];
        let mut plan = plan_of(trial, 5, &set)?;
        plan.rates = synod_sim::network::Rates::calm(
            Duration::from_micros(on_its_way),
            Duration::from_micros(400),
        );
        plan.disk = (Duration::from_micros(50), Duration::from_micros(150));
        (plan.clients, plan.watchers) = (0, 0);
        times.push(election(trial, plan));
    }
    times.sort_by(f64::total_cmp);
    Ok(Curve { jitter, times })
}

/// One trial: how long the cluster is without a leader, in milliseconds.
fn election(seed: u64, plan: Plan) -> f64 {
    let mut rng = Rng::new(seed ^ 0xf16);
    let mut world = RAFT.world(seed, plan, Recorder::default());
    let step = Duration::from_millis(50);
    // The first leader must be stable for a while. Without randomness that may itself take long.
    let mut reign = 0;
    while reign < 8 && world.now() < Time::ZERO + WAIT_MAX {
        world.run_for(step);
        reign = if world.leader().is_some() { reign + 1 } else { 0 };
    }
    let Some(leader) = world.leader() else { return WAIT_MAX.as_secs_f64() * 1e3 };
    // Two of the others miss the last command, so their logs are shorter and they cannot win. From
    // then on the leader does not receive their messages, so that it does not notice; its
    // heartbeats still reach all servers at the same time and keep their timers in step.
    let others: Vec<NodeId> = (1..=5).map(NodeId).filter(|id| *id != leader).collect();
    let first = rng.below(4) as usize;
    let behind = [others[first], others[(first + 1) % 4]];
    for id in behind {
        world.part_one_way(leader, id);
        world.part_one_way(id, leader);
    }
    world.submit(leader);
    world.run_for(Duration::from_millis(16));
    behind.iter().for_each(|id| world.heal_one_way(leader, *id));
    world.run_for(Duration::from_millis(75) + rng.span(Duration::ZERO, Duration::from_millis(75)));
    let (_, _, term) = world.elected().unwrap_or((Time::ZERO, leader, 0));
    world.take_down(leader);
    world.heal_links();
    let crashed = world.now();
    loop {
        world.run_for(Duration::from_millis(20));
        match world.elected() {
            Some((at, _, newer)) if newer > term && at > crashed => {
                return at.since(crashed).as_secs_f64() * 1e3;
            }
            _ if world.now().since(crashed) > WAIT_MAX => return WAIT_MAX.as_secs_f64() * 1e3,
            _ => {}
        }
    }
}

fn quantile(curve: &Curve, share: f64) -> f64 {
    curve.times[((curve.times.len() - 1) as f64 * share) as usize]
}

fn table(curves: &[Curve], trials: u64) -> String {
    let mut out = format!(
        "# Figure 16 of the Raft paper, measured in the simulator\n\nTime without a leader after a leader's crash: five servers, 15 ms \
         broadcast time, {trials} elections for each curve, each cut off after 100 s. \
         Generated by `synod simulate papers`. Time is simulated, so the \
         same program gives the same figures.\n\n![Figure 16](figure16.svg)\n\n"
    );
    out += &markdown::header(&["election timeout", "median", "99 %", "worst", "the paper"], &[]);
    for curve in curves {
        let _ = writeln!(
            out,
            "| 150-{} ms | {:.0} ms | {:.0} ms | {:.0} ms | {} |",
            150 + curve.jitter,
            quantile(curve, 0.5),
            quantile(curve, 0.99),
            quantile(curve, 1.0),
            paper(curve.jitter)
        );
    }
    out
}

/// The narrow curves again, with different latencies of a vote request.
fn delays(trials: u64) -> anyhow::Result<String> {
    let mut out = format!(
        "\n## The latency of a vote request\n\nA member that times out before a candidate's \
         request arrives becomes a candidate too, and the votes are split. So with a narrow range \
         of timeouts, the latency of that request matters more than the broadcast time. \
         Each figure is from {trials} elections:\n\n"
    );
    let titles = ["the request arrives after", "150-155 ms: median", "150-200 ms: worst"];
    out += &markdown::header(&titles, &[]);
    for on_its_way in [1000, 2000, 3000, 4000, 5000, ON_ITS_WAY] {
        let (narrow, wide) = (measure(5, on_its_way, trials)?, measure(50, on_its_way, trials)?);
        let (median, worst) = (quantile(&narrow, 0.5), quantile(&wide, 1.0));
        let _ =
            writeln!(out, "| {:.1} ms | {median:.0} ms | {worst:.0} ms |", on_its_way as f64 / 1e3);
    }
    out.push_str("| the paper | 287 ms | 513 ms |\n");
    Ok(out)
}

/// The cumulative distributions, with logarithmic time as in the paper.
fn figure(curves: &[Curve]) -> String {
    let x = Axis::log(100.0..1e5).ticks([
        (100.0, "100 ms"),
        (1e3, "1 s"),
        (1e4, "10 s"),
        (1e5, "100 s"),
    ]);
    let y = Axis::linear(0.0..1.0)
        .ticks((0..=5).map(|step| (f64::from(step) / 5.0, format!("{} %", step * 20))));
    let mut chart =
        Chart::new("Time without a leader, cumulative share of elections", (620.0, 370.0), x, y);
    for (curve, color) in curves.iter().zip(Color::ALL) {
        let share = |rank: usize| (rank + 1) as f64 / curve.times.len() as f64;
        chart.line(color, curve.times.iter().enumerate().map(|(rank, ms)| (*ms, share(rank))));
    }
    for (curve, color) in curves.iter().zip(Color::ALL) {
        for (_, ms, share, label) in PAPER.iter().filter(|(jitter, ..)| *jitter == curve.jitter) {
            chart.point(color, (*ms, *share), label);
        }
    }
    let names: Vec<String> =
        curves.iter().map(|curve| format!("150-{} ms", 150 + curve.jitter)).collect();
    chart
        .document(&Color::ALL.into_iter().zip(names.iter().map(String::as_str)).collect::<Vec<_>>())
}

/// The paper's results for three of the curves: the random part, milliseconds, the share of faster
/// elections, and the text.
const PAPER: &[(u64, f64, f64, &str)] = &[
    (0, 10_000.0, 0.5, "paper: over 10 s"),
    (5, 287.0, 0.5, "paper: median 287 ms"),
    (50, 513.0, 1.0, "paper: worst 513 ms"),
];

/// The duration of a case.
const WATCHED: Duration = Duration::from_secs(60);
/// Runs of each case.
const RUNS: u64 = 20;

struct Case {
    name: &'static str,
    story: &'static str,
    nodes: u64,
}

const CASES: [Case; 3] = [
    Case {
        name: "quorum loss",
        story: "five servers; one follower still reaches all others, and every other link is cut",
        nodes: 5,
    },
    Case {
        name: "constrained election",
        story: "like quorum loss, but that follower lacks the last command, and cannot reach the leader",
        nodes: 5,
    },
    Case {
        name: "chain",
        story: "three servers; the link between the leader and one of the others is cut",
        nodes: 3,
    },
];

fn connectivity() -> anyhow::Result<String> {
    let mut out = String::from(
        "# What partial connectivity does to Raft\n\nEach cell shows the longest time without a \
         commit in 20 runs of 60 s, and the average number of elections. \
         Election timeout 1 to 2 s, heartbeats every 100 ms. Made by `synod simulate papers`. \
         The cases are those of \"Omni-Paxos\" (Ng, Haridi, Carbone, 2023).\n\n",
    );
    for case in &CASES {
        let _ = writeln!(out, "- **{}**: {}.", case.name, case.story);
    }
    out.push('\n');
    out += &markdown::header(&["case", "plain", "pre-vote", "check-quorum", "both"], &[]);
    for case in &CASES {
        let mut cells = vec![case.name.to_owned()];
        for (pre_vote, check_quorum) in [("off", "off"), ("on", "off"), ("off", "on"), ("on", "on")]
        {
            let (mut longest, mut elections) = (Duration::ZERO, 0);
            for seed in 0..RUNS {
                progress::step(seed as usize, RUNS as usize, case.name);
                let (gap, terms) = observe(case, seed, pre_vote, check_quorum)?;
                longest = longest.max(gap);
                elections += terms;
            }
            let shown = if longest >= WATCHED * 9 / 10 {
                "forever".to_owned()
            } else {
                format!("{:.1} s", longest.as_secs_f64())
            };
            cells.push(format!("{shown}, {:.1} elections", elections as f64 / RUNS as f64));
        }
        out += &markdown::row(&cells);
    }
    Ok(out)
}

/// The longest time without a commit, and the number of leaders.
fn observe(
    case: &Case,
    seed: u64,
    pre_vote: &str,
    check_quorum: &str,
) -> anyhow::Result<(Duration, u64)> {
    let set = [
        ("election_timeout", "1s".to_owned()),
        ("election_jitter", "1s".to_owned()),
        ("heartbeat", "100ms".to_owned()),
        ("pre_vote", pre_vote.to_owned()),
        ("check_quorum", check_quorum.to_owned()),
        ("lease_reads", "off".to_owned()),
    ];
    let mut plan = plan_of(seed, case.nodes, &set)?;
    (plan.clients, plan.watchers) = (0, 0);
    let mut world = RAFT.world(seed, plan, Recorder::default());
    world.run_for(Duration::from_secs(10));
    let leader = world
        .leader()
        .ok_or_else(|| anyhow::anyhow!("a quiet cluster has no leader after 10 s"))?;
    let all: Vec<NodeId> = (1..=case.nodes).map(NodeId).collect();
    let others: Vec<NodeId> = all.iter().copied().filter(|id| *id != leader).collect();
    let hub = others[0];
    match case.name {
        "chain" => world.part(leader, hub),
        name => {
            if name == "constrained election" {
                // The middle server misses a command, and then the leader is disconnected.
                world.part(leader, hub);
                world.submit(leader);
                world.run_for(Duration::from_millis(60));
                others.iter().skip(1).for_each(|other| world.part(leader, *other));
            }
            for a in &all {
                for b in all.iter().filter(|b| *b > a && **b != hub && *a != hub) {
                    world.part(*a, *b);
                }
            }
        }
    }
    let before = world.elected().map_or(0, |(_, _, term)| term);
    let (mut last, mut decided, mut longest) = (world.now(), world.decided(), Duration::ZERO);
    let (mut terms, mut seen) = (0, before);
    let end = world.now() + WATCHED;
    while world.now() < end {
        // A client tries all servers continuously; a refusal costs nothing.
        all.iter().for_each(|id| world.submit(*id));
        world.run_for(Duration::from_millis(50));
        longest = longest.max(world.now().since(last));
        if world.decided() > decided {
            decided = world.decided();
            last = world.now();
        }
        if let Some((_, _, term)) = world.elected().filter(|(_, _, term)| *term != seen) {
            terms += 1;
            seen = term;
        }
    }
    Ok((longest, terms))
}
