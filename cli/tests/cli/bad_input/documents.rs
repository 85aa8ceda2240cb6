//! `docs/reference/errors.md` explains every error message for clients, and every reason for a
//! member not to start.

use std::fs;
use std::path::{Path, PathBuf};

/// The sources of the errors with which a member ends.
const ENDS: [&str; 2] = ["wal/src/error.rs", "member/src/error.rs"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn document() -> String {
    fs::read_to_string(root().join("docs/reference/errors.md")).expect("docs/reference/errors.md")
}

/// The one source file whose path ends like this, in any crate.
fn source(ending: &str) -> String {
    let mut folders = vec![root().join("consensus"), root().join("store")];
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder").flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.ends_with(ending) {
                found.push(path);
            }
        }
    }
    assert_eq!(found.len(), 1, "{ending}: {found:?}");
    fs::read_to_string(&found[0]).expect("a source")
}

/// The string literals of a source file.
fn literals(source: &str) -> Vec<String> {
    let code = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect::<Vec<_>>()
        .join("\n");
    code.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Every message of `status.rs` is explained.
#[test]
fn every_sentence_for_clients_is_explained() {
    let document = document();
    let sentences = literals(&source("front/src/status.rs"));
    let sentences: Vec<_> =
        sentences.iter().filter(|it| it.contains(' ') && !it.contains('{')).collect();
    assert!(sentences.len() > 30, "{sentences:?}");
    let missing: Vec<_> =
        sentences.into_iter().filter(|it| !document.contains(it.as_str())).collect();
    assert!(missing.is_empty(), "docs/reference/errors.md lacks {missing:#?}");
}

/// Every error of the log, the folder and the member is explained. The search uses the first
/// constant words of a message.
#[test]
fn every_reason_not_to_start_is_explained() {
    let document = document();
    let mut seen = 0;
    for ending in ENDS {
        for error in source(ending).split("#[error(").skip(1) {
            let sentence = literals(error).remove(0);
            // The text between placeholders.
            let constant = sentence
                .split('{')
                .map(|piece| piece.split_once('}').map_or(piece, |(_, rest)| rest));
            let mut parts = constant.flat_map(|piece| piece.split([':', ';'])).map(str::trim);
            let Some(phrase) = parts.find(|part| part.contains(' ')) else { continue };
            seen += 1;
            assert!(
                document.contains(phrase),
                "docs/reference/errors.md lacks '{phrase}' of {ending}"
            );
        }
    }
    assert!(seen > 15, "only {seen} errors were found");
}
