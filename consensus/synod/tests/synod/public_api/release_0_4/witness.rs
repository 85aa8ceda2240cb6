//! The public items of `synod::witness` in release 0.4.

use std::fmt::Debug;
use std::marker::PhantomData;
use std::pin::Pin;

use object_store::path::Path;
use object_store::{Error, ObjectStore};
use synod::witness::{Bucket, Object, Response, Store, SwapOutcome};
use synod::{BoxError, witness};

use super::AutoTraits;

fn bucket_traits(value: Bucket) -> impl Debug + Store + Send + Sync + Unpin {
    value
}

fn bucket_new(client: impl ObjectStore, prefix: impl Into<Path>) -> Bucket {
    Bucket::new(client, prefix)
}

fn bucket_methods() {
    let _: fn(Bucket, fn(Error) -> BoxError) -> Bucket = Bucket::map_errors;
}

const _: usize = witness::OBJECT_BYTES_MAX;

fn object_fields(version: String, bytes: Vec<u8>) -> Object {
    Object { version, bytes }
}

fn object_traits(value: Object) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn response_alias<'a, T>(
    value: Response<'a, T>,
) -> Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send + 'a>> {
    value
}

struct OwnStore<T>(PhantomData<T>);

impl<T> Store for OwnStore<T>
where
    Self: Debug + Send + Sync + 'static,
{
    fn read<'a>(&'a self, _: &'a str) -> Response<'a, Option<Object>> {
        unreachable!("this code is only compiled")
    }

    fn swap<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: Vec<u8>) -> Response<'a, SwapOutcome> {
        unreachable!("this code is only compiled")
    }
}

fn store_delete<'a, T: Store>(this: &'a T, name: &'a str) -> Response<'a, ()> {
    <T as Store>::delete(this, name)
}

fn store_provided_items<T: Store>() {
    let _: fn(&T) -> bool = <T as Store>::needs_race_test;
}

fn store_bounds<T: Store>(value: T) -> impl Debug + Send + Sync + 'static {
    value
}

fn store_is_dyn_compatible(_: &dyn Store) {}

fn swap_outcome_variants(value: SwapOutcome) {
    match value {
        SwapOutcome::Written(..) | SwapOutcome::Conflict => {}
    }
    let _: fn(String) -> SwapOutcome = SwapOutcome::Written;
}

fn swap_outcome_traits(value: SwapOutcome) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}
