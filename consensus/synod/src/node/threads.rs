//! A node's two main threads: one runs the protocol, and the other the *applier*, which applies
//! committed commands to the application's state machine. The engine starts the disk threads.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_core::{NodeId, ProtocolType};
use tokio::sync::OwnedMutexGuard;

use crate::error::{SHUT_DOWN, panic_message};
use crate::failures::describe_stop;
use crate::running::application::Application;
use crate::running::host::RealHost;
use crate::running::shared::Shared;
use crate::state::applier::Applier;
use crate::state::founding::Founding;
use crate::state::machine_lock::MachineLock;
use crate::state::replicated::Replicated;
use crate::{BoxError, Config, DiskStateMachine, Error, ErrorKind, Transport, identity, start};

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
    ) -> Result<Threads, Error> {
        let reservation = config.transport.as_ref().map(Transport::reserve).transpose()?;
        let files = machine.clone();
        let inspect = move || files.read(identity::inspect);
        let config = identity::resolve(protocol, config, inspect).await?;
        let shared = Arc::new(Shared::new(config, Application::of::<S>())?);
        let theirs = shared.clone();
        let thread = thread::Builder::new().name(format!("synod-{}", shared.config.id));
        let work = move || {
            let outcome = guarded(|| run(protocol, &theirs, machine, reservation));
            theirs.volume.await_release();
            theirs.end(outcome);
        };
        thread.spawn(work).map_err(Error::start)?;
        // From here on, an error or a cancelled start drops `threads`, which stops the node.
        let threads = Threads { shared };
        let started = async {
            threads.shared.replayed().await?;
            threads.shared.founded_if_alone().await
        };
        match started.await {
            Err(Error::Stopped(why)) => Err(Error::Start(why)),
            started => started.map(|()| threads),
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

/// The body of the protocol's thread. It returns when all other threads have ended, and the files
/// are closed. `reservation` keeps other nodes from this node's [`Transport`].
fn run<S: DiskStateMachine>(
    protocol: &'static ProtocolType,
    shared: &Arc<Shared>,
    machine: Arc<MachineLock<S>>,
    reservation: Option<OwnedMutexGuard<()>>,
) -> Result<(), BoxError> {
    let applier = Applier::new(machine).map_err(|error| ErrorKind::Application.label(error))?;
    let position = applier.position();
    let founding = Founding::new(NodeId(shared.config.id), applier.own_value());
    // While the node opens, this thread uses the applier to restore the snapshot.
    let starting = Arc::new(Mutex::new(Some(applier)));
    let host = RealHost { shared: shared.clone(), starting: starting.clone() };
    let replicated =
        Replicated::new(shared.state.clone(), Arc::new(host), shared.application.storage, founding);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    shared.runtime.get_or_init(|| runtime.handle().clone());
    let event_loop = runtime
        .block_on(start::open(protocol, shared, replicated, position))
        .map_err(|error| match error {
            Error::Start(why) => why,
            other => other.to_string(),
        })?;

    // The applier may outlive the event loop by a batch. A new node on this directory would not see
    // that batch in the state machine's position, and would apply it again.
    let _lock = shared.volume.hold();
    let applier = starting.lock().take().expect("it is taken once");
    let theirs = shared.clone();
    let (report_end, applier_end) = mpsc::sync_channel(1);
    let applying =
        thread::Builder::new().name(format!("apply-{}", shared.config.id)).spawn(move || {
            let outcome = guarded(|| apply(applier, &theirs));
            let _ = report_end.send(());
            // The node cannot continue without its applier.
            theirs.state.jobs.close();
            theirs.engine.stop();
            outcome.map_err(|why| ErrorKind::Application.label(why))
        })?;
    // As a task, so that it takes turns with the connections.
    let ended = runtime.block_on(runtime.spawn(event_loop));
    let ended = match ended {
        Ok(outcome) => outcome.map_err(describe_stop),
        Err(panic) => Err(panic.to_string()),
    };
    shared.close();
    if applier_end.recv_timeout(APPLIER_GRACE).is_err() {
        shared.fail_calls(ended.as_ref().err().map_or(SHUT_DOWN, String::as_str));
    }
    drop(runtime);
    // The connections are closed. A new node now gets the directory's error, which says to retry.
    drop(reservation);
    // A failed applier stops the event loop, so its error is the cause, and comes first.
    applying.join().map_err(panic_text)??;
    Ok(ended?)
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

/// Runs `work`, and returns its error or its panic as text.
fn guarded(work: impl FnOnce() -> Result<(), BoxError>) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(panic_text)?.map_err(|error| error.to_string())
}

fn panic_text(panic: Box<dyn Any + Send>) -> String {
    format!("it has panicked: {}", panic_message(&*panic))
}
