//! The table of all RPCs, for the gRPC server, the JSON gateway, the metrics and the tests.

use prost_reflect::{MessageDescriptor, MethodDescriptor};

use crate::descriptors;

/// Which sides of a call stream messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One request, one response.
    Unary,
    /// One request, many responses.
    ServerStream,
    /// Many requests and responses.
    BidiStream,
}

impl Shape {
    /// The value of the label `grpc_type` in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Shape::Unary => "unary",
            Shape::ServerStream => "server_stream",
            Shape::BidiStream => "bidi_stream",
        }
    }
}

/// Defines `Method` from a table. A row has the variant, its `Shape`, the full name of the service,
/// the name of the RPC, and its paths in the JSON gateway.
macro_rules! methods {
    ($($name:ident $shape:ident $service:literal $method:literal [$($rest:literal)*])*) => {
        /// An RPC method. The order is that of path lookup, the most frequent first.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u8)]
        #[allow(missing_docs)]
        pub enum Method {
            $($name,)*
        }

        impl Method {
            /// All methods; the index of a method is its discriminant.
            pub const ALL: &'static [Method] = &[$(Method::$name,)*];

            /// The method with this gRPC path (`/package.Service/Method`).
            #[must_use]
            pub fn by_path(path: &str) -> Option<Method> {
                match path {
                    $(concat!("/", $service, "/", $method) => Some(Method::$name),)*
                    // The former name of the same service, with the same messages.
                    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" => Some(Method::Reflection),
                    _ => None,
                }
            }

            /// The method with this path of the JSON gateway (`/v3/...`).
            #[must_use]
            pub fn by_rest(path: &str) -> Option<Method> {
                match path {
                    $($($rest => Some(Method::$name),)*)*
                    _ => None,
                }
            }

            /// The gRPC path.
            #[must_use]
            pub fn path(self) -> &'static str {
                match self {
                    $(Method::$name => concat!("/", $service, "/", $method),)*
                }
            }

            /// The paths of the JSON gateway, the usual one first; empty if it does not offer the
            /// method.
            #[must_use]
            pub fn rest(self) -> &'static [&'static str] {
                match self {
                    $(Method::$name => &[$($rest),*],)*
                }
            }

            /// The service's full name.
            #[must_use]
            pub fn service(self) -> &'static str {
                match self {
                    $(Method::$name => $service,)*
                }
            }

            /// The method's name within its service.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Method::$name => $method,)*
                }
            }

            /// Which sides stream messages.
            #[must_use]
            pub fn shape(self) -> Shape {
                match self {
                    $(Method::$name => Shape::$shape,)*
                }
            }
        }
    };
}

