//! Writes a whole storage file as a stream of pieces, without holding it in memory.
//!
//! The meta pages come first, and must say where the root is and how many pages there are. So
//! there are two passes: the first uses only the lengths of keys and values, and the second encodes
//! the pages. Entries come in order, so pages fill up one after the other: a leaf is finished when
//! the next entry does not fit, and its first key goes into the parent branch, which fills up
//! likewise. Memory holds one page of each level, and the current piece.
//!
//! bbolt requires at least two children in each branch, or it fails when one of them shrinks. So a
//! full branch passes its last child on to the next branch.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, FREELIST, HEADER_BYTES, IS_BUCKET, LEAF, META, Meta,
    header,
};

/// The size of pages on nearly all machines.
const PAGE_BYTES: usize = 4096;

/// A bucket up to this size lies within its entry.
const INLINE_BYTES_MAX: usize = PAGE_BYTES / 4;

/// A piece has about this size, unless an entry is larger.
const PIECE_BYTES: usize = 256 << 10;

/// The two meta pages and the freelist come before everything else.
const FREELIST_PAGE: u64 = 2;
const FIRST_PAGE: u64 = 3;

/// The entries of a bucket, by ascending key. Both passes must yield the same entries.
pub trait Pairs: Send {
    /// The next key and its value. Before the first [`Pairs::rewind`] only their lengths count.
    ///
    /// # Errors
    /// If it cannot be read.
    fn advance(&mut self) -> io::Result<Option<(&[u8], &[u8])>>;

    /// Returns to the first entry, for the pass that writes the pages.
    fn rewind(&mut self);
}

/// A bucket to be written.
pub struct Bucket {
    /// Its name.
    pub name: &'static str,
    /// What it holds.
    pub pairs: Box<dyn Pairs>,
}

/// A storage file that is being written.
pub struct Writer {
    buckets: Vec<Bucket>,
    /// The index of the bucket that is being laid out in `tree`.
    bucket: usize,
    tree: Tree,
    /// The name and the encoded value of each finished bucket: the entries of the root's tree.
    roots: Vec<(&'static str, Vec<u8>)>,
    pages: Pages,
    /// The result of the first pass, once that has finished.
    plan: Option<Layout>,
    is_done: bool,
}

/// The values that the meta pages need before any other page is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Layout {
    /// The number of the root page.
    root: u64,
    /// The length of the file in pages.
    pages: u64,
}

impl Writer {
    /// Creates a writer for these buckets, which must be sorted by name.
    #[must_use]
    pub fn new(buckets: Vec<Bucket>) -> Writer {
        assert!(
            buckets.is_sorted_by(|one, next| one.name < next.name),
            "buckets by ascending name"
        );
        Writer {
            buckets,
            bucket: 0,
            tree: Tree::default(),
            roots: Vec::new(),
            pages: Pages { next: FIRST_PAGE, output: None },
            plan: None,
            is_done: false,
        }
    }

    /// Continues the first pass for at most `entries` entries. Returns the file's length in bytes
    /// once the pass has finished.
    ///
    /// # Errors
    /// If an entry cannot be read.
    pub fn plan(&mut self, entries: usize) -> io::Result<Option<u64>> {
        for _ in 0..entries {
            if self.plan.is_some() {
                break;
            }
            if let Some(root) = self.step()? {
                self.plan = Some(Layout { root, pages: self.pages.next });
                self.begin_writing(root);
            }
        }
        Ok(self.plan.map(|layout| layout.pages * PAGE_BYTES as u64))
    }

    /// Encodes the next piece of the file; `None` after the last one. If the first pass is not
    /// finished, this finishes it at once.
    ///
    /// # Errors
    /// If an entry cannot be read.
    pub fn piece(&mut self) -> io::Result<Option<Bytes>> {
        while self.plan(usize::MAX)?.is_none() {}
        // A buffer that grew step by step would be copied each time.
        self.pages.output.as_mut().expect("it was planned").reserve(PIECE_BYTES + PIECE_BYTES / 8);
        while !self.is_done && self.pages.filled() < PIECE_BYTES {
            if let Some(root) = self.step()? {
                let written = Layout { root, pages: self.pages.next };
                assert_eq!(self.plan, Some(written), "the same entries both times");
                self.is_done = true;
            }
        }
        let piece = self.pages.output.as_mut().expect("it was planned").split();
        Ok((!piece.is_empty()).then(|| piece.freeze()))
    }

