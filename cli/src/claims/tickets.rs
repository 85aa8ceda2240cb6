//! `synod tickets`: two cinemas sell the same seats, in ways that agree and in ways that only look like it.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_claims::tickets::{self, ResaleCause, SEATS_MAX, Show, Sold, Way, Weather};

use super::flags::Common;
use super::page::escape;
use super::sheet::{Sheet, Table};
use crate::progress;
use crate::simulate::families::{PaxosFamily, RaftFamily};

/// What to sell, and how
#[derive(Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Only this way
    #[arg(long)]
    way: Option<String>,

    /// How many seats the large house has
    #[arg(long, default_value_t = 10_000)]
    seats: u64,

    /// How many sellers each cinema has in the large house
    #[arg(long, default_value_t = 3)]
    sellers: usize,

    /// How many small houses, each with a seed and faults of its own; wrong ways stop at the first seat that is sold twice, and have a thousand
    #[arg(long, default_value_t = 150)]
    seeds: u64,
}

/// Seeds within which a wrong way must show that it is one.
const WRONG_SEEDS: u64 = 1_000;

/// A way, its large house, and its small ones.
struct Tried {
    way: Way,
    large: Option<Sold>,
    houses: u64,
    customers: u64,
    /// The first seat that was sold twice.
    broken: Option<Sold>,
    violation: Option<String>,
}

impl Tried {
    fn oversold(&self) -> bool {
        self.broken.is_some() || self.large.as_ref().is_some_and(|large| large.oversold > 0)
    }

    fn is_as_claimed(&self) -> bool {
        self.violation.is_none() && self.oversold() != self.way.is_right()
    }
}

fn sell(show: &Show) -> anyhow::Result<Sold> {
    // Basic Paxos needs no leader, so each of two cinemas is a member like the other.
    let sold = if show.way == Way::AskTheOther {
        tickets::run::<PaxosFamily>(show)
    } else {
        tickets::run::<RaftFamily>(show)
    };
    Ok(sold?)
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let (seats, seed) = (options.seats, options.common.seed);
    anyhow::ensure!((1..=SEATS_MAX).contains(&seats), "--seats {seats}: 1 to {SEATS_MAX} are possible");
    anyhow::ensure!(
        (1..=1000).contains(&options.sellers),
        "--sellers {}: 1 to 1000 are possible",
        options.sellers
    );
    anyhow::ensure!(
        seed.checked_add(options.seeds.max(WRONG_SEEDS)).is_some(),
        "--seed and --seeds together are beyond 2^64"
    );
    let ways: Vec<Way> = Way::ALL
        .into_iter()
        .filter(|way| options.way.as_deref().is_none_or(|name| way.name() == name))
        .collect();
    anyhow::ensure!(
        !ways.is_empty(),
        "--way {}: there are {}",
        options.way.as_deref().unwrap_or_default(),
        names()
    );
    let mut all = Vec::new();
    for way in ways {
        all.push(attempt(options, way)?);
    }
    Ok(tell(options, &all))
}

fn names() -> String {
    Way::ALL.map(Way::name).join(", ")
}

fn attempt(options: &Options, way: Way) -> anyhow::Result<Tried> {
    let first = options.common.seed;
    let houses = if way.is_right() { options.seeds } else { WRONG_SEEDS };
    let mut tried = Tried { way, large: None, houses: 0, customers: 0, broken: None, violation: None };
    progress::step(0, houses as usize, &format!("{}: the large house", way.name()));
    let lasts = Duration::from_millis(100) * u32::try_from(options.seats)?.max(40);
    let weather = Weather::Quiet;
    let large =
        sell(&Show { way, seed: first, seats: options.seats, sellers: options.sellers, lasts, weather })?;
    tried.violation.clone_from(&large.violation);
    tried.large = Some(large);
    let (lasts, weather) = (Duration::from_secs(4), Weather::Rough);
    for seed in first..first + houses {
        let sold = sell(&Show { way, seed, seats: 40, sellers: 3, lasts, weather })?;
        tried.houses += 1;
        tried.customers += sold.customers;
        if let Some(violation) = &sold.violation {
            tried.violation = Some(format!("seed {seed}: {violation}"));
        }
        let is_over = sold.oversold > 0;
        if is_over {
            tried.broken = Some(sold);
        }
        if is_over || tried.houses.is_multiple_of(10) {
            progress::step(tried.houses as usize, houses as usize, way.name());
        }
        if is_over || tried.violation.is_some() {
            break;
        }
    }
    progress::step(houses as usize, houses as usize, way.name());
    Ok(tried)
}

