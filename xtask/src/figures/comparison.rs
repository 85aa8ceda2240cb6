//! Tables from the JSON of `synod bench compare`: a line for each load, with Synod's values next to those of the better etcd.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::numbers::{Samples, rounded};

/// The conditions of a comparison, its tables, and its failures.
pub(super) fn section(json: &str) -> Result<String> {
    let outcome: Value = serde_json::from_str(json)?;
    Ok(format!("{}\n\n{}{}", conditions(&outcome), tables(&outcome)?, failures(&outcome)))
}

fn strings(array: &Value) -> impl Iterator<Item = &str> {
    array.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The versions, the machine and the rounds.
fn conditions(outcome: &Value) -> String {
    let has_column = |name: &&str| name.starts_with("synod") || name.starts_with("etcd");
    let versions: Vec<&str> = strings(&outcome["contenders"]).filter(has_column).collect();
    let machine = outcome["machine"].as_str().unwrap_or("an unknown machine");
    format!(
        "{}; {machine}. Rounds: {}, with loads of {} s.",
        versions.join(", "),
        outcome["rounds"],
        outcome["seconds"]
    )
}

/// One table for each set of figures that several loads share.
fn tables(outcome: &Value) -> Result<String> {
    let rows = outcome["rows"].as_array().context("the outcome has no rows")?;
    ensure!(!rows.is_empty(), "the outcome has no rows");
    let mut loads = Vec::new();
    for row in rows {
        add_to_group(&mut loads, row["row"].as_str().context("a row has no name")?, row);
    }
    let mut tables = Vec::new();
    for (load, figures) in loads {
        add_to_group(&mut tables, head(&figures), line(load, &figures));
    }
    Ok(tables.into_iter().map(|(head, lines)| head + &lines.concat() + "\n").collect())
}

/// Groups keep the order in which their keys first appear.
fn add_to_group<K: PartialEq, V>(groups: &mut Vec<(K, Vec<V>)>, key: K, value: V) {
    match groups.iter_mut().find(|(known, _)| *known == key) {
        Some((_, values)) => values.push(value),
        None => groups.push((key, vec![value])),
    }
}

fn head(figures: &[&Value]) -> String {
    let mut head = "| load | ratio |".to_owned();
    for figure in figures {
        let name = figure["label"].as_str().or(figure["figure"].as_str()).unwrap_or_default();
        let unit = figure["unit"].as_str().unwrap_or_default();
        head += &format!(" {name}, {unit} | etcd |").replace(", /s", " a second");
    }
    format!("{head}\n|---|---:|{}\n", "---:|---:|".repeat(figures.len()))
}

fn line(load: &str, figures: &[&Value]) -> String {
    let ratio = rounded(figures[0]["ratio"].as_f64());
    let mut line = format!("| {} | {ratio} |", load.trim_start_matches("scale: "));
    for (place, figure) in figures.iter().enumerate() {
        for rounds in synod_and_etcd(figure) {
            // The first figure is the rate or the size: its spread shows how quiet the machine was.
            let cell = if place == 0 { rounds.with_spread() } else { rounded(rounds.median()) };
            line += &format!(" {cell} |");
        }
    }
    line + "\n"
}

/// Synod's rounds, and those of the etcd that the figure's ratio refers to. Without a ratio, that is the newest.
fn synod_and_etcd(figure: &Value) -> [Samples; 2] {
    let rounds_of = |server: &'static str| {
        let values = figure["values"].as_object().into_iter().flatten();
        values.filter(move |(name, _)| name.starts_with(server)).map(|(_, rounds)| Samples::of(rounds))
    };
    let synod = rounds_of("synod").next().unwrap_or_default();
    let distance = |etcd: &Samples| match (figure["ratio"].as_f64(), synod.median(), etcd.median()) {
        (Some(ratio), Some(synod), Some(etcd)) => (etcd - synod / ratio).abs(),
        _ => f64::INFINITY,
    };
    let etcd = rounds_of("etcd").rev().min_by(|a, b| distance(a).total_cmp(&distance(b)));
    [synod, etcd.unwrap_or_default()]
}

fn failures(outcome: &Value) -> String {
    // Other builds have no column, and their names are paths.
    let shown = strings(&outcome["failures"]).filter(|failure| !failure.contains(": other: "));
    let list: String = shown.map(|failure| format!("- {failure}\n")).collect();
    if list.is_empty() { list } else { format!("Failed:\n\n{list}\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_with_the_same_figures_share_a_table() {
        let row = |row: &str, figure: &str, unit: &str, ratio: Value, ours: &[f64]| {
            serde_json::json!({"row": row, "figure": figure, "unit": unit, "ratio": ratio,
                "values": {"etcd 3.4.0": [9e9], "etcd 3.5.1": [2.0, 4.0], "synod 0.1.0": ours}})
        };
        let outcome = serde_json::json!({
            "rows": [
                row("put", "rate", "/s", 7.0.into(), &[121_950.0, 109_783.0]),
                row("put", "cpu", "us", 0.1.into(), &[10.66]),
                row("scale: get", "rate", "/s", Value::Null, &[0.2]),
                row("scale: get", "cpu", "us", 2.0.into(), &[]),
                row("keys", "resident", "MiB", 0.5.into(), &[353.4]),
            ],
            "failures": ["round 1: no", "round 1: other: old/synod: no"],
            "contenders": ["synod 0.1.0", "other: old/synod", "etcd 3.5.1"], "machine": "2 cores", "rounds": 2, "seconds": 0.5,
        });
        assert_eq!(
            section(&outcome.to_string()).unwrap(),
            "synod 0.1.0, etcd 3.5.1; 2 cores. Rounds: 2, with loads of 0.5 s.\n\n\
             | load | ratio | rate a second | etcd | cpu, us | etcd |\n|---|---:|---:|---:|---:|---:|\n\
             | put | 7.00 | 116,000 ±5% | 3.00 ±33% | 10.7 | 3.00 |\n| get | - | 0.20 | 3.00 ±33% | - | 3.00 |\n\n\
             | load | ratio | resident, MiB | etcd |\n|---|---:|---:|---:|\n| keys | 0.50 | 353 | 3.00 ±33% |\n\n\
             Failed:\n\n- round 1: no\n\n"
        );
        assert!(section("{}").is_err());
    }
}
