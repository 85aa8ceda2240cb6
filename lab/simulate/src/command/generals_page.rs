//! The page of `synod simulate generals`: the theorems of "The Byzantine Generals Problem", each
//! checked by a campaign of games.

use std::fmt::Write as _;

use serde_json::json;
use synod_chart::markdown;
use synod_chart::text::{COLUMNS, hanging, paragraph};

use super::generals_games::{Found, Which, as_json, command_as_text, counted, play, story_as_text};
use crate::generals::{Algorithm, Rules, impossible};

/// Seeds for a row with random games.
pub(super) const SEEDS: u64 = 10_000;

/// A row: generals, traitors, rounds, and which games are run.
type Row = (usize, usize, usize, Games);

#[derive(Clone, Copy)]
enum Games {
    All,
    Drawn,
}

use Games::{All, Drawn};

/// A section of the page: heading, explanation, algorithm, rows.
struct Part {
    heading: &'static str,
    story: &'static str,
    algorithm: Algorithm,
    rows: &'static [Row],
}

const PARTS: [Part; 5] = [
    Part {
        heading: "Oral messages: 3m + 1 generals tolerate m traitors",
        story: "This is the paper's theorem 1.",
        algorithm: Algorithm::Oral,
        rows: &[
            (4, 1, 1, All),
            (5, 1, 1, All),
            (7, 2, 2, Drawn),
            (7, 2, 2, All),
            (10, 3, 3, Drawn),
            (10, 3, 3, All),
        ],
    },
    Part {
        heading: "Oral messages: 3m generals are too few",
        story: "No algorithm lets three generals tolerate one traitor (see below). An algorithm for 3m \
                generals would give one for three, because each of the three could play the parts of m \
                generals.",
        algorithm: Algorithm::Oral,
        rows: &[(3, 1, 1, All), (6, 2, 2, Drawn), (6, 2, 2, All), (9, 3, 3, Drawn), (9, 3, 3, All)],
    },
    Part {
        heading: "Oral messages: too few rounds, and too many",
        story: "With fewer rounds than traitors, a traitorous commander can split the lieutenants (IC1). \
                More rounds need more generals: by the paper's lemma 1, OM(m) needs more than 2k + m \
                generals for k traitors. The last row has only 4 generals for k = 1 and m = 2, so a loyal \
                commander can be disobeyed (IC2).",
        algorithm: Algorithm::Oral,
        rows: &[(4, 1, 0, All), (7, 2, 1, All), (10, 3, 2, Drawn), (10, 3, 2, All), (4, 1, 2, All)],
    },
    Part {
        heading: "Signed messages: any number of generals tolerates m traitors",
        story: "This is the paper's theorem 2. It matters from m + 2 generals on, because at least two of \
                them are then loyal and could disagree.",
        algorithm: Algorithm::Signed,
        rows: &[
            (3, 1, 1, All),
            (4, 2, 2, All),
            (5, 3, 3, All),
            (6, 4, 4, All),
            (5, 3, 3, Drawn),
            (10, 3, 3, Drawn),
            (10, 8, 8, Drawn),
        ],
    },
    Part {
        heading: "Signed messages: too few rounds",
        story: "The traitors hold a signed order back until the last round, and then show it to one \
                lieutenant, who can no longer pass it on. A loyal commander is still obeyed, because he \
                signs only one order.",
        algorithm: Algorithm::Signed,
        rows: &[(3, 1, 0, All), (4, 2, 1, All), (5, 3, 2, All), (10, 3, 2, Drawn)],
    },
];

/// The result of all games.
pub(super) struct Theorems {
    seed: u64,
    seeds: u64,
    parts: Vec<(&'static Part, Vec<Found>)>,
    /// Of the pairs of rules for three generals: how many there are, and how many hold.
    pairs: (usize, usize),
}

impl Theorems {
    /// Plays all games; rows with random ones take `seeds` seeds from `seed` on.
    pub(super) fn play(seed: u64, seeds: u64) -> anyhow::Result<Theorems> {
        let mut parts = Vec::new();
        for part in &PARTS {
            let mut rows = Vec::new();
            for (generals, traitors, rounds, games) in part.rows {
                let rules = Rules::new(*generals, *traitors, *rounds, part.algorithm)?;
                let which = match games {
                    All => Which::All,
                    Drawn => Which::Seeds { first: seed, count: seeds },
                };
                rows.push(play(&rules, which)?);
            }
            parts.push((part, rows));
        }
        Ok(Theorems { seed, seeds, parts, pairs: impossible::pairs() })
    }

    fn rows(&self) -> impl Iterator<Item = &Found> {
        self.parts.iter().flat_map(|(_, rows)| rows)
    }

    /// Whether no result contradicts the paper.
    pub(super) fn hold(&self) -> bool {
        let is_right =
            |row: &Found| row.is_as_proven() && counted(&row.rules) == row.rules.messages();
        self.pairs.1 == 0 && self.rows().all(is_right)
    }

