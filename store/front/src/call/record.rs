//! The summary of a request, for the request log and for its client's load. It holds no value,
//! password or token.
//!
//! Warnings are throttled. Their field `others` counts the ones that were skipped since the last.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use smallvec::SmallVec;
use synod_api::Method;
use synod_net::Throttle;

use super::clients::Load;
use super::origin::Origin;
use crate::status::{Code, Status};

/// Bytes of a key in the log; a longer one is cut.
const LOGGED_KEY_BYTES_MAX: usize = 256;

/// A request, or a whole stream.
pub(crate) struct Record {
    pub(crate) method: Method,
    pub(crate) origin: Origin,
    /// The request's first key. It is a copy, because a slice would keep the connection's whole
    /// read buffer in memory. A short key needs no allocation.
    key: SmallVec<u8, 64>,
    request_bytes: u32,
    pub(crate) response_bytes: u32,
    /// Whether the request is a transaction whose operations are all ranges.
    pub(crate) is_read_only_txn: bool,
}

/// Logs a record with further fields.
macro_rules! log {
    ($level:ident, $record:ident, $($rest:tt)*) => {
        tracing::$level!(
            method = $record.method.path(),
            remote = $record.origin.account().map(|account| &*account.name.address),
            user = $record.origin.account().map(|account| &*account.name.user),
            key = printable(&$record.key),
            request_bytes = $record.request_bytes,
            response_bytes = $record.response_bytes,
            $($rest)*
        )
    };
}

impl Record {
    pub(crate) fn new(method: Method, origin: Origin) -> Record {
        Record {
            method,
            origin,
            key: SmallVec::new(),
            request_bytes: 0,
            response_bytes: 0,
            is_read_only_txn: false,
        }
    }

    /// Notes the size, the kind and the first key of the request.
    pub(crate) fn received(&mut self, message: &[u8]) {
        let key = first_key(self.method, message).unwrap_or_default();
        self.key = SmallVec::from(&key[..key.len().min(LOGGED_KEY_BYTES_MAX)]);
        self.request_bytes = message.len() as u32;
        self.is_read_only_txn = self.method == Method::Txn && has_only_ranges(message);
    }

    /// Counts and logs a call that has ended.
    pub(crate) fn end(&self, code: Code, took_ms: u32) {
        self.count(code);
        log!(debug, self, code = code.name(), took_ms, "request stats");
    }

    /// Counts and logs a request within a stream.
    pub(crate) fn streamed(&mut self, message: &[u8]) {
        self.received(message);
        self.count(Code::Ok);
        log!(debug, self, "stream request");
    }

    fn count(&self, code: Code) {
        self.origin.add(Load {
            calls: 1,
            received_bytes: self.request_bytes.into(),
            sent_bytes: self.response_bytes.into(),
            refusals: (code == Code::ResourceExhausted).into(),
        });
    }

    /// Warns of a slow call, except for streams and calls such as Lock, which are meant to last.
    #[cold]
    pub(crate) fn log_slow(&self, code: Code, took_ms: u32) {
        static SLOW: Throttle = Throttle::new();
        if self.method.shape() == synod_api::Shape::Unary
            && !self.method.waits_for_others()
            && let Some(others) = SLOW.event()
        {
            log!(
                warn,
                self,
                code = code.name(),
                took_ms,
                others,
                "request stats: it took too long"
            );
        }
    }

    /// Warns of a call that has failed with RESOURCE_EXHAUSTED.
    #[cold]
    pub(crate) fn log_refusal(&self, status: &Status) {
        static REFUSED: Throttle = Throttle::new();
        if let Some(others) = REFUSED.event() {
            log!(warn, self, error = &*status.message, others, "refused a request");
        }
    }
}

/// Returns a key as text for logs and labels. Backslashes, control characters and invalid UTF-8 are
/// escaped, so different keys have different texts.
pub(crate) fn printable(key: &[u8]) -> String {
    let mut text = String::new();
    for chunk in key.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\'' => text.push(letter),
                _ => text.extend(letter.escape_debug()),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// The first key that a request names, found without decoding the rest.
pub(crate) fn first_key(method: Method, message: &[u8]) -> Option<&[u8]> {
    // Each path lists the field numbers that lead through nested messages to a key, a prefix, or
    // the name of a lock or an election. The first path that exists is used.
    let paths: &[&[u32]] = match method {
        Method::Put | Method::Range | Method::DeleteRange | Method::RangeStream => &[&[1]],
        Method::Lock | Method::Unlock | Method::Campaign | Method::Leader | Method::Observe => {
            &[&[1]]
        }
        Method::Usage | Method::QuotaSet | Method::QuotaRemove => &[&[1]],
        Method::Watch | Method::Proclaim | Method::Resign => &[&[1, 1]],
        // The key of the first operation on success, if that is a put, a range or a deletion.
        // Otherwise the key of the first compare.
        Method::Txn => &[&[2, 2, 1], &[2, 1, 1], &[2, 3, 1], &[1, 3]],
        _ => &[],
    };
    paths
        .iter()
        .find_map(|path| path.iter().try_fold(message, |message, number| field(message, *number)))
}

/// Whether the first operation on success of an encoded transaction is a put or a deletion.
pub(crate) fn begins_with_write(txn: &[u8]) -> bool {
    const SUCCESS: u32 = 2;
    const REQUEST_PUT: u32 = 2;
    const REQUEST_DELETE_RANGE: u32 = 3;
    let Some(op) = field(txn, SUCCESS) else { return false };
    field(op, REQUEST_PUT).is_some() || field(op, REQUEST_DELETE_RANGE).is_some()
}

/// Whether all operations of an encoded transaction are ranges.
fn has_only_ranges(txn: &[u8]) -> bool {
    const SUCCESS: u32 = 2;
    const FAILURE: u32 = 3;
    const REQUEST_RANGE: u32 = 1;
    [SUCCESS, FAILURE].into_iter().all(|branch| {
        let mut rest = txn;
        std::iter::from_fn(|| take_field(&mut rest, branch))
            .all(|op| field(op, REQUEST_RANGE).is_some())
    })
}

/// Finds the first length-delimited field with this number in an encoded protobuf message.
fn field(mut message: &[u8], wanted: u32) -> Option<&[u8]> {
    take_field(&mut message, wanted)
}

/// As [`field`], and advances `message` past the field.
fn take_field<'a>(message: &mut &'a [u8], wanted: u32) -> Option<&'a [u8]> {
    while !message.is_empty() {
        let (number, wire) = decode_key(message).ok()?;
        if number == wanted && wire == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(message).ok()?).ok()?;
            return message.split_off(..length);
        }
        skip_field(wire, number, message, DecodeContext::default()).ok()?;
    }
    None
}
