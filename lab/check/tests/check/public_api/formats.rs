//! The public items of `synod_check::formats` in release 0.3.

use std::borrow::Cow;
use std::fmt::{Debug, Display};
use std::io::BufRead;
use std::panic::{RefUnwindSafe, UnwindSafe};

use synod_check::assessment::Recording;
use synod_check::formats;
use synod_check::formats::form::{Form, Kind, Malformed, Notation};
use synod_check::formats::split::{Piece, Splitter};
use synod_check::formats::{
    Format, ImportError, Keys, Mapping, MappingError, Options, Place, Reader, Robustness, form,
    split,
};
use synod_check::history::{Datum, History, ModelKind};

use super::AutoTraits;

const _: usize = formats::OPERATIONS_MAX;

fn formats_functions() {
    let _: fn(&[u8]) -> Result<Format, ImportError> = formats::detect;
}

fn formats_read(
    input: impl BufRead,
    name: &str,
    options: &Options,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    formats::read(input, name, options, sink)
}

fn formats_read_with(
    input: impl BufRead,
    name: &str,
    options: &Options,
    keys: Option<Keys>,
    sink: &mut dyn FnMut(History),
) -> Result<(), ImportError> {
    formats::read_with(input, name, options, keys, sink)
}

fn formats_read_all(
    input: impl BufRead,
    name: &str,
    options: &Options,
) -> Result<Vec<History>, ImportError> {
    formats::read_all(input, name, options)
}

fn import_error_fields(
    format: &'static str,
    place: Place,
    expected: String,
    begun: Option<Place>,
) -> ImportError {
    ImportError { format, place, expected, begun }
}

fn import_error_traits(
    value: ImportError,
) -> impl Clone + Debug + Display + PartialEq + Eq + std::error::Error + AutoTraits {
    value
}

fn place_fields(line: u32, column: u32) -> Place {
    Place { line, column }
}

fn place_traits(value: Place) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn mapping_traits(value: Mapping) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn mapping_methods() {
    let _: fn(&mut Mapping, &str, &str) -> Result<(), MappingError> = Mapping::insert;
}

fn mapping_error_traits(
    value: MappingError,
) -> impl Clone + Debug + Display + PartialEq + Eq + std::error::Error + AutoTraits {
    value
}

fn format_variants(value: Format) {
    match value {
        Format::Edn
        | Format::Events
        | Format::JepsenLog
        | Format::Synod
        | Format::Cases
        | Format::Robustness
        | Format::Dbcop => {}
    }
}

fn format_traits(value: Format) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn format_methods() {
    let _: [(Format, &'static str); 7] = Format::ALL;
    let _: fn(Format) -> &'static str = Format::name;
    let _: fn(&str) -> Option<Format> = Format::by_name;
}

fn keys_variants(value: Keys) {
    match value {
        Keys::Each | Keys::One => {}
    }
}

fn keys_traits(value: Keys) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn options_fields(
    format: Option<Format>,
    model: Option<ModelKind>,
    initial: Option<Datum>,
) -> Options {
    Options { format, model, initial }
}

fn options_traits(value: Options) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn robustness_traits(value: Robustness) -> impl AutoTraits {
    value
}

fn robustness_methods() {
    let _: fn(&str) -> Robustness = Robustness::new;
    let _: fn(&mut Robustness, i64) = Robustness::set_client;
    let _: fn(Robustness) -> History = Robustness::finish;
}

fn robustness_read(this: &mut Robustness, input: impl BufRead) -> Result<(), ImportError> {
    Robustness::read(this, input)
}

fn reader_fields(value: Reader) {
    let _: Options = value.options;
    let _: Option<Keys> = value.keys;
    let _: Mapping = value.mapping;
}

fn reader_traits(value: Reader) -> impl Clone + Debug + Default + AutoTraits {
    value
}

fn reader_read_all(
    this: &Reader,
    input: impl BufRead,
    name: &str,
) -> Result<Vec<Recording>, ImportError> {
    Reader::read_all(this, input, name)
}

fn reader_read(
    this: &Reader,
    input: impl BufRead,
    name: &str,
    sink: &mut dyn FnMut(Recording),
) -> Result<(), ImportError> {
    Reader::read(this, input, name, sink)
}

const _: u32 = form::DEPTH_MAX;
const _: u32 = form::FORMS_MAX;

fn form_functions() {
    let _: fn(&str, Notation) -> Result<Form<'_>, Malformed> = form::parse;
}

fn notation_variants(value: Notation) {
    match value {
        Notation::Edn | Notation::Json => {}
    }
}

fn notation_traits(value: Notation) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn form_fields<'a>(at: u32, kind: Kind<'a>) -> Form<'a> {
    Form { at, kind }
}

