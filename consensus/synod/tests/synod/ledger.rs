//! A sum in a file: the smallest state machine with files, and ways to get it wrong.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use synod::{BoxError, Commit, DiskStateMachine, Position, StateView, decode, encode};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Bug {
    None,
    PositionApart,
    WritesInPlace,
    CountsBatches,
}

pub(crate) struct Ledger {
    directory: PathBuf,
    bug: Bug,
    pub(crate) sum: u64,
    position: Position,
    replies: BTreeMap<u64, Option<Vec<u8>>>,
    /// Since it was opened.
    pub(crate) applied: usize,
}

impl Ledger {
    pub(crate) fn open(directory: &Path, bug: Bug) -> Result<Ledger, BoxError> {
        fs::create_dir_all(directory)?;
        let read = |name| fs::read(directory.join(name));
        let (sum, mut position, replies) =
            read("ledger").map_or(Ok(Default::default()), |it| decode(&it))?;
        if bug == Bug::PositionApart {
            position = read("position").map_or(Ok(Position::default()), |it| decode(&it))?;
        }
        Ok(Ledger { directory: directory.to_owned(), bug, sum, position, replies, applied: 0 })
    }

    fn bytes(&self) -> Vec<u8> {
        encode(&(self.sum, self.position, &self.replies))
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), BoxError> {
        let new = self.directory.join(if self.bug == Bug::WritesInPlace { name } else { "new" });
        fs::write(&new, bytes)?;
        Ok(fs::rename(new, self.directory.join(name))?)
    }

    fn save(&self) -> Result<(), BoxError> {
        self.replace("ledger", &self.bytes())?;
        if self.bug == Bug::PositionApart {
            self.replace("position", &encode(&self.position))
        } else {
            Ok(())
        }
    }
}

impl DiskStateMachine for Ledger {
    type Command = u64;
    type Reply = u64;

    fn applied_position(&self) -> Result<Position, BoxError> {
        Ok(self.position)
    }

    fn apply_batch(&mut self, _: u64, commands: Vec<u64>) -> Result<Vec<u64>, BoxError> {
        self.applied += commands.len();
        self.sum += u64::from(self.bug == Bug::CountsBatches);
        let add = |amount| {
            self.sum += amount;
            self.sum
        };
        Ok(commands.into_iter().map(add).collect())
    }

    fn commit_batch(&mut self, commit: &Commit) -> Result<(), BoxError> {
        self.position = commit.position;
        self.replies.extend(commit.replies.clone());
        self.save()
    }

    fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(self.replies.get(&client).cloned().flatten())
    }

    /// No test cuts real power.
    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Ok(Box::new(self.bytes()))
    }

    fn install_snapshot(&mut self, _: Position, snapshot: &mut dyn Read) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        (self.sum, self.position, self.replies) = decode(&bytes)?;
        self.save()
    }
}
