//! The commands that a reader copies from the manual work, and print what the page shows.
//!
//! "Examples in the manual" in CONTRIBUTING.md describes how to write a `console` block.

use std::path::{Path, PathBuf};

use crate::common::shell::Shell;
use crate::common::{assert_recorded, ended};

/// Stands for output that varies, or that the page leaves out.
const ELLIPSIS: &str = "...";

/// The commands that need no cluster. Any other command gets a demo, so that it cannot reach a
/// developer's own cluster on the default port.
const OFFLINE_COMMANDS: [&str; 4] = ["synod check", "synod simulate", "synod test", "synod tour"];

/// A page shows that a command fails by a line with one of these beginnings.
const FAILURE_MARKS: [&str; 3] = ["synod:", "Failed:", "Invalid:"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Terminals in a new directory, where the paths of the examples work as in a clone.
fn new_shell() -> Shell {
    let shell = Shell::new();
    for name in ["examples", "lab"] {
        let link = shell.directory.path().join(name);
        std::os::unix::fs::symlink(root().join(name), link).expect("a link");
    }
    shell
}

/// Runs the `console` blocks of a page, and returns the number of their commands.
fn replay_page(path: &Path) -> usize {
    let page = std::fs::read_to_string(path).expect("the page");
    let mut shell = new_shell();
    let mut replayed = page.clone();
    let mut count = 0;
    for part in page.split("```console").skip(1) {
        let (block, _) = part.split_once("\n```").expect("the end of the block");
        assert!(block.starts_with("\n$ "), "{}: no command starts {block}", path.display());
        let mut transcript = String::new();
        for example in block.split("\n$ ").skip(1) {
            transcript += "\n$ ";
            transcript += &replay_example(&mut shell, example);
            count += 1;
        }
        replayed = replayed.replacen(block, &transcript, 1);
    }
    assert_recorded(path, &replayed);
    count
}

/// Runs the command in the first line of an example. Returns the example unchanged if its other
/// lines match the output, and otherwise with the real output.
fn replay_example(shell: &mut Shell, example: &str) -> String {
    let (command, shown) = example.split_once('\n').unwrap_or((example, ""));
    if command == "synod demo" || command.starts_with("synod demo --") {
        // A demo would find the data of an earlier one in the same directory.
        *shell = new_shell();
        shell.demo(&command.replacen("synod demo", "synod demo --any-ports", 1));
        return command.to_owned();
    }
    if command.starts_with("synod serve") {
        shell.serve(command);
        return command.to_owned();
    }
    let is_offline = OFFLINE_COMMANDS.iter().any(|offline| command.starts_with(offline));
    if shell.server.is_none() && !is_offline {
        shell.demo("synod demo --any-ports");
    }

    let (status, output) = ended(&mut shell.command(&format!("exec 2>&1; {command}")));
    let shows_failure =
        shown.lines().any(|line| FAILURE_MARKS.iter().any(|mark| line.starts_with(mark)));
    assert!(status.success() || shows_failure, "{command}: {status}\n{output}");
    if output_matches(shown, &output) {
        return example.to_owned();
    }
    eprintln!("The page shows:\n{example}\nBut the command prints:\n{output}");
    format!("{command}\n{output}").trim_end().to_owned()
}

fn output_matches(shown: &str, output: &str) -> bool {
    let shown: Vec<&str> = shown.trim_end().lines().map(without_leader).collect();
    let printed: Vec<&str> =
        output.trim_end().lines().filter(|line| !is_progress(line)).map(without_leader).collect();
    lines_match(&shown, &printed)
}

/// Whether a line is a progress bar, which a command prints only when the machine is slow.
fn is_progress(line: &str) -> bool {
    line.starts_with("[#") || line.starts_with("[--")
}

/// Cuts the leader's name off a line of the demo. On a busy machine any member may win an election.
fn without_leader(line: &str) -> &str {
    line.split_once(" a quorum, and m").map_or(line, |(members, _)| members)
}

fn lines_match(shown: &[&str], printed: &[&str]) -> bool {
    let Some((&first, rest)) = shown.split_first() else {
        return printed.is_empty();
    };
    if first == ELLIPSIS {
        return (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]));
    }
    !printed.is_empty() && line_matches(first, printed[0]) && lines_match(rest, &printed[1..])
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((before, after)) = shown.split_once(ELLIPSIS) else {
        return shown == printed;
    };
    let Some(rest) = printed.strip_prefix(before) else {
        return false;
    };
    let mut endings = (0..=rest.len()).filter_map(|skipped| rest.get(skipped..));
    endings.any(|ending| line_matches(after, ending))
}

/// Everything around an ellipsis must still be printed, in the same order.
#[test]
fn an_ellipsis_hides_only_its_own_part() {
    let output = "one\n共识 took 12 ms\nthree\n";
    for shown in [output, "...", "one\n...", "...\none\n...\nthree", "one\n... took ... ms\n..."] {
        assert!(output_matches(shown, output), "{shown}");
    }
    for shown in ["", "one", "one...three", "...\nthree\n...\none", "...\n... 13 ms\n..."] {
        assert!(!output_matches(shown, output), "{shown}");
    }
}

#[test]
fn the_readme_shows_what_its_commands_print() {
    assert!(replay_page(&root().join("README.md")) > 0);
}

#[test]
fn the_main_pages_show_what_their_commands_print() {
    let pages_with_examples = ["checker.md", "demo.md", "simulator.md", "start.md", "tour.md"];
    for entry in std::fs::read_dir(root().join("docs")).expect("the manual") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "md") {
            let count = replay_page(&path);
            let needs_examples = pages_with_examples.iter().any(|name| path.ends_with(name));
            assert!(count > 0 || !needs_examples, "{} has no example", path.display());
        }
    }
}

#[test]
fn the_reference_of_the_checker_shows_what_it_prints() {
    for page in ["docs/reference/checker.md", "docs/reference/explanations.md"] {
        assert!(replay_page(&root().join(page)) > 0, "{page}");
    }
}
