//! A node's two main threads: one runs the protocol, and the other the *applier*, which applies
//! committed commands to the application's state machine. The engine starts the disk threads.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{NodeId, ProtocolType};
use synod_engine::DirectoryState;
use tokio::sync::OwnedMutexGuard;

use crate::error::panic_message;
use crate::running::application::Application;
use crate::running::host::RealHost;
use crate::running::import;
use crate::running::shared::Shared;
use crate::state::applier::Applier;
use crate::state::founding::Founding;
use crate::state::initial::InitialState;
use crate::state::machine_lock::MachineLock;
use crate::state::replicated::Replicated;
use crate::{
    BoxError, Cause, Config, DiskStateMachine, Error, StartError, Stop, Transport, identity, start,
};

/// How long dropping a library node waits for its state machine to end the present batch. The drop
/// then returns, and the data directory stays locked until the batch has ended.
const DROP_WAIT_MAX: Duration = Duration::from_secs(10);

/// How long the calls of a stopping node wait for its applier, so that they get the final reason.
const APPLIER_GRACE: Duration = Duration::from_millis(500);
/// The interval at which `drop` checks whether the node has stopped.
const PAUSE: Duration = Duration::from_millis(1);

/// The owner of a node's threads. Dropping it stops the node.
pub(super) struct Threads {
    pub(super) shared: Arc<Shared>,
}

