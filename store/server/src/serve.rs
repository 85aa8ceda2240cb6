//! `synod serve`, and the whole program under the name `etcd`: runs one member until a signal ends
//! it.

use std::process::ExitCode;

use synod_ctl::member_flags;
use synod_front::service::ETCD_VERSION;
use synod_member::config::{self, Invocation, Settings};
use synod_member::{Member, Stopper};
use tokio::signal::unix::{SignalKind, signal};

use crate::notify::{self, State};
use crate::{discovery, logging};

/// The name under which the server was started, which decides details that scripts depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// `synod serve`.
    Synod,
    /// A link named `etcd`.
    Etcd,
}

/// The exit status for invalid flags, as in etcd.
const EXIT_USAGE: u8 = 2;
/// The exit status after a second signal: 128 + SIGINT, as shells report it.
const EXIT_INTERRUPTED: i32 = 130;

/// Parses the flags and runs the member.
pub fn run(name: Name, arguments: &[String]) -> ExitCode {
    // `suffix` is the extension of the default data directory, `NAME.suffix`.
    let (program, suffix) = match name {
        Name::Synod => ("synod serve", member_flags::DIRECTORY_SUFFIX),
        Name::Etcd => ("etcd", "etcd"),
    };
    let mut values = match member_flags::read(arguments) {
        Ok(Invocation::Run(values)) => values,
        Ok(Invocation::Help) => {
            print!("{}", config::usage(program));
            return ExitCode::SUCCESS;
        }
        Ok(Invocation::Version) => {
            print_version(name);
            return ExitCode::SUCCESS;
        }
        Err(wrong) => return refuse(program, &wrong.to_string()),
    };
    if let Err(wrong) = discovery::fill_in(&mut values, suffix) {
        return refuse(program, &format!("{wrong:#}"));
    }
    match Settings::from_values(&values, suffix) {
        Ok(settings) => serve(settings, values.warnings()),
        Err(wrong) => refuse(program, &wrong.to_string()),
    }
}

/// Prints why the member cannot start, and returns the exit status for invalid flags.
fn refuse(program: &str, wrong: &str) -> ExitCode {
    eprintln!("{program}: {wrong}");
    ExitCode::from(EXIT_USAGE)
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

/// Runs the member until it stops. `warnings` come from parsing the flags, when there was no logger
/// yet.
fn serve(settings: Settings, warnings: &[String]) -> ExitCode {
    let log = &settings.logging;
    logging::start(log.level, log.format, log.outputs.clone());
    if let Some(warning) = crate::BUILD_WARNING {
        tracing::warn!("{warning}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return refuse("synod serve", &format!("cannot start: {error}")),
    };
    runtime.block_on(async {
        let mut member = Member::start(settings);
        tokio::spawn(stop_on_signals(member.stopper()));
        if let Some(ready) = member.take_ready() {
            tokio::spawn(async move {
                if ready.await.is_ok() {
                    notify::notify(State::Ready);
                }
            });
        }
        match member.ended().await {
            Ok(()) => ExitCode::SUCCESS,
            Err(wrong) => {
                tracing::error!(error = %wrong, "the member has stopped");
                ExitCode::FAILURE
            }
        }
    })
}

/// The first SIGTERM or SIGINT stops the member gracefully, the second one ends the process.
async fn stop_on_signals(stopper: Stopper) {
    let (Ok(mut terminate), Ok(mut interrupt)) =
        (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        tracing::warn!(
            "cannot install signal handlers; the process will exit without transferring leadership"
        );
        return;
    };
    for already_stopping in [false, true] {
        let name = tokio::select! {
            _ = terminate.recv() => "terminated",
            _ = interrupt.recv() => "interrupt",
        };
        if already_stopping {
            tracing::warn!(signal = name, "received a second signal; exiting immediately");
            std::process::exit(EXIT_INTERRUPTED);
        }
        tracing::info!(signal = name, "received signal; shutting down");
        notify::notify(State::Stopping);
        stopper.stop();
    }
}
