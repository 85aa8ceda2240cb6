//! `synod experiment tickets`: two cinemas sell the same seats, in correct and incorrect ways.

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod_chart::{Axis, Chart, Color, page};
use synod_store_sim::protocols::{PAXOS, RAFT};

use super::flags::Common;
use super::sheet::{Claim, Sheet, Table};
use crate::tickets::{self, ResaleCause, SEATS_MAX, Show, Sold, Way, Weather};

const CLAIM: Claim = Claim {
    title: "Two cinemas sell the same seats",
    text: "Two cinemas that sell the same seats must agree on the order of their sales. Asking each other, \
           using a third party and taking turns all work, provided that each sale is a compare-and-swap on the \
           remaining seats.",
    tables: &[],
};

/// The flags of `synod experiment tickets`.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    pub(super) common: Common,

    /// Run only this way of selling
    #[arg(long)]
    way: Option<String>,

    /// Number of seats in the large show, the one long sale that each way of selling runs
    #[arg(long, default_value_t = 10_000)]
    seats: u64,

    /// Number of sellers per cinema in the large show
    #[arg(long, default_value_t = 3)]
    sellers: usize,

    /// Number of small shows, which are short sales with their own seeds and faults; incorrect ways
    /// run up to 1000 and stop at the first seat sold twice
    #[arg(long, default_value_t = 50)]
    seeds: u64,
}

/// An incorrect way must sell a seat twice within this many seeds.
const WRONG_SEEDS: u64 = 1_000;

/// Some seeds draw no fault, but among this many small shows at least one must have had one.
const SHOWS_WITH_A_FAULT: u64 = 20;

/// The results of one way: its large show and its small ones.
struct Tried {
    way: Way,
    large: Option<Sold>,
    houses: u64,
    customers: u64,
    /// The faults that were injected in the small shows.
    faults: u64,
    /// The first seat that was sold twice.
    broken: Option<Sold>,
    violation: Option<String>,
}

impl Tried {
    fn oversold(&self) -> bool {
        self.broken.is_some() || self.large.as_ref().is_some_and(|large| large.oversold > 0)
    }

    fn is_as_claimed(&self) -> bool {
        self.violation.is_none() && self.oversold() != self.way.is_right() && !self.is_untested()
    }

    /// Whether a correct way sold no seat twice only because it sold nothing, or met no fault.
    fn is_untested(&self) -> bool {
        let sold_nothing = self.large.as_ref().is_none_or(|large| large.customers == 0);
        let met_no_fault = self.houses >= SHOWS_WITH_A_FAULT && self.faults == 0;
        self.way.is_right() && (sold_nothing || met_no_fault)
    }
}

fn sell(show: &Show) -> anyhow::Result<Sold> {
    // Basic Paxos needs no leader, so each of two cinemas is a member like the other.
    let sold = if show.way == Way::AskTheOther {
        tickets::run(PAXOS, show)
    } else {
        tickets::run(RAFT, show)
    };
    Ok(sold?)
}

pub(super) fn run(options: &Options) -> anyhow::Result<Sheet> {
    let (seats, seed) = (options.seats, options.common.seed);
    anyhow::ensure!((1..=SEATS_MAX).contains(&seats), "--seats {seats}: expected 1 to {SEATS_MAX}");
    anyhow::ensure!(
        (1..=1000).contains(&options.sellers),
        "--sellers {}: expected 1 to 1000",
        options.sellers
    );
    anyhow::ensure!(
        seed.checked_add(options.seeds.max(WRONG_SEEDS)).is_some(),
        "--seed and --seeds add up to more than 2^64; lower --seed"
    );
    let ways: Vec<Way> = Way::ALL
        .into_iter()
        .filter(|way| options.way.as_deref().is_none_or(|name| way.name() == name))
        .collect();
    anyhow::ensure!(
        !ways.is_empty(),
        "--way {}: expected one of {}",
        options.way.as_deref().unwrap_or_default(),
        names()
    );
    options.common.announce(&CLAIM);
    let all = super::parallel::map(&ways, "ways of selling", |way| attempt(options, *way))?;
    Ok(sheet(options, &all))
}

fn names() -> String {
    Way::ALL.map(Way::name).join(", ")
}

fn attempt(options: &Options, way: Way) -> anyhow::Result<Tried> {
    let first = options.common.seed;
    let houses = if way.is_right() { options.seeds } else { WRONG_SEEDS };
    let mut tried = Tried {
        way,
        large: None,
        houses: 0,
        customers: 0,
        faults: 0,
        broken: None,
        violation: None,
    };
    let lasts = Duration::from_millis(100) * u32::try_from(options.seats)?.max(40);
    let weather = Weather::Quiet;
    let large = sell(&Show {
        way,
        seed: first,
        seats: options.seats,
        sellers: options.sellers,
        lasts,
        weather,
    })?;
    tried.violation.clone_from(&large.violation);
    tried.large = Some(large);
    let (lasts, weather) = (Duration::from_secs(4), Weather::Rough);
    for seed in first..first + houses {
        let sold = sell(&Show { way, seed, seats: 40, sellers: 3, lasts, weather })?;
        tried.houses += 1;
        tried.customers += sold.customers;
        tried.faults += sold.faults;
        if let Some(violation) = &sold.violation {
            tried.violation = Some(format!("seed {seed}: {violation}"));
        }
        let is_over = sold.oversold > 0;
        if is_over {
            tried.broken = Some(sold);
        }
        if is_over || tried.violation.is_some() {
            break;
        }
    }
    Ok(tried)
}