    /// Starts the second pass with the two meta pages and an empty freelist.
    fn begin_writing(&mut self, root: u64) {
        let pages = self.pages.next;
        for bucket in &mut self.buckets {
            bucket.pairs.rewind();
        }
        self.bucket = 0;
        let mut output = BytesMut::new();
        for transaction in 0..2 {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root,
                freelist: FREELIST_PAGE,
                pages,
                transaction,
            };
            output.extend_from_slice(&header(transaction, META, 0, 0));
            output.extend_from_slice(&meta.encode());
            output.resize(output.len().next_multiple_of(PAGE_BYTES), 0);
        }
        output.extend_from_slice(&header(FREELIST_PAGE, FREELIST, 0, 0));
        output.resize(output.len().next_multiple_of(PAGE_BYTES), 0);
        self.pages = Pages { next: FIRST_PAGE, output: Some(output) };
    }

    /// Lays out one entry, or finishes a bucket. After the last bucket, it builds the tree of
    /// buckets and returns its root page, which ends the pass.
    fn step(&mut self) -> io::Result<Option<u64>> {
        let Some(bucket) = self.buckets.get_mut(self.bucket) else {
            for (name, value) in std::mem::take(&mut self.roots) {
                self.tree.push(name.as_bytes(), &value, IS_BUCKET, &mut self.pages);
            }
            return Ok(Some(std::mem::take(&mut self.tree).finish(&mut self.pages)));
        };
        match bucket.pairs.advance()? {
            Some((key, value)) => self.tree.push(key, value, 0, &mut self.pages),
            None => {
                let tree = std::mem::take(&mut self.tree);
                let mut value = vec![0; BUCKET_BYTES];
                if tree.branches.is_empty() && tree.leaf.bytes() <= INLINE_BYTES_MAX {
                    tree.leaf.write(0, 0, &mut value);
                } else {
                    value[..8].copy_from_slice(&tree.finish(&mut self.pages).to_le_bytes());
                }
                self.roots.push((bucket.name, value));
                self.bucket += 1;
            }
        }
        Ok(None)
    }
}

/// Allocates page numbers, and collects the encoded pages in the second pass.
struct Pages {
    /// The first unused page number.
    next: u64,
    /// The bytes that the caller has not taken yet; `None` in the first pass.
    output: Option<BytesMut>,
}

impl Pages {
    fn filled(&self) -> usize {
        self.output.as_ref().map_or(0, BytesMut::len)
    }

    /// Allocates consecutive pages for `bytes` bytes, and returns the number of the first. In the
    /// second pass, `write` gets that number and the count of overflow pages.
    fn put(&mut self, bytes: usize, write: impl FnOnce(u64, usize, &mut BytesMut)) -> u64 {
        let id = self.next;
        let run = bytes.div_ceil(PAGE_BYTES);
        self.next += run as u64;
        if let Some(output) = &mut self.output {
            let end = output.len() + run * PAGE_BYTES;
            write(id, run - 1, output);
            output.resize(end, 0);
        }
        id
    }
}

/// A tree that grows at its right end.
#[derive(Default)]
struct Tree {
    leaf: Leaf,
    /// The branch that is being filled at each level, from the leaf's parent up.
    branches: Vec<Branch>,
}

impl Tree {
    fn push(&mut self, key: &[u8], value: &[u8], flags: u32, pages: &mut Pages) {
        let more = ELEMENT_BYTES + key.len() + value.len();
        if !self.leaf.elements.is_empty() && self.leaf.bytes() + more > PAGE_BYTES {
            self.end_leaf(pages);
        }
        self.leaf.push(key, value, flags, pages.output.is_some());
    }

    fn end_leaf(&mut self, pages: &mut Pages) {
        let leaf = &mut self.leaf;
        let id = pages.put(leaf.bytes(), |id, further, output| leaf.write(id, further, output));
        let first = std::mem::take(&mut leaf.first);
        leaf.elements.clear();
        leaf.data.clear();
        leaf.data_bytes = 0;
        self.add_child(0, first, id, pages);
    }

