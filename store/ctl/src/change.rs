//! Helpers for commands that send one request and print a confirmation or a list of names.

use anyhow::Result;
use prost::Message;
use synod_api::Method;

use super::connection::{Client, Connection};
use super::print;
use super::style::{Format, Style};

/// Sends a request that changes the cluster, and prints the confirmation that `done` builds. With
/// `-w json`, `fields` or `protobuf`, prints the response instead.
pub(super) async fn change<M: Message + Default>(
    connection: &Connection,
    client: &mut Client,
    method: Method,
    request: &impl Message,
    done: impl FnOnce(&M) -> String,
) -> Result<()> {
    let answer: M = connection.change(client, method, request).await?;
    // etcdctl ignores the format for these.
    let is_always_text = Style::get().is_etcdctl
        && matches!(method, Method::Compact | Method::AuthEnable | Method::AuthDisable);
    match connection.format {
        Format::Json if !is_always_text => print::json(method, &answer),
        _ => {
            print::say(&done(&answer));
            Ok(())
        }
    }
}

/// Sends a read, and prints each name that `names` extracts on its own line. With `-w json`,
/// `fields` or `protobuf`, prints the response instead.
pub(super) async fn list<M: Message + Default>(
    connection: &Connection,
    client: &mut Client,
    method: Method,
    request: &impl Message,
    names: fn(M) -> Vec<String>,
) -> Result<()> {
    let answer: M = connection.ask(client, method, request).await?;
    match connection.format {
        Format::Json => print::json(method, &answer)?,
        _ => names(answer).iter().for_each(|name| print::say(name)),
    }
    Ok(())
}
