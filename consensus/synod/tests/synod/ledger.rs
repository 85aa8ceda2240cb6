//! A sum in a file: the smallest state machine with files, and ways to get it wrong.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use synod::{Batch, BoxError, DiskStateMachine, Key, StateView, decode, encode};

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
    position: Option<Vec<u8>>,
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
            position = read("position").map_or(Ok(None), |it| decode(&it))?;
        }
        Ok(Ledger { directory: directory.to_owned(), bug, sum, position, replies, applied: 0 })
    }

    fn bytes(&self) -> Vec<u8> {
        encode(&(self.sum, &self.position, &self.replies))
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

    fn has_data(&self) -> Result<bool, BoxError> {
        Ok(self.sum > 0)
    }

    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(match key {
            Key::Position => self.position.clone(),
            Key::Reply(client) => self.replies.get(&client).cloned().flatten(),
        })
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        self.sum += u64::from(self.bug == Bug::CountsBatches);
        let records = batch.run(|amount| {
            self.applied += 1;
            self.sum += amount;
            Ok(self.sum)
        })?;
        for (key, record) in records {
            match key {
                Key::Position => self.position = record,
                Key::Reply(client) => _ = self.replies.insert(client, record),
            }
        }
        self.save()
    }

    /// No test cuts real power.
    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Ok(Box::new(encode(&(self.sum, &self.replies))))
    }

    fn install_snapshot(
        &mut self,
        position: &[u8],
        snapshot: &mut dyn Read,
    ) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        (self.sum, self.replies) = decode(&bytes)?;
        self.position = Some(position.to_vec());
        self.save()
    }
}
