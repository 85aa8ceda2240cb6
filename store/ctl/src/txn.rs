//! The `txn` command: reads a transaction from standard input, in the syntax of etcdctl.
//!
//! It has three parts, separated by empty lines: the comparisons, the operations if all hold, and
//! the operations otherwise.
//!
//! ```text
//! value("key") = "old"
//! mod("key") > "0"
//!
//! put key new
//! get other
//!
//! del key
//! ```

use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use clap::{Args, Parser};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;

use super::key_call::{CallKind, Caller};
use super::quoting::{word, words};
use super::style::{Format, Style};
use super::target::Target;
use super::usage::{etcdctl_status, with_status};
use super::{kv, print};

/// The prompts for the three parts.
const PARTS: [&str; 3] = [
    "comparisons, like mod(\"key\") = \"0\"; an empty line ends them:",
    "operations if all comparisons hold (put, get, del):",
    "operations otherwise:",
];

/// The same prompts in etcdctl's words. It prints them only with `--interactive`.
const ETCDCTL_PARTS: [&str; 3] =
    ["compares:", "success requests (get, put, del):", "failure requests (get, put, del):"];

/// `synod txn`
#[derive(Args)]
#[command(
    after_help = "Reads three parts from standard input, with an empty line between them: comparisons, the operations to run if all \
    of them hold, and the operations to run otherwise. Example:\n\n  value(\"key\") = \"old\"\n\n  put key new\n\n  get key\n\nComparisons are \
    value(\"k\"), create(\"k\"), mod(\"k\"), version(\"k\") or lease(\"k\"), then = != < or >, then a quoted value. Operations are put, get \
    and del, with the arguments and flags of those commands."
)]
pub struct Txn {
    /// Prompt for each part; the default on a terminal
    #[arg(short, long)]
    interactive: bool,
}

/// The operations of a transaction, with the syntax of the commands.
#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
enum Operation {
    Put(kv::Put),
    Get {
        #[command(flatten)]
        select: kv::Select,
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        consistency: String,
    },
    Del(kv::Del),
}

