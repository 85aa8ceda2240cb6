//! Rows in a file, whose views a test can replace.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use synod::{Batch, BoxError, DiskStateMachine, Key, StateView, decode, encode};

type MakeView = Box<dyn Fn(Vec<u8>) -> Box<dyn StateView> + Send>;

pub(crate) struct Table {
    pub(crate) path: PathBuf,
    pub(crate) rows: Vec<u64>,
    replies: BTreeMap<u64, Option<Vec<u8>>>,
    position: Option<Vec<u8>>,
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
        Ok(Table { path, rows, replies, position, view })
    }

    fn bytes(&self) -> Vec<u8> {
        encode(&(&self.rows, &self.replies, &self.position))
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

    fn has_data(&self) -> Result<bool, BoxError> {
        Ok(!self.rows.is_empty())
    }

    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(match key {
            Key::Position => self.position.clone(),
            Key::Reply(client) => self.replies.get(&client).cloned().flatten(),
        })
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        let records = batch.run(|row| {
            self.rows.push(row);
            Ok(self.rows.len() - 1)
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
        Ok((self.view)(self.bytes()))
    }

    fn install_snapshot(&mut self, at: &[u8], snapshot: &mut dyn Read) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        (self.rows, self.replies, _) = decode::<(_, _, Option<Vec<u8>>)>(&bytes)?;
        self.position = Some(at.to_vec());
        self.save()
    }
}
