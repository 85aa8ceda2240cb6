//! The flags for the user of a command, and passwords that are typed in.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context, Result, bail};
use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::style::Style;
use super::usage::Usage;

/// The user; the flags are etcdctl's.
#[derive(Args, Clone, Default)]
#[group(skip)]
pub struct Login {
    /// User, as NAME or NAME:PASSWORD; prompts for the password if none is given
    #[arg(id = "login-user", long = "user", global = true, value_name = "NAME[:PASSWORD]")]
    #[arg(env = "ETCDCTL_USER", hide_env_values = true, help_heading = "Cluster")]
    user: Option<String>,
    /// Password of --user
    #[arg(id = "login-password", long = "password", global = true, value_name = "PASSWORD")]
    #[arg(env = "ETCDCTL_PASSWORD", hide_env_values = true, help_heading = "Cluster")]
    password: Option<String>,
}

/// Prints no fields, because either may contain the password.
impl std::fmt::Debug for Login {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Login")
    }
}

impl Login {
    /// The user's name, without a password.
    pub(super) fn name(&self) -> Option<&str> {
        let user = self.user.as_deref().filter(|user| !user.is_empty())?;
        let has_password = self.password.as_deref().is_some_and(|password| !password.is_empty());
        if has_password { Some(user) } else { user.split(':').next() }
    }

    /// Logs all connections of this process in as this user.
    ///
    /// # Errors
    /// If the password is needed and cannot be read.
    pub fn register(&self) -> Result<()> {
        if let Some((name, password)) =
            identity(self.user.as_deref(), self.password.as_deref(), "")?
        {
            synod_client::login::register(&name, &password);
        }
        Ok(())
    }
}

/// Returns the name and password that the two flags give, or `None` without a user. Prompts if the
/// password is missing. `prefix` begins the flags' names in errors: `dest-` for `--dest-user`.
pub(super) fn identity(
    user: Option<&str>,
    password: Option<&str>,
    prefix: &str,
) -> Result<Option<(String, String)>> {
    let (name, password) = match (user.filter(|user| !user.is_empty()), password) {
        (None, None | Some("")) => return Ok(None),
        (None, Some(_)) if Style::get().is_etcdctl => return Ok(None),
        (None, Some(_)) => {
            return Err(Usage(format!("--{prefix}password needs --{prefix}user")).into());
        }
        // If the password has its own flag, a colon is part of the name.
        (Some(user), Some(password)) if !(password.is_empty() && user.contains(':')) => {
            (user, password.to_owned())
        }
        (Some(user), _) => match user.split_once(':') {
            Some((name, password)) => (name, password.to_owned()),
            None => (user, ask("Password: ")?),
        },
    };
    Ok(Some((name.to_owned(), password)))
}

/// Reads a password as one line from standard input. On a terminal, prints `prompt` and turns the
/// echo off meanwhile.
pub(super) fn ask(prompt: &str) -> Result<String> {
    let input = io::stdin();
    let shown = if input.is_terminal() { Some(tcgetattr(&input)?) } else { None };
    if let Some(shown) = &shown {
        io::stderr().write_all(prompt.as_bytes())?;
        let mut hidden = shown.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Now, &hidden)?;
    }
    let mut line = String::new();
    let read = input.lock().read_line(&mut line);
    if let Some(shown) = &shown {
        tcsetattr(&input, OptionalActions::Now, shown)?;
        eprintln!();
    }
    read.context("the password cannot be read from standard input")?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// A new password: typed twice at a terminal, read once from a pipe.
pub(super) fn ask_twice(name: &str) -> Result<String> {
    let password = ask(&format!("Password of {name}: "))?;
    if io::stdin().is_terminal() && ask("Repeat the password: ")? != password {
        bail!("the two passwords are different");
    }
    if password.is_empty() {
        bail!("the password is empty; --no-password creates a user without one")
    } else {
        Ok(password)
    }
}
