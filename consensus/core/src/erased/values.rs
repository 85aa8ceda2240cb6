//! Boxes for the messages, records and options of any protocol.
//!
//! A box is transparent: it prints and encodes exactly as its content does.

use std::any::Any;
use std::fmt;

use bytes::BytesMut;

use crate::wire::{Encode, Reader, Wire, WireError};

/// The panic message for a box that holds a value of another protocol.
pub(super) const OWN_PROTOCOL: &str = "a value is only given to the protocol that it belongs to";

/// What every message and record can do.
trait WireValue: Any + Encode + fmt::Debug + Send {
    fn clone_boxed(&self) -> Box<dyn WireValue>;
}

impl<T: Any + Clone + fmt::Debug + Send + Wire> WireValue for T {
    fn clone_boxed(&self) -> Box<dyn WireValue> {
        Box::new(self.clone())
    }
}

/// What the options of every protocol can do.
trait OptionsValue: Any + fmt::Debug + Send {
    fn clone_boxed(&self) -> Box<dyn OptionsValue>;
}

impl<T: Any + Clone + fmt::Debug + Send> OptionsValue for T {
    fn clone_boxed(&self) -> Box<dyn OptionsValue> {
        Box::new(self.clone())
    }
}

/// Declares a box around the trait object `$content`. Its values must also implement `$bound`.
macro_rules! boxed {
    ($(#[$doc:meta])* $name:ident($content:ident) $(: $bound:ident)?) => {
        $(#[$doc])*
        pub struct $name(Box<dyn $content>);

        impl $name {
            /// Boxes a value of a protocol's own type.
            pub fn new<T: Any + Clone + fmt::Debug + Send $(+ $bound)?>(value: T) -> Self {
                $name(Box::new(value))
            }

            /// Returns the content as the protocol's own type.
            ///
            /// # Panics
            /// If the content is not a `T`.
            #[must_use]
            pub fn typed<T: Any>(&self) -> &T {
                let content: &dyn Any = &*self.0;
                content.downcast_ref().expect(OWN_PROTOCOL)
            }

            /// Returns the content as the protocol's own type, to change it.
            ///
            /// # Panics
            /// If the content is not a `T`.
            pub fn typed_mut<T: Any>(&mut self) -> &mut T {
                let content: &mut dyn Any = &mut *self.0;
                content.downcast_mut().expect(OWN_PROTOCOL)
            }

            /// Takes the content out of the box.
            ///
            /// # Panics
            /// If the content is not a `T`.
            #[must_use]
            pub fn into_typed<T: Any>(self) -> T {
                let content: Box<dyn Any> = self.0;
                *content.downcast().expect(OWN_PROTOCOL)
            }
        }

        impl Clone for $name {
            fn clone(&self) -> Self {
                $name($content::clone_boxed(&*self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

boxed! {
    /// A [message](crate::Protocol::Message) of any protocol.
    AnyMessage(WireValue): Wire
}

boxed! {
    /// A [log record](crate::Protocol::Record) of any protocol.
    AnyRecord(WireValue): Wire
}

boxed! {
    /// The [options](crate::Protocol::Options) of any protocol.
    AnyOptions(OptionsValue)
}

/// A function that reads one message of a certain protocol. The bytes do not say which protocol
/// they belong to; peers agree on that in their handshake.
pub type MessageDecoder = fn(&mut Reader) -> Result<AnyMessage, WireError>;

impl Encode for AnyMessage {
    fn encode_to(&self, out: &mut BytesMut) {
        (*self.0).encode_to(out);
    }
}

impl Encode for AnyRecord {
    fn encode_to(&self, out: &mut BytesMut) {
        (*self.0).encode_to(out);
    }
}

/// Boxes each of the records.
pub(super) fn erase_records<R>(records: impl IntoIterator<Item = R>) -> Vec<AnyRecord>
where
    R: Any + Clone + fmt::Debug + Send + Wire,
{
    records.into_iter().map(AnyRecord::new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Index;

    /// Traces and stored bytes do not show that a value was boxed.
    #[test]
    fn a_box_prints_and_encodes_as_its_content() {
        let record = AnyRecord::new(Index(300));
        let mut bytes = BytesMut::new();
        record.encode_to(&mut bytes);

        assert_eq!(bytes, Index(300).to_bytes());
        assert_eq!(format!("{record:?}"), format!("{:?}", Index(300)));
        assert_eq!(record.clone().into_typed::<Index>(), Index(300));
    }

    /// A clone of options can be changed without changing the original.
    #[test]
    fn clones_are_independent() {
        let original = AnyOptions::new(1_u8);
        let mut changed = original.clone();
        *changed.typed_mut::<u8>() = 2;

        assert_eq!(original.typed::<u8>(), &1);
        assert_eq!(changed.typed::<u8>(), &2);
    }
}