fn form_traits(value: Form<'_>) -> impl Clone + Debug + PartialEq + AutoTraits {
    value
}

fn form_methods<'a>() {
    let _: for<'this> fn(&'this Form<'a>, &str) -> Option<&'this Form<'a>> = Form::get;
    let _: for<'this> fn(&'this Form<'a>, &str) -> Option<&'this Form<'a>> = Form::get_some;
    let _: for<'this> fn(&'this Form<'a>) -> Option<&'this str> = Form::name;
    let _: fn(&Form<'a>) -> Option<i64> = Form::int;
    let _: fn(&Form<'a>) -> Option<bool> = Form::bool;
    let _: for<'this> fn(&'this Form<'a>) -> Option<&'this [Form<'a>]> = Form::seq;
    let _: for<'this> fn(&'this Form<'a>) -> Option<&'this [(Form<'a>, Form<'a>)]> = Form::map;
}

fn form_expected<'a>(this: &Form<'a>, what: impl Into<Cow<'static, str>>) -> Malformed {
    Form::expected(this, what)
}

fn kind_variants<'a>(value: Kind<'a>) {
    match value {
        Kind::Nil
        | Kind::Bool(..)
        | Kind::Int(..)
        | Kind::Other(..)
        | Kind::Text(..)
        | Kind::Word(..)
        | Kind::Seq(..)
        | Kind::Map(..) => {}
    }
    let _: fn(bool) -> Kind<'a> = Kind::Bool;
    let _: fn(i64) -> Kind<'a> = Kind::Int;
    let _: fn(&'a str) -> Kind<'a> = Kind::Other;
    let _: fn(Cow<'a, str>) -> Kind<'a> = Kind::Text;
    let _: fn(&'a str) -> Kind<'a> = Kind::Word;
    let _: fn(Vec<Form<'a>>) -> Kind<'a> = Kind::Seq;
    let _: fn(Vec<(Form<'a>, Form<'a>)>) -> Kind<'a> = Kind::Map;
}

fn kind_traits(value: Kind<'_>) -> impl Clone + Debug + PartialEq + AutoTraits {
    value
}

fn malformed_fields(at: u32, expected: Cow<'static, str>) -> Malformed {
    Malformed { at, expected }
}

fn malformed_traits(value: Malformed) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn malformed_new(at: u32, expected: impl Into<Cow<'static, str>>) -> Malformed {
    Malformed::new(at, expected)
}

const _: usize = split::FORM_BYTES_MAX;

fn splitter_is_send<R: Send>(value: Splitter<R>) -> impl Send {
    value
}

fn splitter_is_sync<R: Sync>(value: Splitter<R>) -> impl Sync {
    value
}

fn splitter_is_unpin<R: Unpin>(value: Splitter<R>) -> impl Unpin {
    value
}

fn splitter_is_unwind_safe<R: UnwindSafe>(value: Splitter<R>) -> impl UnwindSafe {
    value
}

fn splitter_is_ref_unwind_safe<R: RefUnwindSafe>(value: Splitter<R>) -> impl RefUnwindSafe {
    value
}

fn splitter_methods<R: BufRead>() {
    let _: fn(R, Notation, &'static str) -> Splitter<R> = Splitter::<R>::new;
    let _: fn(&mut Splitter<R>) -> Result<Option<Piece<'_>>, ImportError> =
        Splitter::<R>::next_piece;
}

fn piece_fields<'a>(text: &'a str, place: Place) -> Piece<'a> {
    Piece { text, place }
}

fn piece_traits(value: Piece<'_>) -> impl AutoTraits {
    value
}
