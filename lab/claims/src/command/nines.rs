//! `synod experiment nines`: a cluster's availability, computed from its members', simulated, or
//! taken from a recorded run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page};
use synod_check::formats::Reader;
use synod_sim::swarm::Detection;
use synod_store_sim::protocols::RAFT;

use super::flags::Common;
use super::sheet::{Claim, Sheet, Table};
use crate::nines::faults::{self, Cause, Rates};
use crate::nines::recorded::Account;
use crate::nines::year::{self, LongRunResult};
use crate::nines::{self, Cluster, Share, YEAR};

const SIMULATED: Claim = Claim {
    title: "Nines",
    text: "A cluster answers whenever a majority of its members is up and connected, except during elections. \
           Its downtime depends on its size, and on the failures that its members have in common.",
    tables: &[calendar, from_members],
};

const RECORDED: Claim = Claim {
    title: "Nines of a recorded run",
    text: "The share of successful requests, and the outages.",
    tables: &[],
};

/// The flags of `synod experiment nines`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Number of members in the simulated cluster, 1 to 9
    #[arg(long, default_value_t = 3)]
    members: u64,

    /// Number of years to simulate
    #[arg(long, default_value_t = 5)]
    years: u64,

    /// Faults per year, for each member (crash, pause, cut, machine) or for the whole cluster
    /// (upgrade, common)
    #[arg(long = "rate", value_name = "CAUSE=TIMES")]
    rates: Vec<String>,

    /// Analyze a recorded run instead: a file from `synod bench load --history`, or any history
    /// with times in nanoseconds
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,

    /// In a recorded run, count this many milliseconds without a response as an outage
    #[arg(long, default_value_t = 100, value_name = "MS")]
    limit: u64,
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    match &options.history {
        Some(path) => recorded(options, path),
        None => years(options),
    }
}

fn rates(options: &Options) -> anyhow::Result<Rates> {
    let mut rates = faults::usual();
    for word in &options.rates {
        let parsed = word.split_once('=').and_then(|(name, times)| {
            let cause = Cause::ALL.into_iter().find(|cause| cause.name() == name)?;
            Some((
                cause,
                times.parse::<f64>().ok().filter(|times| (0.0..=10_000.0).contains(times))?,
            ))
        });
        let names = Cause::ALL.map(Cause::name).join(", ");
        let (cause, times) = parsed.ok_or_else(|| {
            anyhow::anyhow!(
                "--rate {word}: expected CAUSE=TIMES, where TIMES is 0 to 10000 and CAUSE is one of {names}"
            )
        })?;
        rates.insert(cause, times);
    }
    Ok(rates)
}

