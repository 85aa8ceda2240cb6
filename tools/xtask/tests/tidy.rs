//! The house rules that a program can check: dependencies between crates, file sizes, and what must
//! never be committed.

#[path = "tidy/cycles.rs"]
mod cycles;
#[path = "tidy/links.rs"]
mod links;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// The top-level directories with crates, lowest first. A crate depends only on its own group and
/// on lower ones.
const GROUPS: [&str; 6] = ["consensus", "examples", "store", "lab", "cli", "tools"];

/// Crates that get time and I/O by argument, so that the simulator can run them. They depend only
/// on one another.
const DETERMINISTIC: [&str; 5] =
    ["synod-core", "synod-protocols", "synod-replica", "synod-node", "synod-kv"];

/// Crates that reach files only through a `Disk`, which the simulator replaces.
const ON_A_DISK: [&str; 2] = ["synod-values", "synod-wal"];

/// Directories of the protocols' crate that are no protocol: what several of them are built on.
const SHARED: &[&str] = &["flow"];

/// Lines that a source file may have without a reason.
const LINES_MAX: usize = 800;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace").to_path_buf()
}

fn output(command: &mut Command) -> String {
    let output =
        command.current_dir(root()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Every file that git tracks or would track, relative to the root. In a source archive, every file
/// but build output.
fn files() -> Vec<PathBuf> {
    let listed = if root().join(".git").exists() {
        output(Command::new("git").args(["ls-files", "--cached", "--others", "--exclude-standard"]))
    } else {
        output(
            Command::new("find")
                .args([".", "-name", "target", "-prune", "-o", "-type", "f", "-print"]),
        )
    };
    let paths = listed.lines().map(|line| PathBuf::from(line.trim_start_matches("./")));
    let files: Vec<PathBuf> = paths.filter(|path| root().join(path).is_file()).collect();
    assert!(files.len() > 100, "only {} files were found", files.len());
    files
}

/// A dependency of one workspace crate on another.
struct Dependency {
    from: String,
    to: String,
    /// The positions in [`GROUPS`] of both.
    groups: (usize, usize),
    for_tests: bool,
}

fn dependencies() -> Vec<Dependency> {
    let metadata =
        output(Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--format-version=1"]));
    let metadata: Value = serde_json::from_str(&metadata).expect("JSON");
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let group = |path: &Value| {
        let inside = |group: &&str| {
            Path::new(&text(path))
                .starts_with(Path::new(&text(&metadata["workspace_root"])).join(group))
        };
        GROUPS.iter().position(inside).unwrap_or_else(|| panic!("{path} is in none of {GROUPS:?}"))
    };
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().expect("packages") {
        let all = package["dependencies"].as_array().expect("dependencies");
        found.extend(all.iter().filter(|dependency| dependency["path"].is_string()).map(
            |dependency| Dependency {
                from: text(&package["name"]),
                to: text(&dependency["name"]),
                groups: (group(&package["manifest_path"]), group(&dependency["path"])),
                for_tests: dependency["kind"] == "dev",
            },
        ));
    }
    assert!(found.len() > 20, "only {} dependencies were found", found.len());
    found
}

fn rust_sources() -> Vec<(PathBuf, String)> {
    let written_by_hand = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "rs")
            && !path.components().any(|part| part.as_os_str() == "gen")
    };
    let read = |path: PathBuf| fs::read_to_string(root().join(&path)).ok().map(|text| (path, text));
    files().into_iter().filter(written_by_hand).filter_map(read).collect()
}

fn complain(problems: &[String], rule: &str) {
    assert!(problems.is_empty(), "{rule}\n{}", problems.join("\n"));
}

/// The library knows nothing of the store or the laboratory, and the store nothing of the
/// laboratory.
#[test]
fn crates_depend_on_their_own_or_lower_groups() {
    let upward = dependencies().into_iter().filter(|it| it.groups.0 < it.groups.1);
    let problems: Vec<String> =
        upward.map(|it| format!("{} depends on {}", it.from, it.to)).collect();
    complain(
        &problems,
        "consensus/ depends on nothing in store/ or lab/, and store/ on nothing in lab/",
    );
}

/// A protocol can never come to know a socket.
#[test]
fn deterministic_crates_depend_only_on_one_another() {
    let is_listed = |name: &String| DETERMINISTIC.contains(&name.as_str());
    let is_allowed = |name: &String| is_listed(name) || ON_A_DISK.contains(&name.as_str());
    let outward = dependencies()
        .into_iter()
        .filter(|it| is_listed(&it.from) && !is_allowed(&it.to) && !it.for_tests);
    let problems: Vec<String> =
        outward.map(|it| format!("{} depends on {}", it.from, it.to)).collect();
    complain(&problems, "deterministic crates depend only on one another");
}

/// Crates share code through dependencies, which the rules above can see.
#[test]
fn no_module_path_leaves_its_crate() {
    let crate_of = |file: &Path| {
        let file = file.canonicalize().ok()?;
        file.ancestors()
            .find(|directory| directory.join("Cargo.toml").is_file())
            .map(Path::to_path_buf)
    };
    let mut problems = Vec::new();
    for (path, text) in rust_sources() {
        let file = root().join(&path);
        for included in text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("#[path = \"")?.split('"').next())
        {
            if crate_of(&file.with_file_name(included)) != crate_of(&file) {
                problems.push(format!("{}: {included}", path.display()));
            }
        }
    }
    complain(&problems, "no `#[path]` leaves its crate");
}

