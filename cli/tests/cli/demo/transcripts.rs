//! The `console` blocks of the README and the manual are replayed on real demos, and must print
//! what the page shows.
//!
//! `SYNOD_UPDATE=1` writes the real output into the pages.

use std::path::Path;

use super::demo;
use crate::common::{assert_recorded, ended};

const START: &str = "```console\n";

/// Replays each block on a demo of its own. A first line `$ synod demo --FLAG ...` gives that
/// demo's flags.
fn replay_page(name: &str) -> usize {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name);
    let page = std::fs::read_to_string(&path).expect("the page");
    let mut parts = page.split(START);
    let mut replayed = parts.next().expect("a beginning").to_owned();
    let mut blocks = 0;
    for part in parts {
        let (block, rest) = part.split_once("```").expect("the end of the block");
        let real = replay_block(block);
        let shown = if without_leaders(&real) == without_leaders(block) { block } else { &real };
        replayed += &format!("{START}{shown}```{rest}");
        blocks += 1;
    }
    assert_recorded(&path, &replayed);
    blocks
}

fn replay_block(block: &str) -> String {
    let mut commands = block.lines().filter_map(|line| line.strip_prefix("$ ")).peekable();
    let start = commands.next_if(|command| command.starts_with("synod demo --"));
    let flags = start.map_or("", |start| start.trim_start_matches("synod demo"));
    let (shell, _) = demo(flags);
    let mut transcript = start.map(|start| format!("$ {start}\n")).unwrap_or_default();
    for command in commands {
        let (_, output) = ended(&mut shell.command(&format!("exec 2>&1; {command}")));
        transcript += &format!("$ {command}\n{output}");
    }
    transcript
}

/// On a busy machine any member may win an election at any time.
fn without_leaders(transcript: &str) -> Vec<&str> {
    let cut = |line| str::split_once(line, " a quorum, and m").map_or(line, |(members, _)| members);
    transcript.lines().map(cut).collect()
}

#[test]
fn the_readme_shows_what_the_demo_prints() {
    assert_eq!(replay_page("README.md"), 1);
}

/// The page has a session under Raft, both sides writing under causal broadcast, and a liar under
/// PBFT.
#[test]
fn the_manual_shows_what_the_demo_prints() {
    assert_eq!(replay_page("docs/demo.md"), 3);
}
