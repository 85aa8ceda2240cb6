//! A state machine that keeps its own files.

use std::io::{Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::BoxError;

/// A replicated state in files of its own, such as a database. Every
/// [`StateMachine`](crate::StateMachine) implements it.
///
/// The node applies commands in batches, on a thread that may block. Each batch is one transaction:
/// after a crash the files hold all of it, or nothing. It need not be durable before
/// [`sync_commits`](Self::sync_commits), because the log is kept until then. Implement either
/// [`apply_transaction`](Self::apply_transaction), or both [`apply_batch`](Self::apply_batch) and
/// [`commit_batch`](Self::commit_batch).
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
/// use synod::{BoxError, Commit, Config, DiskStateMachine, Node, Position, StateView};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Content {
///     rows: Vec<String>,
///     replies: BTreeMap<u64, Vec<u8>>,
/// }
///
/// struct List {
///     path: PathBuf,
///     position: Position,
///     content: Content,
/// }
///
/// impl List {
///     fn open(path: PathBuf) -> Result<List, BoxError> {
///         let (position, content) =
///             if path.exists() { synod::decode(&fs::read(&path)?)? } else { Default::default() };
///         Ok(List { path, position, content })
///     }
///
///     fn save(&mut self, position: Position) -> Result<(), BoxError> {
///         self.position = position;
///         let new = self.path.with_extension("new");
///         let mut file = File::create(&new)?;
///         file.write_all(&synod::encode(&(position, &self.content)))?;
///         file.sync_all()?;
///         Ok(fs::rename(new, &self.path)?)
///     }
/// }
///
/// impl DiskStateMachine for List {
///     type Command = String;
///     type Reply = usize;
///
///     fn applied_position(&self) -> Result<Position, BoxError> {
///         Ok(self.position)
///     }
///
///     fn has_data(&self) -> Result<Option<bool>, BoxError> {
///         Ok(Some(!self.content.rows.is_empty()))
///     }
///
///     fn apply_transaction(
///         &mut self,
///         _index: u64,
///         rows: Vec<String>,
///         finish: impl FnOnce(Vec<usize>) -> Result<Commit, BoxError>,
///     ) -> Result<(), BoxError> {
///         let first = self.content.rows.len();
///         self.content.rows.extend(rows);
///         let commit = finish((first..self.content.rows.len()).collect())?;
///         for (client, reply) in commit.replies {
///             match reply {
///                 Some(reply) => self.content.replies.insert(client, reply),
///                 None => self.content.replies.remove(&client),
///             };
///         }
///         self.save(commit.position)
///     }
///
///     fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError> {
///         Ok(self.content.replies.get(&client).cloned())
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
///     fn install_snapshot(&mut self, at: Position, view: &mut dyn Read) -> Result<(), BoxError> {
///         let mut bytes = Vec::new();
///         view.read_to_end(&mut bytes)?;
///         self.content = synod::decode(&bytes)?;
///         self.save(at)
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// # let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
/// let config = Config::new(1, directory.join("log"), [(1, address)]);
/// let node = Node::start(config, List::open(directory.join("list"))?).await?;
/// assert_eq!(node.propose("first".to_owned()).await?, 0);
/// # Ok(node.shutdown().await?)
/// # }
/// ```
pub trait DiskStateMachine: Send + 'static {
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

    /// The position of the last commit; the default one if the files are new. Commands up to it are
    /// not applied again.
    fn applied_position(&self) -> Result<Position, BoxError>;

    /// Whether the files hold anything that new files do not, such as rows. The node asks at its
    /// start, if the files belong to no cluster yet. The only founder of a new cluster then imports
    /// the data, and any other node refuses to start.
    ///
    /// The default, `None`, means that the state machine cannot tell. The node then reads a whole
    /// view, and compares [its bytes](StateView::write_comparable) with those of its peers. That
    /// also prevents a merge, but a new node's data may be replaced instead of refused.
    fn has_data(&self) -> Result<Option<bool>, BoxError> {
        Ok(None)
    }

    /// Runs a whole transaction in one call, so the transaction may borrow its database:
    ///
    /// 1. Begin it, and apply the commands in order. The last command is at `index` in the log.
    /// 2. Call `finish` with one reply for each command. If that fails, return its error.
    /// 3. Store the [`Commit`] that `finish` returns, and commit.
    ///
    /// It must be deterministic, as [`StateMachine::apply`](crate::StateMachine::apply). Nodes
    /// divide the log into different batches, so nothing may depend on the batch or on its index.
    /// A batch may have no commands, and must still store its `Commit`.
    fn apply_transaction(
        &mut self,
        index: u64,
        commands: Vec<Self::Command>,
        finish: impl FnOnce(Vec<Self::Reply>) -> Result<Commit, BoxError>,
    ) -> Result<(), BoxError> {
        let replies = self.apply_batch(index, commands)?;
        self.commit_batch(&finish(replies)?)
    }

    /// The first half of the default [`apply_transaction`](Self::apply_transaction): begins a
    /// transaction, applies the commands in order, and returns one reply for each.
    fn apply_batch(
        &mut self,
        _index: u64,
        _commands: Vec<Self::Command>,
    ) -> Result<Vec<Self::Reply>, BoxError> {
        Err("it implements neither `apply_transaction` nor `apply_batch`".into())
    }

    /// The second half of the default [`apply_transaction`](Self::apply_transaction): stores the
    /// [`Commit`] in the open transaction, and commits.
    fn commit_batch(&mut self, _commit: &Commit) -> Result<(), BoxError> {
        Err("it implements neither `apply_transaction` nor `commit_batch`".into())
    }

    /// The bytes that were last stored for this client from [`Commit::replies`]; `None` if there
    /// are none.
    fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError>;

    /// Makes all commits so far survive a power failure. The node then drops the log that led to
    /// them.
    fn sync_commits(&mut self) -> Result<(), BoxError>;

    /// A view for a new or lagging node, a backup or a comparison. It must contain all replicated
    /// data and all [stored replies](Self::stored_reply). It need not contain the position.
    ///
    /// The view must show the moment of this call, whatever is committed later. So begin a read
    /// transaction here, and not in [`StateView::write_to`]. Commands wait for this call, so leave
    /// the copying to the view. An error or a panic fails only this copy.
    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError>;

    /// Replaces all data and all stored replies with what a view has written, and stores `position`
    /// for [`applied_position`](Self::applied_position). Rows that the view lacks must be deleted.
    /// A crash must leave the old state with its position, or the new state with `position`.
    fn install_snapshot(
        &mut self,
        position: Position,
        snapshot: &mut dyn Read,
    ) -> Result<(), BoxError>;
}

