//! The right ways to sell tickets never sell a seat twice under any fault; each wrong one does
//! within a thousand seeds.

use std::time::Duration;

use synod_claims::tickets::{self, ResaleCause, Show, Sold, Way, Weather};
use synod_store_sim::protocols::{PAXOS, RAFT};

fn sell(way: Way, seed: u64) -> Sold {
    let show = Show {
        way,
        seed,
        seats: 40,
        sellers: 3,
        lasts: Duration::from_secs(4),
        weather: Weather::Rough,
    };
    let sold = match way {
        Way::AskTheOther => tickets::run(PAXOS, &show),
        _ => tickets::run(RAFT, &show),
    };
    let sold = sold.expect("both protocols run on two and three replicas");
    assert_eq!(sold.violation, None, "{} with seed {seed}", way.name());
    sold
}

/// A few seeds of every right way, which `synod experiment tickets --seeds` makes many.
#[test]
fn right_ways_never_oversell() {
    for way in Way::ALL.into_iter().filter(|way| way.is_right()) {
        let mut customers = 0;
        for seed in 0..30 {
            let sold = sell(way, seed);
            assert_eq!(sold.oversold, 0, "{} with seed {seed}: {:?}", way.name(), sold.twice);
            customers += sold.customers;
        }
        assert!(customers > 200, "{} sells, too: {customers}", way.name());
    }
}

/// Each wrong way sells a seat twice, and the sales tell how.
#[test]
fn wrong_ways_oversell() {
    for way in Way::ALL.into_iter().filter(|way| !way.is_right()) {
        let found = (0..1000).map(|seed| sell(way, seed)).find(|sold| sold.oversold > 0);
        let sold = found.unwrap_or_else(|| panic!("{} sold no seat twice", way.name()));
        assert!(
            sold.twice.len() > 1 && sold.twice.iter().all(|sale| sale.seat == sold.twice[0].seat)
        );
    }
}

/// A seller that pauses after checking its lock is enough to break the lock, without any fault of
/// the store. The same pauses do not break a lock whose sales compare.
#[test]
fn a_paused_holder_breaks_only_the_unfenced_lock() {
    for (way, oversells) in [(Way::LockAlone, true), (Way::FencedLock, false)] {
        let lasts = Duration::from_secs(200);
        let show = Show { way, seed: 1, seats: 2000, sellers: 3, lasts, weather: Weather::Quiet };
        let sold = tickets::run(RAFT, &show).expect("Raft runs on three replicas");
        assert!(sold.pauses > 0 && sold.faults == 0, "{sold:?}");
        assert_eq!(sold.oversold > 0, oversells, "{sold:?}");
    }
}

/// The cause of each resale agrees with its times, and only the weak read is ever stale.
#[test]
fn resales_have_their_cause() {
    let mut weak = Vec::new();
    for (way, seed) in [Way::HoursAlone, Way::WeakRead]
        .into_iter()
        .flat_map(|way| (0..30).map(move |seed| (way, seed)))
    {
        let sold = sell(way, seed);
        let Some((first, later)) = sold.twice.split_first() else { continue };
        assert_eq!(first.cause, None);
        for sale in later {
            let cause = sale.cause.expect("a resale has a cause");
            if way == Way::WeakRead {
                weak.push(cause);
            } else {
                assert_ne!(cause, ResaleCause::StaleRead, "seed {seed}: a linearizable read");
            }
            assert!(
                cause == ResaleCause::Race || sale.looked_ms > first.told_ms,
                "seed {seed}: {sale:?}"
            );
        }
    }
    assert!(
        weak.contains(&ResaleCause::Race) && weak.contains(&ResaleCause::StaleRead),
        "{weak:?}"
    );
}
