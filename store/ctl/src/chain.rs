//! The `chain` command: the blocks of a member under proof of work.
//!
//! The member sends whole blocks. Hashes, work and validity are computed here, so a changed block
//! is noticed.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use clap::{Args, value_parser};
use serde_json::{Value, json};
use synod_client::Client;
use synod_core::Wire as _;
use synod_kv::op::{DeleteRange, Op, Txn, TxnOp};
use synod_member::chain::ChainPage;
use synod_protocols::pow::{Block, Header, MEDIAN_OF, Options, check_chain, target_of, work_of};

use super::connection::Connection;
use super::print;
use super::style::Format;

/// The writes that a row of `synod chain` names; `-w json` has all.
const WRITES_SHOWN_MAX: usize = 3;
/// Bytes of a response that `synod chain` accepts.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// `synod chain`
#[derive(Args)]
pub struct Chain {
    /// Show only the blocks that write this key
    #[arg(id = "written_key", value_name = "KEY")]
    key: Option<OsString>,
    /// Blocks to show, newest first
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    blocks: u32,
}

/// Reads the chain from its tip backwards until enough blocks are found, verifies it, and prints
/// them.
pub(super) async fn run(connection: &Connection, asked: &Chain) -> Result<ExitCode> {
    let key = asked.key.as_deref().map(OsStrExt::as_bytes);
    let mut client = connection.connect().await?;
    client.set_message_limit(RESPONSE_BYTES_MAX);
    // A height above the tip requests the newest page.
    let mut chain = fetch(connection, &mut client, u64::MAX).await?;
    let mut rows: Vec<Row> = Vec::new();
    let mut scanned = 0;
    // The number of earlier blocks that are needed to verify a block's difficulty and time.
    let context = chain.options.retarget_blocks.max(MEDIAN_OF as u64);
    while let Some(oldest) = chain.blocks.last() {
        let found =
            chain.blocks[scanned..].iter().filter_map(|block| Row::of(block, chain.height, key));
        rows.extend(found.take(asked.blocks as usize - rows.len()));
        scanned = chain.blocks.len();
        let last_wanted = rows.get(asked.blocks as usize - 1);
        let can_verify_all_rows =
            last_wanted.is_some_and(|last| oldest.height + context <= last.height);
        if can_verify_all_rows {
            break;
        }
        let older = fetch(connection, &mut client, oldest.height - 1).await?.blocks;
        let Some(next) = older.first() else { break };
        ensure!(
            next.header.hash() == oldest.header.previous,
            "the chain was reorganised while it was read; try again"
        );
        chain.blocks.extend(older);
    }
    verify(&chain.blocks, chain.height, &chain.options).context("the member's chain is invalid")?;
    let lowest = chain.blocks.last().map_or(chain.height, |block| block.height);
    if let Some(key) = key {
        let older = if lowest > 1 { "; the member no longer keeps older blocks" } else { "" };
        ensure!(
            !rows.is_empty(),
            "no block from {lowest} to {} writes {}{older}",
            chain.height,
            printable(key)
        );
    }
    show(connection.format, &chain, lowest, &rows);
    Ok(ExitCode::SUCCESS)
}

/// Requests one page of blocks, from `height` downwards.
async fn fetch(connection: &Connection, client: &mut Client, height: u64) -> Result<ChainPage> {
    let endpoint = client.address();
    let path = format!("/chain?height={height}");
    let response = tokio::time::timeout(connection.timeout, client.get(&path)).await;
    let (status, body) = response
        .map_err(|_| anyhow!("{endpoint} did not answer in time (see --command-timeout)"))??;
    ensure!(
        status == 200,
        "{endpoint}: {}; `synod chain` needs a member with --protocol pow and the JSON gateway",
        printable(body.trim_ascii())
    );
    ChainPage::from_json(&body).with_context(|| format!("{endpoint} sent a malformed chain"))
}

/// Verifies heights, Merkle roots and headers. `blocks` is ordered newest first, and its first
/// block must have the height `tip`.
fn verify(blocks: &[Block], tip: u64, options: &Options) -> Result<()> {
    let Some(oldest) = blocks.last() else { return Ok(()) };
    for (depth, block) in (0..).zip(blocks) {
        let height = block.height;
        ensure!(height + depth == tip, "block {height} is {depth} below block {tip}");
        ensure!(
            block.merkle_root() == block.header.merkle,
            "block {height}: its commands do not match its Merkle root"
        );
    }
    // `check_chain` trusts its first header, so check that it meets at least the minimum
    // difficulty.
    oldest
        .header
        .check_work(target_of(options.limit_bits)?)
        .with_context(|| format!("block {}", oldest.height))?;
    let headers: Vec<Header> = blocks.iter().rev().map(|block| block.header).collect();
    check_chain(&headers, oldest.height, options).map_err(anyhow::Error::msg)
}

/// Prints the rows. `lowest` is the height of the oldest block that was verified.
fn show(format: Format, chain: &ChainPage, lowest: u64, rows: &[Row]) {
    let ChainPage { height, work, options: Options { confirmations, .. }, blocks } = chain;
    if format == Format::Json {
        let rows: Vec<Value> = rows.iter().map(Row::json).collect();
        let all = json!({
            "height": height, "work": work, "confirmations_needed": confirmations, "verified": blocks.len(), "blocks": rows,
        });
        print::say(&all.to_string());
        return;
    }
    if blocks.is_empty() {
        print::say(&format!("No block has been mined after block {height} yet."));
        return;
    }
    let head = ["HEIGHT", "HASH", "NONCE", "WORK", "CONFIRMATIONS", "MINER", "WRITES"];
    print::table(&head, rows.iter().map(Row::cells).collect());
    print::say(&format!(
        "Verified blocks {lowest} to {height}: links, proof of work, difficulty, times and Merkle roots.\n\
         Work is the expected number of hashes: {work:.0} for the whole chain. Confirmations that a write needs: {confirmations}."
    ));
}