fn tell(options: &Options, all: &[Tried]) -> Sheet {
    let mut table = Table::new(
        "",
        &[
            "way",
            "should be",
            "seats",
            "customers told",
            "sold twice",
            "small houses",
            "customers",
            "first seat sold twice",
        ],
    );
    for tried in all {
        let large = tried.large.as_ref();
        table.row([
            tried.way.story().to_owned(),
            if tried.way.is_right() { "right" } else { "wrong" }.to_owned(),
            large.map_or(0, |large| large.seats).to_string(),
            large.map_or(0, |large| large.customers).to_string(),
            large.map_or(0, |large| large.oversold).to_string(),
            tried.houses.to_string(),
            tried.customers.to_string(),
            tried.broken.as_ref().map_or("none".to_owned(), |sold| format!("seed {}", sold.seed)),
        ]);
    }
    let mut tables = vec![table];
    let mut notes = vec![
        "The large house is quiet but for sellers who stand still now and then, and clocks that differ. Small houses have 40 seats and whatever faults their seed draws: \
         crashes, power cuts, partitions, loss, damaged disks."
            .to_owned(),
    ];
    let broken = all.iter().filter_map(|tried| Some((tried.way, tried.broken.as_ref()?)));
    let mut sales = Table::new(
        "How it comes to that: every sale of the first seat that was sold twice",
        &["way", "seat", "cinema, seller", "looked", "asked", "told the customer", "why"],
    );
    for (way, sold) in broken {
        for sale in &sold.twice {
            sales.row([
                format!("{}, seed {}", way.name(), sold.seed),
                sale.seat.to_string(),
                format!("{}, {}", sale.cinema, sale.seller),
                ms(sale.looked_ms),
                ms(sale.asked_ms),
                ms(sale.told_ms),
                why(sale.cause).to_owned(),
            ]);
        }
    }
    if !sales.rows.is_empty() {
        tables.push(sales);
        notes.push("Times count from the opening. The wrong ways write one less than they read, without comparing it with what the store holds by then.".to_owned());
    }
    let wrong: Vec<String> = all.iter().filter(|tried| !tried.is_as_claimed()).map(complaint).collect();
    let right = all.iter().filter(|tried| tried.way.is_right()).count();
    let found = format!(
        "{right} right ways sold no seat twice to {} customers; {} wrong ones did.",
        all.iter()
            .filter(|tried| tried.way.is_right())
            .map(|tried| tried.customers + tried.large.as_ref().map_or(0, |large| large.customers))
            .sum::<u64>(),
        all.len() - right
    );
    let mut command = format!(
        "synod tickets --seats {} --sellers {} --seeds {} --seed {}",
        options.seats, options.sellers, options.seeds, options.common.seed
    );
    if let Some(way) = &options.way {
        let _ = write!(command, " --way {way}");
    }
    let rows: Vec<_> = all
        .iter()
        .map(|tried| {
            json!({
                "way": tried.way, "right": tried.way.is_right(), "large": tried.large, "houses": tried.houses,
                "customers": tried.customers, "first_sold_twice": tried.broken, "violation": tried.violation,
            })
        })
        .collect();
    Sheet {
        title: "Two cinemas, one house".to_owned(),
        claim: "Two cinemas that sell the same seats must put their sales into one order that both accept. Asking the other one, a third party, and hours of their own all do, if each sale is compared with what is left when it takes effect.".to_owned(),
        verdict: if wrong.is_empty() { Ok(found) } else { Err(wrong.join("; ")) },
        tables,
        notes,
        picture: picture(all),
        command,
        data: json!({ "ways": rows }),
    }
}

fn why(cause: Option<ResaleCause>) -> &'static str {
    match cause {
        None => "first sale",
        Some(ResaleCause::Race) => "began to look before the first sale was acknowledged",
        Some(ResaleCause::StaleRead) => "looked after the first sale, at a replica that did not have it yet",
        Some(ResaleCause::CountRewritten) => "looked after another write had stored the same count again",
    }
}

/// To a tenth, because the order matters.
fn ms(ms: f64) -> String {
    format!("{ms:.1} ms")
}

fn complaint(tried: &Tried) -> String {
    let name = tried.way.name();
    match &tried.violation {
        Some(violation) => format!("{name}: the store broke a promise: {violation}"),
        None if tried.way.is_right() => format!("{name} sold a seat twice"),
        None => format!("{name} sold no seat twice with {} seeds", tried.houses),
    }
}

/// For each way a bar of the large house: seats sold once, and customers who share a seat.
fn picture(all: &[Tried]) -> String {
    let mut out = String::from("<figure><div class=\"cards\">");
    for tried in all {
        let Some(large) = &tried.large else { continue };
        let most = all
            .iter()
            .filter_map(|tried| tried.large.as_ref())
            .map(|large| large.customers.max(large.seats))
            .max()
            .unwrap_or(1) as f64;
        let once = (large.customers - large.oversold) as f64 / most * 296.0;
        let twice = large.oversold as f64 / most * 296.0;
        let house = large.seats as f64 / most * 296.0;
        let _ = write!(
            out,
            "<div class=\"card\"><h2>{}</h2><p>{}</p><svg viewBox=\"0 0 300 48\" role=\"img\" aria-label=\"{} seats, {} customers, {} of them with a seat that somebody else has\">\
             <rect class=\"good\" x=\"2\" y=\"4\" width=\"{once:.1}\" height=\"20\"/><rect class=\"bad\" x=\"{:.1}\" y=\"4\" width=\"{twice:.1}\" height=\"20\"/>\
             <path class=\"edge\" d=\"M{:.1} 0V28\"/><text x=\"2\" y=\"42\" class=\"word\">{} seats, {} customers</text></svg></div>",
            escape(tried.way.name()),
            escape(tried.way.story()),
            large.seats,
            large.customers,
            large.oversold,
            2.0 + once,
            2.0 + house,
            large.seats,
            large.customers
        );
    }
    out.push_str("</div><figcaption><span class=\"k kg\"></span>customers with a seat of their own<span class=\"k kb\"></span>customers whose seat was sold before; the dashed line is the house</figcaption></figure>");
    out
}
