//! SQLite as a state machine with files. A command is SQL text, and its reply the number of changed
//! rows.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rusqlite::{Connection, OptionalExtension};
use synod::{Batch, BoxError, DiskStateMachine, Key, StateView};

pub mod sql;

/// Commits are not synced: the node's log has them until `sync_commits`.
const SETUP: &str = "
    PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA foreign_keys = OFF;
    CREATE TABLE IF NOT EXISTS synod_position (one INTEGER PRIMARY KEY, position BLOB);
    CREATE TABLE IF NOT EXISTS synod_replies (client INTEGER PRIMARY KEY, reply BLOB);";

pub struct Database {
    pub connection: Connection,
    /// Shared with each open view.
    path: Arc<PathBuf>,
}

impl Database {
    pub fn open(directory: &Path) -> Result<Database, BoxError> {
        fs::create_dir_all(directory)?;
        let path = Arc::new(directory.join("state.db"));
        let mut connection = Connection::open(&*path)?;
        connection.execute_batch(SETUP)?;
        sql::restrict(&mut connection)?;
        Ok(Database { connection, path })
    }

    /// Moves everything from SQLite's own log into the database file.
    fn checkpoint(&self) -> Result<(), BoxError> {
        let counts =
            |row: &rusqlite::Row| Ok((row.get(0)?, row.get::<_, i64>(1)? - row.get::<_, i64>(2)?));
        match self.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], counts)? {
            (false, 0) => Ok(()),
            _ => Err("another copy of the database is in progress".into()),
        }
    }
}

/// Stores or deletes one of the node's records.
fn store(db: &Connection, key: Key, record: Option<&[u8]>) -> Result<(), BoxError> {
    match (key, record) {
        (Key::Position, _) => db.execute("REPLACE INTO synod_position VALUES (1, ?)", [record])?,
        (Key::Reply(client), Some(reply)) => {
            db.execute("REPLACE INTO synod_replies VALUES (?, ?)", (client as i64, reply))?
        }
        (Key::Reply(client), None) => {
            db.execute("DELETE FROM synod_replies WHERE client = ?", [client as i64])?
        }
    };
    Ok(())
}

impl DiskStateMachine for Database {
    type Command = String;
    type Reply = Result<u64, String>;

    fn has_data(&self) -> Result<bool, BoxError> {
        let query = "SELECT count(*) > 0 FROM sqlite_schema WHERE tbl_name NOT GLOB 'synod_*'";
        Ok(self.connection.query_row(query, [], |row| row.get(0))?)
    }

    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
        let (query, id) = match key {
            Key::Position => ("SELECT position FROM synod_position WHERE one = ?", 1),
            Key::Reply(client) => {
                ("SELECT reply FROM synod_replies WHERE client = ?", client as i64)
            }
        };
        Ok(self.connection.prepare_cached(query)?.query_row([id], |row| row.get(0)).optional()?)
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        let db = &self.connection;
        db.execute_batch("BEGIN")?;
        let mut done: Vec<String> = Vec::new();
        let records = batch.run(|command| {
            let reply = sql::execute(db, &command)?;
            if reply.is_ok() {
                done.push(command);
            } else if db.is_autocommit() {
                // `OR ROLLBACK` has undone the whole batch, and not only its own command.
                db.execute_batch("BEGIN")?;
                for earlier in &done {
                    sql::execute(db, earlier)??;
                }
            }
            Ok(reply)
        })?;
        for (key, record) in records {
            store(db, key, record.as_deref())?;
        }
        Ok(db.execute_batch("COMMIT")?)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        File::open(self.path.with_extension("db-wal"))?.sync_all()?;
        Ok(File::open(self.path.with_file_name("."))?.sync_all()?)
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        self.checkpoint()?;
        // While this transaction is open, SQLite does not change the database file.
        let reader = Connection::open(&*self.path)?;
        reader.execute_batch("BEGIN; SELECT count(*) FROM synod_position")?;
        let bytes = fs::metadata(&*self.path)?.len();
        Ok(Box::new(View { reader, path: self.path.clone(), bytes }))
    }

    /// The snapshot is a whole database file.
    fn install_snapshot(&mut self, position: &[u8], view: &mut dyn Read) -> Result<(), BoxError> {
        let new = self.path.with_extension("new");
        let mut file = File::create(&new)?;
        // In steps, because the log's syncs wait for unsynced data.
        while io::copy(&mut view.take(1 << 20), &mut file)? > 0 {
            file.sync_data()?;
        }
        drop(file);
        // SQLite's log of an interrupted installation must not meet this file.
        File::create(self.path.with_extension("new-wal"))?;
        let copy = Connection::open(&new)?;
        store(&copy, Key::Position, Some(position))?;
        copy.close().map_err(|(_, error)| error)?;
        while Arc::strong_count(&self.path) > 1 {
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        // This deletes SQLite's log, which must not meet the new file.
        self.connection.execute_batch("PRAGMA journal_mode = DELETE")?;
        fs::rename(new, &*self.path)?;
        *self = Database::open(&self.path.with_file_name(""))?;
        Ok(())
    }
}

struct View {
    reader: Connection,
    path: Arc<PathBuf>,
    bytes: u64,
}

impl StateView for View {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        let (database, log) =
            (File::open(&*self.path)?, File::open(self.path.with_extension("db-wal"))?);
        while io::copy(&mut (&database).take(8 << 20), out)? > 0 {
            // Otherwise the checkpoint below would sync all of it at once, and stall the disk.
            log.sync_data()?;
        }
        // SQLite's log has grown meanwhile; otherwise the next command would wait for this.
        Ok(self.reader.execute_batch("COMMIT; PRAGMA wal_checkpoint(PASSIVE)")?)
    }

    /// With a size, the file is streamed to a peer, and needs no second copy on this disk.
    fn size(&self) -> Option<u64> {
        Some(self.bytes)
    }

    /// Equal databases may have different pages.
    fn write_comparable(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        sql::dump(&self.reader, out)
    }
}
