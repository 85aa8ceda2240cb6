//! `synod nines`: how long a year's nines are, what a cluster makes of its members', and what simulated years or a recorded run had.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_check::formats;
use synod_claims::nines::faults::{self, Cause, Rates};
use synod_claims::nines::recorded::Account;
use synod_claims::nines::year::{self, LongRunResult};
use synod_claims::nines::{self, Cluster, Share, YEAR};

use super::flags::Common;
use super::sheet::{Sheet, Table};
use crate::progress;
use crate::simulate::families::RaftFamily;

/// What to count
#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// How many members the simulated cluster has, 1 to 9
    #[arg(long, default_value_t = 3)]
    members: u64,

    /// How many years it lives
    #[arg(long, default_value_t = 5)]
    years: u64,

    /// How often something comes in a year, to each member or (upgrade, common) to the cluster: crash, upgrade, pause, cut, machine, common
    #[arg(long = "rate", value_name = "CAUSE=TIMES")]
    rates: Vec<String>,

    /// Count a recorded run instead: what `synod bench --history` wrote, or any history with times in nanoseconds
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,

    /// In a recorded run the service is down while nothing is answered for so many milliseconds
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
            Some((cause, times.parse::<f64>().ok().filter(|times| (0.0..=10_000.0).contains(times))?))
        });
        let names = Cause::ALL.map(Cause::name).join(", ");
        let (cause, times) = parsed.ok_or_else(|| {
            anyhow::anyhow!("--rate {word}: CAUSE=TIMES expected, with 0 to 10000 times and one of {names}")
        })?;
        rates.insert(cause, times);
    }
    Ok(rates)
}

fn years(options: &Options) -> anyhow::Result<Sheet> {
    let (members, count, seed) = (options.members, options.years, options.common.seed);
    anyhow::ensure!((1..=9).contains(&members), "--members {members}: 1 to 9 are possible");
    anyhow::ensure!((1..=100_000).contains(&count), "--years {count}: 1 to 100000 are possible");
    let last = seed
        .checked_add(count)
        .ok_or_else(|| anyhow::anyhow!("--seed and --years together are beyond 2^64"))?;
    let rates = rates(options)?;
    let mut lived: Vec<LongRunResult> = Vec::new();
    for seed in seed..last {
        progress::step(lived.len(), count as usize, "years");
        lived.push(year::live::<RaftFamily>(seed, members, &rates)?);
    }
    progress::step(lived.len(), count as usize, "years");
    let (up, success) = (year::up(&lived, seed), year::success(&lived, seed));
    let violation = lived.iter().zip(seed..).find_map(|(year, seed)| Some((seed, year.violation.as_ref()?)));
    let mean =
        |seconds: fn(&LongRunResult) -> f64| span(lived.iter().map(seconds).sum::<f64>() / count as f64);
    let verdict = match violation {
        Some((seed, violation)) => Err(format!("seed {seed}: {violation}")),
        None => Ok(format!(
            "with the assumed faults, {members} simulated members had {:.2} nines: {} a year without an answer. Of that time, {} was simulated, and {} was skipped while no majority was up.",
            nines::count(up.value),
            mean(LongRunResult::seconds_down),
            mean(|year| year.seconds_down() - year.down_skipped),
            mean(|year| year.down_skipped),
        )),
    };
    let mut command = format!("synod nines --members {members} --years {count} --seed {seed}");
    options.rates.iter().for_each(|rate| {
        let _ = write!(command, " --rate {rate}");
    });
    Ok(Sheet {
        title: "Nines".to_owned(),
        claim: "A cluster answers whenever a majority of its members is up and connected, except during elections. Its downtime depends on its size, and on the failures that its members have in common.".to_owned(),
        verdict,
        tables: vec![calendar(), from_members(), measured(&lived, up, success), causes(&lived, &rates), takeovers(&lived)],
        notes: vec![
            "Each member has one client that writes all the time. Down: none of them was answered for 100 ms. The share of requests is computed from these outages, \
             for a client that finds a working member. The election timeout is 1 to 2 s."
                .to_owned(),
            format!(
                "Of each year, {} were simulated on average: from each change until every member of a majority answers steadily, or no majority is left. \
                 The time until the next change is skipped, and counted as up or down accordingly.",
                mean(|year| year.simulated)
            ),
            "The rates are assumptions: `--rate CAUSE=TIMES`. The interval comes from resampling the simulated years, so it misses faults too rare to have occurred in them: \
             raise `--years` for those."
                .to_owned(),
        ],
        picture: picture(members, up),
        command,
        data: json!({ "nines": nines::nines(), "up": up, "success": success, "years": lived }),
    })
}

