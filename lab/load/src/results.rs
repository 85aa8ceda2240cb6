//! The figures of a comparison, as a table and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::{Value, json};
use synod_chart::markdown;

use crate::cluster::OTHER_BUILD;
use crate::pairs::{Pairs, median};
use crate::rows::label;

/// The direction in which a figure is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Better {
    /// Throughput.
    More,
    /// Latency, CPU, memory.
    Less,
}

/// A measured figure of an experiment.
pub(crate) struct Figure {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) better: Better,
    pub(crate) value: f64,
}

/// All results, by row, figure, server and turn.
#[derive(Default)]
pub struct Results {
    rows: Vec<(String, Vec<Measured>)>,
    contenders: Vec<String>,
    failures: Vec<String>,
}

struct Measured {
    figure: &'static str,
    unit: &'static str,
    better: Better,
    /// By server, then by turn; a turn that failed has none.
    values: Vec<BTreeMap<usize, f64>>,
}

impl Results {
    /// Without values yet.
    pub(crate) fn new(contenders: Vec<String>) -> Results {
        Results { contenders, ..Results::default() }
    }

    /// An experiment that gave no figures.
    pub(crate) fn failed(&mut self, failure: String) {
        self.failures.push(failure);
    }

    /// A server's figures in a turn; turns are counted through all rounds.
    pub(crate) fn note(&mut self, row: &str, contender: usize, turn: usize, figures: Vec<Figure>) {
        let known = self.rows.iter().position(|(name, _)| name == row).unwrap_or_else(|| {
            self.rows.push((row.to_owned(), Vec::new()));
            self.rows.len() - 1
        });
        for Figure { name, unit, better, value } in figures {
            let measured = &mut self.rows[known].1;
            let is_same = |known: &Measured| known.figure == name && known.unit == unit;
            let at = measured.iter().position(is_same).unwrap_or_else(|| {
                let values = vec![BTreeMap::new(); self.contenders.len()];
                measured.push(Measured { figure: name, unit, better, values });
                measured.len() - 1
            });
            measured[at].values[contender].insert(turn, value);
        }
    }

    /// Whether this server is another build of Synod.
    fn is_build(&self, at: usize) -> bool {
        self.contenders[at].starts_with(OTHER_BUILD)
    }

    /// The other builds of Synod among the servers.
    fn builds(&self) -> impl Iterator<Item = usize> {
        (1..self.contenders.len()).filter(|at| self.is_build(*at))
    }

    /// The ratio to the best etcd; without an etcd, to the best other build.
    fn ratio(&self, figure: &Measured) -> f64 {
        figure.ratio(|at| !self.has_etcd() || !self.is_build(at))
    }

    /// Whether an etcd is among the servers.
    pub(crate) fn has_etcd(&self) -> bool {
        (1..self.contenders.len()).any(|at| !self.is_build(at))
    }

    /// A Markdown table of medians with their range, and the ratio of Synod to the best etcd.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut titles = vec!["row", "figure"];
        titles.extend(self.contenders.iter().map(String::as_str));
        titles.push("ratio");
        let mut out = markdown::header(&titles, &[]);
        for (row, measured) in &self.rows {
            for figure in measured {
                let title = format!("{} ({})", label(figure.figure), figure.unit);
                let mut cells = vec![row.clone(), title];
                cells.extend((0..self.contenders.len()).map(|at| median_and_range(&figure.of(at))));
                // The ratio is not finite if there is no value to compare with.
                let ratio = self.ratio(figure);
                cells.push(if ratio.is_finite() {
                    format!("{ratio:.3}")
                } else {
                    "–".to_owned()
                });
                out += &markdown::row(&cells);
            }
        }
        out.extend(self.builds().map(|at| self.paired_markdown(at)));
        for failure in &self.failures {
            let _ = writeln!(out, "\nFailed: {failure}");
        }
        out
    }

    /// A Markdown table of Synod's figures divided by those of another build, turn by turn.
    fn paired_markdown(&self, build: usize) -> String {
        let ratio = format!("ratio to {}", self.contenders[build]);
        let mut out = String::from("\n");
        out += &markdown::header(&["row", "figure", &ratio, "95 % interval", "pairs"], &[]);
        for (row, measured) in &self.rows {
            for (figure, pairs) in
                measured.iter().filter_map(|figure| Some((figure, figure.pairs(build)?)))
            {
                let _ =
                    writeln!(out, "| {row} | {} | {} |", label(figure.figure), pairs.markdown());
            }
        }
        out
    }

    /// Every value of every turn.
    #[must_use]
    pub fn json(&self) -> Value {
        let rows: Vec<Value> = self
            .rows
            .iter()
            .flat_map(|(row, measured)| {
                measured.iter().map(move |figure| {
                    let by: serde_json::Map<String, Value> = self
                        .contenders
                        .iter()
                        .enumerate()
                        .map(|(at, name)| (name.clone(), json!(figure.of(at))))
                        .collect();
                    let paired: serde_json::Map<String, Value> = self
                        .builds()
                        .filter_map(|at| Some((self.contenders[at].clone(), figure.pairs(at)?.json())))
                        .collect();
                    json!({
                        "row": row, "figure": figure.figure, "unit": figure.unit, "values": by, "ratio": self.ratio(figure),
                        "ratio_to_other_builds": figure.ratio(|at| self.is_build(at)),
                        "paired": paired, "label": label(figure.figure),
                    })
                })
            })
            .collect();
        json!({ "contenders": self.contenders, "rows": rows, "failures": self.failures })
    }
}

impl Measured {
    /// A server's values, in the order of the turns.
    fn of(&self, at: usize) -> Vec<f64> {
        self.values[at].values().copied().collect()
    }