methods! {
    Put Unary "etcdserverpb.KV" "Put" ["/v3/kv/put"]
    Range Unary "etcdserverpb.KV" "Range" ["/v3/kv/range"]
    Txn Unary "etcdserverpb.KV" "Txn" ["/v3/kv/txn"]
    DeleteRange Unary "etcdserverpb.KV" "DeleteRange" ["/v3/kv/deleterange"]
    Compact Unary "etcdserverpb.KV" "Compact" ["/v3/kv/compaction"]
    RangeStream ServerStream "etcdserverpb.KV" "RangeStream" []
    Watch BidiStream "etcdserverpb.Watch" "Watch" ["/v3/watch"]
    LeaseGrant Unary "etcdserverpb.Lease" "LeaseGrant" ["/v3/lease/grant"]
    LeaseRevoke Unary "etcdserverpb.Lease" "LeaseRevoke" ["/v3/lease/revoke" "/v3/kv/lease/revoke"]
    LeaseKeepAlive BidiStream "etcdserverpb.Lease" "LeaseKeepAlive" ["/v3/lease/keepalive"]
    LeaseTimeToLive Unary "etcdserverpb.Lease" "LeaseTimeToLive" ["/v3/lease/timetolive" "/v3/kv/lease/timetolive"]
    LeaseLeases Unary "etcdserverpb.Lease" "LeaseLeases" ["/v3/lease/leases" "/v3/kv/lease/leases"]
    Status Unary "etcdserverpb.Maintenance" "Status" ["/v3/maintenance/status"]
    Alarm Unary "etcdserverpb.Maintenance" "Alarm" ["/v3/maintenance/alarm"]
    Defragment Unary "etcdserverpb.Maintenance" "Defragment" ["/v3/maintenance/defragment"]
    Hash Unary "etcdserverpb.Maintenance" "Hash" ["/v3/maintenance/hash"]
    HashKv Unary "etcdserverpb.Maintenance" "HashKV" ["/v3/maintenance/hashkv"]
    Snapshot ServerStream "etcdserverpb.Maintenance" "Snapshot" ["/v3/maintenance/snapshot"]
    MoveLeader Unary "etcdserverpb.Maintenance" "MoveLeader" ["/v3/maintenance/transfer-leadership"]
    Downgrade Unary "etcdserverpb.Maintenance" "Downgrade" ["/v3/maintenance/downgrade"]
    MemberList Unary "etcdserverpb.Cluster" "MemberList" ["/v3/cluster/member/list"]
    MemberAdd Unary "etcdserverpb.Cluster" "MemberAdd" ["/v3/cluster/member/add"]
    MemberRemove Unary "etcdserverpb.Cluster" "MemberRemove" ["/v3/cluster/member/remove"]
    MemberUpdate Unary "etcdserverpb.Cluster" "MemberUpdate" ["/v3/cluster/member/update"]
    MemberPromote Unary "etcdserverpb.Cluster" "MemberPromote" ["/v3/cluster/member/promote"]
    AuthEnable Unary "etcdserverpb.Auth" "AuthEnable" ["/v3/auth/enable"]
    AuthDisable Unary "etcdserverpb.Auth" "AuthDisable" ["/v3/auth/disable"]
    AuthStatus Unary "etcdserverpb.Auth" "AuthStatus" ["/v3/auth/status"]
    Authenticate Unary "etcdserverpb.Auth" "Authenticate" ["/v3/auth/authenticate"]
    UserAdd Unary "etcdserverpb.Auth" "UserAdd" ["/v3/auth/user/add"]
    UserGet Unary "etcdserverpb.Auth" "UserGet" ["/v3/auth/user/get"]
    UserList Unary "etcdserverpb.Auth" "UserList" ["/v3/auth/user/list"]
    UserDelete Unary "etcdserverpb.Auth" "UserDelete" ["/v3/auth/user/delete"]
    UserChangePassword Unary "etcdserverpb.Auth" "UserChangePassword" ["/v3/auth/user/changepw"]
    UserGrantRole Unary "etcdserverpb.Auth" "UserGrantRole" ["/v3/auth/user/grant"]
    UserRevokeRole Unary "etcdserverpb.Auth" "UserRevokeRole" ["/v3/auth/user/revoke"]
    RoleAdd Unary "etcdserverpb.Auth" "RoleAdd" ["/v3/auth/role/add"]
    RoleGet Unary "etcdserverpb.Auth" "RoleGet" ["/v3/auth/role/get"]
    RoleList Unary "etcdserverpb.Auth" "RoleList" ["/v3/auth/role/list"]
    RoleDelete Unary "etcdserverpb.Auth" "RoleDelete" ["/v3/auth/role/delete"]
    RoleGrantPermission Unary "etcdserverpb.Auth" "RoleGrantPermission" ["/v3/auth/role/grant"]
    RoleRevokePermission Unary "etcdserverpb.Auth" "RoleRevokePermission" ["/v3/auth/role/revoke"]
    Lock Unary "v3lockpb.Lock" "Lock" ["/v3/lock/lock"]
    Unlock Unary "v3lockpb.Lock" "Unlock" ["/v3/lock/unlock"]
    Campaign Unary "v3electionpb.Election" "Campaign" ["/v3/election/campaign"]
    Proclaim Unary "v3electionpb.Election" "Proclaim" ["/v3/election/proclaim"]
    Leader Unary "v3electionpb.Election" "Leader" ["/v3/election/leader"]
    Observe ServerStream "v3electionpb.Election" "Observe" ["/v3/election/observe"]
    Resign Unary "v3electionpb.Election" "Resign" ["/v3/election/resign"]
    HealthCheck Unary "grpc.health.v1.Health" "Check" []
    HealthWatch ServerStream "grpc.health.v1.Health" "Watch" []
    Reflection BidiStream "grpc.reflection.v1.ServerReflection" "ServerReflectionInfo" []
    Testify BidiStream "synod.Witness" "Testify" []
    Usage Unary "synod.Storage" "Usage" ["/v3/synod/usage"]
    QuotaSet Unary "synod.Tenants" "QuotaSet" ["/v3/synod/quota/set"]
    QuotaRemove Unary "synod.Tenants" "QuotaRemove" ["/v3/synod/quota/remove"]
    QuotaList Unary "synod.Tenants" "QuotaList" ["/v3/synod/quota/list"]
    Clients Unary "synod.Tenants" "Clients" ["/v3/synod/clients"]
}

