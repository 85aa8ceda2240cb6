//! One run: a new store, the relay and the program, and the ways in which a scenario waits for them.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use synod_rig::Process;
use tokio::net::TcpListener;

use crate::args::Args;
use crate::program;
use crate::recorder::Recorder;
use crate::relay::{self, Relay, Route};
use crate::scenario::Scenario;
use crate::store::Store;

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Why a scenario has ended before its last step.
pub(crate) enum Stop {
    NoTrigger,
    Exited(ExitStatus),
    Error(anyhow::Error),
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Stop {
        Stop::Error(error)
    }
}

/// Dropping a run kills the program, and then the store.
pub(crate) struct Run<'a> {
    pub(crate) args: &'a Args,
    pub(crate) relay: Arc<Relay>,
    program: Process,
    pub(crate) store: Store,
}

impl<'a> Run<'a> {
    /// Starts the store, runs the setup command, and starts the program.
    pub(crate) async fn start(
        args: &'a Args,
        scenario: Scenario,
        endpoint: SocketAddr,
        directory: &Path,
    ) -> anyhow::Result<Run<'a>> {
        // If a real etcd has the port, the test must end before any command can write to that etcd.
        let listener = TcpListener::bind(endpoint).await.with_context(|| {
            format!("cannot listen on {endpoint} (choose another port with --port)")
        })?;
        // A client that discovers the members must not bypass the relay. So the members advertise
        // its ports: one each if the scenario has to tell them apart.
        let mut listeners = vec![(listener, Route::Balanced)];
        let mut advertised = Vec::new();
        if scenario == Scenario::Partition {
            for member in 0..3 {
                let listener = TcpListener::bind((endpoint.ip(), 0)).await?;
                advertised.push(listener.local_addr()?);
                listeners.push((listener, Route::Member(member)));
            }
        } else {
            advertised.push(endpoint);
        }
        let logs = directory.to_owned();
        let store = tokio::task::spawn_blocking(move || Store::start(&advertised, &logs)).await??;
        store.add_own_user().await?;
        store.await_client_urls().await?;

        let recorder = Recorder::create(directory, args.policy()?)?;
        let relay = Arc::new(Relay::new(store.cluster.endpoints(), store.program_member, recorder));
        for (listener, route) in listeners {
            tokio::spawn(relay::serve(relay.clone(), listener, route));
        }
        if let Some(script) = &args.setup {
            program::set_up(script, endpoint, directory).await?;
            // The setup's messages are not the program's, so the recording starts again.
            let mut recorder = relay.recorder();
            recorder.flush()?;
            *recorder = Recorder::create(directory, args.policy()?)?;
        }
        let program = program::start(&args.command, endpoint, &directory.join(program::LOG))?;
        Ok(Run { args, relay, program, store })
    }

    pub(crate) fn now(&self) -> Duration {
        self.relay.recorder().now()
    }

    /// Lets the relay work for a moment, and checks that the run can continue.
    pub(crate) async fn tick(&mut self) -> Result<(), Stop> {
        tokio::time::sleep(POLL_INTERVAL).await;
        if synod_rig::interrupted() {
            return Err(anyhow!("interrupted").into());
        }
        self.store.check_members()?;
        let mut recorder = self.relay.recorder();
        recorder.flush()?;
        // The run's clock leaves out these waits, so a busy machine makes no program look stuck.
        recorder.sample_cpu_wait(self.program.id());
        match self.program.exit_status() {
            Some(status) => Err(Stop::Exited(status)),
            None => Ok(()),
        }
    }

    /// Waits for a condition, but no longer than `limit`. Returns whether the condition holds.
    pub(crate) async fn wait(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&mut Recorder) -> bool,
    ) -> Result<bool, Stop> {
        let deadline = self.now() + limit;
        while !condition(&mut self.relay.recorder()) {
            if self.now() >= deadline {
                return Ok(false);
            }
            self.tick().await?;
        }
        Ok(true)
    }

    /// Waits until a condition has held for `duration` without a break, but no longer than `limit`.
    pub(crate) async fn wait_steady(
        &mut self,
        duration: Duration,
        limit: Duration,
        mut condition: impl FnMut(&mut Recorder) -> bool,
    ) -> Result<(), Stop> {
        let mut since = self.now();
        let has_held = |recorder: &mut Recorder| {
            if !condition(recorder) {
                since = recorder.now();
            }
            recorder.now() >= since + duration
        };
        self.wait(limit, has_held).await?;
        Ok(())
    }

    pub(crate) async fn pause(&mut self, duration: Duration) -> Result<(), Stop> {
        self.wait(duration, |_| false).await?;
        Ok(())
    }
}
