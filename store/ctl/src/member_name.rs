//! Finds the member that a command names, by its name or by its ID.

use anyhow::{Result, bail};
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::connection::{Client, Connection};
use super::print;
use super::style::Style;
use super::usage::Usage;

/// Returns the ID of the member that `word` names. etcdctl takes only IDs.
pub(super) async fn resolve(
    connection: &Connection,
    client: &mut Client,
    word: &str,
) -> Result<u64> {
    if Style::get().is_etcdctl {
        return print::parse_hex(word).map_err(|why| Usage(why).into());
    }
    let request = pb::MemberListRequest { linearizable: false };
    let list: pb::MemberListResponse = connection.ask(client, Method::MemberList, &request).await?;
    find(&list.members, word)
}

fn find(members: &[pb::Member], word: &str) -> Result<u64> {
    // A name such as `db1` is a valid ID, too.
    let id = print::parse_hex(word).ok();
    let is_named =
        |member: &&pb::Member| Some(member.id) == id || (!word.is_empty() && member.name == word);
    let named: Vec<u64> = members.iter().filter(is_named).map(|member| member.id).collect();
    match (&named[..], id) {
        ([id], _) => Ok(*id),
        // The list may be stale, so the cluster decides about an ID that it lacks.
        ([], Some(id)) => Ok(id),
        ([], None) => {
            let mut names: Vec<&str> = members.iter().map(|member| &*member.name).collect();
            names.retain(|name| !name.is_empty());
            names.sort_unstable();
            Err(Usage(format!(
                "'{word}' is not an id, and no member has that name; the names are {}",
                names.join(", ")
            ))
            .into())
        }
        _ => {
            let ids: Vec<String> = named.into_iter().map(print::hex).collect();
            bail!("several members are named '{word}'; give one of the IDs {}", ids.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name that looks like an ID is found, and an ambiguous or empty one is refused.
    #[test]
    fn names_and_ids() {
        let members = [(0x10, "db1"), (0x20, "twin"), (0x30, "twin"), (0x40, "")]
            .map(|(id, name)| pb::Member { id, name: name.to_owned(), ..Default::default() });
        assert_eq!(
            ["db1", "20", "99"].map(|word| find(&members, word).unwrap()),
            [0x10, 0x20, 0x99]
        );
        assert!(find(&members, "twin").unwrap_err().to_string().contains("20, 30"));
        assert!(find(&members, "").unwrap_err().to_string().contains("db1, twin, twin"));
    }
}
