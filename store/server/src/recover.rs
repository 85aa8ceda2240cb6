//! `synod recover`: inspects the data directory of a stopped member after the loss of a majority.

#![expect(clippy::disallowed_methods, reason = "commands serve no clients")]

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use serde_json::json;
use synod_member::recover::{Holding, State, examine_or_salvage};

use synod_ctl::print::plain;

/// Inspect a stopped member's data directory, and save its state
///
/// Use this command when a cluster has lost its majority permanently. The directory is not changed.
/// Compare the directories of all remaining members, and continue with the most complete one. If
/// files are damaged, the command lists what is lost, and saves the rest only with --accept-loss.
/// The directory may be read-only.
#[derive(Args)]
#[command(
    after_help = "Example:\n  synod recover /var/lib/synod\n  synod recover /var/lib/synod --save last.db\n  \
    synod snapshot restore last.db --name m1 --data-dir /var/lib/synod-new \\\n    \
    --initial-cluster m1=http://10.0.0.1:2380"
)]
pub struct Options {
    /// The data directory, or its member/ directory
    directory: PathBuf,
    /// The directory of the log, if the member ran with --wal-dir
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Save the state as a snapshot, from which `synod snapshot restore` creates a new cluster
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Save only entries that are known to be committed, and stop at the first lost entry
    #[arg(long, requires = "save")]
    decided: bool,
    /// Save the state even if damage has cost a part of it
    #[arg(long, requires = "save")]
    accept_loss: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub fn run(options: &Options) -> ExitCode {
    crate::exit_status("recover", recover(options))
}

/// Prints what the directory holds, and saves a snapshot if `--save` asks for it. Of the two states
/// found, `decided` has only the entries known to be committed, and `everything` also has those
/// that may be.
fn recover(options: &Options) -> Result<()> {
    let cannot_write = |file: &PathBuf| format!("cannot write {}", file.display());
    if let Some(file) = &options.save {
        synod_output::check(file, synod_output::Kind::Snapshot, &[])
            .with_context(|| cannot_write(file))?;
    }
    // The message includes its cause, so the chain of sources would repeat it.
    let found = examine_or_salvage(&options.directory, options.wal_dir.as_deref())
        .map_err(|error| anyhow::Error::msg(error.to_string()))?;
    anyhow::ensure!(
        found.founds_clusters || options.save.is_none(),
        "--save: a new cluster cannot be created from the state of a {} member; start the member as it is, because it needs no quorum",
        found.protocol
    );
    let report = if options.json { as_json(&found) } else { as_text(options, &found) };
    plain(report.as_bytes());
    if let Some(file) = &options.save {
        let state = if options.decided { found.decided } else { found.everything };
        anyhow::ensure!(
            is_whole(&found.losses, &state) || options.accept_loss,
            "nothing is saved, because data is lost. Try the other members and the backup first; \
             to save what is left, add --accept-loss"
        );
        let revision = state.revision;
        state.save(file).with_context(|| cannot_write(file))?;
        if !options.json {
            plain(format!("saved revision {revision} at {}\n", file.display()).as_bytes());
        }
    }
    Ok(())
}

fn is_whole(losses: &[String], state: &State) -> bool {
    losses.is_empty() && state.lost_values.is_empty()
}

fn as_json(found: &Holding) -> String {
    let state = |state: &State| {
        let lost = state.lost_values.iter().map(|lost| {
            json!({ "key": lost.key.escape_ascii().to_string(), "revision": lost.revision, "current": lost.is_current })
        });
        json!({ "revision": state.revision, "keys": state.keys, "lost_values": lost.collect::<Vec<_>>() })
    };
    let report = json!({
        "member": format!("{:x}", found.member.0),
        "cluster": format!("{:x}", found.cluster),
        "protocol": found.protocol,
        "voters": found.voters,
        "decided": state(&found.decided),
        "everything": state(&found.everything),
        "damage": found.damage,
        "lost": found.losses,
    });
    report.to_string() + "\n"
}

/// The report for the operator: what the directory holds, what may be missing, and how to continue.
fn as_text(options: &Options, found: &Holding) -> String {
    let directory = options.directory.display();
    let decided = &found.decided;
    let everything = &found.everything;
    let mut text = format!(
        "{directory}: member {:x} of cluster {:x} ({}, {} voters)\n  committed           up to revision {}, {} keys\n",
        found.member.0, found.cluster, found.protocol, found.voters, decided.revision, decided.keys
    );
    let more = everything.revision - decided.revision;
    text += &match more {
        0 => "  possibly committed  no further revisions\n".to_owned(),
        _ => format!(
            "  possibly committed  {more} more revisions, up to {}, {} keys\n",
            everything.revision, everything.keys
        ),
    };
    text += &format!(
        "  possibly missing    revisions after {}. Run `synod recover` on the other members to compare\n",
        everything.revision
    );
    text += &losses(found, if options.decided { decided } else { everything });
    if options.save.is_none() && found.founds_clusters {
        let force = format!(
            "synod serve --data-dir {directory} --force-new-cluster ... (the member's other flags as before)"
        );
        let accept = if is_whole(&found.losses, everything) { "" } else { " --accept-loss" };
        let save = format!(
            "synod recover {directory} --save FILE{accept}, then synod snapshot restore FILE ..."
        );
        text += "\nTo continue with this member, once the other members are permanently stopped:\n";
        // `serve` would take a `member/` or `member.lost/` directory for an empty data directory.
        let is_member_directory = || options.directory.join("identity").exists();
        if found.protocol == "raft" && found.damage.is_none() && !is_member_directory() {
            text += &format!("  {force}\n");
        }
        text += &format!("  {save}\n");
    }
    text
}

/// The lines about damage, and about all that `state` lacks because of it.
fn losses(found: &Holding, state: &State) -> String {
    let values = state.lost_values.iter().map(|lost| {
        let effect = if lost.is_current { "the key is left out" } else { "an earlier version" };
        format!(
            "the value of '{}' at revision {}: {effect}",
            lost.key.escape_ascii(),
            lost.revision
        )
    });
    let lost = found
        .losses
        .iter()
        .cloned()
        .chain(values)
        .map(|what| format!("  lost                {what}\n"));
    found
        .damage
        .iter()
        .map(|damage| format!("  damaged             {damage}\n"))
        .chain(lost)
        .collect()
}
