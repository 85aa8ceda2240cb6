//! A state machine that keeps its own files.

use std::fmt;
use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{BoxError, StateView};

/// A replicated state in files of its own, such as a database. Every
/// [`StateMachine`](crate::StateMachine) implements it.
///
/// The node applies commands in batches, on a thread that may block. Each batch is one transaction:
/// after a crash the files hold all of it, or nothing. It need not be durable before
/// [`sync_commits`](Self::sync_commits), because the log is kept until then.
///
/// Beside your data, the files hold the node's *records*: a few bytes under each [`Key`].
///
/// An error stops this node, unless it comes from a view. So return errors only for local failures,
/// such as a full disk, and reject a bad command with a reply.
///
/// # Example
///
/// A list in one file, which each transaction replaces:
///
/// ```
/// use std::collections::BTreeMap;
/// use std::fs::{self, File};
/// use std::io::{Read, Write};
/// use std::path::PathBuf;
///
/// use synod::{Batch, BoxError, Config, DiskStateMachine, Key, Node, StateView};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Content {
///     rows: Vec<String>,
///     records: BTreeMap<String, Vec<u8>>,
/// }
///
/// struct List {
///     path: PathBuf,
///     content: Content,
/// }
///
/// impl List {
///     fn open(path: PathBuf) -> Result<List, BoxError> {
///         let content =
///             if path.exists() { synod::decode(&fs::read(&path)?)? } else { Content::default() };
///         Ok(List { path, content })
///     }
///
///     fn save(&self) -> Result<(), BoxError> {
///         let new = self.path.with_extension("new");
///         let mut file = File::create(&new)?;
///         file.write_all(&synod::encode(&self.content))?;
///         file.sync_all()?;
///         Ok(fs::rename(new, &self.path)?)
///     }
/// }
///
/// impl DiskStateMachine for List {
///     type Command = String;
///     type Reply = usize;
///
///     fn has_data(&self) -> Result<bool, BoxError> {
///         Ok(!self.content.rows.is_empty())
///     }
///
///     fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
///         Ok(self.content.records.get(&key.to_string()).cloned())
///     }
///
///     fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
///         let Content { rows, records } = &mut self.content;
///         let push = |row| {
///             rows.push(row);
///             Ok(rows.len())
///         };
///         for (key, record) in batch.run(push)? {
///             match record {
///                 Some(record) => records.insert(key.to_string(), record),
///                 None => records.remove(&key.to_string()),
///             };
///         }
///         self.save()
///     }
///
///     fn sync_commits(&mut self) -> Result<(), BoxError> {
///         Ok(File::open(self.path.with_file_name("."))?.sync_all()?)
///     }
///
///     fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
///         Ok(Box::new(synod::encode(&self.content)))
///     }
///
///     fn install_snapshot(&mut self, position: &[u8], view: &mut dyn Read) -> Result<(), BoxError> {
///         let mut bytes = Vec::new();
///         view.read_to_end(&mut bytes)?;
///         self.content = synod::decode(&bytes)?;
///         self.content.records.insert(Key::Position.to_string(), position.to_vec());
///         self.save()
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// # let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
/// let config = Config::new(1, directory.join("log"), [(1, address)]).create_new(true);
/// let node = Node::start(config, List::open(directory.join("list"))?).await?;
/// assert_eq!(node.propose("first".to_owned()).await?, 1);
/// # Ok(node.shutdown().await?)
/// # }
/// ```
///
/// Every method is required. Without `has_data`, for example, a new member's rows would be replaced:
///
/// ```compile_fail,E0046
/// # use synod::*;
/// # struct Database;
/// impl DiskStateMachine for Database {
///     type Command = ();
///     type Reply = ();
///     fn record(&self, _: Key) -> Result<Option<Vec<u8>>, BoxError> { Err("no files".into()) }
///     fn apply_transaction(&mut self, _: Batch<Self>) -> Result<(), BoxError> { Err("no files".into()) }
///     fn sync_commits(&mut self) -> Result<(), BoxError> { Err("no files".into()) }
///     fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> { Err("no files".into()) }
///     fn install_snapshot(&mut self, _: &[u8], _: &mut dyn std::io::Read) -> Result<(), BoxError> { Err("no files".into()) }
/// }
/// ```
pub trait DiskStateMachine: Sized + Send + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// As [`StateMachine::FEATURE_LEVEL`](crate::StateMachine::FEATURE_LEVEL).
    const FEATURE_LEVEL: u64 = 0;

    /// Whether the state is lost with the process, so that the node's snapshots must contain it.
    #[doc(hidden)]
    const IS_IN_MEMORY: bool = false;

    /// As [`StateMachine::feature_level`](crate::StateMachine::feature_level).
    fn feature_level(_command: &Self::Command) -> u64 {
        0
    }

    /// The default value of a state in memory, on which the node tests its snapshots.
    #[doc(hidden)]
    fn new_in_memory() -> Option<Self> {
        None
    }

    /// Whether the files hold anything that new files do not, such as rows. The node asks at its
    /// start, if the files belong to no cluster yet. The only founder of a new cluster then imports
    /// the data, and any other node refuses to start.
    fn has_data(&self) -> Result<bool, BoxError>;

    /// The bytes that were last stored under this key; `None` if there are none.
    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError>;

    /// Runs one transaction: begin it, call [`Batch::run`], store the records that it returns, and
    /// commit. A batch may have no commands, and must still store its records.
    ///
    /// It must be deterministic, as [`StateMachine::apply`](crate::StateMachine::apply). Nodes
    /// divide the log into different batches, so each command must see the writes of the earlier
    /// commands in its batch.
    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError>;

    /// Makes all commits so far survive a power failure. The node then drops the log that led to
    /// them.
    fn sync_commits(&mut self) -> Result<(), BoxError>;

    /// A [view](crate::view()) for a new or lagging node, a backup or a comparison. It must contain
    /// all replicated data and all records of [`Key::Reply`]. It need not contain the position.
    ///
    /// The view must show the moment of this call, whatever is committed later. So begin a read
    /// transaction here, and not in [`StateView::write_to`]. Commands wait for this call, so leave
    /// the copying to the view. An error or a panic fails only this copy.
    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError>;

    /// Replaces all data and all records with what a view has written, and stores `position` under
    /// [`Key::Position`]. Rows that the view lacks must be deleted. A crash must leave the old
    /// state with its position, or the new state with `position`.
    fn install_snapshot(&mut self, position: &[u8], view: &mut dyn Read) -> Result<(), BoxError>;
}