    /// Adds the finished page `id`, whose first key is `first`, to the open branch at `level`.
    fn add_child(&mut self, level: usize, first: Vec<u8>, id: u64, pages: &mut Pages) {
        if self.branches.len() == level {
            self.branches.push(Branch::default());
        }
        let branch = &mut self.branches[level];
        // Every branch needs two children: two stay in the full branch, and the third moves to the
        // next branch, where the new page joins it.
        if branch.below.len() >= 3 && branch.bytes() + ELEMENT_BYTES + first.len() > PAGE_BYTES {
            let (moved_key, moved_page) = branch.pop().expect("there are three");
            let (above, done) = branch.end(pages);
            branch.push(moved_key, moved_page);
            self.add_child(level + 1, above, done, pages);
        }
        self.branches[level].push(first, id);
    }

    /// Writes all pages that are still open, from the leaf up, and returns the root page.
    fn finish(mut self, pages: &mut Pages) -> u64 {
        if !self.leaf.elements.is_empty() || self.branches.is_empty() {
            self.end_leaf(pages);
        }
        let mut level = 0;
        loop {
            // A top branch with a single child is not written: that child is the root.
            let is_top = level + 1 == self.branches.len();
            if is_top && let [(_, root)] = self.branches[level].below[..] {
                return root;
            }
            let (first, id) = self.branches[level].end(pages);
            level += 1;
            self.add_child(level, first, id, pages);
        }
    }
}

/// A leaf page that is being filled.
#[derive(Default)]
struct Leaf {
    /// Flags, and the lengths of key and value.
    elements: Vec<[u32; 3]>,
    /// The keys and values. In the first pass it is incomplete, and only `data_bytes` counts.
    data: Vec<u8>,
    data_bytes: usize,
    /// The first key, for the branch above.
    first: Vec<u8>,
}

impl Leaf {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data_bytes
    }

    /// Appends an entry. `is_written` is true in the second pass.
    fn push(&mut self, key: &[u8], value: &[u8], flags: u32, is_written: bool) {
        if self.elements.is_empty() {
            self.first.extend_from_slice(key);
        }
        let length =
            |bytes: &[u8]| u32::try_from(bytes.len()).expect("an entry of more than 4 GiB");
        self.elements.push([flags, length(key), length(value)]);
        self.data_bytes += key.len() + value.len();
        // An inline bucket is encoded in the first pass too, to learn the length of its entry.
        if is_written || self.bytes() <= INLINE_BYTES_MAX {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
    }

    fn write(&self, id: u64, further: usize, out: &mut impl BufMut) {
        out.put_slice(&header(id, LEAF, self.elements.len(), further));
        let mut offset = self.elements.len() * ELEMENT_BYTES;
        for [flags, key, value] in &self.elements {
            // An entry that is larger than a page is alone in its leaf, so an offset never exceeds
            // the page size.
            let key_offset =
                u32::try_from(offset).expect("what lies before an element fits its page");
            for field in [*flags, key_offset, *key, *value] {
                out.put_u32_le(field);
            }
            // An offset counts from its own element, and the next element is closer to the data.
            offset = offset + *key as usize + *value as usize - ELEMENT_BYTES;
        }
        out.put_slice(&self.data);
    }
}

/// A branch page that is being filled.
#[derive(Default)]
struct Branch {
    /// The first key of each page below, and its number.
    below: Vec<(Vec<u8>, u64)>,
    keys_bytes: usize,
}

impl Branch {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.below.len() * ELEMENT_BYTES + self.keys_bytes
    }

    fn push(&mut self, first: Vec<u8>, page: u64) {
        self.keys_bytes += first.len();
        self.below.push((first, page));
    }

    fn pop(&mut self) -> Option<(Vec<u8>, u64)> {
        let last = self.below.pop()?;
        self.keys_bytes -= last.0.len();
        Some(last)
    }

    /// Writes the page and empties this branch. Returns the page's first key and its number.
    fn end(&mut self, pages: &mut Pages) -> (Vec<u8>, u64) {
        let bytes = self.bytes();
        let Branch { below, .. } = std::mem::take(self);
        let id = pages.put(bytes, |id, further, output| {
            output.put_slice(&header(id, BRANCH, below.len(), further));
            let mut offset = below.len() * ELEMENT_BYTES;
            for (first, page) in &below {
                output.put_u32_le(offset as u32);
                output.put_u32_le(first.len() as u32);
                output.put_u64_le(*page);
                offset = offset + first.len() - ELEMENT_BYTES;
            }
            for (first, _) in &below {
                output.put_slice(first);
            }
        });
        (below.into_iter().next().expect("a branch has pages below it").0, id)
    }
}
