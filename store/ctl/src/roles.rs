//! The command `role`, as etcdctl has it.

use std::process::ExitCode;

use anyhow::Result;
use bytes::Bytes;
use clap::{Subcommand, ValueEnum};
use synod_api::Method;
use synod_api::authpb::Permission;
use synod_api::authpb::permission::Type;
use synod_api::etcdserverpb as pb;

use super::change::{change, list};
use super::connection::{Client, Connection};
use super::kv::{Keys, prefix_end};
use super::print;
use super::style::{Format, Style};

/// `synod role`
#[derive(Subcommand)]
pub enum Role {
    /// Add a role
    Add {
        /// Name
        name: String,
    },
    /// Delete a role, and revoke it from all users
    Delete {
        /// Name
        name: String,
    },
    /// Print the permissions of a role
    Get {
        /// Name
        name: String,
    },
    /// List all roles
    List,
    /// Grant a permission to a role
    GrantPermission {
        /// Name of the role
        role: String,
        /// What it allows
        #[arg(ignore_case = true)]
        access: Access,
        #[command(flatten)]
        keys: Keys,
    },
    /// Revoke a permission from a role
    RevokePermission {
        /// Name of the role
        role: String,
        #[command(flatten)]
        keys: Keys,
    },
}

/// The kinds of permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Access {
    /// Read and watch keys
    Read,
    /// Put and delete keys
    Write,
    /// Both
    Readwrite,
}

pub(super) async fn run(connection: &Connection, role: &Role) -> Result<ExitCode> {
    let client = &mut connection.connect().await?;
    match role {
        Role::Add { name } => {
            let request = pb::AuthRoleAddRequest { name: name.clone() };
            let done = |_: &pb::AuthRoleAddResponse| format!("Role {name} created");
            change(connection, client, Method::RoleAdd, &request, done).await?;
        }
        Role::Delete { name } => {
            let request = pb::AuthRoleDeleteRequest { role: name.clone() };
            let done = |_: &pb::AuthRoleDeleteResponse| format!("Role {name} deleted");
            change(connection, client, Method::RoleDelete, &request, done).await?;
        }
        Role::Get { name } => show(connection, client, name).await?,
        Role::List => {
            let names = |answer: pb::AuthRoleListResponse| answer.roles;
            list(connection, client, Method::RoleList, &pb::AuthRoleListRequest {}, names).await?;
        }
        Role::GrantPermission { role, access, keys } => {
            let (key, range_end) = permitted(keys)?;
            let perm_type = match access {
                Access::Read => Type::Read,
                Access::Write => Type::Write,
                Access::Readwrite => Type::Readwrite,
            };
            let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
            let request = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            let done = |_: &pb::AuthRoleGrantPermissionResponse| format!("Role {role} updated");
            change(connection, client, Method::RoleGrantPermission, &request, done).await?;
        }
        Role::RevokePermission { role, keys } => {
            let (key, range_end) = permitted(keys)?;
            let what = match &range_end[..] {
                [] => format!("key {}", keys.given()),
                [0] => format!("range [{}, <open ended>", keys.given()),
                end => format!("range [{}, {})", keys.given(), String::from_utf8_lossy(end)),
            };
            let done = |_: &pb::AuthRoleRevokePermissionResponse| {
                format!("Permission of {what} is revoked from role {role}")
            };
            let request =
                pb::AuthRoleRevokePermissionRequest { role: role.clone(), key, range_end };
            change(connection, client, Method::RoleRevokePermission, &request, done).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the key and range end of a permission. An empty key becomes the smallest key, `\0`.
fn permitted(keys: &Keys) -> Result<(Bytes, Bytes)> {
    let (key, range_end) = keys.range()?;
    Ok((if key.is_empty() { Bytes::from_static(b"\0") } else { key }, range_end))
}

/// Formats the key range of a permission as etcdctl prints it.
fn interval(permission: &Permission) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let Permission { key, range_end, .. } = permission;
    match &range_end[..] {
        [] => text(key),
        [0] => format!("[{}, <open ended>", text(key)),
        end if prefix_end(key) == end => {
            format!("[{}, {}) (prefix {})", text(key), text(end), text(key))
        }
        end => format!("[{}, {})", text(key), text(end)),
    }
}

/// Prints a role with its permissions.
pub(super) async fn show(connection: &Connection, client: &mut Client, name: &str) -> Result<()> {
    let request = pb::AuthRoleGetRequest { role: name.to_owned() };
    let answer: pb::AuthRoleGetResponse = connection.ask(client, Method::RoleGet, &request).await?;
    if connection.format == Format::Json {
        return print::json(Method::RoleGet, &answer);
    }
    print::say(&format!("Role {name}"));
    // Each list excludes only the opposite type, so a read-write permission appears in both.
    for (title, excluded) in [("KV Read:", Type::Write), ("KV Write:", Type::Read)] {
        print::say(title);
        // The root role may access all keys without any stored permission.
        if name == "root" && answer.perm.is_empty() && Style::get().is_etcdctl {
            print::say("\t[, <open ended>");
        }
        for permission in &answer.perm {
            if permission.perm_type != i32::from(excluded) {
                print::say(&format!("\t{}", interval(permission)));
            }
        }
    }
    Ok(())
}