fn sheet(options: &Options, all: &[Tried]) -> Sheet {
    let mut table = Table::new(
        "",
        &[
            "way",
            "expected",
            "seats",
            "tickets confirmed",
            "sold twice",
            "pauses",
            "small shows",
            "faults",
            "customers",
            "first seat sold twice",
        ],
    );
    for tried in all {
        let large = tried.large.as_ref();
        table.row([
            tried.way.story().to_owned(),
            if tried.way.is_right() { "correct" } else { "incorrect" }.to_owned(),
            large.map_or(0, |large| large.seats).to_string(),
            large.map_or(0, |large| large.customers).to_string(),
            large.map_or(0, |large| large.oversold).to_string(),
            large.map_or(0, |large| large.pauses).to_string(),
            tried.houses.to_string(),
            tried.faults.to_string(),
            tried.customers.to_string(),
            tried.broken.as_ref().map_or("none".to_owned(), |sold| format!("seed {}", sold.seed)),
        ]);
    }
    let mut tables = vec![table];
    let mut notes = vec![
        "The only faults in the large show are clock drift, and sellers that pause just before they send a request. \
         Small shows have 40 seats and random \
         faults: crashes, power cuts, partitions, message loss and damaged disks."
            .to_owned(),
    ];
    let broken = all.iter().filter_map(|tried| Some((tried.way, tried.broken.as_ref()?)));
    let mut sales = Table::new(
        "Every sale of the first seat that was sold twice",
        &["way", "seat", "cinema, seller", "read", "write", "confirmed", "cause"],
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
        notes.push(
            "Times count from the opening. The incorrect ways decrement the count that they read, without \
         checking that it is still current."
                .to_owned(),
        );
    }
    let wrong: Vec<String> =
        all.iter().filter(|tried| !tried.is_as_claimed()).map(complaint).collect();
    let right = all.iter().filter(|tried| tried.way.is_right()).count();
    let found = format!(
        "{right} correct ways sold no seat twice to {} customers; {} incorrect ones did.",
        all.iter()
            .filter(|tried| tried.way.is_right())
            .map(|tried| tried.customers + tried.large.as_ref().map_or(0, |large| large.customers))
            .sum::<u64>(),
        all.len() - right
    );
    let mut command = format!(
        "synod experiment tickets --seats {} --sellers {} --seeds {} --seed {}",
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
                "faults": tried.faults, "customers": tried.customers,
                "first_sold_twice": tried.broken, "violation": tried.violation,
            })
        })
        .collect();
    Sheet {
        claim: CLAIM,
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
        Some(ResaleCause::Race) => "the read started before the first sale was acknowledged",
        Some(ResaleCause::StaleRead) => {
            "stale read from a replica that did not have the first sale yet"
        }
        Some(ResaleCause::CountRewritten) => {
            "another write had restored the old count before the read"
        }
    }
}

/// To a tenth, because the order matters.
fn ms(ms: f64) -> String {
    format!("{ms:.1} ms")
}

fn complaint(tried: &Tried) -> String {
    if tried.is_untested() && tried.violation.is_none() && !tried.oversold() {
        return format!("{} sold nothing, or met no fault", tried.way.name());
    }
    let name = tried.way.name();
    match &tried.violation {
        Some(violation) => format!("{name}: the store violated a guarantee: {violation}"),
        None if tried.way.is_right() => format!("{name} sold a seat twice"),
        None => format!("{name} sold no seat twice with {} seeds", tried.houses),
    }
}

/// A bar for each way: the customers of the large show, with and without a seat of their own.
fn picture(all: &[Tried]) -> String {
    let shows = || all.iter().filter_map(|tried| Some((tried.way, tried.large.as_ref()?)));
    let most = shows().map(|(_, sold)| sold.customers.max(sold.seats)).max().unwrap_or(1) as f64;
    let cards = shows().map(|(way, sold)| {
        let counts = format!("{} seats, {} customers", sold.seats, sold.customers);
        let description = format!("{counts}, {} sold twice", sold.oversold);
        let x = Axis::linear(0.0..most).title(&counts);
        let mut chart = Chart::new(&description, (300.0, 56.0), x, Axis::linear(0.0..1.0));
        let (once, seats) = ((sold.customers - sold.oversold) as f64, sold.seats as f64);
        chart.bar(Color::Teal, 0.0..once, 0.15..0.85);
        chart.bar(Color::Red, once..sold.customers as f64, 0.15..0.85);
        chart.dashed([(seats, 0.0), (seats, 1.0)]);
        page::card(way.name(), way.story(), &chart)
    });
    let legend =
        [(Color::Teal, "customers with their own seat"), (Color::Red, "seat already sold")];
    page::figure(&page::grid(272, cards), "The dashed line is the number of seats.", &legend)
}
