//! Puts the outcome of long measurements into `docs/figures/NAME.md`. Of `bench/compare` (`target/compare.json`) there is one line for each load,
//! Synod's value next to that of the better etcd; the others have written their tables as they are, into `target/NAME.md`.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The directory of the pages, from the workspace's root.
const PAGES: &str = "docs/figures";

/// The measurements that write a table, by the names of their recipes and parts.
const TABLES: [&str; 3] = ["family", "stores", "checker"];

/// The runs of `bench/compare`, by the names of their files and parts.
const COMPARISONS: [&str; 2] = ["compare", "huge"];

/// Writes into the pages what was measured since; what was not stays as it is.
///
/// # Errors
/// When nothing was measured, or an outcome or a page cannot be read, or is not what it should be.
pub(crate) fn write(workspace: &Path) -> Result<()> {
    let outcome = |name: &str| fs::read_to_string(workspace.join("target").join(name)).ok();
    let mut found: Vec<(&str, String)> =
        TABLES.into_iter().filter_map(|name| Some((name, outcome(&format!("{name}.md"))?))).collect();
    for name in COMPARISONS {
        let Some(compared) = outcome(&format!("{name}.json")) else { continue };
        let compared = serde_json::from_str(&compared).with_context(|| format!("target/{name}.json"))?;
        found.push((name, format!("{}\n\n{}", conditions(&compared), tables(&compared)?)));
    }
    ensure!(!found.is_empty(), "nothing was measured: run `just compare ETCD` or another");
    for (name, table) in found {
        let page = workspace.join(format!("{PAGES}/{name}.md"));
        let text = fs::read_to_string(&page).with_context(|| format!("read {}", page.display()))?;
        fs::write(&page, with(&text, name, &table)?).with_context(|| format!("write {}", page.display()))?;
    }
    Ok(())
}

/// The page with a new part between the markers of this name.
fn with(page: &str, name: &str, part: &str) -> Result<String> {
    let (begin, end) =
        (format!("<!-- {name}: written by `cargo xtask figures` -->"), format!("<!-- end of {name} -->"));
    let (head, rest) =
        page.split_once(&begin).with_context(|| format!("{name}.md lacks the line {begin}"))?;
    let (_, tail) = rest.split_once(&end).with_context(|| format!("{name}.md lacks the line {end}"))?;
    Ok(format!("{head}{begin}\n\n{}\n\n{end}{tail}", part.trim()))
}

/// The versions, the machine and the rounds of a comparison.
fn conditions(outcome: &Value) -> String {
    let names = outcome["contenders"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let shown: Vec<&str> =
        names.filter(|name| name.starts_with("synod") || name.starts_with("etcd")).collect();
    let machine = outcome["machine"].as_str().unwrap_or("an unknown machine");
    format!(
        "{}; {machine}. Rounds: {}, with loads of {} s.",
        shown.join(", "),
        outcome["rounds"],
        outcome["seconds"]
    )
}

/// One table for each set of figures that several loads share.
fn tables(outcome: &Value) -> Result<String> {
    let rows = outcome["rows"].as_array().context("the outcome has no rows")?;
    ensure!(!rows.is_empty(), "the outcome has no rows");
    let mut loads: Vec<(&str, Vec<&Value>)> = Vec::new();
    for row in rows {
        let name = row["row"].as_str().context("a row has no name")?;
        match loads.iter_mut().find(|(load, _)| *load == name) {
            Some((_, figures)) => figures.push(row),
            None => loads.push((name, vec![row])),
        }
    }
    let title = |row: &&Value| {
        let figure = row["label"].as_str().or(row["figure"].as_str()).unwrap_or_default();
        let unit = row["unit"].as_str().unwrap_or_default();
        format!("{figure}, {unit}").replace(", /s", " a second")
    };
    let mut sets: Vec<(Vec<String>, String)> = Vec::new();
    for (load, figures) in loads {
        let titles: Vec<String> = figures.iter().map(title).collect();
        let place = sets.iter().position(|(known, _)| *known == titles).unwrap_or(sets.len());
        if place == sets.len() {
            let head = titles
                .iter()
                .fold("| load | ratio |".to_owned(), |head, title| head + &format!(" {title} | etcd |"));
            sets.push((titles, format!("{head}\n|---|---:|{}\n", "---:|---:|".repeat(figures.len()))));
        }
        let mut line =
            format!("| {} | {} |", load.trim_start_matches("scale: "), written(figures[0]["ratio"].as_f64()));
        for (place, figure) in figures.into_iter().enumerate() {
            let (ours, etcd) = pair(figure);
            // The first figure is the rate or the size: its spread tells how quiet the machine was.
            let spread = |rounds| if place == 0 { spread(rounds) } else { String::new() };
            let (ours, etcd) = (written(middle(ours)) + &spread(ours), written(middle(etcd)) + &spread(etcd));
            let _ = write!(line, " {ours} | {etcd} |");
        }
        sets[place].1.push_str(&(line + "\n"));
    }
    let failures = outcome["failures"].as_array().map(Vec::as_slice).unwrap_or_default();
    // Other builds have no column, and their names are paths.
    let shown = failures.iter().filter_map(Value::as_str).filter(|failure| !failure.contains(": other: "));
    let failures: String = shown.map(|failure| format!("- {failure}\n")).collect();
    let failures = if failures.is_empty() { failures } else { format!("Failed:\n\n{failures}\n") };
    Ok(sets.into_iter().map(|(_, table)| table + "\n").collect::<String>() + &failures)
}

/// Synod's rounds, and those of the better etcd, which the ratio tells.
fn pair(figure: &Value) -> (&Value, &Value) {
    let of = |name: &'static str| {
        let values = figure["values"].as_object().into_iter().flatten();
        values.filter(move |(contender, _)| contender.starts_with(name)).map(|(_, rounds)| rounds)
    };
    let ours = of("synod").next().unwrap_or(&Value::Null);
    let better = figure["ratio"].as_f64().zip(middle(ours)).map(|(ratio, ours)| ours / ratio);
    let apart = |rounds: &&Value| {
        better.zip(middle(rounds)).map_or(f64::INFINITY, |(better, value)| (value - better).abs())
    };
    // Where there is no ratio, that is the newest.
    (ours, of("etcd").rev().min_by(|a, b| apart(a).total_cmp(&apart(b))).unwrap_or(&Value::Null))
}