    pub(super) fn as_json(&self) -> String {
        let rows: Vec<_> = self.rows().map(as_json).collect();
        let (pairs, holding) = self.pairs;
        let three = json!({ "pairs_of_rules": pairs, "holding": holding });
        format!("{:#}\n", json!({ "rows": rows, "three_generals": three }))
    }

    /// The results as Markdown, which also fits a terminal.
    pub(super) fn as_page(&self) -> String {
        let mut page =
            format!("# The Byzantine generals\n\n{}\n{}", self.summary(), self.introduction());
        for (part, rows) in &self.parts {
            page += &format!("\n## {}\n\n{}\n{}", part.heading, paragraph(part.story), table(rows));
        }

        let (all, holding) = self.pairs;
        page += "\n## Why three generals are too few\n\n";
        page += &paragraph(&format!(
            "A lieutenant hears *attack* from the commander, but the other lieutenant reports that the \
             commander said *retreat*. He cannot tell which of the two lies (the paper's figures 1 and 2). \
             The commander may be loyal, so he must attack. But if the commander is the traitor, the other \
             lieutenant retreats for the same reason. A better algorithm than OM(1) would not help: of the \
             {all} pairs of rules that two lieutenants could follow, {holding} work in every game."
        ));

        page += "\n## Two games that the traitors win\n";
        let shown = [(3, 1, 1, Algorithm::Oral), (4, 2, 1, Algorithm::Signed)];
        for found in self.rows() {
            let rules = &found.rules;
            if shown.contains(&(
                rules.generals(),
                rules.traitors(),
                rules.rounds(),
                rules.algorithm(),
            )) && let Some((story, replay)) = &found.first
            {
                page += &format!(
                    "\n```console\n{}{}```\n",
                    command_as_text("$ ", replay),
                    story_as_text(story)
                );
            }
        }
        page += "\n";
        page += &paragraph(
            "Signed orders are written as in the paper: `attack:0:2` is an order that the commander (0) and \
             then lieutenant 2 have signed.",
        );

        page += "\n## Limits\n\n";
        page += &paragraph(&format!(
            "There are only two orders, and every general can reach every other; the paper's section 5 \
             covers missing links. For a reliable system built on these ideas (section 6), see \
             [PBFT](../../reference/protocols/pbft.md). Random games are no proof: {} games are a tiny part \
             of all games of ten generals. That is why the rows marked *together* compute all of them.",
            self.seeds
        ));
        page
    }

    fn summary(&self) -> String {
        if !self.hold() {
            return paragraph("**Some results below contradict the paper.**");
        }
        let promised = self.rows().filter(|row| row.rules.is_promised()).count();
        paragraph(&format!(
            "The paper's theorems held. The traitors never won in the {promised} settings that the theorems \
             cover, and they won some games in each of the other {} settings.",
            self.rows().count() - promised
        ))
    }

    fn introduction(&self) -> String {
        let mut out = paragraph(
            "A commander orders his lieutenants to attack or to retreat. Some generals are traitors, who \
             may tell each receiver something else; the commander may be one of them. The loyal generals \
             need two conditions:",
        );
        out += "\n- **IC1**: all loyal lieutenants act alike.\n";
        out += "- **IC2**: if the commander is loyal, every loyal lieutenant obeys him.\n\n";
        out += &paragraph(&format!(
            "Lamport, Shostak and Pease give two algorithms in *The Byzantine Generals Problem* (TOPLAS, \
             1982): OM(m) for oral messages, and SM(m) for signed messages. An order is passed on m times. \
             This page is the output of `synod simulate generals` with seed {} (`just prove generals`), and \
             depends on nothing but that seed.",
            self.seed
        ));
        out += "\nHow to read the tables:\n\n";
        for item in [
            "**all N**: every choice of traitors, of the order and of the traitors' messages was played.",
            "**together**: there are too many games to play, so all of them were computed together, and the \
             broken games are given as a share. That share is tiny if only a traitorous commander can win, \
             because most games have a loyal commander.",
            "**seeds**: this many random games were played.",
            "**messages**: counted in a game without traitors. The **formula** for n generals is (n-1) + \
             (n-1)(n-2) + ... with m + 1 terms for OM(m). For SM(m) it is (n-1)², or n-1 if m is 0.",
        ] {
            out += &hanging("- ", item, COLUMNS);
        }
        out
    }
}

fn table(rows: &[Found]) -> String {
    let titles = [
        "generals",
        "traitors",
        "m",
        "games",
        "IC1 broken",
        "IC2 broken",
        "the paper",
        "messages",
        "formula",
    ];
    let mut out = markdown::header(&titles, &[]);
    for row in rows {
        let rules = &row.rules;
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "| {} | {} | {} | {} | {} | {} | {} | {} | {} |",
            rules.generals(),
            rules.traitors(),
            rules.rounds(),
            row.games,
            row.breaks.split,
            row.breaks.disobeyed,
            if rules.is_promised() { "holds" } else { "no promise" },
            counted(rules),
            rules.messages()
        );
    }
    out
}
