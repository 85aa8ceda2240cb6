//! Many games of the Byzantine generals with the same rules: how many of them break a condition,
//! with the first that does.

use serde_json::json;
use synod_chart::progress;
use synod_chart::text::{self, COLUMNS, paragraph};

use crate::generals::{Algorithm, Game, Outcome, Plot, Rules, Space, every};

/// Games that are run one by one.
const ONE_BY_ONE_MAX: u64 = 1 << 24;

/// Seeds tried to find an example, if the combined analysis has found a violation.
const TELLING_SEEDS_MAX: u64 = 10_000;

/// The games to run.
#[derive(Clone, Copy)]
pub(super) enum Which {
    Seeds { first: u64, count: u64 },
    All,
}

/// The number of games that violate a condition.
#[derive(Clone, Copy)]
pub(super) enum Broken {
    Games(u64),
    Share(f64),
}

impl std::fmt::Display for Broken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Broken::Games(games) => write!(f, "{games}"),
            Broken::Share(share) if *share == 0.0 => f.write_str("0"),
            Broken::Share(share) if *share < 1e-5 => write!(f, "2^{:.1} of them", share.log2()),
            Broken::Share(share) => write!(f, "{:.3} %", share * 100.0),
        }
    }
}

/// How often the conditions were broken.
pub(super) struct Breaks {
    /// IC1.
    pub(super) split: Broken,
    /// IC2.
    pub(super) disobeyed: Broken,
    /// Whether either was in any game; a share may be too small for a number.
    pub(super) is_any: bool,
}

impl Breaks {
    fn counted(split: u64, disobeyed: u64) -> Breaks {
        let is_any = split + disobeyed > 0;
        Breaks { split: Broken::Games(split), disobeyed: Broken::Games(disobeyed), is_any }
    }
}

/// The result of all games with the same rules.
pub(super) struct Found {
    pub(super) rules: Rules,
    /// A short description of the games, for tables and JSON.
    pub(super) games: String,
    /// The same within a sentence: "all 32 possible games".
    games_in_words: String,
    pub(super) breaks: Breaks,
    /// The fewest and the most messages of a game; `None` if they were not run one by one.
    messages: Option<(u64, u64)>,
    /// The first violation, and the command that repeats it.
    pub(super) first: Option<(String, String)>,
}

impl Found {
    /// Whether the result matches the paper: no violation within its bounds, and a counterexample
    /// outside.
    pub(super) fn is_as_proven(&self) -> bool {
        self.breaks.is_any != self.rules.is_promised()
    }
}

/// Runs many games and counts violations.
pub(super) fn play(rules: &Rules, which: Which) -> anyhow::Result<Found> {
    let mut game = Game::new(*rules);
    let (first, count, space) = match which {
        Which::Seeds { first, count } => (first, count, None),
        Which::All => {
            let space = Space::new(rules);
            match space.count().filter(|count| *count <= ONE_BY_ONE_MAX) {
                Some(count) => (0, count, Some(space)),
                None => return together(rules, &space),
            }
        }
    };
    let mut found = Found {
        rules: *rules,
        games: if space.is_some() { format!("all {count}") } else { format!("{count} seeds") },
        games_in_words: if space.is_some() {
            format!("all {count} possible games")
        } else {
            format!("{count} random games")
        },
        breaks: Breaks::counted(0, 0),
        messages: None,
        first: None,
    };
    let (mut split, mut disobeyed) = (0u64, 0u64);

    let step = (count / 200).max(1);
    for done in 0..count {
        let number = first + done;
        let plot = match &space {
            Some(space) => space.plot(number).expect("there are as many as were counted"),
            None => Plot::drawn(rules, number),
        };
        let outcome = game.play(plot.clone());
        let (fewest, most) = found.messages.unwrap_or((outcome.messages, outcome.messages));
        found.messages = Some((fewest.min(outcome.messages), most.max(outcome.messages)));
        split += u64::from(!outcome.agrees());
        disobeyed += u64::from(!outcome.obeys());
        if found.first.is_none() && !(outcome.agrees() && outcome.obeys()) {
            let replay =
                if space.is_some() { Replay::Number(number) } else { Replay::Seed(number) };
            found.first = Some((game.tell(plot), command(rules, replay)));
        }
        if done % step == 0 {
            progress::step(done as usize, count as usize, &rules.to_string());
        }
    }
    progress::clear();
    found.breaks = Breaks::counted(split, disobeyed);
    Ok(found)
}

