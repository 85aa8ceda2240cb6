//! The commands `auth` and `user`, as etcdctl has them.

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Subcommand;
use synod_api::Method;
use synod_api::authpb::UserAddOptions;
use synod_api::etcdserverpb as pb;

use super::change::{change, list};
use super::connection::{Client, Connection};
use super::login::{ask, ask_twice};
use super::style::{Format, Style};
use super::{print, roles};

/// The user and the role that authentication needs.
const ROOT: &str = "root";

/// `synod auth`
#[derive(Subcommand)]
pub enum Auth {
    /// Enable authentication; needs a user root, who gets the role root
    Enable,
    /// Disable authentication
    Disable,
    /// Print whether authentication is enabled
    Status,
}

/// `synod user`
#[derive(Subcommand)]
pub enum User {
    /// Add a user; prompts for the password if none is given
    Add {
        /// Name, or NAME:PASSWORD
        name: String,
        /// Password of the new user
        #[arg(long, conflicts_with = "no_password")]
        new_user_password: Option<String>,
        /// Create the user without a password, for certificate authentication only
        #[arg(long)]
        no_password: bool,
        /// Ask for the password at the terminal; =false reads it from standard input as it is
        #[arg(long, default_value = "true", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
        interactive: bool,
    },
    /// Delete a user
    Delete {
        /// Name
        name: String,
    },
    /// Print the roles of a user
    Get {
        /// Name
        name: String,
        /// Print the permissions of its roles, too
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    List,
    /// Change a password
    Passwd {
        /// Name
        name: String,
        /// Ask for the password at the terminal; =false reads it from standard input as it is
        #[arg(long, default_value = "true", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
        interactive: bool,
    },
    /// Grant a role to a user
    GrantRole {
        /// Name of the user
        name: String,
        /// Name of the role
        role: String,
    },
    /// Revoke a role from a user
    RevokeRole {
        /// Name of the user
        name: String,
        /// Name of the role
        role: String,
    },
}

pub(super) async fn auth(connection: &Connection, auth: &Auth) -> Result<ExitCode> {
    let client = &mut connection.connect().await?;
    match auth {
        Auth::Enable => enable(connection, client).await?,
        Auth::Disable => {
            let done = |_: &pb::AuthDisableResponse| "Authentication Disabled".to_owned();
            change(connection, client, Method::AuthDisable, &pb::AuthDisableRequest {}, done)
                .await?;
        }
        Auth::Status => {
            let answer: pb::AuthStatusResponse =
                connection.ask(client, Method::AuthStatus, &pb::AuthStatusRequest {}).await?;
            match connection.format {
                Format::Json => print::json(Method::AuthStatus, &answer)?,
                _ => {
                    print::say(&format!("Authentication Status: {}", answer.enabled));
                    print::say(&format!("AuthRevision: {}", answer.auth_revision));
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Enables authentication. As with etcdctl, the user root gets the role root if it lacks it.
async fn enable(connection: &Connection, client: &mut Client) -> Result<()> {
    let request = pb::AuthEnableRequest {};
    let done = |_: &pb::AuthEnableResponse| "Authentication Enabled".to_owned();
    match change(connection, client, Method::AuthEnable, &request, done).await {
        Err(error) if error.to_string().contains("does not have root role") => {}
        outcome => return outcome,
    }
    let role = pb::AuthRoleAddRequest { name: ROOT.to_owned() };
    match connection.change::<pb::AuthRoleAddResponse>(client, Method::RoleAdd, &role).await {
        Err(error) if !error.to_string().contains("already exists") => return Err(error),
        _ => {}
    }
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
    connection
        .change::<pb::AuthUserGrantRoleResponse>(client, Method::UserGrantRole, &grant)
        .await?;
    change(connection, client, Method::AuthEnable, &request, done).await
}

pub(super) async fn user(connection: &Connection, user: &User) -> Result<ExitCode> {
    let client = &mut connection.connect().await?;
    match user {
        User::Add { name, new_user_password, no_password, interactive } => {
            let request = new_user(name, new_user_password.as_deref(), *no_password, *interactive)?;
            let done = |_: &pb::AuthUserAddResponse| format!("User {} created", request.name);
            change(connection, client, Method::UserAdd, &request, done).await?;
        }
        User::Delete { name } => {
            let request = pb::AuthUserDeleteRequest { name: name.clone() };
            let done = |_: &pb::AuthUserDeleteResponse| format!("User {name} deleted");
            change(connection, client, Method::UserDelete, &request, done).await?;
        }
        User::Get { name, detail } => get(connection, client, name, *detail).await?,
        User::List => {
            let names = |answer: pb::AuthUserListResponse| answer.users;
            list(connection, client, Method::UserList, &pb::AuthUserListRequest {}, names).await?;
        }
        User::Passwd { name, interactive } => {
            let password = if *interactive { ask_twice(name)? } else { ask("")? };
            check_not_empty(&password)?;
            let request = pb::AuthUserChangePasswordRequest {
                name: name.clone(),
                password,
                ..pb::AuthUserChangePasswordRequest::default()
            };
            let done = |_: &pb::AuthUserChangePasswordResponse| "Password updated".to_owned();
            change(connection, client, Method::UserChangePassword, &request, done).await?;
        }
        User::GrantRole { name, role } => {
            let request = pb::AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() };
            let done = |_: &pb::AuthUserGrantRoleResponse| {
                format!("Role {role} is granted to user {name}")
            };
            change(connection, client, Method::UserGrantRole, &request, done).await?;
        }
        User::RevokeRole { name, role } => {
            let request = pb::AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            let done = |_: &pb::AuthUserRevokeRoleResponse| {
                format!("Role {role} is revoked from user {name}")
            };
            change(connection, client, Method::UserRevokeRole, &request, done).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Builds the request for `user add`. The password comes from the flag, else from `NAME:PASSWORD`,
/// else from a prompt or standard input. With either password flag, a colon is part of the name.
fn new_user(
    name: &str,
    password: Option<&str>,
    no_password: bool,
    interactive: bool,
) -> Result<pb::AuthUserAddRequest> {
    let (name, password) = match (name.split_once(':'), password) {
        _ if no_password => (name, String::new()),
        (_, Some(password)) => (name, password.to_owned()),
        (Some((name, password)), None) => (name, password.to_owned()),
        (None, None) if interactive => (name, ask_twice(name)?),
        (None, None) => (name, ask("")?),
    };
    if name.is_empty() {
        bail!("the user's name is empty");
    }
    if !no_password {
        check_not_empty(&password)?;
    }
    Ok(pb::AuthUserAddRequest {
        name: name.to_owned(),
        password,
        options: Some(UserAddOptions { no_password }),
        hashed_password: String::new(),
    })
}

/// Refuses an empty password, which usually comes from a variable that is not set. etcdctl sends it,
/// and nobody can then log in as that user.
fn check_not_empty(password: &str) -> Result<()> {
    if password.is_empty() && !Style::get().is_etcdctl {
        bail!("the password is empty; `user add --no-password` creates a user without one");
    }
    Ok(())
}

/// Runs `user get`: prints the user's roles, and with `detail` their permissions too.
async fn get(connection: &Connection, client: &mut Client, name: &str, detail: bool) -> Result<()> {
    let request = pb::AuthUserGetRequest { name: name.to_owned() };
    let answer: pb::AuthUserGetResponse = connection.ask(client, Method::UserGet, &request).await?;
    // With `--detail`, etcdctl prints the user as text in every format.
    let forces_text = detail && Style::get().is_etcdctl;
    if connection.format == Format::Json && !forces_text {
        return print::json(Method::UserGet, &answer);
    }
    print::say(&format!("User: {name}"));
    if !detail {
        print::say(format!("Roles: {}", answer.roles.join(" ")).trim_end());
        return Ok(());
    }
    for role in &answer.roles {
        print::say("");
        roles::show(connection, client, role).await?;
    }
    Ok(())
}