/// A state at one moment. Another thread uses it while commands are applied.
pub trait StateView: Send + 'static {
    /// Writes the state, for [`DiskStateMachine::install_snapshot`].
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError>;

    /// The exact number of bytes that [`write_to`](Self::write_to) will write, if it is known.
    ///
    /// A view with a size is streamed to a peer: it needs no disk space on the sender, and stays
    /// open until the transfer ends. Any other view is first written to the data directory.
    fn size(&self) -> Option<u64> {
        None
    }

    /// Writes bytes that are equal for equal states, for
    /// [`Node::compare_states`](crate::Node::compare_states). Override it if those of
    /// [`write_to`](Self::write_to) are not.
    fn write_comparable(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        self.write_to(out)
    }
}

impl StateView for Vec<u8> {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        Ok(out.write_all(self)?)
    }

    fn size(&self) -> Option<u64> {
        Some(self.len() as u64)
    }
}

/// What a state machine stores together with the effects of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Commit {
    /// For [`DiskStateMachine::applied_position`].
    pub position: Position,
    /// For [`DiskStateMachine::stored_reply`]: clients of
    /// [`Node::propose_once`](crate::Node::propose_once), each with the bytes to store, or with
    /// `None` to delete them.
    pub replies: Vec<(u64, Option<Vec<u8>>)>,
}

/// A place in the log of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Position {
    pub(crate) index: u64,
    /// The number of the proposal within the entry at `index`, from 0.
    pub(crate) part: u64,
    /// A digest of the proposal's ID. It reveals a log that has another proposal at this place.
    pub(crate) digest: u64,
}

impl Position {
    /// The position of files that hold a cluster's initial state. It is after the default position
    /// of files that belong to no cluster, and before every command.
    pub(crate) const INITIAL: Position = Position { index: 0, part: 1, digest: 0 };

    /// The index of the log's entry.
    #[must_use]
    pub fn index(self) -> u64 {
        self.index
    }

    /// Encodes the position for storage.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 24] {
        let numbers = [self.index, self.part, self.digest].map(u64::to_be_bytes);
        std::array::from_fn(|at| numbers[at / 8][at % 8])
    }

    /// Decodes the result of `to_bytes`.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 24]) -> Position {
        let [index, part, digest] =
            std::array::from_fn(|at| u64::from_be_bytes(bytes.as_chunks().0[at]));
        Position { index, part, digest }
    }

    /// The key that orders positions as the log does. Unlike `==`, it ignores the digest.
    pub(crate) fn order(self) -> (u64, u64) {
        (self.index, self.part)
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
