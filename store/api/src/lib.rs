//! The etcd v3 API as Rust types: messages, methods, and descriptors for reflection.
//!
//! The messages are generated from `store/api/proto/*.proto` by `just protobuf`. [`Method`] is the
//! table of all RPCs: gRPC path, REST paths, and whether they stream. No service is generated:
//! server and client dispatch all methods in one place each.

mod method;

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

pub use method::{Method, Shape};

macro_rules! generated {
    ($($(#[$doc:meta])+ $name:ident = $file:literal;)*) => {$(
        $(#[$doc])+
        #[allow(missing_docs, clippy::all, unreachable_pub)]
        pub mod $name {
            include!(concat!("gen/", $file));
        }
    )*};
}

generated! {
    /// Users, roles and permissions.
    authpb = "authpb.rs";
    /// The services of an etcd server and their messages.
    etcdserverpb = "etcdserverpb.rs";
    /// gRPC's standard health check.
    health = "grpc.health.v1.rs";
    /// Key-value pairs and their changes.
    mvccpb = "mvccpb.rs";
    /// gRPC's standard server reflection.
    reflection = "grpc.reflection.v1.rs";
    /// The Election service.
    v3electionpb = "v3electionpb.rs";
    /// Synod's own services: usage and quotas by key prefix, busy clients, and the signed answers
    /// of PBFT members to a proxy.
    synod = "synod.rs";
    /// The Lock service.
    v3lockpb = "v3lockpb.rs";
}

/// The descriptors of all `.proto` files, as a serialised `FileDescriptorSet`.
pub static FILE_DESCRIPTORS: &[u8] = include_bytes!("gen/descriptors.bin");

/// Returns the descriptors of all `.proto` files, parsed and linked on first use.
pub fn descriptors() -> &'static DescriptorPool {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        DescriptorPool::decode(FILE_DESCRIPTORS).expect("the descriptions are what protox wrote")
    });
    &POOL
}
