//! Writes the tables of `docs/reference/limits.md` from the sources: every constant `..._MAX` or
//! `..._MIN`, and every such field that a `Default` fills in, with its value for people and its doc
//! comment.
//!
//! A limit is listed unless `tools/xtask/internal-limits.txt` names it. That file has no patterns, so a
//! new limit fails this module's test until it is either on the page or in the file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use syn::Expr;

use crate::source::{Raw, Reader};
use crate::value::{Value, evaluate};

/// The page, from the workspace's root.
pub(crate) const PAGE: &str = "docs/reference/limits.md";

/// The list of bounds that no user meets, from the workspace's root.
const INTERNAL: &str = "tools/xtask/internal-limits.txt";

const BEGIN: &str = "<!-- generated: limits -->";
const END: &str = "<!-- end of limits -->";

/// The directories with crates.
const GROUPS: [&str; 3] = ["consensus", "store", "lab"];

/// Tools, and their files with limits that a user of a command meets. Of other crates in `lab/` no
/// file is read, and of all remaining crates every file.
const TOOLS: &[(&str, &[&str])] = &[
    ("consensus/sim", &[]),
    ("lab/check", &["src/formats"]),
    ("lab/harness", &["src"]),
    ("lab/load", &["src/plan.rs", "src/watch.rs"]),
    ("lab/simulate", &["src/generals/rules.rs"]),
    ("lab/test-client", &["src"]),
    ("store/api", &[]),
];

/// Of the protocols the options matter alone: what else is bounded there, only their messages meet.
const OPTIONS_ALONE: &str = "consensus/protocols/";

/// The tables, in the page's order, each with parts of the paths or names of its limits. A limit
/// goes into the last table that matches, or else into the first.
const TABLES: &[(&str, &[&str])] = &[
    ("Requests", &[]),
    ("Connections and streams", &["http", "websocket", "ConnectionLimits", "descriptors", "DRAIN"]),
    ("TLS and authentication", &["tls", "auth", "caller.rs"]),
    ("Watches", &["watch", "pacing"]),
    (
        "Members and peers",
        &[
            "consensus/core/",
            "consensus/node/",
            "net/src/connect/",
            "transport",
            "discovery",
            "cluster",
            "joining",
            "transfer",
            "replace/",
            "corruption",
            "ELECTION",
        ],
    ),
    ("Leases", &["LEASE", "lease", "lessor"]),
    (
        "Log, snapshots and files",
        &["wal/", "values/", "file.rs", "compaction", "housekeeping", "prefetch", "DISK_QUEUE"],
    ),
    (
        "Metrics, traces and usage reports",
        &["metrics", "metadata", "spans/", "usage", "call/clients", "call/record", "TRACES"],
    ),
    ("Replication protocols", &["protocols/", "src/protocol/", "member/src/chain"]),
    ("The PBFT proxy", &["proxy", "once.rs"]),
    ("The witness", &["witness"]),
    ("Continuous backup", &["store/backup/", "backup.rs"]),
    ("Files of etcd", &["etcd-files/"]),
    (
        "The library",
        &[
            "synod/src/config",
            "synod/src/encoding/",
            "synod/src/error",
            "synod/src/node/",
            "synod/src/peer_port",
            "synod/src/running/",
            "synod/src/sim/",
            "synod/src/start",
            "synod/src/state/",
        ],
    ),
    (
        "Stopping and logging",
        &["JOIN", "member/src/stop", "src/signals", "server/src/log", "notify"],
    ),
    ("Checker", &["check/"]),
    ("The demo", &["server/src/demo"]),
    ("`synod test`", &["harness/"]),
    ("`synod test-client`", &["test-client/"]),
    ("Load generator", &["load/"]),
    ("Other commands", &["ctl/", "store/client/", "simulate/"]),
];

/// An explanation ends behind the sentence with which it reaches this length.
const EXPLANATION_CHARACTERS: usize = 160;

/// One limit, as the page shows it.
struct Limit {
    /// The constant, or the field behind its type.
    name: String,
    value: String,
    explanation: String,
    /// The file, from the workspace's root.
    file: String,
}

/// Writes the tables of the page anew.
///
/// # Errors
/// When a source or the page cannot be read, does not parse, or the page lacks its markers.
pub(crate) fn write(workspace: &Path) -> Result<()> {
    let page = workspace.join(PAGE);
    let before = fs::read_to_string(&page).with_context(|| format!("read {}", page.display()))?;
    fs::write(&page, renewed(workspace, &before)?)
        .with_context(|| format!("write {}", page.display()))
}

