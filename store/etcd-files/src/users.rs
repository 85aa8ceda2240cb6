//! Converts users and roles between the store's types and the messages in etcd's files.

use bytes::Bytes;
use synod_api::authpb;
use synod_api::authpb::permission::Type;
use synod_kv::auth::{Access, AuthState, Permission, User};

use crate::contents::Auth;

impl From<AuthState> for Auth {
    fn from(state: AuthState) -> Auth {
        let user = |(name, user): (String, User)| {
            let options = user.no_password.then_some(authpb::UserAddOptions { no_password: true });
            let message = authpb::User {
                name: Bytes::from(name.clone()),
                password: user.password,
                roles: user.roles,
                options,
            };
            (name, message)
        };
        let role = |(name, permissions): (String, Vec<Permission>)| {
            let key_permission = permissions.into_iter().map(|permission| authpb::Permission {
                perm_type: match permission.access {
                    Access::Read => Type::Read.into(),
                    Access::Write => Type::Write.into(),
                    Access::ReadWrite => Type::Readwrite.into(),
                },
                key: permission.key,
                range_end: permission.range_end,
            });
            let message = authpb::Role {
                name: Bytes::from(name.clone()),
                key_permission: key_permission.collect(),
            };
            (name, message)
        };
        Auth {
            enabled: state.enabled,
            revision: state.revision,
            users: state.users.into_iter().map(user).collect(),
            roles: state.roles.into_iter().map(role).collect(),
        }
    }
}

impl From<&Auth> for AuthState {
    fn from(auth: &Auth) -> AuthState {
        let user = |(name, user): (&String, &authpb::User)| {
            let no_password = user.options.is_some_and(|options| options.no_password);
            (
                name.clone(),
                User { password: user.password.clone(), no_password, roles: user.roles.clone() },
            )
        };
        let role = |(name, role): (&String, &authpb::Role)| {
            let permission = |message: &authpb::Permission| Permission {
                access: match message.perm_type() {
                    Type::Read => Access::Read,
                    Type::Write => Access::Write,
                    Type::Readwrite => Access::ReadWrite,
                },
                key: message.key.clone(),
                range_end: message.range_end.clone(),
            };
            (name.clone(), role.key_permission.iter().map(permission).collect())
        };
        AuthState {
            enabled: auth.enabled,
            // The auth revision begins at 1, also if the file has none.
            revision: auth.revision.max(1),
            users: auth.users.iter().map(user).collect(),
            roles: auth.roles.iter().map(role).collect(),
        }
    }
}