impl Threads {
    /// Starts the threads, and waits until the state machine has replayed the node's log, and an
    /// only founder's first state is durable.
    pub(super) async fn start<S: DiskStateMachine>(
        protocol: &'static ProtocolType,
        config: Config,
        machine: Arc<MachineLock<S>>,
    ) -> Result<Threads, StartError> {
        let reservation = config.transport.as_ref().map(Transport::reserve).transpose()?;
        let files = machine.clone();
        let inspect = move || files.read(identity::inspect);
        let config = identity::resolve(protocol, config, inspect).await?;
        let shared = Arc::new(Shared::new(config, Application::of::<S>())?);
        let theirs = shared.clone();
        let thread = thread::Builder::new().name(format!("synod-{}", shared.config.id));
        let work = move || {
            let stop = match guarded(|| run(protocol, &theirs, machine, reservation)) {
                Ok(Ok(stop)) => stop,
                Ok(Err(error)) => {
                    theirs.start_error.get_or_init(|| error);
                    Stop::ShutDown
                }
                Err(cause) => Stop::Other { cause },
            };
            theirs.volume.await_release();
            theirs.end(stop);
        };
        thread.spawn(work).map_err(StartError::no_thread)?;
        // From here on, an error or a cancelled start drops `threads`, which stops the node.
        let threads = Threads { shared };
        let started = async {
            threads.shared.replayed().await?;
            threads.shared.founded_if_alone().await
        };
        match started.await {
            Ok(()) => Ok(threads),
            Err(Error::Stopped(stop)) => {
                Err(threads.shared.start_error.get().cloned().unwrap_or(stop.into()))
            }
            Err(other) => unreachable!("a wait without a deadline has failed with {other:?}"),
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.shared.engine.stop();
        let began = Instant::now();
        while self.shared.stop_reason().is_none() && began.elapsed() < DROP_WAIT_MAX {
            thread::sleep(PAUSE);
        }
    }
}

/// Prepares the founding of a state in memory. Also returns the snapshot to store, if this start
/// creates a cluster with data.
fn prepare_founding<S: DiskStateMachine>(
    config: &Config,
    applier: &Applier<S>,
) -> Result<(Founding, Option<Bytes>), StartError> {
    let mut has_import = config.launch.has_import;
    if S::IS_IN_MEMORY && config.launch.state != DirectoryState::New {
        let stored = import::load(&config.data_dir);
        if let Some(stored) =
            stored.map_err(|error| StartError::unusable(&config.data_dir, error))?
        {
            let initial = InitialState::Copy(vec![stored.into()]);
            applier.initialize(initial).map_err(|error| Stop::of_applier(&*error))?;
            has_import = true;
        }
    }
    let own = applier.own_value();
    let import = own.as_ref().filter(|_| config.launch.has_import).map(|own| own.copy.clone());
    let mut founding = Founding::new(NodeId(config.id), config.launch.creator, own);
    founding.has_import = has_import;
    Ok((founding, import))
}

/// The body of the protocol's thread. It returns when all other threads have ended, and the files
/// are closed. `reservation` keeps other nodes from this node's [`Transport`].
fn run<S: DiskStateMachine>(
    protocol: &'static ProtocolType,
    shared: &Arc<Shared>,
    machine: Arc<MachineLock<S>>,
    reservation: Option<OwnedMutexGuard<()>>,
) -> Result<Stop, StartError> {
    let applier = Applier::new(machine).map_err(|error| Stop::of_applier(&*error))?;
    let position = applier.position();
    let (founding, import) = prepare_founding(&shared.config, &applier)?;
    // While the node opens, this thread uses the applier to restore the snapshot.
    let starting = Arc::new(Mutex::new(Some(applier)));
    let host = RealHost { shared: shared.clone(), starting: starting.clone() };
    let replicated =
        Replicated::new(shared.state.clone(), Arc::new(host), shared.application.storage, founding);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(StartError::no_thread)?;
    shared.runtime.get_or_init(|| runtime.handle().clone());
    let event_loop =
        runtime.block_on(start::open(protocol, shared, replicated, position, import.as_deref()))?;
    drop(import);

    // The applier may outlive the event loop by a batch. A new node on this directory would not see
    // that batch in the state machine's position, and would apply it again.
    let _lock = shared.volume.hold();
    let applier = starting.lock().take().expect("it is taken once");
    shared.state.jobs.recorded_requests.store(applier.recorded_requests(), Relaxed);
    let theirs = shared.clone();
    let (report_end, applier_end) = mpsc::sync_channel(1);
    let work = move || {
        let failure = match guarded(|| apply(applier, &theirs)) {
            Ok(outcome) => outcome.err().map(|error| Stop::of_applier(&*error)),
            Err(cause) => Some(Stop::Machine { cause }),
        };
        let _ = report_end.send(());
        // The node cannot continue without its applier.
        theirs.state.jobs.close();
        theirs.engine.stop();
        failure
    };
    let applying = thread::Builder::new().name(format!("apply-{}", shared.config.id)).spawn(work);
    let applying = applying.map_err(StartError::no_thread)?;
    // As a task, so that it takes turns with the connections.
    let stop = match runtime.block_on(runtime.spawn(event_loop)) {
        Ok(outcome) => outcome.map_or_else(Stop::of_engine, |()| Stop::ShutDown),
        Err(panic) => Stop::Other { cause: Cause::text(panic) },
    };
    shared.close();
    if applier_end.recv_timeout(APPLIER_GRACE).is_err() {
        shared.fail_calls(stop.clone());
    }
    drop(runtime);
    // The connections are closed. A new node now gets the directory's error, which says to retry.
    drop(reservation);
    // A failed applier stops the event loop, so its error is the cause, and comes first.
    Ok(applying.join().expect("its work is guarded").unwrap_or(stop))
}

/// The body of the applier's thread. It does jobs until the queue is closed.
fn apply<S: DiskStateMachine>(mut applier: Applier<S>, shared: &Shared) -> Result<(), BoxError> {
    let jobs = &shared.state.jobs;
    while jobs.wait() {
        let began = Instant::now();
        applier.step(jobs)?;
        shared.notify();
        shared.waiting_reads.let_pass(began.elapsed());
    }
    Ok(())
}

/// Runs `work`, and returns its panic as an error.
fn guarded<T>(work: impl FnOnce() -> T) -> Result<T, Cause> {
    catch_unwind(AssertUnwindSafe(work))
        .map_err(|panic| Cause::text(format_args!("it has panicked: {}", panic_message(&*panic))))
}