/// Analyses all games together, if there are too many to run.
fn together(rules: &Rules, space: &Space) -> anyhow::Result<Found> {
    let ways = format!("2^{:.1}", space.bits());
    let shares = every::shares(rules).ok_or_else(|| {
        anyhow::anyhow!(
            "--exhaustive: {rules} can go {ways} ways; at most {ONE_BY_ONE_MAX} are played, and only oral messages with few outcomes are \
             decided together: --seeds draws some of them"
        )
    })?;
    let mut game = Game::new(*rules);
    let mut seeds = 0..if shares.is_broken { TELLING_SEEDS_MAX } else { 0 };
    let broken = seeds.find(|seed| {
        let outcome = game.play(Plot::drawn(rules, *seed));
        !(outcome.agrees() && outcome.obeys())
    });
    let first = broken
        .map(|seed| (game.tell(Plot::drawn(rules, seed)), command(rules, Replay::Seed(seed))));
    Ok(Found {
        rules: *rules,
        games: format!("all {ways}, together"),
        games_in_words: format!("all {ways} possible games, which were computed together"),
        breaks: Breaks {
            split: Broken::Share(shares.split),
            disobeyed: Broken::Share(shares.disobeyed),
            is_any: shares.is_broken,
        },
        messages: None,
        first,
    })
}

/// What selects a game: its seed, or its number among all.
pub(super) enum Replay {
    Seed(u64),
    Number(u64),
}

pub(super) fn name(rules: &Rules) -> &'static str {
    match rules.algorithm() {
        Algorithm::Oral => "oral",
        Algorithm::Signed => "signed",
    }
}

/// The command that repeats a game.
pub(super) fn command(rules: &Rules, replay: Replay) -> String {
    let which = match replay {
        Replay::Seed(seed) => format!("--seed {seed}"),
        Replay::Number(number) => format!("--exhaustive --game {number}"),
    };
    format!(
        "synod simulate generals --algorithm {} --generals {} --traitors {} --rounds {} {which}",
        name(rules),
        rules.generals(),
        rules.traitors(),
        rules.rounds()
    )
}

/// The calculation of the number of messages: "3 + 3·2 = 9".
fn formula(rules: &Rules) -> String {
    let others = rules.generals() - 1;
    match rules.algorithm() {
        Algorithm::Signed if rules.rounds() == 0 => format!("n - 1 = {others}"),
        Algorithm::Signed => format!("{others}² = {}", rules.messages()),
        Algorithm::Oral if rules.rounds() == 0 => format!("n - 1 = {others}"),
        Algorithm::Oral => {
            let level = |level: usize| {
                let factors = (0..=level).map(|step| (others - step).to_string());
                factors.collect::<Vec<_>>().join("·")
            };
            let levels: Vec<String> = (0..=rules.rounds()).map(level).collect();
            format!("{} = {}", levels.join(" + "), rules.messages())
        }
    }
}

/// The counted messages of a game without traitors.
pub(super) fn counted(rules: &Rules) -> u64 {
    let loyal = Rules::new(rules.generals(), 0, rules.rounds(), rules.algorithm());
    let loyal = loyal.expect("what is possible with traitors is possible without");
    Game::new(loyal).play(Plot::drawn(&loyal, 0)).messages
}

pub(super) fn as_json(found: &Found) -> serde_json::Value {
    let rules = &found.rules;
    let broken = |broken: Broken| match broken {
        Broken::Games(games) => json!(games),
        Broken::Share(share) => json!({ "share": share }),
    };
    let is_oral = rules.algorithm() == Algorithm::Oral;
    let deepest = is_oral.then(|| rules.messages_at(rules.rounds()));
    json!({
        "generals": rules.generals(),
        "traitors": rules.traitors(),
        "rounds": rules.rounds(),
        "algorithm": name(rules),
        "promised": rules.is_promised(),
        "games": found.games,
        "ic1_broken": broken(found.breaks.split),
        "ic2_broken": broken(found.breaks.disobeyed),
        "is_broken": found.breaks.is_any,
        "messages": { "counted": counted(rules), "formula": rules.messages(), "deepest": deepest },
        "first_broken": found.first.as_ref().map(|(story, replay)| json!({
            "story": story.lines().collect::<Vec<_>>(),
            "replay": replay,
        })),
    })
}

