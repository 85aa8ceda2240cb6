//! A replicated key-value service on SQLite, with one port for clients and peers. `docs/library.md`
//! explains it.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rusqlite::{Connection, OptionalExtension};
use synod::{Batch, BoxError, Config, DiskStateMachine, Key, Node, StateView, Transport};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// One table, with the keys `data/KEY`, `reply/CLIENT` and `position`.
struct Store {
    path: PathBuf,
    db: Connection,
}

impl Store {
    fn open(path: PathBuf) -> Result<Store, BoxError> {
        let db = Connection::open(&path)?;
        db.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")?;
        db.execute_batch("CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value BLOB)")?;
        Ok(Store { path, db })
    }
}

fn get(db: &Connection, key: &str) -> Result<Option<Vec<u8>>, BoxError> {
    Ok(db.query_row("SELECT value FROM kv WHERE key = ?", [key], |row| row.get(0)).optional()?)
}

fn set(db: &Connection, key: &str, value: Option<&[u8]>) -> Result<(), BoxError> {
    match value {
        Some(value) => db.execute("REPLACE INTO kv VALUES (?, ?)", (key, value))?,
        None => db.execute("DELETE FROM kv WHERE key = ?", [key])?,
    };
    Ok(())
}

impl DiskStateMachine for Store {
    /// A key and its new value.
    type Command = (String, String);
    type Reply = ();

    fn has_data(&self) -> Result<bool, BoxError> {
        Ok(self.db.prepare("SELECT 1 FROM kv")?.exists([])?)
    }

    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
        get(&self.db, &key.to_string())
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        let db = self.db.transaction()?;
        let records =
            batch.run(|(key, value)| set(&db, &format!("data/{key}"), Some(value.as_bytes())))?;
        for (key, record) in records {
            set(&db, &key.to_string(), record.as_deref())?;
        }
        Ok(db.commit()?)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        // This database syncs every commit. It is faster to sync only here.
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        let db = Connection::open(&self.path)?;
        db.execute_batch("BEGIN")?;
        // SQLite fixes the moment of a read transaction at its first read.
        get(&db, "position")?;
        Ok(synod::view(move |out| {
            let mut query = db.prepare("SELECT * FROM kv WHERE key != 'position' ORDER BY key")?;
            let mut rows = query.query_map([], |row| <(String, Vec<u8>)>::try_from(row))?;
            rows.try_for_each(|row| synod::write_row(out, &row?))
        }))
    }

    fn install_snapshot(&mut self, position: &[u8], view: &mut dyn Read) -> Result<(), BoxError> {
        let db = self.db.transaction()?;
        db.execute("DELETE FROM kv", [])?;
        for row in synod::rows(view) {
            let (key, value): (String, Vec<u8>) = row?;
            set(&db, &key, Some(&value))?;
        }
        set(&db, "position", Some(position))?;
        Ok(db.commit()?)
    }
}

async fn dial(address: String) -> Result<TcpStream, BoxError> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    stream.write_all(b"peer\n").await?;
    Ok(stream)
}

struct Service {
    transport: Transport,
    node: OnceLock<Node<Store>>,
}

impl Service {
    async fn serve(self: Arc<Self>, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        (&mut stream).take(64 << 10).read_line(&mut line).await?;
        if line == "peer\n" {
            // Authenticate the peer here. Keep the buffer, which may hold its first bytes.
            self.transport.accept(stream);
            return Ok(());
        }
        let answer = self.answer(&line).await.unwrap_or_else(|error| format!("error: {error}"));
        stream.write_all(format!("{answer}\n").as_bytes()).await
    }

    async fn answer(&self, line: &str) -> Result<String, BoxError> {
        let node = self.node.get().ok_or("this node is starting")?;
        let line = line.strip_suffix('\n').ok_or("the line is incomplete or too long")?;
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["put", key, value] => {
                node.propose((key.to_owned(), value.to_owned())).await?;
                Ok("ok".to_owned())
            }
            ["get", key] => {
                let value = node.read(|store| get(&store.db, &format!("data/{key}"))).await??;
                Ok(String::from_utf8(value.ok_or("no such key")?)?)
            }
            _ => Err("expected `put KEY VALUE` or `get KEY`".into()),
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    const USAGE: &str = "usage: kv_service [--create] ID DIRECTORY ADDRESS...";
    let mut arguments = std::env::args().skip(1).peekable();
    let creates = arguments.next_if_eq("--create").is_some();
    let id: u64 = arguments.next().ok_or(USAGE)?.parse()?;
    let directory = PathBuf::from(arguments.next().ok_or(USAGE)?);
    let founders: Vec<(u64, String)> = (1..).zip(arguments).collect();
    let (_, address) = founders.iter().find(|(founder, _)| *founder == id).ok_or(USAGE)?;

    let listener = TcpListener::bind(address).await?;
    let service = Arc::new(Service { transport: Transport::new(dial), node: OnceLock::new() });
    let accept = async {
        loop {
            let (stream, _) = listener.accept().await?;
            tokio::spawn(service.clone().serve(stream));
        }
    };
    let run = async {
        std::fs::create_dir_all(&directory)?;
        let store = Store::open(directory.join("kv.sqlite"))?;
        let config = Config::new(id, directory.join("log"), founders).create_new(creates);
        let config = config.transport(service.transport.clone()).auto_replace();
        let node = Node::start(config, store).await?;
        Ok(service.node.get_or_init(|| node).stopped().await?)
    };
    // Peers must be able to connect while the node starts.
    tokio::select! {
        outcome = accept => outcome,
        outcome = run => outcome,
    }
}
