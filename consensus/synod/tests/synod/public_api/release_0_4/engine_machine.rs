//! The traits for state machines and the protocol as a value in `synod::engine`, as release 0.4
//! has them.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Write;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod::engine::{
    AnyOptions, AnyRecord, Frozen, LeaseKeeper, Machine, Managed, Merging, ProtocolType, ReadJob,
    Tuning,
};
use synod::protocol::wire::Encode;
use synod::protocol::{
    Command, Config, Described, Index, Members, NodeId, Recovered, SnapshotRef, Time, Wire,
    WireError,
};
use synod_core::repair::LogNeed;
use synod_core::space::{Room, SpaceAlarm, SpaceStatus};
use synod_core::{
    AnyProtocol, AnyRepairable, Audience, Level, Lineage, MemberAttributes, MessageDecoder,
    NodeCommand, Properties, Renewal, Stamp, Vector,
};

use super::AutoTraits;

fn any_options_traits(value: AnyOptions) -> impl Clone + Debug + Send + Unpin {
    value
}

fn any_options_new<T: Any + Clone + Debug + Send>(value: T) -> AnyOptions {
    AnyOptions::new::<T>(value)
}

fn any_options_typed<T: Any>(this: &AnyOptions) -> &T {
    AnyOptions::typed::<T>(this)
}

fn any_options_typed_mut<T: Any>(this: &mut AnyOptions) -> &mut T {
    AnyOptions::typed_mut::<T>(this)
}

fn any_options_into_typed<T: Any>(this: AnyOptions) -> T {
    AnyOptions::into_typed::<T>(this)
}

fn any_record_traits(value: AnyRecord) -> impl Clone + Debug + Encode + Send + Unpin {
    value
}

fn any_record_new<T: Any + Clone + Debug + Send + Wire>(value: T) -> AnyRecord {
    AnyRecord::new::<T>(value)
}

fn any_record_typed<T: Any>(this: &AnyRecord) -> &T {
    AnyRecord::typed::<T>(this)
}

fn any_record_typed_mut<T: Any>(this: &mut AnyRecord) -> &mut T {
    AnyRecord::typed_mut::<T>(this)
}

fn any_record_into_typed<T: Any>(this: AnyRecord) -> T {
    AnyRecord::into_typed::<T>(this)
}

struct OwnFrozen<T>(PhantomData<T>);

impl<T> Frozen for OwnFrozen<T>
where
    Self: Clone + Send + 'static,
{
    fn write_to(self, _: &mut dyn Write) -> std::io::Result<()> {
        unreachable!("this code is only compiled")
    }
}

fn frozen_provided_items<T: Frozen>() {
    let _: fn(T, Index, &mut dyn Write) -> std::io::Result<()> = <T as Frozen>::save;
    let _: fn(T) -> Vec<u8> = <T as Frozen>::into_bytes;
}

fn frozen_bounds<T: Frozen>(value: T) -> impl Clone + Send + 'static {
    value
}

struct OwnLeaseKeeper<T>(PhantomData<T>);

impl<T> LeaseKeeper for OwnLeaseKeeper<T> {
    fn is_leading(&self) -> bool {
        unreachable!("this code is only compiled")
    }

    fn promote(&mut self, _: Time, _: Duration) {
        unreachable!("this code is only compiled")
    }

    fn demote(&mut self) {
        unreachable!("this code is only compiled")
    }

    fn assume_renewed(&mut self, _: Time) {
        unreachable!("this code is only compiled")
    }

    fn note_renewed(&mut self, _: i64, _: Time) {
        unreachable!("this code is only compiled")
    }

    fn times_left(&self, _: Time, _: usize) -> Vec<(i64, Duration)> {
        unreachable!("this code is only compiled")
    }

    fn note_end(&mut self, _: i64, _: Time) {
        unreachable!("this code is only compiled")
    }

    fn renew(&mut self, _: i64, _: Time) -> Option<Renewal> {
        unreachable!("this code is only compiled")
    }

    fn renewal_command(&self, _: &[i64]) -> Bytes {
        unreachable!("this code is only compiled")
    }

    fn time_left(&self, _: i64, _: Time) -> Option<(Duration, i64)> {
        unreachable!("this code is only compiled")
    }

    fn due_commands(&mut self, _: Time, _: usize) -> Vec<(Option<i64>, Bytes)> {
        unreachable!("this code is only compiled")
    }

    fn deadline(&self) -> Option<Time> {
        unreachable!("this code is only compiled")
    }
}

fn lease_keeper_is_dyn_compatible(_: &dyn LeaseKeeper) {}

struct OwnMachine<T, ItsReply, ItsFrozen>(PhantomData<(T, ItsReply, ItsFrozen)>);

impl<T, ItsReply, ItsFrozen> Machine for OwnMachine<T, ItsReply, ItsFrozen>
where
    ItsFrozen: Frozen,
{
    type Reply = ItsReply;
    type Frozen = ItsFrozen;

    fn apply(&mut self, _: Index, _: &Command, _: Audience) -> Self::Reply {
        unreachable!("this code is only compiled")
    }

    fn freeze(&self) -> Self::Frozen {
        unreachable!("this code is only compiled")
    }

    fn restore(&mut self, _: &SnapshotRef) -> std::io::Result<()> {
        unreachable!("this code is only compiled")
    }
}

