//! The imports between the crate's modules run in one direction.

use std::path::{Path, PathBuf};

/// The top-level modules. Each may import only from those before it.
const ORDER: [&str; 37] = [
    "names",
    "interned",
    "model_kind",
    "workload",
    "etcd",
    "history",
    "sort",
    "vector_clock",
    "budget",
    "property",
    "verdict",
    "lookalikes",
    "builder",
    "describe",
    "reduce",
    "evidence",
    "guarantees",
    "model",
    "reads_from",
    "containers",
    "convergence",
    "eventual",
    "transactions",
    "linearizable",
    "bank",
    "registers",
    "causal",
    "sequential",
    "doubts",
    "watch",
    "explain",
    "check",
    "bracket",
    "json",
    "html",
    "custom",
    "formats",
];

fn sources(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => {
            entries.flat_map(|entry| sources(&entry.expect("an entry").path())).collect()
        }
        Err(_) => vec![path.to_owned()],
    }
}

/// The top-level modules that a source file names, outside its comments and tests.
fn imports(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: String = code.lines().filter_map(|line| line.split("//").next()).collect();
    let first_word = |path: &str| -> String {
        path.trim()
            .chars()
            .take_while(|letter| letter.is_alphanumeric() || *letter == '_')
            .collect()
    };
    let mut modules = Vec::new();
    for path in code.split("crate::").skip(1) {
        match path.strip_prefix('{').and_then(|list| list.split_once('}')) {
            Some((list, _)) => modules.extend(list.split(',').map(first_word)),
            None => modules.push(first_word(path)),
        }
    }
    modules
}

#[test]
fn no_import_runs_upward() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut upward = Vec::new();
    for file in sources(&root) {
        let name = file.strip_prefix(&root).expect("a source").to_string_lossy().into_owned();
        let module = name.split(['/', '.']).next().unwrap_or_default();
        if !name.ends_with(".rs")
            || name.ends_with("tests.rs")
            || ["lib", "tests"].contains(&module)
        {
            continue;
        }
        let rank = ORDER.iter().position(|known| *known == module).expect(module);
        for import in imports(&std::fs::read_to_string(&file).expect("text")) {
            if ORDER[rank + 1..].contains(&import.as_str()) {
                upward.push(format!("{name} imports {import}"));
            }
        }
    }
    assert!(upward.is_empty(), "{upward:#?}");
}