/// A block that is shown.
struct Row {
    height: u64,
    header: Header,
    /// The number of blocks from this one to the tip, including both.
    confirmations: u64,
    miner: u64,
    writes: Vec<String>,
}

impl Row {
    /// Summarizes a block. Returns `None` if a `key` is given and the block does not write it.
    fn of(block: &Block, tip: u64, key: Option<&[u8]>) -> Option<Row> {
        let mut writes = Writes { key, found: Vec::new() };
        for op in block.batch.iter().flat_map(|command| Op::decode_all(command.payload.clone())) {
            match &op {
                Op::Put(put) => writes.put("", &put.key),
                Op::DeleteRange(range) => writes.delete("", range),
                Op::Txn(txn) => writes.txn(txn),
                _ => {}
            }
        }
        if key.is_some() && writes.found.is_empty() {
            return None;
        }
        Some(Row {
            height: block.height,
            header: block.header,
            confirmations: tip.saturating_sub(block.height) + 1,
            miner: block.miner.0,
            writes: writes.found,
        })
    }

    /// The expected number of hashes needed to mine this block.
    fn work(&self) -> f64 {
        target_of(self.header.bits).map_or(0.0, |target| work_of(target).to_f64())
    }

    fn cells(&self) -> Vec<String> {
        let (shown, more) = self.writes.split_at(self.writes.len().min(WRITES_SHOWN_MAX));
        let more =
            if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        vec![
            self.height.to_string(),
            format!("{:.16}", self.header.hash().to_string()),
            self.header.nonce.to_string(),
            format!("{:.0}", self.work()),
            self.confirmations.to_string(),
            print::hex(self.miner),
            shown.join(", ") + &more,
        ]
    }

    fn json(&self) -> Value {
        let header = &self.header;
        let bytes = header.to_array().map(|byte| format!("{byte:02x}")).concat();
        json!({
            "height": self.height, "hash": header.hash().to_string(), "previous": header.previous.to_string(),
            "nonce": header.nonce, "time": header.time, "work": self.work(), "header": bytes,
            "confirmations": self.confirmations, "miner": print::hex(self.miner), "writes": self.writes,
        })
    }
}

/// Collects descriptions of the writes of one key, or of all keys.
struct Writes<'a> {
    key: Option<&'a [u8]>,
    found: Vec<String>,
}

impl Writes<'_> {
    fn put(&mut self, prefix: &str, written: &Bytes) {
        if self.key.is_none_or(|key| key == written) {
            self.found.push(format!("{prefix}put {}", printable(written)));
        }
    }

    fn delete(&mut self, prefix: &str, range: &DeleteRange) {
        let first = &range.key[..];
        // In etcd's API, an empty end means one key, and a zero byte means all keys from the first
        // on.
        let (covers, end) = match &range.range_end[..] {
            [] => (self.key.is_none_or(|key| key == first), String::new()),
            [0] => (self.key.is_none_or(|key| key >= first), "..".to_owned()),
            end => (
                self.key.is_none_or(|key| (first..end).contains(&key)),
                format!("..{}", printable(end)),
            ),
        };
        if covers {
            self.found.push(format!("{prefix}del {}{end}", printable(first)));
        }
    }

    /// Lists the writes of both branches: a block holds requests, not results, so it does not say
    /// which branch ran.
    fn txn(&mut self, txn: &Txn) {
        const PREFIX: &str = "conditional ";
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Put(put) => self.put(PREFIX, &put.key),
                TxnOp::DeleteRange(range) => self.delete(PREFIX, range),
                TxnOp::Txn(inner) => self.txn(inner),
                TxnOp::Range(_) | TxnOp::Empty => {}
            }
        }
    }
}

/// Converts bytes to text. Control characters are escaped, so that a key cannot control the
/// terminal.
fn printable(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).escape_debug().to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use synod_core::NodeId;

    use super::*;

    /// A change of a body, a header or the order is noticed, at every height.
    #[test]
    fn changed_blocks_are_refused() {
        let options = Options::drawn(Duration::from_secs(600), Duration::from_secs(600));
        let mut blocks: Vec<Block> = Vec::new();
        for height in 1..=4 {
            let before = blocks.first().map_or(options.genesis(), |block| block.header);
            let mut block = Block::on(&before, height, NodeId(1), [].into());
            block.mine();
            blocks.insert(0, block);
        }
        verify(&blocks, 4, &options).expect("a valid chain");
        assert!(verify(&blocks, 5, &options).is_err(), "confirmations that no block proves");
        let changes: [fn(&mut Block); 3] = [
            |block| block.extra += 1,
            |block| block.header.previous.0[0] ^= 1,
            |block| block.header.bits = 0x1d00_ffff,
        ];
        for change in changes {
            for at in 0..blocks.len() {
                let mut changed = blocks.clone();
                change(&mut changed[at]);
                assert!(verify(&changed, 4, &options).is_err(), "{changed:?}");
            }
        }
    }
}