impl Method {
    /// Whether a call waits for other clients, as a lock does, and so may take any time.
    #[must_use]
    pub fn waits_for_others(self) -> bool {
        matches!(self, Method::Lock | Method::Campaign)
    }

    /// Whether a stream of this method stays open until one side ends it.
    #[must_use]
    pub fn is_endless(self) -> bool {
        self.shape() == Shape::BidiStream || matches!(self, Method::Observe | Method::HealthWatch)
    }

    /// The descriptor of the method.
    #[must_use]
    pub fn descriptor(self) -> MethodDescriptor {
        let service = descriptors().get_service_by_name(self.service());
        let method = service
            .and_then(|service| service.methods().find(|method| method.name() == self.name()));
        method
            .expect("the table names only methods that the .proto files have: a test compares them")
    }

    /// The descriptor of the request message.
    #[must_use]
    pub fn input(self) -> MessageDescriptor {
        self.descriptor().input()
    }

    /// The descriptor of the response message.
    #[must_use]
    pub fn output(self) -> MessageDescriptor {
        self.descriptor().output()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// The table and the `.proto` files contain the same methods with the same shapes.
    #[test]
    fn the_table_is_complete() {
        let described: BTreeSet<String> = descriptors()
            .services()
            .flat_map(|service| {
                service
                    .methods()
                    .map(|method| format!("/{}/{}", service.full_name(), method.name()))
                    .collect::<Vec<_>>()
            })
            .collect();
        let listed: BTreeSet<String> =
            Method::ALL.iter().map(|method| method.path().to_owned()).collect();
        assert_eq!(listed, described);
        for (place, &method) in Method::ALL.iter().enumerate() {
            assert_eq!(method as usize, place);
            let descriptor = method.descriptor();
            let shape = match (descriptor.is_client_streaming(), descriptor.is_server_streaming()) {
                (false, false) => Shape::Unary,
                (false, true) => Shape::ServerStream,
                (true, _) => Shape::BidiStream,
            };
            assert_eq!(method.shape(), shape, "{method:?}");
        }
    }

    /// Every path finds its own method, and no path belongs to two.
    #[test]
    fn paths_lead_back() {
        let mut seen = BTreeSet::new();
        for &method in Method::ALL {
            assert_eq!(Method::by_path(method.path()), Some(method));
            for rest in method.rest() {
                assert_eq!(Method::by_rest(rest), Some(method));
                assert!(seen.insert(*rest), "{rest} twice");
            }
        }
        assert_eq!(Method::by_path("/etcdserverpb.KV/Nope"), None);
        assert_eq!(Method::by_rest("/v3/kv/nope"), None);
    }
}
