//! The command in the second terminal: sends an action to a running demo, and prints the reply.

use std::borrow::Cow;

use anyhow::{Result, anyhow, bail};
use synod_ctl::demo_link::DemoLink;
use synod_ctl::target::Target;

use super::messages::{Action, Reply};

/// The longest line, in characters, on which several suggestions are joined.
const COLUMNS: usize = 100;

pub(super) async fn send(target: &Target, action: &Action) -> Result<()> {
    let Some((mut link, _)) = DemoLink::find(&target.endpoints).await else {
        bail!(
            "no demo of this user answers at {}. Start `synod demo` in another terminal, or resume it with `fg` after Ctrl-Z. \
             If it prints an `export` line with other addresses, run that line here",
            target.endpoints.join(",")
        );
    };
    link.send(action).await?;
    let outcome: Result<Reply, String> = link.receive().await?;
    let reply = outcome.map_err(|message| anyhow!(message))?;
    for line in &reply.lines {
        println!("{line}");
    }
    if !reply.next.is_empty() {
        println!("{}", suggestion(&reply.next));
    }
    Ok(())
}

/// The name of this program for suggested commands, quoted for a shell. It is the path by which the
/// program was started, because after `cargo run` there is no `synod` on the PATH.
pub(super) fn program() -> String {
    let program = std::env::args().next().unwrap_or_else(|| "synod".to_owned());
    shlex::try_quote(&program).map_or_else(|_| program.clone(), Cow::into_owned)
}

/// The commands to try next: on one line if they fit, and otherwise each on its own.
fn suggestion(commands: &[String]) -> String {
    let commands: Vec<String> =
        commands.iter().map(|command| format!("{} {command}", program())).collect();
    let one_line = format!("Try: {}", commands.join("; "));
    if one_line.len() <= COLUMNS { one_line } else { format!("Try: {}", commands.join("\n     ")) }
}