fn machine_provided_items<T: Machine>() {
    let _: fn(&mut T) -> Option<&mut dyn Tuning> = <T as Machine>::tuning;
    let _: fn(&mut T) -> Option<&mut dyn Merging<T::Reply, T::Frozen>> = <T as Machine>::merging;
    let _: fn(&T::Reply) -> bool = <T as Machine>::is_unknown;
    let _: fn(&T::Reply) -> bool = <T as Machine>::is_unreadable;
    let _: fn(&T) -> bool = <T as Machine>::is_saturated;
    let _: fn(&T, &SnapshotRef) -> std::io::Result<SnapshotRef> = <T as Machine>::for_peer;
    let _: fn(&T, &SnapshotRef) -> ReadJob<std::io::Result<SnapshotRef>> =
        <T as Machine>::for_peer_job;
    let _: fn(&mut T, Index, T::Frozen) -> std::io::Result<()> = <T as Machine>::rewind;
    let _: fn(&mut T) = <T as Machine>::taken_back;
}

fn machine_bounds<T: Machine>(value: T::Frozen) -> impl Frozen {
    value
}

struct OwnManaged<T>(PhantomData<T>);

impl<T> Managed for OwnManaged<T> {
    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes> {
        unreachable!("this code is only compiled")
    }

    fn encode(_: NodeCommand) -> Bytes {
        unreachable!("this code is only compiled")
    }
}

fn managed_provided_items<T: Managed>() {
    let _: fn(&T) -> Arc<BTreeMap<u64, MemberAttributes>> = <T as Managed>::shared_member_table;
    let _: fn(&T) -> Option<&Lineage> = <T as Managed>::lineage;
    let _: fn(&T) -> Level = <T as Managed>::level_in_use;
    let _: fn(&[u8]) -> Level = <T as Managed>::level_needed;
    let _: fn(&T, NodeId) -> Vec<Bytes> = <T as Managed>::cleanup_after;
    let _: fn(&mut T, Time, usize) -> bool = <T as Managed>::background_work;
    let _: fn(&T) -> SpaceStatus = <T as Managed>::space;
    let _: fn(&Bytes, Room) -> bool = <T as Managed>::fits;
    let _: fn(&T, NodeId, SpaceAlarm) -> Option<Bytes> = <T as Managed>::space_alarm_command;
    let _: fn(&T) -> Option<&Vector> = <T as Managed>::applied_vector;
    let _: fn(&mut T) -> Option<&mut dyn LeaseKeeper> = <T as Managed>::lease_keeper;
}

struct OwnMerging<T, R, F>(PhantomData<(T, R, F)>);

impl<T, R, F> Merging<R, F> for OwnMerging<T, R, F> {
    fn apply_stamped(&mut self, _: Index, _: &Stamp, _: &Command, _: Audience) -> R {
        unreachable!("this code is only compiled")
    }

    fn merge(&self, _: &SnapshotRef, _: Index) -> std::io::Result<F> {
        unreachable!("this code is only compiled")
    }
}

fn merging_provided_items<R, F, T: Merging<R, F>>() {
    let _: fn(&mut T, &Stamp) = <T as Merging<R, F>>::stamped;
}

fn protocol_type_fields(value: ProtocolType) {
    let _: Properties = value.properties;
    let _: Option<AnyRepairable> = value.repair;
    let _: MessageDecoder = value.decode_message;
    let _: fn(Bytes) -> Result<AnyRecord, WireError> = value.decode_record;
}

fn protocol_type_traits(value: ProtocolType) -> impl AutoTraits {
    value
}

const fn protocol_type_of<P: Described + 'static>() -> &'static ProtocolType {
    ProtocolType::of::<P>()
}

fn protocol_type_methods() {
    let _: fn(
        &ProtocolType,
        &Config<AnyOptions>,
        Recovered<AnyRecord>,
        Time,
    ) -> Box<dyn AnyProtocol> = ProtocolType::open;
    let _: fn(&ProtocolType, &Config<AnyOptions>, Time) -> Box<dyn AnyProtocol> =
        ProtocolType::idle;
    let _: fn(&ProtocolType) -> AnyOptions = ProtocolType::default_options;
    let _: fn(&ProtocolType, &mut AnyOptions, &str, &str) -> bool = ProtocolType::set_option;
    let _: fn(&ProtocolType, &AnyOptions) -> Option<String> = ProtocolType::conflict_of;
    let _: fn(&ProtocolType, Index, Members) -> Option<Vec<AnyRecord>> = ProtocolType::founding;
    let _: fn(&ProtocolType, NodeId, &Members, &[AnyRecord]) -> Option<Vec<AnyRecord>> =
        ProtocolType::alone;
    let _: fn(&ProtocolType) -> Vec<(&'static str, &'static str)> = ProtocolType::mutants;
}

fn read_job_alias<T>(value: ReadJob<T>) -> Box<dyn FnOnce() -> T + Send> {
    value
}

struct OwnTuning<T>(PhantomData<T>);

impl<T> Tuning for OwnTuning<T> {
    fn expect(&mut self, _: &[Command]) {
        unreachable!("this code is only compiled")
    }

    fn wants_snapshot(&mut self) -> bool {
        unreachable!("this code is only compiled")
    }
}

fn tuning_provided_items<T: Tuning>() {
    let _: fn(&mut T, &[Command]) -> Option<ReadJob> = <T as Tuning>::prefetch;
    let _: fn(&T) -> Index = <T as Tuning>::obsolete_log;
    let _: fn(&mut T, NodeId, Result<(), String>) = <T as Tuning>::snapshot_sent;
    let _: fn(&T) -> LogNeed = <T as Tuning>::log_need;
    let _: fn(&T, Index) -> bool = <T as Tuning>::refers_to_damage;
}

fn tuning_is_dyn_compatible(_: &dyn Tuning) {}
