//! The response of a method: an encoded message, whole or in pieces.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

/// The length of gRPC's message prefix: a compression flag (0: none) and four bytes of length.
pub const PREFIX: usize = 5;

/// An encoded message with its gRPC prefix, so that framing needs no copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Framed(Bytes);

impl Framed {
    /// Encodes a message.
    ///
    /// # Panics
    /// For a message of 4 GiB or more, which no method returns.
    pub fn encode(message: &impl Message) -> Framed {
        let length = message.encoded_len();
        let mut buffer = start(length);
        message.encode(&mut buffer).expect("the buffer grows as needed");
        Framed::finish(buffer)
    }

    /// Writes the prefix into a buffer that [`start`] made and that now holds the complete message.
    ///
    /// # Panics
    /// For a message of 4 GiB or more, which no method returns.
    #[must_use]
    pub fn finish(mut buffer: BytesMut) -> Framed {
        let length = u32::try_from(buffer.len() - PREFIX).expect("a reply stays below 4 GiB");
        buffer[0] = 0;
        buffer[1..PREFIX].copy_from_slice(&length.to_be_bytes());
        Framed(buffer.freeze())
    }

    /// The message without its prefix.
    #[must_use]
    pub fn message(&self) -> Bytes {
        self.0.slice(PREFIX..)
    }

    /// Prefix and message.
    #[must_use]
    pub fn framed(self) -> Bytes {
        self.0
    }
}

/// Prefix and message.
impl AsRef<[u8]> for Framed {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// A buffer for a prefix and a message of about `length` bytes; append the message and pass it to
/// [`Framed::finish`].
#[must_use]
pub fn start(length: usize) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(PREFIX + length);
    buffer.put_bytes(0, PREFIX);
    buffer
}

/// Appends the prefix for a message of `length` bytes.
///
/// # Panics
/// For a length of 4 GiB or more.
pub fn put_prefix(buffer: &mut BytesMut, length: usize) {
    buffer.put_u8(0);
    buffer.put_u32(u32::try_from(length).expect("a reply stays below 4 GiB"));
}

/// The response message of a method.
pub enum Payload {
    /// A complete message.
    Whole(Framed),
    /// A complete message without its prefix, in parts that need not be copied together.
    Parts(Vec<Bytes>),
    /// A large message in pieces that are made one after the other.
    Pieces(Pieces),
}

/// A large message in pieces.
pub struct Pieces {
    /// The length of the message, without prefix.
    pub length: usize,
    /// The pieces of the message, without prefix. They end early if a value cannot be read.
    pub pieces: Box<dyn Iterator<Item = Bytes> + Send>,
    /// Whether producing the pieces may wait for the disk.
    pub is_from_disk: bool,
    /// Whether memory is short, so that no piece is produced before it is needed.
    pub is_frugal: bool,
}

impl From<Vec<Bytes>> for Pieces {
    fn from(parts: Vec<Bytes>) -> Pieces {
        Pieces {
            length: parts.iter().map(Bytes::len).sum(),
            pieces: Box::new(parts.into_iter()),
            is_from_disk: false,
            is_frugal: false,
        }
    }
}

impl Payload {
    /// Encodes a message.
    pub fn encode(message: &impl Message) -> Payload {
        Payload::Whole(Framed::encode(message))
    }

    /// Returns the bytes to send over gRPC: the prefix, then the pieces of the message.
    pub fn framed(self) -> impl Iterator<Item = Bytes> {
        let (first, rest) = match self {
            Payload::Whole(framed) => (framed.framed(), None),
            Payload::Parts(parts) => return Payload::Pieces(parts.into()).framed(),
            Payload::Pieces(Pieces { length, pieces, .. }) => {
                let mut prefix = BytesMut::new();
                put_prefix(&mut prefix, length);
                (prefix.freeze(), Some(pieces))
            }
        };
        std::iter::once(first).chain(rest.into_iter().flatten())
    }

    /// The length of the message, without prefix.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Payload::Whole(framed) => framed.0.len() - PREFIX,
            Payload::Parts(parts) => parts.iter().map(Bytes::len).sum(),
            Payload::Pieces(pieces) => pieces.length,
        }
    }

    /// Whether the message is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the message in one buffer, without its prefix. For [`Payload::Pieces`] this may wait
    /// for the disk.
    #[must_use]
    pub fn message(self) -> Bytes {
        match self {
            Payload::Whole(framed) => framed.message(),
            Payload::Parts(parts) => parts.concat().into(),
            Payload::Pieces(pieces) => {
                let mut buffer = BytesMut::with_capacity(pieces.length);
                pieces.pieces.for_each(|piece| buffer.extend_from_slice(&piece));
                buffer.freeze()
            }
        }
    }
}