/// The account of a game, with its long lines continued on indented ones.
pub(super) fn story_as_text(story: &str) -> String {
    let mut out = String::new();
    for line in story.lines() {
        out += &text::lines(line, COLUMNS - 4).join("\n    ");
        out.push('\n');
    }
    out
}

/// A command after a prompt. A long command is continued as a shell expects it.
pub(super) fn command_as_text(prompt: &str, command: &str) -> String {
    let line = format!("{prompt}{command}");
    if line.len() <= COLUMNS {
        return line + "\n";
    }
    line.replacen(" --rounds", " \\\n    --rounds", 1) + "\n"
}

/// What the outcome of one game means, in plain words.
pub(super) fn outcome_as_text(outcome: &Outcome) -> String {
    paragraph(match (outcome.agrees(), outcome.obeys()) {
        (true, true) => {
            "The loyal lieutenants all acted alike (IC1), and none disobeyed a loyal commander (IC2)."
        }
        (false, true) => {
            "The traitors won: the loyal lieutenants acted differently (IC1 is broken)."
        }
        (true, false) => {
            "The traitors won: a loyal lieutenant disobeyed a loyal commander (IC2 is broken)."
        }
        (false, false) => {
            "The traitors won: the loyal lieutenants acted differently (IC1 is broken), and some disobeyed a loyal \
             commander (IC2 is broken)."
        }
    })
}

/// The result of many games in sentences, and the first game that the traitors won.
pub(super) fn as_text(found: &Found) -> String {
    let Found { rules, games_in_words, breaks: Breaks { split, disobeyed, is_any }, .. } = found;
    let setting = format!(
        "With {} generals, {} {} and {} messages",
        rules.generals(),
        rules.traitors(),
        if rules.traitors() == 1 { "traitor" } else { "traitors" },
        name(rules)
    );
    let result = if *is_any {
        format!(
            "{setting}, treason can win. Of {games_in_words}, the loyal lieutenants acted differently in {split} \
             (condition IC1), and disobeyed a loyal commander in {disobeyed} (condition IC2)."
        )
    } else {
        format!(
            "{setting}, treason never won. In {games_in_words}, the loyal lieutenants acted alike (condition IC1), \
             and obeyed a loyal commander (condition IC2)."
        )
    };
    let promise = match (rules.algorithm(), rules.is_promised()) {
        (Algorithm::Oral, true) => {
            "Theorem 1 of Lamport, Shostak and Pease guarantees both conditions here."
        }
        (Algorithm::Oral, false) => {
            "Theorem 1 of Lamport, Shostak and Pease guarantees nothing here. With m rounds of relaying, it needs \
             more than 3m generals and at most m traitors."
        }
        (Algorithm::Signed, true) => {
            "Theorem 2 of Lamport, Shostak and Pease guarantees both conditions here."
        }
        (Algorithm::Signed, false) => {
            "Theorem 2 of Lamport, Shostak and Pease guarantees nothing here. With m rounds of relaying, it allows \
             at most m traitors."
        }
    };
    let mut cost = format!(
        "A game without traitors took {} messages, and the formula gives {}.",
        counted(rules),
        formula(rules)
    );
    match found.messages {
        Some((fewest, most)) if fewest == most => {
            cost += &format!(" Each of these games took {most}.")
        }
        Some((fewest, most)) => cost += &format!(" These games took {fewest} to {most}."),
        None => {}
    }
    let mut out = [result.as_str(), promise, &cost].map(paragraph).join("\n");
    if let Some((story, replay)) = &found.first {
        out += "\nThe first game that the traitors won:\n";
        out += &story_as_text(story);
        out += "\nTo replay it:\n";
        out += &command_as_text("  ", replay);
    }
    out
}
