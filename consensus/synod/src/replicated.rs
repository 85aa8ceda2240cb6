//! An application's state machine as the engine runs it: with the table of members and the client sessions.
//!
//! A command is a [`Header`], followed by the application's command if it has one. A snapshot is [`MAGIC`], the members
//! and the sessions, followed by the application's snapshot. All of it is in the postcard format.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use synod_core::{
    Audience, Command, Frozen, Index, Level, Lineage, Machine, Managed, MemberAttributes, NodeCommand,
    SnapshotRef, Wire,
};
use synod_node::Application;

use crate::sessions::{Seen, Sessions};
use crate::{BoxError, RequestId, StateMachine, decode, encode};

/// The first bytes of a snapshot, with the version of its format.
const MAGIC: &[u8] = b"synod-state 1\n";

/// The same for a history with an identity, whose lineage comes first.
const MAGIC_LINEAGE: &[u8] = b"synod-state 2\n";

/// The beginning of a command. New variants go at the end.
#[derive(Serialize, Deserialize)]
enum Header {
    Apply,
    ApplyOnce(RequestId),
    Noop,
    Publish(u64, Attributes),
    Forget(u64),
    Mark(u64),
}

/// A member's name, client URLs and peer URLs.
type Attributes = (String, Vec<String>, Vec<String>);

fn stored(MemberAttributes { name, client_urls, peer_urls }: MemberAttributes) -> Attributes {
    (name, client_urls, peer_urls)
}

fn attributes((name, client_urls, peer_urls): Attributes) -> MemberAttributes {
    MemberAttributes { name, client_urls, peer_urls }
}

/// The result of a command.
pub(crate) enum Applied<R> {
    Reply(R),
    /// It was a command of the node itself.
    Done,
    /// The request's client has sent a later one since.
    Superseded,
    /// This build cannot decode it, so the node must stop.
    Unknown,
}

/// The whole replicated state.
pub(crate) struct State<S> {
    pub(crate) machine: S,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    sessions: Sessions,
    lineage: Lineage,
}

/// The state, behind a lock that it shares with readers.
pub(crate) struct Replicated<S>(pub(crate) Arc<Mutex<State<S>>>);

impl<S: StateMachine> Replicated<S> {
    pub(crate) fn new(machine: S) -> Replicated<S> {
        Replicated(Arc::new(Mutex::new(State {
            machine,
            members: BTreeMap::new(),
            sessions: Sessions::default(),
            lineage: Lineage::default(),
        })))
    }

    /// The application's command in a payload without a request ID.
    #[cfg(feature = "sim")]
    pub(crate) fn command(payload: &[u8]) -> Option<S::Command> {
        match postcard::take_from_bytes(payload).ok()? {
            (Header::Apply, command) => decode(command).ok(),
            _ => None,
        }
    }

    /// The payload for a command. It is decoded once here, because one that does not decode would stop every node.
    pub(crate) fn payload(id: Option<RequestId>, command: &S::Command) -> Result<Bytes, BoxError> {
        let bytes = postcard::to_extend(&(id.map_or(Header::Apply, Header::ApplyOnce), command), Vec::new())?;
        decode::<(Header, S::Command)>(&bytes)?;
        Ok(bytes.into_boxed_slice().into())
    }
}

impl<S: StateMachine> State<S> {
    fn apply(&mut self, at: Index, logged: &Command) -> Result<Applied<S::Reply>, BoxError> {
        let (header, command) = postcard::take_from_bytes(&logged.payload)?;
        match header {
            Header::Mark(number) => self.lineage.add_mark(at, number, 0),
            _ => self.lineage.add_command(at, logged),
        }
        match header {
            Header::Apply => return Ok(Applied::Reply(self.machine.apply(decode(command)?))),
            Header::ApplyOnce(id) => return self.apply_once(id, command),
            Header::Noop | Header::Mark(_) => {}
            Header::Publish(id, member) => _ = self.members.insert(id, attributes(member)),
            Header::Forget(id) => _ = self.members.remove(&id),
        }
        Ok(Applied::Done)
    }

    fn apply_once(&mut self, id: RequestId, command: &[u8]) -> Result<Applied<S::Reply>, BoxError> {
        Ok(match self.sessions.look_up(id) {
            Seen::Applied(reply) => Applied::Reply(decode(reply)?),
            Seen::Superseded => Applied::Superseded,
            Seen::New => {
                let reply = self.machine.apply(decode(command)?);
                self.sessions.record(id, postcard::to_stdvec(&reply)?);
                Applied::Reply(reply)
            }
        })
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        let (lineage, snapshot) = match snapshot.strip_prefix(MAGIC_LINEAGE) {
            Some(rest) => {
                let (lineage, rest) = postcard::take_from_bytes::<Vec<u8>>(rest)?;
                (Some(Wire::decode_all(lineage.into())?), rest)
            }
            None => (
                None,
                snapshot.strip_prefix(MAGIC).ok_or("it was written by another program or a later release")?,
            ),
        };
        let ((members, sessions), own): ((Vec<(u64, Attributes)>, _), _) =
            postcard::take_from_bytes(snapshot)?;
        self.members = members.into_iter().map(|(id, member)| (id, attributes(member))).collect();
        self.sessions = sessions;
        self.machine.restore(own)?;
        self.lineage = lineage.into();
        Ok(())
    }
}

impl<S: StateMachine> Machine for Replicated<S> {
    type Reply = Applied<S::Reply>;
    type Frozen = Snapshot;

    fn apply(&mut self, at: Index, command: &Command, _: Audience) -> Self::Reply {
        self.0.lock().apply(at, command).unwrap_or_else(|error| {
            tracing::error!(index = at.0, %error, "cannot decode a command; it may come from a later version of this program");
            Applied::Unknown
        })
    }

    fn is_unknown(reply: &Self::Reply) -> bool {
        matches!(reply, Applied::Unknown)
    }

    fn freeze(&self) -> Snapshot {
        let state = self.0.lock();
        let members: Vec<_> =
            state.members.iter().map(|(id, member)| (*id, stored(member.clone()))).collect();
        let start = match state.lineage.saved() {
            Some(lineage) => [MAGIC_LINEAGE, &encode(&lineage.to_bytes().to_vec())].concat().into(),
            None => MAGIC.into(),
        };
        Snapshot([start, encode(&(members, &state.sessions)).into(), state.machine.snapshot().into()])
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let snapshot = source.read(0, usize::MAX)?;
        self.0.lock().restore(&snapshot).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

impl<S: StateMachine> Application for Replicated<S> {
    type State = State<S>;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut State<S>) -> R) -> R {
        work(&mut self.0.lock())
    }
}

impl<S> Managed for State<S> {
    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes> {
        &self.members
    }

    fn lineage(&self) -> Option<&Lineage> {
        Some(&self.lineage)
    }

    fn level_in_use(&self) -> Level {
        if self.lineage.saved().is_some() { Level::HISTORIES } else { Level::UNANNOUNCED }
    }

    fn encode(command: NodeCommand) -> Bytes {
        let header = match command {
            NodeCommand::Noop => Header::Noop,
            NodeCommand::Publish(id, member) => Header::Publish(id.0, stored(member)),
            NodeCommand::Forget(id) => Header::Forget(id.0),
            NodeCommand::Mark(number) => Header::Mark(number),
        };
        encode(&header).into()
    }
}

/// The parts of an encoded snapshot.
#[derive(Clone)]
pub(crate) struct Snapshot([Bytes; 3]);

impl Frozen for Snapshot {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        self.0.iter().try_for_each(|part| out.write_all(part))
    }
}