    /// Synod's values beside another server's, in the turns that both have completed.
    fn pairs(&self, at: usize) -> Option<Pairs> {
        Pairs::new(
            self.values[0]
                .iter()
                .filter_map(|(turn, ours)| Some((*ours, *self.values[at].get(turn)?))),
        )
    }

    /// Synod's median divided by the best of the other servers that count. Those that failed have
    /// NaN, which `min` and `max` pass over.
    fn ratio(&self, counts: impl Fn(usize) -> bool) -> f64 {
        let others = (1..self.values.len()).filter(|at| counts(*at)).map(|at| median(&self.of(at)));
        let best = match self.better {
            Better::More => others.fold(f64::NAN, f64::max),
            Better::Less => others.fold(f64::NAN, f64::min),
        };
        median(&self.of(0)) / best
    }
}

/// Formats the values of one server as a cell of the table.
fn median_and_range(values: &[f64]) -> String {
    if values.is_empty() {
        return "failed".to_owned();
    }
    let low = values.iter().copied().fold(f64::MAX, f64::min);
    let high = values.iter().copied().fold(f64::MIN, f64::max);
    let median = median(values);
    let digits = usize::from(median < 100.0);
    format!("{median:.digits$} ({low:.digits$} to {high:.digits$})")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An earlier build in the same run has a ratio of its own, and does not take etcd's place.
    #[test]
    fn other_builds_have_their_own_ratio() {
        let ratios = |servers: &[(&str, f64)]| {
            let mut results =
                Results::new(servers.iter().map(|(name, _)| (*name).to_owned()).collect());
            for (at, &(_, value)) in servers.iter().enumerate() {
                results.note(
                    "put",
                    at,
                    0,
                    vec![Figure { name: "rate", unit: "/s", better: Better::More, value }],
                );
            }
            ["ratio", "ratio_to_other_builds"].map(|name| results.json()["rows"][0][name].as_f64())
        };
        let (ours, before, etcd) = (("synod", 120.0), ("other: before", 80.0), ("etcd 3.7.4", 8.0));
        assert_eq!(ratios(&[ours, before, etcd]), [Some(15.0), Some(1.5)]);
        assert_eq!(ratios(&[ours, before]), [Some(1.5), Some(1.5)]);
        assert_eq!(ratios(&[ours, etcd]), [Some(15.0), None]);
    }

    /// A turn in which one build failed does not shift the later pairs.
    #[test]
    fn pairs_are_of_one_turn() {
        let mut results = Results::new(vec!["synod".into(), "other: before".into()]);
        for (at, turn, value) in
            [(0, 0, 900.0), (0, 1, 20.0), (1, 1, 10.0), (0, 2, 80.0), (1, 2, 40.0)]
        {
            results.note(
                "put",
                at,
                turn,
                vec![Figure { name: "rate", unit: "/s", better: Better::More, value }],
            );
        }
        assert!(
            results.markdown().ends_with("| put | rate | 2.000 | – | 2 |\n"),
            "{}",
            results.markdown()
        );

        let paired = json!({ "other: before": { "median": 2.0, "interval": null, "pairs": 2 } });
        assert_eq!(results.json()["rows"][0]["paired"], paired);
    }

    /// Ratios use the best etcd in either direction; a server without values has failed.
    #[test]
    fn ratios_and_failures() {
        let mut results = Results {
            contenders: vec!["ours".into(), "old".into(), "new".into()],
            ..Results::default()
        };
        let figure = |name, better, value| Figure { name, unit: "/s", better, value };
        for (at, turn, rate, cpu) in [
            (0, 0, 60.0, 2.0),
            (0, 1, 62.0, 2.0),
            (0, 2, 90.0, 2.0),
            (1, 0, 8.0, 10.0),
            (2, 0, 10.0, 40.0),
        ] {
            let figures =
                vec![figure("rate", Better::More, rate), figure("cpu", Better::Less, cpu)];
            results.note("put", at, turn, figures);
        }
        results.note("lost", 0, 0, vec![figure("errors", Better::Less, 0.0)]);
        results.note("lost", 1, 0, vec![figure("errors", Better::Less, 0.0)]);
        results.note("theirs", 2, 0, vec![figure("puts", Better::More, 1.0)]);
        results.note("theirs", 2, 1, vec![figure("puts", Better::More, 2.0)]);
        results.note("tls: get", 0, 0, vec![figure("rate", Better::More, 12.0)]);
        results.note("tls: get", 1, 0, vec![figure("rate", Better::More, 2.0)]);
        results.note("other", 0, 0, vec![figure("puts", Better::More, 1.0)]);
        results.note("other", 1, 0, vec![figure("puts", Better::More, 2.0)]);
        let table = results.markdown();
        assert!(
            table.contains(
                "| put | rate (/s) | 62.0 (60.0 to 90.0) | 8.0 (8.0 to 8.0) | 10.0 (10.0 to 10.0) | 6.200 |\n"
            ),
            "{table}"
        );
        assert!(table.contains(" 0.200 |\n"), "{table}");
        assert!(table.contains("| failed | 0.500 |\n"), "{table}");
        assert!(
            table.contains(
                "| lost | errors (/s) | 0.0 (0.0 to 0.0) | 0.0 (0.0 to 0.0) | failed | – |\n"
            ),
            "{table}"
        );
        assert!(
            table.contains("| theirs | puts (/s) | failed | failed | 1.5 (1.0 to 2.0) | – |\n"),
            "{table}"
        );
        assert!(table.contains("| 6.000 |\n"), "{table}");
    }
}
