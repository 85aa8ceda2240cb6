//! A macro that declares a protocol's messages together with their encoding.

/// Declares a protocol's messages, each with its number on the wire, which is never used again for
/// another message.
///
/// The last line of an invocation adds `Forward`, `RequestIndex` and `ReadIndex`. For example,
/// `requests { 11, 12, 13 } of term: Term` gives their numbers, and the field of `Forward` with the
/// leader's epoch. With `, reads of view`, the other two carry the epoch as well.
macro_rules! messages {
    (
        $(#[$about:meta])*
        pub enum Message {$(
            $(#[$meaning:meta])*
            $tag:literal $kind:ident {$(
                $(#[$content:meta])*
                $field:ident: $type:ty,
            )+},
        )+}
        requests { $forward:literal, $request:literal, $index:literal } of $term:ident: $epoch:ty
        $(, reads of $of_reads:ident)?
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum Message {
            $(
                $(#[$meaning])*
                $kind {$(
                    $(#[$content])*
                    $field: $type,
                )+},
            )+
            /// A batch from a follower's clients.
            Forward {
                /// The epoch of the leader that it is for; no other may accept it.
                $term: $epoch,
                /// The follower's incarnation.
                life: u64,
                /// The number of the follower's message within its incarnation, to detect
                /// duplicates.
                number: u64,
                /// The commands.
                batch: synod_core::Batch,
            },
            /// A follower's request for a read index.
            RequestIndex {
                $(
                    /// The follower's epoch.
                    $of_reads: $epoch,
                )?
                /// The follower's incarnation.
                life: u64,
                /// The number of the request within the follower's incarnation.
                number: u64,
            },
            /// The reply: the index that the reads must wait for.
            ReadIndex {
                $(
                    /// The leader's epoch.
                    $of_reads: $epoch,
                )?
                /// As in the request.
                life: u64,
                /// As in the request.
                number: u64,
                /// The read index.
                index: synod_core::Index,
            },
        }

        synod_core::wire_enum!(Message {
            $($tag $kind { $($field),+ },)+
            $forward Forward { $term, life, number, batch },
            $request RequestIndex { $($of_reads,)? life, number },
            $index ReadIndex { $($of_reads,)? life, number, index },
        });
    };
}

pub(crate) use messages;