/// The survey's table, computed.
fn calendar() -> Table {
    let mut table = Table::new("A year of 365 days", &["nines", "up", "may be down"]);
    for nines in nines::nines() {
        let digits = (nines.count as usize).saturating_sub(2);
        table.row([
            nines.count.to_string(),
            format!("{:.digits$} %", (1.0 - nines.down) * 100.0),
            span(nines.seconds),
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
        "Nines of a cluster whose members have two or three nines, by the share of what is down that is down for all",
        &["needed", "99 %, none", "1 % in common", "10 %", "99.9 %, none", "1 % in common", "10 %"],
    );
    for (name, cluster) in CLUSTERS {
        let nines =
            |member, common| format!("{:.1}", nines::count(nines::availability(cluster, member, common)));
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
    let mut table = Table::new("Measured", &["what", "share", "95 % interval", "nines", "a year without"]);
    for (name, share) in [("time with answers", up), ("requests answered in a second", success)] {
        table.row([
            name.to_owned(),
            percent(share.value),
            interval(share),
            format!("{:.2}", nines::count(share.value)),
            span((1.0 - share.value) * YEAR.as_secs_f64()),
        ]);
    }
    let worst = lived.iter().map(LongRunResult::seconds_down).fold(0.0, f64::max);
    table.row([
        "the worst year".to_owned(),
        percent(1.0 - worst / YEAR.as_secs_f64()),
        String::new(),
        format!("{:.2}", nines::count(1.0 - worst / YEAR.as_secs_f64())),
        span(worst),
    ]);
    table
}

fn causes(lived: &[LongRunResult], rates: &Rates) -> Table {
    let mut table = Table::new(
        "Down-time by cause",
        &["cause", "assumed a year", "lasts", "faults in all years", "down a year"],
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
            format!("{} to {}", span(least.as_secs_f64()), span(most.as_secs_f64())),
            lived.iter().filter_map(|year| year.causes.get(cause)).sum::<u32>().to_string(),
            span(down.get(cause).copied().unwrap_or(0.0)),
        ]);
    }
    table
}

fn takeovers(lived: &[LongRunResult]) -> Table {
    let mut table = Table::new("After the loss of a leader", &["until", "median", "99 %"]);
    for (place, name) in
        ["another member notices", "another one leads", "a client is answered"].into_iter().enumerate()
    {
        let mut times: Vec<Duration> = lived
            .iter()
            .flat_map(|year| &year.takeovers)
            .map(|times| Duration::from_secs_f64(times[place]))
            .collect();
        times.sort_unstable();
        let of = |share| {
            synod_claims::lab::quantile(&times, share).map_or("-".to_owned(), |time| span(time.as_secs_f64()))
        };
        table.row([name.to_owned(), of(0.5), of(0.99)]);
    }
    table
}

fn recorded(options: &Options, path: &Path) -> anyhow::Result<Sheet> {
    let name = path.display().to_string();
    let file = File::open(path).map_err(|error| anyhow::anyhow!("--history {name}: {error}"))?;
    let histories = formats::read_all(BufReader::new(file), &name, &formats::Options::default())
        .map_err(|error| anyhow::anyhow!("--history {name}: {error}"))?;
    let [history] = &histories[..] else {
        anyhow::bail!("--history {name}: one run is expected, and there are {}", histories.len());
    };
    anyhow::ensure!(!history.operations.is_empty(), "--history {name}: nothing was asked in it");
    let account = Account::of(history, Duration::from_millis(options.limit));
    let mut table = Table::new("", &["what", "figure"]);
    let mut row = |what: &str, figure: String| table.row([what.to_owned(), figure]);
    row("requests, failed", format!("{}, {}", account.requests, account.failed));
    row(
        "requests that succeeded",
        format!("{} ({})", percent(account.success.value), interval(account.success)),
    );
    row("time with answers", format!("{}, {:.2} nines", percent(account.up), nines::count(account.up)));
    row("length of the run", span(account.seconds));
    row("spells without an answer", account.outages.len().to_string());
    let longest = account.outages.iter().map(|(_, lasted)| *lasted).fold(0.0, f64::max);
    row("the longest", span(longest));
    Ok(Sheet {
        title: "Nines of a recorded run".to_owned(),
        claim: "What clients were answered, and when nobody was.".to_owned(),
        verdict: Ok(format!(
            "{} of requests succeeded, and the service answered for {} of the time.",
            percent(account.success.value),
            percent(account.up)
        )),
        tables: vec![table],
        notes: vec![format!(
            "Down: nothing was answered for {} ms although somebody had asked.",
            options.limit
        )],
        picture: timeline(&account),
        command: format!("synod nines --history {name} --limit {}", options.limit),
        data: json!(account),
    })
}

/// When the service answered.
fn timeline(account: &Account) -> String {
    let mut out = String::from(
        "<figure class=\"panel\"><svg viewBox=\"0 0 600 60\" role=\"img\" aria-label=\"when the service answered\"><rect class=\"good\" x=\"0\" y=\"4\" width=\"600\" height=\"30\"/>",
    );
    let x = |seconds: f64| 600.0 * seconds / account.seconds.max(1e-9);
    for (at, lasted) in &account.outages {
        let _ = write!(
            out,
            "<rect class=\"bad\" x=\"{:.1}\" y=\"4\" width=\"{:.1}\" height=\"30\"/>",
            x(*at),
            x(*lasted).max(1.0)
        );
    }
    let _ = write!(
        out,
        "<text x=\"0\" y=\"52\">0</text><text x=\"600\" y=\"52\" text-anchor=\"end\">{}</text></svg>",
        span(account.seconds)
    );
    out.push_str("<figcaption><span class=\"k kg\"></span>answered<span class=\"k kb\"></span>nobody was answered</figcaption></figure>");
    out
}

/// Down-time a year on a logarithmic axis: computed for each cluster, and measured.
fn picture(members: u64, up: Share) -> String {
    let (left, width) = (150.0, 440.0);
    // From a month to a tenth of a second.
    let x = |seconds: f64| left + width * (1.0 - ((seconds.max(0.1).log10() + 1.0) / 7.5).min(1.0));
    let mut bars: Vec<(String, f64, &str)> = CLUSTERS
        .iter()
        .map(|(name, cluster)| {
            (
                (*name).to_owned(),
                (1.0 - nines::availability(*cluster, 0.99, 0.01)) * YEAR.as_secs_f64(),
                "fill",
            )
        })
        .collect();
    bars.push((format!("{members} simulated"), (1.0 - up.value) * YEAR.as_secs_f64(), "good"));
    let height = 26.0 * bars.len() as f64;
    let mut out = format!(
        "<figure class=\"panel\"><svg viewBox=\"0 0 600 {:.0}\" role=\"img\" aria-label=\"down-time a year by cluster\">",
        height + 24.0
    );
    for nines in nines::nines().iter().take(8) {
        let at = x(nines.seconds);
        let _ = write!(
            out,
            "<path class=\"grid\" d=\"M{at:.1} 0V{height:.0}\"/><text x=\"{at:.1}\" y=\"{:.0}\" text-anchor=\"middle\">{}</text>",
            height + 16.0,
            nines.count
        );
    }
    for (place, (name, seconds, class)) in bars.iter().enumerate() {
        let y = 26.0 * place as f64;
        let _ = write!(
            out,
            "<rect class=\"{class}\" x=\"{left}\" y=\"{:.1}\" width=\"{:.1}\" height=\"18\"/><text class=\"word\" x=\"0\" y=\"{:.1}\">{}</text><text class=\"word\" x=\"{:.1}\" y=\"{:.1}\">{}</text>",
            y + 4.0,
            (x(*seconds) - left).max(1.0),
            y + 17.0,
            super::page::escape(name),
            x(*seconds).max(left) + 6.0,
            y + 17.0,
            span(*seconds)
        );
    }
    out.push_str("</svg><figcaption>Nines, and the time a year without an answer. Pale: computed from members of 99 %, 1 % of their down-time in common. Strong: measured, with the assumed causes.</figcaption></figure>");
    out
}

fn percent(share: f64) -> String {
    let digits = (nines::count(share).min(9.0) as usize).clamp(1, 8);
    format!("{:.digits$} %", share * 100.0)
}

fn interval(share: Share) -> String {
    format!("{} to {}", percent(share.low), percent(share.high))
}

/// Seconds as people say them.
fn span(seconds: f64) -> String {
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
