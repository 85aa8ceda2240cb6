//! Rows in a file, whose transactions are single calls, and whose views a test can replace.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use synod::{BoxError, Commit, DiskStateMachine, Position, StateView, decode, encode};

/// Whether a table implements `has_data`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum HasData {
    Implemented,
    Default,
}

type MakeView = Box<dyn Fn(Vec<u8>) -> Box<dyn StateView> + Send>;

pub(crate) struct Table {
    pub(crate) path: PathBuf,
    pub(crate) rows: Vec<u64>,
    replies: BTreeMap<u64, Option<Vec<u8>>>,
    position: Position,
    pub(crate) has_data: HasData,
    /// Creates a view from the bytes that it should write.
    pub(crate) view: MakeView,
}

impl Table {
    pub(crate) fn open(directory: &Path) -> Result<Table, BoxError> {
        fs::create_dir_all(directory)?;
        let path = directory.join("table");
        let (rows, replies, position) =
            if path.exists() { decode(&fs::read(&path)?)? } else { Default::default() };
        let view: MakeView = Box::new(|bytes| Box::new(bytes));
        Ok(Table { path, rows, replies, position, has_data: HasData::Implemented, view })
    }

    fn bytes(&self) -> Vec<u8> {
        encode(&(&self.rows, &self.replies, self.position))
    }

    pub(crate) fn save(&self) -> Result<(), BoxError> {
        let new = self.path.with_extension("new");
        fs::write(&new, self.bytes())?;
        Ok(fs::rename(new, &self.path)?)
    }
}

impl DiskStateMachine for Table {
    type Command = u64;
    type Reply = usize;

    fn applied_position(&self) -> Result<Position, BoxError> {
        Ok(self.position)
    }

    fn has_data(&self) -> Result<Option<bool>, BoxError> {
        Ok((self.has_data == HasData::Implemented).then_some(!self.rows.is_empty()))
    }

    fn apply_transaction(
        &mut self,
        _: u64,
        rows: Vec<u64>,
        finish: impl FnOnce(Vec<usize>) -> Result<Commit, BoxError>,
    ) -> Result<(), BoxError> {
        let first = self.rows.len();
        self.rows.extend(rows);
        let commit = finish((first..self.rows.len()).collect())?;
        self.position = commit.position;
        self.replies.extend(commit.replies);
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
        Ok((self.view)(self.bytes()))
    }

    fn install_snapshot(&mut self, at: Position, snapshot: &mut dyn Read) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        (self.rows, self.replies, _) = decode::<(_, _, Position)>(&bytes)?;
        self.position = at;
        self.save()
    }
}
