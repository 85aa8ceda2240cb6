//! Writes the tables and charts of the figure pages, each between two markers.
//!
//! `docs/figures.md` is written from `docs/evidence/figures/NAME.json`, the data of `bench/measure`. A page `docs/evidence/figures/NAME.md` is written
//! only if its measurement has left a result in `target/`.

mod comparison;
mod headlines;
mod numbers;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use self::headlines::Data;

/// The measurements that leave a finished table in `target/NAME.md`.
const TABLES: [&str; 3] = ["family", "stores", "checker"];

/// The runs of `synod bench compare`, which leave `target/NAME.json`.
const COMPARISONS: [&str; 2] = ["compare", "huge"];

/// Files with their new text.
type Files = Vec<(PathBuf, String)>;

/// Writes the pages and their charts.
///
/// # Errors
/// When a page or its data is missing or malformed, or a file cannot be written.
pub(crate) fn write(workspace: &Path) -> Result<()> {
    let mut files = main_page(workspace)?;
    files.extend(measured_pages(workspace)?);
    for (path, text) in files {
        fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// `docs/figures.md` and its charts.
fn main_page(workspace: &Path) -> Result<Files> {
    let directory = workspace.join("docs/evidence/figures");
    let path = workspace.join("docs/figures.md");
    let mut page = read(&path)?;
    let mut files = Files::new();
    for section in headlines::sections(&Data::new(&directory))? {
        let mut text = section.table;
        if let Some(chart) = section.chart {
            let file = format!("{}.svg", section.name);
            text = format!("![{}](evidence/figures/{file})\n\n{text}", chart.title);
            files.push((directory.join(file), chart.svg));
        }
        page = replace_section(&page, section.name, &text).with_context(|| path.display().to_string())?;
    }
    files.push((path, page));
    Ok(files)
}

/// The pages whose measurement has a result in `target/`.
fn measured_pages(workspace: &Path) -> Result<Files> {
    let result = |file: String| fs::read_to_string(workspace.join("target").join(file)).ok();
    let mut sections = Vec::new();
    for name in TABLES {
        sections.extend(result(format!("{name}.md")).map(|table| (name, table)));
    }
    for name in COMPARISONS {
        let Some(json) = result(format!("{name}.json")) else { continue };
        sections.push((name, comparison::section(&json).with_context(|| format!("target/{name}.json"))?));
    }
    let mut files = Files::new();
    for (name, text) in sections {
        let path = workspace.join(format!("docs/evidence/figures/{name}.md"));
        let (begin, end) = markers(name);
        let empty = format!(
            "# Results: {name}\n\nSee [the method](../../reference/benchmarks.md).\n\n{begin}{end}\n"
        );
        let page = if path.exists() { read(&path)? } else { empty };
        let page = replace_section(&page, name, &text).with_context(|| path.display().to_string())?;
        files.push((path, page));
    }
    Ok(files)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

fn markers(name: &str) -> (String, String) {
    (format!("<!-- {name}: written by `cargo xtask figures` -->"), format!("<!-- end of {name} -->"))
}

/// The page with `text` between the markers of this name.
fn replace_section(page: &str, name: &str, text: &str) -> Result<String> {
    let (begin, end) = markers(name);
    let (head, rest) = page.split_once(&begin).with_context(|| format!("the line {begin} is missing"))?;
    let (_, tail) = rest.split_once(&end).with_context(|| format!("the line {end} is missing"))?;
    Ok(format!("{head}{begin}\n\n{}\n\n{end}{tail}", text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_between_the_markers_is_replaced() {
        let page = "a\n<!-- x: written by `cargo xtask figures` -->\nold\n<!-- end of x -->\nb\n";
        let renewed = "a\n<!-- x: written by `cargo xtask figures` -->\n\nnew\n\n<!-- end of x -->\nb\n";
        assert_eq!(replace_section(page, "x", "new\n").unwrap(), renewed);
        assert!(replace_section(page, "y", "new").is_err());
    }

    #[test]
    fn the_main_page_and_its_charts_match_their_data() {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let files = main_page(workspace).unwrap();
        assert_eq!(files.len(), 3, "the page and two charts");
        for (path, text) in files {
            assert!(read(&path).unwrap() == text, "{} is stale: run `cargo xtask figures`", path.display());
        }
    }
}