/// The page with what the sources say between its markers.
fn renewed(workspace: &Path, page: &str) -> Result<String> {
    let (head, rest) =
        page.split_once(BEGIN).with_context(|| format!("{PAGE} lacks the line {BEGIN}"))?;
    let (_, tail) = rest.split_once(END).with_context(|| format!("{PAGE} lacks the line {END}"))?;
    let internal =
        fs::read_to_string(workspace.join(INTERNAL)).with_context(|| format!("read {INTERNAL}"))?;
    let listed = without_internal(limits(workspace)?, &internal)?;
    Ok(format!("{head}{BEGIN}\n\n{}{END}{tail}", tables(&listed)))
}

/// Removes the limits that `internal` names. A name without a limit is an error, because it would
/// hide a later limit of that name.
fn without_internal(mut limits: Vec<Limit>, internal: &str) -> Result<Vec<Limit>> {
    for line in internal.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let Some(file) = words.next() else { continue };
        for name in words {
            let index = limits
                .iter()
                .position(|limit| limit.file == file && limit.name == name)
                .with_context(|| format!("{file} has no limit {name}: update {INTERNAL}"))?;
            limits.remove(index);
        }
    }
    Ok(limits)
}

fn tables(limits: &[Limit]) -> String {
    let mut sorted: BTreeMap<usize, Vec<&Limit>> = BTreeMap::new();
    for limit in limits {
        let place = format!("{}::{}", limit.file, limit.name);
        let fits = |(_, words): &(&str, &[&str])| words.iter().any(|word| place.contains(word));
        sorted.entry(TABLES.iter().rposition(fits).unwrap_or(0)).or_default().push(limit);
    }
    let mut text = String::new();
    for (table, limits) in sorted {
        let _ = write!(text, "## {}\n\n| value | what it bounds |\n|---:|---|\n", TABLES[table].0);
        for Limit { name, value, explanation, file } in limits {
            let _ = write!(text, "| [{value}](../../{file}) | {explanation}");
            // Users set a protocol's options by name, but never see the name of a constant.
            if file.starts_with(OPTIONS_ALONE) {
                let _ = write!(text, " (`{name}`)");
            }
            text.push_str(" |\n");
        }
        text.push('\n');
    }
    text
}

/// Every limit, in the order of the files.
fn limits(workspace: &Path) -> Result<Vec<Limit>> {
    let mut files = Vec::new();
    let groups = GROUPS.iter().map(|group| workspace.join(group)).filter(|group| group.is_dir());
    let crates = groups.map(|group| entries(&group)).collect::<Result<Vec<_>>>()?.concat();
    for directory in crates.iter().filter(|directory| directory.join("src").is_dir()) {
        let name = directory.strip_prefix(workspace)?;
        let places = match TOOLS.iter().find(|(tool, _)| name == Path::new(tool)) {
            Some((_, places)) => *places,
            None if name.starts_with("lab") => &[],
            None => &["src"],
        };
        for place in places {
            sources(&directory.join(place), &mut files)?;
        }
    }
    let mut found = Vec::new();
    for path in files {
        let source =
            fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let file = path.strip_prefix(workspace)?.to_string_lossy().replace('\\', "/");
        found
            .push(Reader::read(file, source).with_context(|| format!("parse {}", path.display()))?);
    }
    ensure!(found.iter().any(|reader| !reader.found.is_empty()), "no limit was found");
    let constants: Vec<(&str, &BTreeMap<String, Expr>)> =
        found.iter().map(|reader| (reader.file.as_str(), &reader.constants)).collect();
    let shown = |reader: &Reader, raw: &Raw| {
        let meant = raw.field || !reader.file.starts_with(OPTIONS_ALONE);
        meant.then(|| raw.shown(reader, &constants)).flatten()
    };
    Ok(found
        .iter()
        .flat_map(|reader| reader.found.iter().filter_map(|raw| shown(reader, raw)))
        .collect())
}

/// What a folder holds, by name.
fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let read = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    let mut paths = read.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// The Rust files of a folder and those in it; files of tests alone left out.
fn sources(path: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    if path.is_dir() {
        return entries(path)?.iter().try_for_each(|path| sources(path, files));
    }
    ensure!(
        path.is_file(),
        "{} does not exist: update TOOLS in tools/xtask/src/limits.rs",
        path.display()
    );
    if path.extension().is_some_and(|it| it == "rs")
        && path.file_name().is_some_and(|it| it != "tests.rs")
    {
        files.push(path.to_path_buf());
    }
    Ok(())
}

