//! The stop on the Byzantine generals: all games with one traitor, and the messages of the hardest
//! game.

use anyhow::{Context as _, Result};
use synod_chart::{Color, Delivery, Sequence};
use synod_simulate::generals::{
    Algorithm, Game, General, Group, Message, Order, Outcome, Rules, Space,
};

use super::answer::Answer;
use super::pictures::{Drawn, answer_with_diagrams};

/// All games with one traitor.
pub(super) struct Games {
    played: usize,
    lost: usize,
}

pub(super) fn play_all_games(_seed: u64) -> Result<[Drawn<Games>; 3]> {
    Ok([play(4, Algorithm::Oral)?, play(3, Algorithm::Signed)?, play(3, Algorithm::Oral)?])
}

fn play(generals: usize, algorithm: Algorithm) -> Result<Drawn<Games>> {
    let rules = Rules::new(generals, 1, 1, algorithm)?;
    let space = Space::new(&rules);
    let mut game = Game::new(rules);
    let games: Vec<_> =
        (0..).map_while(|number| space.plot(number)).map(|plot| game.record(plot)).collect();
    let lost = games.iter().filter(|(outcome, _)| is_lost(outcome)).count();
    let hardest = games.iter().max_by_key(|(outcome, messages)| difficulty(outcome, messages));
    let (outcome, messages) = hardest.context("there is no game")?;
    Ok(Drawn {
        outcome: Games { played: games.len(), lost },
        diagram: draw(&rules, outcome, messages),
    })
}

fn is_lost(outcome: &Outcome) -> bool {
    !outcome.agrees() || !outcome.obeys()
}

/// Ranks the games for the diagram: a lost game first, then the most lies, then the plainest
/// contradiction.
fn difficulty(outcome: &Outcome, messages: &[Message]) -> impl Ord + use<> {
    let lies = messages.iter().filter(|message| message.is_lie).count();
    let orders: Vec<&Message> =
        messages.iter().filter(|message| message.from == General::COMMANDER).collect();
    let contradicts_himself = match orders[..] {
        [one, other] => one.order != other.order && one.to != other.to,
        _ => false,
    };
    // Retreat is the default, so only an order to attack can be sabotaged.
    (is_lost(outcome), lies, contradicts_himself, outcome.order == Some(Order::Attack))
}

fn name(place: usize) -> String {
    if place == 0 { "C".to_owned() } else { format!("L{place}") }
}

fn draw(rules: &Rules, outcome: &Outcome, messages: &[Message]) -> Sequence {
    let mut diagram = Sequence::new((0..rules.generals()).map(name));
    note_traitors(&mut diagram, outcome.traitors);
    for message in messages {
        let order = message.order;
        let mut label = match (rules.algorithm(), message.from == General::COMMANDER) {
            (Algorithm::Oral, true) => order.to_string(),
            (Algorithm::Oral, false) => format!("C said {order}"),
            (Algorithm::Signed, true) => format!("{order}, signed by C"),
            (Algorithm::Signed, false) => {
                format!("{order}, signed by C and {}", name(message.from.place()))
            }
        };
        if message.is_lie {
            label += " (a lie)";
        }
        let color = if outcome.traitors.contains(message.from) { Color::Red } else { Color::Blue };
        diagram.message(message.from.place(), message.to.place(), Delivery::Arrived, color, &label);
    }
    for (place, decision) in outcome.decisions.iter().enumerate() {
        let Some(decision) = *decision else { continue };
        let heard = |order: Order| {
            messages
                .iter()
                .filter(|message| message.to.place() == place && message.order == order)
                .count()
        };
        let disobeys = outcome.order.is_some_and(|order| order != decision);
        let text = format!(
            "{} counts {} attack, {} retreat: he {decision}s{}",
            name(place),
            heard(Order::Attack),
            heard(Order::Retreat),
            if disobeys { ", against the loyal C's order" } else { "" }
        );
        diagram.note(place, if disobeys { Color::Red } else { Color::Teal }, &text);
    }
    diagram
}

fn note_traitors(diagram: &mut Sequence, traitors: Group) {
    for traitor in traitors.iter() {
        diagram.note(
            traitor.place(),
            Color::Red,
            &format!("{} is the traitor", name(traitor.place())),
        );
    }
}

pub(super) fn generals(runs: &[Drawn<Games>; 3]) -> Answer {
    let setups = [
        "Four generals",
        "Three generals who sign their messages",
        "Three generals without signatures",
    ];
    let describe = |Games { played, lost }: &Games| {
        format!("the traitor won {lost} of all {played} possible games.")
    };
    let caption = "Each diagram shows one of the games. C is the commander, L1 to L3 are lieutenants, and \
                   the traitor's messages are red. For each loyal lieutenant, count the arrows that reach \
                   him: does the truth have a majority?";
    Answer {
        sketch_key: "Each diagram shows one game, from the top. C is the commander, and L1 to L3 are \
                     lieutenants. o sends, < and > receive.",
        ..answer_with_diagrams(runs[0].outcome.lost == 0, setups, runs, describe, caption)
    }
}
