//! The options of the files that hold long values. Values are compressed in *blocks*.
//! Blocks form a *run*, which is *sealed*: appended to a *segment* file and synced.

/// Sizes, all in bytes, and the form of snapshots. Options may change between restarts: existing
/// files stay readable.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Shorter values stay in memory, next to their keys.
    pub value_bytes_min: usize,
    /// A stored block ends with the value that makes it this long, or 16 KiB if that is less. Longer
    /// ones compress better, and take longer to read.
    pub block_bytes: usize,
    /// The size of the dictionary with which a segment's short blocks are compressed: at most
    /// 29 KiB, or 0 for none.
    pub dictionary_bytes: usize,
    /// A run ends with the value that makes it this long, before compression.
    pub run_bytes: usize,
    /// A segment ends with the write that makes it this long, after compression.
    pub segment_bytes: u64,
    /// With more bytes waiting for their seal, the thread that appends values seals them.
    pub unsealed_bytes_max: u64,
    /// The largest size of the cache of decompressed blocks.
    pub cache_bytes: usize,
    /// The size of that cache while a larger one would save few reads. `cache_bytes` limits it.
    pub cache_bytes_min: usize,
    /// Whether snapshots name sealed runs. Otherwise they hold all values, and are the same on
    /// every member.
    pub are_linked: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            value_bytes_min: 384,
            // Keys are rarely read in the order of their writes, so each value gets its own block.
            block_bytes: 1,
            dictionary_bytes: 16 << 10,
            run_bytes: 1 << 20,
            segment_bytes: 32 << 20,
            unsealed_bytes_max: 32 << 20,
            cache_bytes: 32 << 20,
            cache_bytes_min: 2 << 20,
            are_linked: true,
        }
    }
}