impl Raw {
    /// `constants` are those of all files: a name is looked for in its own file, then in its crate,
    /// then anywhere. A field whose default is no number is no limit.
    fn shown(
        &self,
        reader: &Reader,
        constants: &[(&str, &BTreeMap<String, Expr>)],
    ) -> Option<Limit> {
        let own_crate = reader.file.split("/src/").next().unwrap_or_default();
        let look = |name: &str| {
            let near = |file: &str| (file != reader.file, !file.starts_with(own_crate));
            let known =
                constants.iter().filter_map(|(file, known)| Some((near(file), known.get(name)?)));
            known.min_by_key(|(near, _)| *near).map(|(_, expression)| expression.clone())
        };
        let mut value = evaluate(&self.expression, &look);
        if let Some(Value::Number(ticks, _)) = value
            && self.name.contains("TICKS")
        {
            value = look("TICK")
                .and_then(|tick| evaluate(&tick, &look))
                .and_then(|tick| tick.times(ticks));
        }
        let value = match value {
            Some(value) => value.for_people(&self.name, &self.explanation),
            None if self.field => return None,
            None => format!("`{}`", self.as_written(&reader.source)),
        };
        let explanation = shortened(&self.explanation).to_owned();
        Some(Limit { name: self.name.clone(), value, explanation, file: reader.file.clone() })
    }

    fn as_written(&self, source: &str) -> String {
        let behind = source
            .split(&format!("const {}:", self.name))
            .nth(1)
            .and_then(|rest| rest.split_once('='));
        behind.and_then(|(_, rest)| rest.split(';').next()).unwrap_or("see there").trim().to_owned()
    }
}

/// The first sentences, until they are long enough.
fn shortened(text: &str) -> &str {
    let ends = text.match_indices(". ").map(|(at, _)| at + 1);
    ends.into_iter().find(|end| *end >= EXPLANATION_CHARACTERS).map_or(text, |end| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page says what the code says: neither was changed alone.
    #[test]
    fn the_page_is_up_to_date() {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
        let page = fs::read_to_string(workspace.join(PAGE)).unwrap();
        let fresh = renewed(workspace, &page).unwrap();
        let old: Vec<_> = page.lines().collect();
        let changed: Vec<_> = fresh.lines().filter(|line| !old.contains(line)).collect();
        assert!(
            page == fresh,
            "{PAGE} is out of date: run `cargo xtask limits`, or add a bound that no user meets to {INTERNAL}\n{}",
            changed.join("\n")
        );
    }

    /// Only the exact file and name hide a limit, and an entry that hides nothing is an error.
    #[test]
    fn a_limit_is_listed_unless_it_is_named_as_internal() {
        let listed = |internal| -> Result<Vec<String>> {
            let limits = [("a.rs", "READ_MAX"), ("a.rs", "SLOW_READ_MAX"), ("b.rs", "READ_MAX")]
                .map(|(file, name)| Limit {
                    name: name.to_owned(),
                    value: String::new(),
                    explanation: String::new(),
                    file: file.to_owned(),
                });
            let limits = without_internal(limits.into(), internal)?;
            Ok(limits.iter().map(|limit| format!("{} {}", limit.file, limit.name)).collect())
        };
        assert_eq!(
            listed("# A comment.\n\na.rs READ_MAX\n").unwrap(),
            ["a.rs SLOW_READ_MAX", "b.rs READ_MAX"]
        );
        let error = listed("b.rs READ_MAX SLOW_READ_MAX").unwrap_err().to_string();
        assert!(error.starts_with("b.rs has no limit SLOW_READ_MAX"), "{error}");
    }

    /// A file's limits come with value, unit and explanation, wherever they stand in it.
    #[test]
    fn limits_are_found_where_they_stand() {
        let folder = tempfile::tempdir().unwrap();
        let source = "
            /// Frames of [`Other`](x), a | b.
            ///
            /// More.
            pub(crate) const FRAME_BYTES_MAX: usize = 72 << 20;
            /// The first pause, and the longest.
            const PAUSE_MIN: Duration = Duration::from_millis(20);
            const PAUSE_MAX: Duration = Duration::from_secs(1);
            const NOT_ONE: usize = 7;
            /// Odd.
            const ODD_MAX: usize = odd();
            struct Options {
                /// Calls.
                calls_max: usize,
            }
            impl Default for Options { fn default() -> Self { Options { calls_max: 100_000 } } }
            options! {
                /// All.
                pub struct Options {
                    /// Under way.
                    inflight_max: usize = 64,
                    late: bool = true,
                }
            }
            #[cfg(test)]
            mod tests { const TESTED_MAX: usize = 1; }
        ";
        let sources = folder.path().join("consensus/wal/src");
        fs::create_dir_all(&sources).unwrap();
        fs::write(sources.join("log.rs"), source).unwrap();
        let found = limits(folder.path()).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|it| (it.name.as_str(), it.value.as_str(), it.explanation.as_str()))
            .collect();
        assert_eq!(
            found,
            [
                ("FRAME_BYTES_MAX", "72 MiB", "Frames of `Other`, a \\| b."),
                ("PAUSE_MIN", "20 ms", "The first pause, and the longest."),
                ("PAUSE_MAX", "1 s", "The first pause, and the longest."),
                ("ODD_MAX", "`odd()`", "Odd."),
                ("wal::calls_max", "100,000", "Calls."),
                ("wal::inflight_max", "64", "Under way."),
            ]
        );
    }
}
