//! Records the history of a run for `synod check`: requests, responses and their times.
//!
//! A recorded run has unique keys and writes each value once, which the checker's fast algorithms
//! need. Each stream is a process, and ends with a request that gets no response. The warm-up is
//! part of the history.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message;
use serde_json::json;
use synod_api::etcdserverpb as pb;
use synod_rig::HistoryFile;

use crate::workload::{Access, Ask, Workload};

/// The history file, shared by all connections.
pub(crate) struct Book {
    file: HistoryFile,
    processes: u64,
    values: u64,
    /// The prefix of all keys of this run.
    prefix: String,
}

/// The recorder of one connection.
pub(crate) struct History {
    book: Rc<RefCell<Book>>,
    /// Processes without a request in flight.
    free: Vec<u64>,
    open: BTreeMap<u64, Open>,
    last: u64,
}

struct Open {
    process: u64,
    key: u64,
    /// The value written; `None` for a read.
    value: Option<u64>,
}

impl Book {
    pub(crate) fn create(path: &Path) -> io::Result<Rc<RefCell<Book>>> {
        synod_output::check(path, synod_output::Kind::History, &[])?;
        let mut file = HistoryFile::create(path)?;
        file.write_header(&json!({ "model": "register", "initial": null }));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let prefix = format!("history/{now:x}/");
        Ok(Rc::new(RefCell::new(Book { file, processes: 0, values: 0, prefix })))
    }

    /// Finishes the file.
    ///
    /// # Errors
    /// The first error while writing it.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl History {
    pub(crate) fn new(book: Rc<RefCell<Book>>) -> History {
        History { book, free: Vec::new(), open: BTreeMap::new(), last: 0 }
    }

    /// The next request and its unique token: nanoseconds since the start of the run; odd for a
    /// write.
    pub(crate) fn ask(&mut self, workload: &mut Workload, nanos: u64) -> (Ask, u64) {
        let mut book = self.book.borrow_mut();
        let process = self.free.pop().unwrap_or_else(|| {
            book.processes += 1;
            book.processes
        });
        let (key, access) = workload.access();
        let name = format!("{}{key}", book.prefix);
        let value = (access == Access::Write).then(|| {
            book.values += 1;
            book.values
        });
        self.last = (nanos & !1).max(self.last + 2);
        let token = self.last | u64::from(value.is_some());
        self.open.insert(token, Open { process, key, value });
        (workload.recorded(name, access, value), token)
    }

    /// Records the end of a request.
    pub(crate) fn ended(&mut self, token: u64, failed: bool, answer: &[u8], nanos: u64) {
        let Some(open) = self.open.remove(&token) else { return };
        let (start, end) = (token & !1, nanos.max(token));
        let line = match open.value {
            // It is unknown whether the request was executed.
            Some(_) if failed => return self.write_open(&open, start),
            Some(value) => {
                json!({ "process": open.process, "f": "write", "key": open.key, "value": value, "start": start, "end": end })
            }
            None => {
                self.free.push(open.process);
                let Some(value) = read(answer).filter(|_| !failed) else { return };
                let line = json!({ "process": open.process, "f": "read", "key": open.key, "value": value, "start": start, "end": end });
                return self.book.borrow_mut().file.write(&line);
            }
        };
        self.free.push(open.process);
        self.book.borrow_mut().file.write(&line);
    }

    /// Records the requests in flight as never completed.
    pub(crate) fn give_up(&mut self) {
        for (token, open) in std::mem::take(&mut self.open) {
            self.write_open(&open, token & !1);
        }
    }

    fn write_open(&self, open: &Open, start: u64) {
        let Some(value) = open.value else { return };
        let line = json!({ "process": open.process, "f": "write", "key": open.key, "value": value, "start": start, "type": "info" });
        self.book.borrow_mut().file.write(&line);
    }
}

/// The result of a read: a written number, or no value; `None` for an invalid response.
fn read(answer: &[u8]) -> Option<Option<u64>> {
    let range = pb::RangeResponse::decode(answer).ok()?;
    match range.kvs.first() {
        None => Some(None),
        Some(pair) => Some(Some(std::str::from_utf8(&pair.value).ok()?.trim_end().parse().ok()?)),
    }
}
