//! A change to the cluster, and what is printed once it is made; and lists of the names that were
//! changed.

use anyhow::Result;
use prost::Message;
use synod_api::Method;

use super::connection::{Client, Connection};
use super::print;
use super::style::{Format, Style};

/// Makes a change, and prints `done`, or for programs the response.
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

/// Prints names, each on a line, or for programs the response.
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