/// The chart and the changelog cannot read the version from `Cargo.toml`.
#[test]
fn the_chart_and_the_changelog_have_the_version() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, line) in [
        ("packages/helm/synod/Chart.yaml", format!("version: {version}")),
        ("packages/helm/synod/Chart.yaml", format!("appVersion: {version}")),
        ("CHANGELOG.md", format!("## {version}")),
    ] {
        let text = fs::read_to_string(root().join(file)).expect(file);
        assert!(text.lines().any(|it| it == line), "{file} lacks the line `{line}`");
    }
}

/// One protocol never imports another: what they share belongs to core.
#[test]
fn protocols_do_not_import_one_another() {
    let folder = root().join("consensus/protocols/src");
    let entries = fs::read_dir(&folder).expect("the protocols").flatten();
    let names: Vec<String> = entries
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| !SHARED.contains(&name.as_str()))
        .collect();
    let mut problems = Vec::new();
    for (path, text) in rust_sources() {
        let Ok(inside) = path.strip_prefix("consensus/protocols/src") else { continue };
        for other in names.iter().filter(|name| !inside.starts_with(name)) {
            if inside.components().count() > 1 && text.contains(&format!("crate::{other}")) {
                problems.push(format!("{} imports crate::{other}", path.display()));
            }
        }
    }
    complain(&problems, "one protocol never imports another");
}

/// A file opens with its story, and is short enough to be read in one sitting.
#[test]
fn files_open_with_a_story_and_end_in_time() {
    let mut problems = Vec::new();
    for (path, text) in rust_sources() {
        if !text.starts_with("//!") && !text.starts_with("#!") {
            problems.push(format!("{}: does not open with its story (`//!`)", path.display()));
        }
        let lines = text.lines().count();
        if lines > LINES_MAX && !text.contains("tidy: long because") {
            problems.push(format!(
                "{}: {lines} lines; split it, or say `tidy: long because ...`",
                path.display()
            ));
        }
        let inside = path.iter().skip_while(|part| *part != "src").count();
        if GROUPS.iter().any(|group| path.starts_with(group)) && inside > 3 {
            problems.push(format!("{}: directories are one level deep under src", path.display()));
        }
    }
    complain(&problems, "short files that open with their story");
}

/// Nothing is left open, unexplained or machine-dependent in what is committed.
#[test]
fn nothing_is_left_open() {
    // Put together here, so that this file does not contain what it looks for.
    let forbidden = [
        ["tod", "o!("].concat(),
        ["unimplement", "ed!("].concat(),
        ["FIX", "ME"].concat(),
        ["XX", "X:"].concat(),
        ["db", "g!("].concat(),
        ["/wo", "rk/"].concat(),
        ["/ro", "ot/"].concat(),
        ["/tmp/tar", "get"].concat(),
        ["shared/ora", "cles"].concat(),
    ];
    let mut problems = Vec::new();
    for path in files() {
        let Ok(text) = fs::read_to_string(root().join(&path)) else { continue };
        // CI alone has a default place for the public test files.
        if path.ends_with("Cargo.lock") || path == Path::new(".ci/run") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            if let Some(found) = forbidden.iter().find(|word| line.contains(word.as_str())) {
                problems.push(format!("{}:{}: {found}", path.display(), number + 1));
            }
        }
    }
    complain(&problems, "nothing is left open, and no path of one machine is committed");
}

/// An ignored test runs in CI or in the long run, which select it by its name.
#[test]
fn ignored_tests_run_somewhere() {
    let mut problems = Vec::new();
    for (path, text) in rust_sources() {
        let mut lines = text.lines().map(str::trim);
        while let Some(attribute) = lines.find(|line| line.starts_with("#[ignore")) {
            let function = lines.find(|line| line.contains("fn ")).unwrap_or_default();
            let reason = match format!("{} {function}", path.display()).contains("oracle") {
                true => "public test files: .ci/oracles",
                false => "long run: just prove",
            };
            if !attribute.contains(reason) {
                problems.push(format!(
                    "{}: {function} expected the reason \"{reason}\"",
                    path.display()
                ));
            }
        }
    }
    complain(&problems, "an ignored test runs in .ci/oracles or in `just prove`");
}

/// The safe language suffices: no crate of ours needs `unsafe` without saying why it is sound.
#[test]
fn unsafe_has_its_reason() {
    let mut problems = Vec::new();
    for (path, text) in rust_sources() {
        let lines: Vec<&str> = text.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            let opens = code.contains(&["unsafe", " {"].concat())
                || code.contains(&["unsafe", " impl"].concat());
            // The reason may be a long comment, and a statement may begin between it and `unsafe`.
            let near = number.saturating_sub(3);
            let comment_lines =
                lines[..number].iter().rev().take_while(|line| line.trim().starts_with("//"));
            let explained = lines[near..=number]
                .iter()
                .chain(comment_lines)
                .any(|line| line.contains("SAFETY"));
            if opens && !explained {
                problems.push(format!("{}:{}", path.display(), number + 1));
            }
        }
    }
    complain(&problems, "unsafe code says why it is sound (`// SAFETY:`)");
}

/// The documents that a newcomer looks for are there, and the README's two commands are the ones
/// that CI runs.
#[test]
fn the_documents_are_there() {
    for name in [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "CHANGELOG.md",
        "LICENSE",
        "justfile",
        ".ci/run",
    ] {
        assert!(root().join(name).is_file(), "{name} is missing");
    }
    let readme = fs::read_to_string(root().join("README.md")).expect("the README");
    let ci = fs::read_to_string(root().join(".ci/run")).expect(".ci/run");
    assert!(readme.contains("cargo run "), "the README says how to run it");
    let command = "cargo test --workspace";
    let is_in_readme =
        readme.lines().any(|line| line.split('#').next().is_some_and(|it| it.trim() == command));
    assert!(
        is_in_readme && ci.lines().any(|line| line == command),
        "CI runs the README's test command: {command}"
    );
}
