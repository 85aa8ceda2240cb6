//! The page `/chain` of a member under proof of work: a part of its best chain, with the rules for
//! verifying it.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use synod_core::Wire as _;
use synod_protocols::pow::{Block, Options, Pow};

/// Blocks in one page of `/chain`.
const PAGE_BLOCKS_MAX: usize = 1024;
/// A page of `/chain` ends with the block that reaches this many bytes, so that encoding it delays
/// no client for long.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Consecutive blocks of a member's best chain.
pub struct ChainPage {
    /// The height of the best block.
    pub height: u64,
    /// The expected number of hashes for the whole chain.
    pub work: f64,
    /// The member's confirmations and the rules of difficulty. The other options are not
    /// transferred.
    pub options: Options,
    /// The blocks, newest first; none below the oldest that the member keeps.
    pub blocks: Vec<Block>,
}

impl ChainPage {
    /// Collects one page of blocks, from the height `from` downwards.
    pub(crate) fn of(pow: &Pow, from: u64) -> ChainPage {
        let (height, _, work) = pow.tip();
        let mut bytes = 0;
        let mut blocks = Vec::new();
        for block in pow.blocks_down_from(from).take(PAGE_BLOCKS_MAX) {
            blocks.push(block.clone());
            bytes += block.bytes();
            if bytes >= PAGE_BYTES_MAX {
                break;
            }
        }
        ChainPage { height, work: work.to_f64(), options: pow.options().clone(), blocks }
    }

    pub(crate) fn to_json(&self) -> String {
        let blocks = self.blocks.iter().map(|block| BASE64_STANDARD.encode(block.to_bytes()));
        let page = json!({
            "height": self.height,
            "work": self.work,
            "confirmations": self.options.confirmations,
            "spacing_ms": self.options.spacing.as_millis() as u64,
            "retarget_blocks": self.options.retarget_blocks,
            "limit_bits": self.options.limit_bits,
            "blocks": blocks.collect::<Vec<_>>(),
        });
        page.to_string()
    }

    /// Reads a page; `None` if it is malformed, or its rules are impossible.
    #[must_use]
    pub fn from_json(body: &[u8]) -> Option<ChainPage> {
        let page: Value = serde_json::from_slice(body).ok()?;
        let limit_bits = page["limit_bits"].as_u64()?.try_into().ok()?;
        let options = Options {
            confirmations: page["confirmations"].as_u64()?,
            spacing: Duration::from_millis(page["spacing_ms"].as_u64()?),
            retarget_blocks: page["retarget_blocks"].as_u64()?,
            limit_bits,
            genesis_bits: limit_bits,
            ..Options::default()
        };
        options.check().ok()?;
        let block = |text: &Value| {
            Block::decode_all(BASE64_STANDARD.decode(text.as_str()?).ok()?.into()).ok()
        };
        let blocks = page["blocks"].as_array()?.iter().map(block).collect::<Option<_>>()?;
        Some(ChainPage {
            height: page["height"].as_u64()?,
            work: page["work"].as_f64()?,
            options,
            blocks,
        })
    }
}
