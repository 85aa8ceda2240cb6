//! `synod serve`, and the whole program under the name `etcd`: runs one member until a signal ends
//! it.

use std::ops::ControlFlow;
use std::process::ExitCode;

use anyhow::{Context, anyhow};
use synod_ctl::member_flags;
use synod_front::service::ETCD_VERSION;
use synod_member::Member;
use synod_member::config::{self, Invocation, Settings, Values};
use synod_net::threads;

use crate::notify::{self, State};
use crate::signals::{self, StopSignals};
use crate::{discovery, logging};

/// The name under which the server was started, which decides details that scripts depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// `synod serve`.
    Synod,
    /// A link named `etcd`.
    Etcd,
}

/// The exit status for invalid flags. etcd uses it only for flags that do not parse, and exits with
/// 1 if they fail its validation.
const EXIT_USAGE: u8 = 2;

impl Name {
    /// The command, for messages.
    fn program(self) -> &'static str {
        match self {
            Name::Synod => "synod serve",
            Name::Etcd => "etcd",
        }
    }

    /// The extension of the default data directory, `NAME.suffix`.
    fn suffix(self) -> &'static str {
        match self {
            Name::Synod => member_flags::DIRECTORY_SUFFIX,
            Name::Etcd => "etcd",
        }
    }
}

/// Parses the flags and runs the member.
pub fn run(name: Name, arguments: &[String]) -> ExitCode {
    let arguments = arguments.to_vec();
    signals::supervise(name.program(), async |signals| {
        let prepared = threads::spawn("start", move || prepare(name, &arguments))
            .context("cannot start a thread")?;
        let prepared = tokio::select! {
            prepared = prepared => prepared.context("it has panicked; this is a bug")?,
            // No member runs yet, so nothing needs a graceful stop.
            _ = signals.received() => return Ok(ExitCode::SUCCESS),
        };
        Ok(match prepared {
            ControlFlow::Continue(settings) => serve(settings, signals).await,
            ControlFlow::Break(status) => status,
        })
    })
}

/// Reads the configuration, and starts logging. That reads files and resolves names, so it can
/// hang. Breaks with the exit status if no member is to run.
fn prepare(name: Name, arguments: &[String]) -> ControlFlow<ExitCode, Settings> {
    let refuse = |wrong: String| {
        logging::print_error(&format!("{}: {wrong}", name.program()));
        ControlFlow::Break(ExitCode::from(EXIT_USAGE))
    };
    let mut values = match member_flags::read(arguments) {
        Ok(Invocation::Run(values)) => values,
        Ok(Invocation::Check(values)) => {
            return match check(name, values) {
                Ok(()) => ControlFlow::Break(ExitCode::SUCCESS),
                Err(wrong) => refuse(format!("{wrong:#}")),
            };
        }
        Ok(Invocation::Help) => {
            print!("{}", config::usage(name.program()));
            return ControlFlow::Break(ExitCode::SUCCESS);
        }
        Ok(Invocation::Version) => {
            print_version(name);
            return ControlFlow::Break(ExitCode::SUCCESS);
        }
        Err(wrong) => return refuse(wrong.to_string()),
    };
    if let Err(wrong) = discovery::fill_in(&mut values, name.suffix()) {
        return refuse(format!("{wrong:#}"));
    }
    let settings = match Settings::from_values(&values, name.suffix()) {
        Ok(settings) => settings,
        Err(wrong) => return refuse(wrong.to_string()),
    };
    let log = &settings.logging;
    if let Err(error) = logging::start(log.level, log.format, log.outputs.clone()) {
        return refuse(format!("cannot start logging: {error}"));
    }
    if let Some(warning) = crate::BUILD_WARNING {
        tracing::warn!("{warning}");
    }
    // These come from parsing the flags, when there was no logger yet.
    for warning in values.warnings() {
        tracing::warn!("{warning}");
    }
    ControlFlow::Continue(settings)
}

/// `--check`: prints that the member can start, or fails with the reason why it cannot.
fn check(name: Name, mut values: Values) -> anyhow::Result<()> {
    // Discovery by a token would register this member.
    if values.get("discovery-token").is_empty() {
        discovery::fill_in(&mut values, name.suffix())?;
    }
    let settings = Settings::from_values(&values, name.suffix())?;
    for warning in values.warnings().iter().chain(&settings.remarks) {
        logging::print_error(&format!("warning: {warning}"));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The error's text has its causes already.
    let in_use = runtime
        .block_on(synod_member::check(&settings, &[]))
        .map_err(|wrong| anyhow!("{wrong}"))?;
    let in_use: Vec<String> = in_use.iter().map(ToString::to_string).collect();
    if in_use.is_empty() {
        println!("{} can start", settings.name);
    } else {
        println!(
            "{} can start once the running member has freed {}",
            settings.name,
            in_use.join(", ")
        );
    }
    Ok(())
}

fn print_version(name: Name) {
    let version = env!("CARGO_PKG_VERSION");
    match name {
        Name::Synod => println!("synod {version} (speaks the API of etcd {ETCD_VERSION})"),
        Name::Etcd => println!(
            "etcd Version: {ETCD_VERSION}\nGit SHA: Not provided\nGo Version: none (synod {version})\nGo OS/Arch: {}/{}",
            std::env::consts::OS,
            std::env::consts::ARCH
        ),
    }
}

/// Runs the member until it fails or a signal stops it.
async fn serve(settings: Settings, signals: &mut StopSignals) -> ExitCode {
    let mut member = Member::start(settings);
    if let Some(ready) = member.take_ready() {
        tokio::spawn(async move {
            if ready.await.is_ok() {
                notify::notify(State::Ready);
            }
        });
    }
    let stopper = member.stopper();
    let stop_in_time = async {
        stopper.stop();
        stopper.overdue().await;
    };
    let outcome = tokio::select! {
        outcome = member.ended() => outcome,
        never = signals.enforce(stop_in_time) => never,
    };
    let Err(wrong) = outcome else { return ExitCode::SUCCESS };
    tracing::error!(target: logging::LAST_ERROR, error = %wrong, "the member has stopped");
    ExitCode::FAILURE
}
