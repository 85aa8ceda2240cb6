//! The type of a protocol as a value: its constants, and the functions that need no running
//! replica.

use bytes::Bytes;

use super::instance::{AnyProtocol, Instance};
use super::values::{
    AnyMessage, AnyOptions, AnyRecord, MessageDecoder, OWN_PROTOCOL, erase_records,
};
use crate::outline::{Base, Fact};
use crate::repair::{Holdings, Repairable, Rules};
use crate::{
    Config, Described, Index, Members, NodeId, Properties, Recovered, Time, Wire, WireError,
};

/// The erased form of `Protocol::open`.
type Open = fn(&Config<AnyOptions>, Recovered<AnyRecord>, Time) -> Box<dyn AnyProtocol>;
/// The erased form of `Described::alone`.
type Alone = fn(NodeId, &Members, &[AnyRecord]) -> Option<Vec<AnyRecord>>;

/// Stands for a protocol such as Raft in code that is compiled once for all protocols.
pub struct ProtocolType {
    /// The protocol's constants.
    pub properties: Properties,
    /// How a replica with damaged files is repaired, if it can be.
    pub repair: Option<AnyRepairable>,
    /// Reads one of the protocol's messages.
    pub decode_message: MessageDecoder,
    /// Reads one of the protocol's records, which must fill all of the bytes.
    pub decode_record: fn(Bytes) -> Result<AnyRecord, WireError>,
    open: Open,
    idle: fn(&Config<AnyOptions>, Time) -> Box<dyn AnyProtocol>,
    default_options: fn() -> AnyOptions,
    set_option: fn(&mut AnyOptions, &str, &str) -> bool,
    conflict_of: fn(&AnyOptions) -> Option<String>,
    founding: fn(Index, Members) -> Option<Vec<AnyRecord>>,
    alone: Alone,
    mutants: fn() -> Vec<(&'static str, &'static str)>,
}

impl ProtocolType {
    /// Returns the value that stands for the protocol `P`.
    #[must_use]
    pub const fn of<P: Described + 'static>() -> &'static ProtocolType {
        &const {
            ProtocolType {
                properties: Properties::of::<P>(),
                repair: AnyRepairable::of::<P>(),
                decode_message: |from| P::Message::decode(from).map(AnyMessage::new),
                decode_record: |bytes| P::Record::decode_all(bytes).map(AnyRecord::new),
                open: |config, found, now| Box::new(Instance::<P>::open(config, found, now)),
                idle: |config, now| Box::new(Instance::<P>::idle(config, now)),
                default_options: || AnyOptions::new(P::Options::default()),
                set_option: |options, name, value| P::set_option(options.typed_mut(), name, value),
                conflict_of: |options| P::conflict_of(options.typed()),
                founding: |at, members| P::founding(at, members).map(erase_records),
                alone: |me, founders, records| {
                    let records: Vec<P::Record> =
                        records.iter().map(AnyRecord::typed).cloned().collect();
                    P::alone(me, founders, &records).map(erase_records)
                },
                mutants: P::mutants,
            }
        }
    }

    /// Opens a replica of the protocol: see [`Protocol::open`](crate::Protocol::open).
    #[must_use]
    pub fn open(
        &self,
        config: &Config<AnyOptions>,
        found: Recovered<AnyRecord>,
        now: Time,
    ) -> Box<dyn AnyProtocol> {
        (self.open)(config, found, now)
    }

    /// Returns a stand-in for a replica whose files are being repaired. It has no effects, and its
    /// status is that of a follower that knows no leader.
    #[must_use]
    pub fn idle(&self, config: &Config<AnyOptions>, now: Time) -> Box<dyn AnyProtocol> {
        (self.idle)(config, now)
    }

    /// Returns the protocol's default options.
    #[must_use]
    pub fn default_options(&self) -> AnyOptions {
        (self.default_options)()
    }

    /// Sets an option by name. Returns false if there is no such option, or the value is invalid.
    pub fn set_option(&self, options: &mut AnyOptions, name: &str, value: &str) -> bool {
        (self.set_option)(options, name, value)
    }

    /// Returns why the protocol cannot run with this combination of options, if it cannot.
    #[must_use]
    pub fn conflict_of(&self, options: &AnyOptions) -> Option<String> {
        (self.conflict_of)(options)
    }

    /// Returns the first records of a restored cluster: see [`Described::founding`].
    #[must_use]
    pub fn founding(&self, at: Index, members: Members) -> Option<Vec<AnyRecord>> {
        (self.founding)(at, members)
    }

    /// Returns the records that make a member a cluster of one: see [`Described::alone`].
    #[must_use]
    pub fn alone(
        &self,
        me: NodeId,
        founders: &Members,
        records: &[AnyRecord],
    ) -> Option<Vec<AnyRecord>> {
        (self.alone)(me, founders, records)
    }

    /// Returns the names of the protocol's mutants, each with a description.
    #[must_use]
    pub fn mutants(&self) -> Vec<(&'static str, &'static str)> {
        (self.mutants)()
    }
}

/// The erased form of [`Repairable`], which explains each field.
#[derive(Clone, Copy)]
pub struct AnyRepairable {
    /// See [`Repairable::rules`].
    pub rules: Rules,
    /// See [`Repairable::fact`].
    pub fact: fn(&AnyRecord, &Bytes) -> Fact,
    /// See [`Repairable::records`].
    pub records: fn(Fact) -> Vec<AnyRecord>,
    /// See [`Repairable::holdings`].
    pub holdings: fn(&dyn AnyProtocol, NodeId) -> Holdings<AnyRecord>,
    /// See [`Repairable::extend`].
    pub extend: fn(&mut dyn AnyProtocol, Index),
    /// See [`Repairable::install`].
    pub install: fn(Base) -> AnyMessage,
    /// See [`Repairable::installed`].
    pub installed: fn(AnyMessage) -> Option<Base>,
}

impl AnyRepairable {
    /// Erases the repair functions of `P`; `None` if `P` has no repair.
    const fn of<P: Described + 'static>() -> Option<AnyRepairable> {
        // A function pointer captures nothing, so each one looks up the typed function again.
        fn typed<P: Described>() -> Repairable<P> {
            P::REPAIR.expect("only a repairable protocol has an `AnyRepairable`")
        }

        let Some(Repairable { rules, .. }) = P::REPAIR else { return None };
        Some(AnyRepairable {
            rules,
            fact: |record, promises| (typed::<P>().fact)(record.typed(), promises),
            records: |fact| erase_records((typed::<P>().records)(fact)),
            holdings: |protocol, peer| {
                let Holdings { records, snapshot, is_leader, peer_life } =
                    (typed::<P>().holdings)(protocol.typed(), peer);
                Holdings { records: erase_records(records), snapshot, is_leader, peer_life }
            },
            extend: |protocol, to| {
                let protocol = protocol.as_any_mut().downcast_mut().expect(OWN_PROTOCOL);
                (typed::<P>().extend)(protocol, to);
            },
            install: |base| AnyMessage::new((typed::<P>().install)(base)),
            installed: |message| (typed::<P>().installed)(message.into_typed()),
        })
    }
}