/// Half the distance from the lowest round to the highest, as a share of the middle one.
fn spread(rounds: &Value) -> String {
    let values = || rounds.as_array().into_iter().flatten().filter_map(Value::as_f64);
    let (low, high) = (values().fold(f64::INFINITY, f64::min), values().fold(f64::NEG_INFINITY, f64::max));
    match middle(rounds) {
        Some(middle) if values().count() > 1 => format!(" ±{:.0}%", (high - low) / 2.0 / middle * 100.0),
        _ => String::new(),
    }
}

fn middle(rounds: &Value) -> Option<f64> {
    let mut rounds: Vec<f64> = rounds.as_array()?.iter().filter_map(Value::as_f64).collect();
    rounds.sort_by(f64::total_cmp);
    let (low, high) = (rounds.get(rounds.len().checked_sub(1)? / 2)?, rounds.get(rounds.len() / 2)?);
    Some(f64::midpoint(*low, *high))
}

/// Three figures that count; nothing where there is no value.
fn written(value: Option<f64>) -> String {
    let Some(value) = value else { return "–".to_owned() };
    if value < 1.0 {
        return format!("{value:.2}");
    }
    let places = 2 - value.abs().log10().floor() as i32;
    if places > 0 {
        return format!("{value:.*}", places as usize);
    }
    let step = 10_f64.powi(-places);
    crate::value::count(((value / step).round() * step) as i128)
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
        assert_eq!(conditions(&outcome), "synod 0.1.0, etcd 3.5.1; 2 cores. Rounds: 2, with loads of 0.5 s.");
        assert_eq!(
            tables(&outcome).unwrap(),
            "| load | ratio | rate a second | etcd | cpu, us | etcd |\n|---|---:|---:|---:|---:|---:|\n\
             | put | 7.00 | 116,000 ±5% | 3.00 ±33% | 10.7 | 3.00 |\n| get | – | 0.20 | 3.00 ±33% | – | 3.00 |\n\n\
             | load | ratio | resident, MiB | etcd |\n|---|---:|---:|---:|\n| keys | 0.50 | 353 | 3.00 ±33% |\n\n\
             Failed:\n\n- round 1: no\n\n"
        );
        assert!(tables(&serde_json::json!({})).is_err());
        let page = "a\n<!-- x: written by `cargo xtask figures` -->\nold\n<!-- end of x -->\nb\n";
        let renewed = "a\n<!-- x: written by `cargo xtask figures` -->\n\nnew\n\n<!-- end of x -->\nb\n";
        assert_eq!(with(page, "x", "new\n").unwrap(), renewed);
        assert!(with(page, "y", "new").is_err());
    }
}
