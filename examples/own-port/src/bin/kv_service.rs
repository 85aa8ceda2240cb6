//! A replicated key-value service on SQLite, with one port for clients and peers. `docs/library.md`
//! explains it.

use std::io::{self, BufRead, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rusqlite::{Connection, OptionalExtension};
use synod::{BoxError, Commit, Config, DiskStateMachine, Node, Position, StateView, Transport};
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

    fn applied_position(&self) -> Result<Position, BoxError> {
        let Some(bytes) = get(&self.db, "position")? else { return Ok(Position::default()) };
        Ok(Position::from_bytes(bytes[..].try_into()?))
    }

    fn has_data(&self) -> Result<Option<bool>, BoxError> {
        Ok(Some(self.db.prepare("SELECT 1 FROM kv")?.exists([])?))
    }

    fn apply_transaction(
        &mut self,
        _index: u64,
        commands: Vec<Self::Command>,
        finish: impl FnOnce(Vec<Self::Reply>) -> Result<Commit, BoxError>,
    ) -> Result<(), BoxError> {
        let transaction = self.db.transaction()?;
        for (key, value) in &commands {
            set(&transaction, &format!("data/{key}"), Some(value.as_bytes()))?;
        }
        // `finish` takes one reply for each command, and returns what to store with them.
        let commit = finish(vec![(); commands.len()])?;
        for (client, reply) in &commit.replies {
            set(&transaction, &format!("reply/{client}"), reply.as_deref())?;
        }
        set(&transaction, "position", Some(&commit.position.to_bytes()))?;
        Ok(transaction.commit()?)
    }

    fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError> {
        get(&self.db, &format!("reply/{client}"))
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
        Ok(Box::new(View(db)))
    }

    fn install_snapshot(&mut self, at: Position, view: &mut dyn Read) -> Result<(), BoxError> {
        let transaction = self.db.transaction()?;
        transaction.execute("DELETE FROM kv", [])?;
        let mut view = io::BufReader::new(view);
        while !view.fill_buf()?.is_empty() {
            let mut length = [0; 8];
            view.read_exact(&mut length)?;
            let mut row = vec![0; u64::from_le_bytes(length).try_into()?];
            view.read_exact(&mut row)?;
            let (key, value): (String, Vec<u8>) = synod::decode(&row)?;
            set(&transaction, &key, Some(&value))?;
        }
        set(&transaction, "position", Some(&at.to_bytes()))?;
        Ok(transaction.commit()?)
    }
}

struct View(Connection);

impl StateView for View {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        let mut query = self.0.prepare("SELECT * FROM kv WHERE key != 'position' ORDER BY key")?;
        for row in query.query_map([], |row| <(String, Vec<u8>)>::try_from(row))? {
            let row = synod::encode(&row?);
            out.write_all(&(row.len() as u64).to_le_bytes())?;
            out.write_all(&row)?;
        }
        Ok(())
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
    const USAGE: &str = "usage: kv_service ID DIRECTORY ADDRESS...";
    let mut arguments = std::env::args().skip(1);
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
        let config = Config::new(id, directory.join("log"), founders);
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