fn years(options: &Options) -> anyhow::Result<Sheet> {
    let (members, count, seed) = (options.members, options.years, options.common.seed);
    anyhow::ensure!((1..=9).contains(&members), "--members {members}: expected 1 to 9");
    anyhow::ensure!((1..=100_000).contains(&count), "--years {count}: expected 1 to 100000");
    let last = seed.checked_add(count).ok_or_else(|| {
        anyhow::anyhow!("--seed and --years add up to more than 2^64; lower --seed")
    })?;
    let rates = rates(options)?;
    options.common.announce(&SIMULATED);
    let seeds: Vec<u64> = (seed..last).collect();
    let years = super::parallel::map(&seeds, "years", |seed| {
        let live = |detection| year::live(RAFT, *seed, members, &rates, detection);
        let (detected, timed_out) =
            rayon::join(|| live(Detection::Adaptive), || live(Detection::Off));
        Ok((detected?, timed_out?))
    })?;
    let (lived, timed_out): (Vec<LongRunResult>, Vec<LongRunResult>) = years.into_iter().unzip();
    let (up, success) = (year::up(&lived, seed), year::success(&lived, seed));
    // A year ends at its violation, and the rest of it would count as uptime.
    let mut all_years = lived.iter().zip(seed..).chain(timed_out.iter().zip(seed..));
    let violation = all_years.find_map(|(year, seed)| Some((seed, year.violation.as_ref()?)));
    let mean = |seconds: fn(&LongRunResult) -> f64| {
        duration(lived.iter().map(seconds).sum::<f64>() / count as f64)
    };
    let verdict = match violation {
        Some((seed, violation)) => Err(format!("seed {seed}: {violation}")),
        None => Ok(format!(
            "with the assumed faults, {members} simulated members had {:.2} nines: {} of downtime per year. \
             Of that time, {} was simulated, and {} was skipped while no majority was up.",
            nines::count(up.value),
            mean(LongRunResult::seconds_down),
            mean(|year| year.seconds_down() - year.down_skipped),
            mean(|year| year.down_skipped),
        )),
    };
    let mut command =
        format!("synod experiment nines --members {members} --years {count} --seed {seed}");
    options.rates.iter().for_each(|rate| {
        let _ = write!(command, " --rate {rate}");
    });
    Ok(Sheet {
        claim: SIMULATED,
        verdict,
        tables: vec![
            measured(&lived, up, success),
            causes(&lived, &rates),
            takeovers(&lived),
            detection(&lived, &timed_out),
        ],
        notes: vec![
            "Each member has one client that writes all the time. The cluster counts as down when no client \
             has had an answer for 100 ms. The share of requests is computed from these outages, for a \
             client that finds a working member. A lost leader is detected as in the server with default \
             flags."
                .to_owned(),
            format!(
                "Of each year, {} were simulated on average: from each change until every member of a majority \
                 answers steadily, or no majority is left. \
                 The time until the next change is skipped, and counted as up or down accordingly.",
                mean(|year| year.simulated)
            ),
            "The rates of faults are assumptions, which `--rate CAUSE=TIMES` changes. The interval comes \
             from resampling the simulated years, so it misses faults too rare to have occurred in them: \
             raise `--years` for those."
                .to_owned(),
        ],
        picture: picture(members, up),
        command,
        data: json!({ "nines": nines::nines(), "up": up, "success": success, "years": lived, "years_by_timeout": timed_out }),
    })
}

/// The downtime per year for each number of nines.
fn calendar() -> Table {
    let mut table = Table::new("A year of 365 days", &["nines", "availability", "downtime"]);
    for nines in nines::nines() {
        let digits = (nines.count as usize).saturating_sub(2);
        table.row([
            nines.count.to_string(),
            format!("{:.digits$} %", (1.0 - nines.down) * 100.0),
            duration(nines.seconds),
        ]);
    }
    table
}

const CLUSTERS: [(&str, Cluster); 7] = [
    ("1 alone", Cluster { members: 1, quorum: 1 }),
    ("2 of 2", Cluster { members: 2, quorum: 2 }),
    ("2 of 3", Cluster { members: 3, quorum: 2 }),
    ("3 of 4 (PBFT)", Cluster { members: 4, quorum: 3 }),
    ("3 of 5", Cluster { members: 5, quorum: 3 }),
    ("4 of 7", Cluster { members: 7, quorum: 4 }),
    ("1 of 3 (causal)", Cluster { members: 3, quorum: 1 }),
];

fn from_members() -> Table {
    let mut table = Table::new(
        "Nines of a cluster, by the availability of a member and the share of downtime common to all members",
        &["quorum", "99 %, none", "1 % in common", "10 %", "99.9 %, none", "1 % in common", "10 %"],
    );
    for (name, cluster) in CLUSTERS {
        let nines = |member, common| {
            format!("{:.1}", nines::count(nines::availability(cluster, member, common)))
        };
        table.row([
            name.to_owned(),
            nines(0.99, 0.0),
            nines(0.99, 0.01),
            nines(0.99, 0.1),
            nines(0.999, 0.0),
            nines(0.999, 0.01),
            nines(0.999, 0.1),
        ]);
    }
    table
}

fn measured(lived: &[LongRunResult], up: Share, success: Share) -> Table {
    let mut table =
        Table::new("Measured", &["what", "share", "95 % interval", "nines", "downtime per year"]);
    for (name, share) in [("uptime", up), ("requests answered within a second", success)] {
        table.row([
            name.to_owned(),
            percent(share.value),
            interval(share),
            format!("{:.2}", nines::count(share.value)),
            duration((1.0 - share.value) * YEAR.as_secs_f64()),
        ]);
    }
    let worst = lived.iter().map(LongRunResult::seconds_down).fold(0.0, f64::max);
    table.row([
        "the worst year".to_owned(),
        percent(1.0 - worst / YEAR.as_secs_f64()),
        String::new(),
        format!("{:.2}", nines::count(1.0 - worst / YEAR.as_secs_f64())),
        duration(worst),
    ]);
    table
}