pub(super) async fn run(target: &Target, caller: &Caller, txn: &Txn) -> Result<ExitCode> {
    let request = parse(&text(txn).context("reading the transaction from standard input")?);
    let request = request.map_err(|error| with_status(etcdctl_status::INVALID_INPUT, error))?;
    let answer: pb::TxnResponse =
        caller.change(target, CallKind::Transaction, Method::Txn, &request).await?;
    if target.write_out.of_rows() == Format::Json {
        print::json(Method::Txn, &answer)?;
        return Ok(ExitCode::SUCCESS);
    }
    print::say(if answer.succeeded { "SUCCESS" } else { "FAILURE" });
    for response in answer.responses {
        print::say("");
        match response.response {
            Some(Response::ResponsePut(put)) => {
                print::say("OK");
                put.prev_kv.iter().for_each(print::pair);
            }
            // A count without keys is the result of `get --count-only`.
            Some(Response::ResponseRange(range))
                if range.kvs.is_empty() && range.count > 0 && !Style::get().is_etcdctl =>
            {
                print::say(&range.count.to_string());
            }
            Some(Response::ResponseRange(range)) => range.kvs.iter().for_each(print::pair),
            Some(Response::ResponseDeleteRange(gone)) => {
                print::say(&gone.deleted.to_string());
                gone.prev_kvs.iter().for_each(print::pair);
            }
            _ => {}
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads the transaction from standard input. `synod` reads a pipe to its end. On a terminal, with
/// `--interactive`, or under the name etcdctl, reading stops at the third empty line.
fn text(txn: &Txn) -> std::io::Result<String> {
    let mut text = String::new();
    let input = std::io::stdin();
    let is_etcdctl = Style::get().is_etcdctl;
    if !txn.interactive && !input.is_terminal() && !is_etcdctl {
        input.lock().read_to_string(&mut text)?;
        return Ok(text);
    }
    for (ours, theirs) in PARTS.into_iter().zip(ETCDCTL_PARTS) {
        if !is_etcdctl {
            eprintln!("{ours}");
        } else if txn.interactive {
            print::say(theirs);
        }
        loop {
            let before = text.len();
            input.read_line(&mut text)?;
            if text[before..].trim().is_empty() {
                break;
            }
        }
    }
    Ok(text)
}

/// Parses a transaction.
fn parse(text: &str) -> Result<pb::TxnRequest> {
    let mut parts = [const { Vec::new() }; 3];
    let mut at = 0;
    for (number, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() {
            at += 1;
        } else if at < parts.len() {
            parts[at].push((number + 1, line));
        } else {
            bail!("line {}: a transaction has three parts, and this would be a fourth", number + 1);
        }
    }
    let [compares, success, failure] = parts;
    let each = |lines: Vec<(usize, &str)>| -> Result<Vec<pb::RequestOp>> {
        lines
            .into_iter()
            .map(|(number, line)| operation(line).with_context(|| format!("line {number}")))
            .collect()
    };
    Ok(pb::TxnRequest {
        compare: compares
            .into_iter()
            .map(|(number, line)| comparison(line).with_context(|| format!("line {number}")))
            .collect::<Result<_>>()?,
        success: each(success)?,
        failure: each(failure)?,
    })
}

/// Parses a line such as `mod("key") > "0"`.
fn comparison(line: &str) -> Result<pb::Compare> {
    let malformed = || anyhow!("'{line}' is not a comparison like mod(\"key\") > \"0\"");
    let (target, rest) = line.split_once('(').ok_or_else(malformed)?;
    let (key, rest) = word(rest.trim_start(), |letter| letter == ')' || letter.is_whitespace())?;
    let mut rest = words(rest.trim_start().strip_prefix(')').ok_or_else(malformed)?)?.into_iter();
    let (Some(sign), Some(value), None) = (rest.next(), rest.next(), rest.next()) else {
        return Err(malformed());
    };
    let bytes = value.as_encoded_bytes();
    let value = value.to_string_lossy();
    let result = match &*sign.to_string_lossy() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        other => bail!("'{other}' is not a comparison operator: expected = != < >"),
    };
    let number = || value.parse::<i64>().map_err(|_| anyhow!("'{value}' is not a whole number"));
    let (target, union) = match target.trim() {
        "value" | "val" => {
            (CompareTarget::Value, TargetUnion::Value(Bytes::copy_from_slice(bytes)))
        }
        "create" | "c" => (CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        "mod" | "m" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        "version" | "ver" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        "lease" => {
            let lease = print::parse_hex(&value).map_err(|why| anyhow!(why))?;
            (CompareTarget::Lease, TargetUnion::Lease(lease as i64))
        }
        other => bail!("'{other}' cannot be compared: expected value, create, mod, version, lease"),
    };
    Ok(pb::Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(union),
        ..pb::Compare::default()
    })
}

/// Parses a `put`, `get` or `del` line, with the flags of the command of that name.
fn operation(line: &str) -> Result<pb::RequestOp> {
    let operation = Operation::try_parse_from(words(line)?).map_err(|wrong| {
        // Keep only the first paragraph of clap's message. The rest is help for a command line.
        let wrong = wrong.to_string();
        let why: Vec<&str> = wrong.lines().take_while(|line| !line.is_empty()).flat_map(str::split_whitespace).collect();
        let why = why.join(" ");
        anyhow!(
            "'{line}' is not an operation: {}; expected put KEY VALUE, get KEY [END], del KEY [END], with these commands' flags",
            why.trim_start_matches("error: ")
        )
    })?;
    let request = match operation {
        Operation::Put(put) => {
            let missing =
                || Err(anyhow!("'{line}' needs a VALUE: standard input is the transaction itself"));
            Request::RequestPut(put.request(missing)?)
        }
        Operation::Get { select, consistency } => Request::RequestRange(pb::RangeRequest {
            serializable: consistency == "s",
            ..select.request()?
        }),
        Operation::Del(del) => Request::RequestDeleteRange(del.request()?),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All parts are parsed, including quotes.
    #[test]
    fn a_whole_transaction() {
        let text =
            "value(\"a b\") = \"x\"\nmod(\"k\") > \"3\"\n\nput k \"two words\"\nget a z\n\ndel k\n";
        let txn = parse(text).unwrap();
        assert_eq!((txn.compare.len(), txn.success.len(), txn.failure.len()), (2, 2, 1));
        assert_eq!(txn.compare[0].key, "a b");
        assert_eq!(txn.compare[1].target_union, Some(TargetUnion::ModRevision(3)));
        let Some(Request::RequestPut(put)) = &txn.success[0].request else { panic!("{txn:?}") };
        assert_eq!(put.value, "two words");
        let txn = parse("\nget k --prefix --limit 3\nput k v --lease 1f\ndel k --prefix --prev-kv")
            .unwrap();
        let Some(Request::RequestRange(get)) = &txn.success[0].request else { panic!("{txn:?}") };
        assert_eq!((&get.range_end[..], get.limit), (&b"l"[..], 3));
        let Some(Request::RequestPut(put)) = &txn.success[1].request else { panic!("{txn:?}") };
        assert_eq!(put.lease, 0x1f);
    }

    /// An error names its line.
    #[test]
    fn errors_name_their_line() {
        let error_of = |text: &str| format!("{:#}", parse(text).unwrap_err());
        assert!(error_of("k = 3").starts_with("line 1: 'k = 3' is not a comparison"));
        assert!(error_of("mod(\"k\") ~ \"1\"").contains("expected = != < >"));
        assert!(error_of("mod(\"k\") > \"x\"").contains("not a whole number"));
        assert!(error_of("size(\"k\") > \"1\"").contains("expected value"));
        assert!(error_of("\n\nput k").starts_with("line 3: 'put k' needs a VALUE"));
        assert!(error_of("\nget k --limit x").contains("invalid value 'x' for '--limit"));
        assert!(error_of("\nswap a b").contains("expected put KEY VALUE"));
        assert!(error_of("\n\nput k \"v").contains("quote"));
        assert!(error_of("\n\n\n\nget a").contains("fourth"));
    }
}
