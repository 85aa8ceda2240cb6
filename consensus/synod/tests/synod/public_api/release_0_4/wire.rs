//! The public items of `synod::protocol::wire` in release 0.4.

use std::fmt::{Debug, Display};
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use synod::protocol::wire::{BytesMut, Encode, Reader};
use synod::protocol::{Wire, WireError, wire, wire_enum};

use super::AutoTraits;

struct OwnWire<T>(PhantomData<T>);

impl<T> Wire for OwnWire<T> {
    fn encode(&self, _: &mut BytesMut) {
        unreachable!("this code is only compiled")
    }

    fn decode(_: &mut Reader) -> Result<Self, WireError> {
        unreachable!("this code is only compiled")
    }
}

fn wire_provided_items<T: Wire>() {
    let _: fn(Bytes) -> Result<T, WireError> = <T as Wire>::decode_all;
    let _: fn(&T) -> Bytes = <T as Wire>::to_bytes;
    let _: fn(&T) -> usize = <T as Wire>::size_hint;
}

fn wire_error_variants(value: WireError) {
    match value {
        WireError::Short { .. } | WireError::Invalid { .. } | WireError::Trailing { .. } => {}
    }
    let _: fn(&'static str) -> WireError = |what| WireError::Short { what };
    let _: fn(&'static str, u64, &'static str) -> WireError =
        |what, value, allowed| WireError::Invalid { what, value, allowed };
    let _: fn(usize) -> WireError = |extra| WireError::Trailing { extra };
}

fn wire_error_traits(
    value: WireError,
) -> impl Clone + Debug + PartialEq + Eq + std::error::Error + Display + AutoTraits {
    value
}

fn wire_error_methods() {
    let _: fn(&WireError) -> bool = WireError::is_over_limit;
}

const _: u64 = wire::NUMBER_MAX;

struct OwnEncode<T>(PhantomData<T>);

impl<T> Encode for OwnEncode<T> {
    fn encode_to(&self, _: &mut BytesMut) {
        unreachable!("this code is only compiled")
    }
}

fn encode_is_dyn_compatible(_: &dyn Encode) {}

const _: &str = wire::WITHIN_LIMIT;

fn wire_put_u64(out: &mut impl BufMut, value: u64) {
    wire::put_u64(out, value)
}

fn wire_functions() {
    let _: fn(&mut BytesMut, &[u8]) = wire::put_bytes;
    let _: fn(&mut Reader) -> Result<u64, WireError> = wire::bounded;
}

fn reader_traits(value: Reader) -> impl AutoTraits {
    value
}

fn reader_methods() {
    let _: fn(Bytes) -> Reader = Reader::new;
    let _: fn(&Reader) -> usize = Reader::remaining;
    let _: fn(&mut Reader, &'static str) -> Result<u8, WireError> = Reader::u8;
    let _: fn(&mut Reader, &'static str) -> Result<u64, WireError> = Reader::u64;
    let _: fn(&mut Reader, &'static str, u64) -> Result<usize, WireError> = Reader::count;
    let _: fn(&mut Reader, &'static str) -> Result<Bytes, WireError> = Reader::bytes;
    let _: fn(&mut Reader, &'static str) -> Result<bool, WireError> = Reader::flag;
    let _: fn(&Reader) -> Result<(), WireError> = Reader::finish;
}

fn reader_array<const N: usize>(
    this: &mut Reader,
    what: &'static str,
) -> Result<[u8; N], WireError> {
    Reader::array::<N>(this, what)
}

fn wire_list<T: Wire>(
    from: &mut Reader,
    what: &'static str,
    max: u64,
) -> Result<Vec<T>, WireError> {
    wire::list::<T>(from, what, max)
}

fn wire_is_encode(value: impl Wire) -> impl Encode {
    value
}

fn plain_values_are_wire(values: (bool, u64, Bytes)) -> (impl Wire, impl Wire, impl Wire) {
    values
}

fn containers_are_wire<A: Wire, B: Wire>(
    values: ((A, B), Box<A>, Option<A>, Vec<A>, Arc<A>),
) -> (impl Wire, impl Wire, impl Wire, impl Wire, impl Wire) {
    values
}

fn reexports(
    values: (impl wire::Wire, wire::WireError, BytesMut),
) -> (impl Wire, WireError, bytes::BytesMut) {
    values
}

/// It has each kind of variant that `wire_enum!` accepts.
enum Message {
    Unit,
    Fields { plain: u64, checked: u64 },
    Plain(u64),
    Checked(u64),
}

wire_enum!(Message {
    0 Unit,
    1 Fields { plain, checked in wire::bounded },
    2 Plain(value),
    3 Checked(value in wire::bounded),
});