/// The key of a record that the node keeps in a [`DiskStateMachine`]. It is displayed as `position`
/// or `reply/CLIENT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    /// The cluster that the files belong to, and their place in its log. Commands up to that place
    /// are not applied again. The length of this record varies.
    Position,
    /// The last reply to this client of [`Node::propose_once`](crate::Node::propose_once).
    Reply(u64),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Position => f.write_str("position"),
            Key::Reply(client) => write!(f, "reply/{client}"),
        }
    }
}

/// Each key with the bytes to store, or with `None` to delete its record.
pub(crate) type Records = Vec<(Key, Option<Vec<u8>>)>;

/// The commands of one transaction.
#[must_use = "call `run`"]
pub struct Batch<'a, S: DiskStateMachine> {
    pub(crate) commands: Vec<S::Command>,
    /// Takes one reply for each command.
    pub(crate) finish: Box<dyn FnOnce(Vec<S::Reply>) -> Records + 'a>,
}

impl<'a, S: DiskStateMachine> Batch<'a, S> {
    pub(crate) fn new(
        commands: Vec<S::Command>,
        finish: impl FnOnce(Vec<S::Reply>) -> Records + 'a,
    ) -> Self {
        Batch { commands, finish: Box::new(finish) }
    }

    /// Calls `apply` with each command in order. Returns the records for the same transaction: each
    /// key with the bytes to store, or with `None` to delete its record.
    ///
    /// # Errors
    /// The first error of `apply`.
    pub fn run(
        self,
        mut apply: impl FnMut(S::Command) -> Result<S::Reply, BoxError>,
    ) -> Result<Records, BoxError> {
        let mut replies = Vec::with_capacity(self.commands.len());
        for command in self.commands {
            replies.push(apply(command)?);
        }
        Ok((self.finish)(replies))
    }
}

impl<S: DiskStateMachine> fmt::Debug for Batch<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("commands", &self.commands.len()).finish_non_exhaustive()
    }
}

/// Where a state machine keeps its state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Memory,
    Files,
}

impl Storage {
    pub(crate) fn of<S: DiskStateMachine>() -> Storage {
        if S::IS_IN_MEMORY { Storage::Memory } else { Storage::Files }
    }
}