fn causes(lived: &[LongRunResult], rates: &Rates) -> Table {
    let mut table = Table::new(
        "Downtime by cause",
        &["cause", "assumed per year", "duration", "faults in all years", "downtime per year"],
    );
    let mut down: BTreeMap<Cause, f64> = BTreeMap::new();
    for (cause, seconds) in lived.iter().flat_map(|year| &year.down) {
        *down.entry(*cause).or_default() += seconds / lived.len() as f64;
    }
    for (cause, rate) in rates {
        let (least, most) = cause.lasts();
        let of = if matches!(cause, Cause::Upgrade | Cause::Common) { "" } else { " each" };
        table.row([
            cause.name().to_owned(),
            format!("{rate}{of}"),
            format!("{} to {}", duration(least.as_secs_f64()), duration(most.as_secs_f64())),
            lived.iter().filter_map(|year| year.causes.get(cause)).sum::<u32>().to_string(),
            duration(down.get(cause).copied().unwrap_or(0.0)),
        ]);
    }
    table
}

/// The same years with the failure detector, and with the election timeout alone.
fn detection(detected: &[LongRunResult], timed_out: &[LongRunResult]) -> Table {
    let columns = [
        "a lost leader is detected by",
        "outages a year",
        "down a year with a majority up",
        "nines with a majority up",
        "failover, median",
    ];
    let mut table = Table::new("What fast failover buys", &columns);
    for (name, years) in
        [("closed connections and beats", detected), ("the election timeout alone", timed_out)]
    {
        let mean =
            |of: fn(&LongRunResult) -> f64| years.iter().map(of).sum::<f64>() / years.len() as f64;
        let down = mean(|year| year.seconds_down() - year.down_skipped);
        let takeovers = years.iter().flat_map(|year| &year.takeovers);
        let mut failovers: Vec<Duration> =
            takeovers.map(|times| Duration::from_secs_f64(times[2])).collect();
        failovers.sort_unstable();
        table.row([
            name.to_owned(),
            format!("{:.1}", mean(|year| year.outages.len() as f64)),
            duration(down),
            format!("{:.2}", nines::count(1.0 - down / YEAR.as_secs_f64())),
            crate::lab::quantile(&failovers, 0.5)
                .map_or("-".to_owned(), |time| duration(time.as_secs_f64())),
        ]);
    }
    table
}

fn takeovers(lived: &[LongRunResult]) -> Table {
    let mut table = Table::new("After the loss of a leader", &["until", "median", "99 %"]);
    for (place, name) in
        ["another member notices", "a new leader is elected", "a client is answered"]
            .into_iter()
            .enumerate()
    {
        let mut times: Vec<Duration> = lived
            .iter()
            .flat_map(|year| &year.takeovers)
            .map(|times| Duration::from_secs_f64(times[place]))
            .collect();
        times.sort_unstable();
        let of = |share| {
            crate::lab::quantile(&times, share)
                .map_or("-".to_owned(), |time| duration(time.as_secs_f64()))
        };
        table.row([name.to_owned(), of(0.5), of(0.99)]);
    }
    table
}

fn recorded(options: &Options, path: &Path) -> anyhow::Result<Sheet> {
    let name = path.display().to_string();
    let file = File::open(path).map_err(|error| anyhow::anyhow!("--history {name}: {error}"))?;
    let histories = Reader::default()
        .read_all(BufReader::new(file), &name)
        .map_err(|error| anyhow::anyhow!("--history {name}: {error}"))?;
    let [history] = &histories[..] else {
        anyhow::bail!("--history {name}: expected one run, found {}", histories.len());
    };
    anyhow::ensure!(
        !history.operations.is_empty(),
        "--history {name}: the history has no requests"
    );
    options.common.announce(&RECORDED);
    let account = Account::of(history, Duration::from_millis(options.limit));
    let mut table = Table::new("", &["what", "figure"]);
    let mut row = |what: &str, figure: String| table.row([what.to_owned(), figure]);
    row("requests, failed", format!("{}, {}", account.requests, account.failed));
    row(
        "requests that succeeded",
        format!("{} ({})", percent(account.success.value), interval(account.success)),
    );
    row("uptime", format!("{}, {:.2} nines", percent(account.up), nines::count(account.up)));
    row("length of the run", duration(account.seconds));
    row("outages", account.outages.len().to_string());
    let longest = account.outages.iter().map(|(_, lasted)| *lasted).fold(0.0, f64::max);
    row("longest outage", duration(longest));
    Ok(Sheet {
        claim: RECORDED,
        verdict: Ok(format!(
            "{} of requests succeeded, and the service was up for {} of the time.",
            percent(account.success.value),
            percent(account.up)
        )),
        tables: vec![table],
        notes: vec![format!(
            "An outage is at least {} ms without a response while a request is pending.",
            options.limit
        )],
        picture: timeline(&account),
        command: format!("synod experiment nines --history {name} --limit {}", options.limit),
        data: json!(account),
    })
}

/// The outages of a recorded run over time.
fn timeline(account: &Account) -> String {
    let x = Axis::linear(0.0..account.seconds).round_ticks(10).title("seconds");
    let mut chart = Chart::new("outages over time", (1100.0, 100.0), x, Axis::linear(0.0..1.0));
    chart.bar(Color::Teal, 0.0..account.seconds, 0.0..1.0);
    chart.bars(
        Color::Red,
        1.0,
        account.outages.iter().map(|(at, lasted)| (*at..at + lasted, 0.0..1.0)),
    );
    page::figure(
        &page::card("Availability", "", &chart),
        "",
        &[(Color::Teal, "up"), (Color::Red, "down")],
    )
}

/// Nines and downtime per year: computed for each cluster size, and simulated.
fn picture(members: u64, up: Share) -> String {
    const NINES_MAX: f64 = 9.0;
    let computed = |(name, cluster): &(&str, Cluster)| {
        ((*name).to_owned(), nines::availability(*cluster, 0.99, 0.01), Color::Gray)
    };
    let mut bars: Vec<_> = CLUSTERS.iter().map(computed).collect();
    bars.push((format!("{members} simulated"), up.value, Color::Teal));
    let x = Axis::linear(0.0..NINES_MAX + 1.0).round_ticks(10).title("nines");
    let y = Axis::rows(bars.iter().map(|(name, ..)| name));
    let mut chart =
        Chart::new("nines by cluster size", (1100.0, 28.0 * bars.len() as f64 + 48.0), x, y);
    for (row, (_, up, color)) in bars.iter().enumerate() {
        let (row, count) = (row as f64, nines::count(*up).min(NINES_MAX));
        chart.bar(*color, 0.0..count, row + 0.15..row + 0.85);
        chart.label((count, row + 0.5), &duration((1.0 - up) * YEAR.as_secs_f64()));
    }
    let legend = [
        (Color::Gray, "computed: members are up 99 % of the time and share 1 % of their downtime"),
        (Color::Teal, "simulated with the assumed faults"),
    ];
    page::figure(&page::card("Nines and downtime per year", "", &chart), "", &legend)
}

fn percent(share: f64) -> String {
    let digits = (nines::count(share).min(9.0) as usize).clamp(1, 8);
    format!("{:.digits$} %", share * 100.0)
}

fn interval(share: Share) -> String {
    format!("{} to {}", percent(share.low), percent(share.high))
}

/// Formats seconds in a suitable unit.
pub(crate) fn duration(seconds: f64) -> String {
    let of = |value: f64, unit: &str| {
        let digits = if value >= 100.0 {
            0
        } else if value >= 10.0 {
            1
        } else {
            2
        };
        let text = format!("{value:.digits$}");
        let text = if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text
        };
        format!("{text} {unit}")
    };
    match seconds {
        none if none <= 0.0 => "0 s".to_owned(),
        ms if ms < 1.0 => of(ms * 1e3, "ms"),
        s if s < 120.0 => of(s, "s"),
        s if s < 7200.0 => format!("{:.2} minutes", s / 60.0).replace(".00 ", " "),
        s if s < 2.0 * 86_400.0 => of(s / 3600.0, "hours"),
        s => of(s / 86_400.0, "days"),
    }
}
