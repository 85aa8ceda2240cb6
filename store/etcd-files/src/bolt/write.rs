//! Writing a storage file in one go, piece by piece.
//!
//! The meta pages come first, and must say where the root is and how many pages there are. So
//! everything is laid out twice: the first time only the lengths of keys and values are looked at,
//! the second time the pages are made. Entries come in order, so pages fill up one after the other:
//! a leaf is done when the next entry does not fit, and its first key goes into the branch above,
//! which is done likewise. What is held is one page of each level, and the piece that is being
//! filled.
//!
//! bbolt asks that a branch has two pages below it at least, or it fails when one of them shrinks.
//! So the last one always stays with the branch that is still being filled.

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
const PIECE_BYTES: usize = 64 << 10;

/// The two meta pages and the freelist come before everything else.
const FREELIST_PAGE: u64 = 2;
const FIRST_PAGE: u64 = 3;

/// The entries of a bucket, by ascending key; the same ones each time.
pub trait Pairs: Send {
    /// The next key and its value. Before the first [`Pairs::rewind`] only their lengths count.
    ///
    /// # Errors
    /// If it cannot be read.
    fn advance(&mut self) -> io::Result<Option<(&[u8], &[u8])>>;

    /// Begins again.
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
    /// Which bucket is next to give an entry.
    bucket: usize,
    tree: Tree,
    /// The root's entries so far.
    roots: Vec<(&'static str, Vec<u8>)>,
    pages: Pages,
    /// The root and the number of pages, when they are known.
    plan: Option<(u64, u64)>,
    is_done: bool,
}

impl Writer {
    /// Will write these buckets, whose names ascend.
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
            pages: Pages { next: FIRST_PAGE, made: None },
            plan: None,
            is_done: false,
        }
    }

    /// Plans on, and looks at so many entries for that; gives the file's length when it is known.
    ///
    /// # Errors
    /// If an entry cannot be read.
    pub fn plan(&mut self, entries: usize) -> io::Result<Option<u64>> {
        for _ in 0..entries {
            if self.plan.is_some() {
                break;
            }
            if let Some(root) = self.step()? {
                self.plan = Some((root, self.pages.next));
                self.begin_writing(root);
            }
        }
        Ok(self.plan.map(|(_, pages)| pages * PAGE_BYTES as u64))
    }

    /// The next piece of the file, made now; `None` when there is no more. Plans everything at once
    /// if that has not been done.
    ///
    /// # Errors
    /// If an entry cannot be read.
    pub fn piece(&mut self) -> io::Result<Option<Bytes>> {
        while self.plan(usize::MAX)?.is_none() {}
        while !self.is_done && self.pages.filled() < PIECE_BYTES {
            if let Some(root) = self.step()? {
                assert_eq!(self.plan, Some((root, self.pages.next)), "the same entries both times");
                self.is_done = true;
            }
        }
        let piece = self.pages.made.as_mut().expect("it was planned").split();
        Ok((!piece.is_empty()).then(|| piece.freeze()))
    }

    fn begin_writing(&mut self, root: u64) {
        let pages = self.pages.next;
        self.buckets.iter_mut().for_each(|bucket| bucket.pairs.rewind());
        self.bucket = 0;
        let mut made = BytesMut::with_capacity(PIECE_BYTES * 2);
        for transaction in 0..2 {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root,
                freelist: FREELIST_PAGE,
                pages,
                transaction,
            };
            made.extend_from_slice(&header(transaction, META, 0, 0));
            made.extend_from_slice(&meta.encode());
            made.resize(made.len().next_multiple_of(PAGE_BYTES), 0);
        }
        made.extend_from_slice(&header(FREELIST_PAGE, FREELIST, 0, 0));
        made.resize(made.len().next_multiple_of(PAGE_BYTES), 0);
        self.pages = Pages { next: FIRST_PAGE, made: Some(made) };
    }

    /// Takes one entry in, or ends a bucket; gives the root at the very end.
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

/// The pages that were laid out, and what was made of them.
struct Pages {
    next: u64,
    /// Nothing while only their number matters.
    made: Option<BytesMut>,
}

impl Pages {
    fn filled(&self) -> usize {
        self.made.as_ref().map_or(0, BytesMut::len)
    }

    /// Gives a page its number, and as many of the following ones as it needs.
    fn put(&mut self, bytes: usize, write: impl FnOnce(u64, usize, &mut BytesMut)) -> u64 {
        let (id, run) = (self.next, bytes.div_ceil(PAGE_BYTES));
        self.next += run as u64;
        if let Some(made) = &mut self.made {
            let end = made.len() + run * PAGE_BYTES;
            write(id, run - 1, made);
            made.resize(end, 0);
        }
        id
    }
}

/// A tree that grows at its right end.
#[derive(Default)]
struct Tree {
    leaf: Leaf,
    /// From the lowest to the highest.
    branches: Vec<Branch>,
}

impl Tree {
    fn push(&mut self, key: &[u8], value: &[u8], flags: u32, pages: &mut Pages) {
        let more = ELEMENT_BYTES + key.len() + value.len();
        if !self.leaf.elements.is_empty() && self.leaf.bytes() + more > PAGE_BYTES {
            self.end_leaf(pages);
        }
        self.leaf.push(key, value, flags, pages.made.is_some());
    }

    fn end_leaf(&mut self, pages: &mut Pages) {
        let leaf = &mut self.leaf;
        let id = pages.put(leaf.bytes(), |id, further, made| leaf.write(id, further, made));
        let first = std::mem::take(&mut leaf.first);
        leaf.elements.clear();
        leaf.data.clear();
        leaf.data_bytes = 0;
        self.hang(0, first, id, pages);
    }

    /// Enters a page that is done into the branch above it.
    fn hang(&mut self, level: usize, first: Vec<u8>, id: u64, pages: &mut Pages) {
        if self.branches.len() == level {
            self.branches.push(Branch::default());
        }
        let branch = &mut self.branches[level];
        // Two for the branch that is done, and one that stays.
        if branch.below.len() >= 3 && branch.bytes() + ELEMENT_BYTES + first.len() > PAGE_BYTES {
            let last = branch.pop().expect("there are three");
            let (above, done) = branch.end(pages);
            branch.push(last.0, last.1);
            self.hang(level + 1, above, done, pages);
        }
        self.branches[level].push(first, id);
    }

    /// Ends all pages that are still open; gives the root.
    fn finish(mut self, pages: &mut Pages) -> u64 {
        if !self.leaf.elements.is_empty() || self.branches.is_empty() {
            self.end_leaf(pages);
        }
        let mut level = 0;
        loop {
            if let ([.., highest], true) = (&self.branches[..], level + 1 == self.branches.len())
                && let [(_, root)] = highest.below[..]
            {
                return root;
            }
            let (first, id) = self.branches[level].end(pages);
            level += 1;
            self.hang(level, first, id, pages);
        }
    }
}

/// A leaf page that is being filled.
#[derive(Default)]
struct Leaf {
    /// Flags, and the lengths of key and value.
    elements: Vec<[u32; 3]>,
    data: Vec<u8>,
    data_bytes: usize,
    first: Vec<u8>,
}

impl Leaf {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data_bytes
    }

    fn push(&mut self, key: &[u8], value: &[u8], flags: u32, is_written: bool) {
        if self.elements.is_empty() {
            self.first.extend_from_slice(key);
        }
        let length =
            |bytes: &[u8]| u32::try_from(bytes.len()).expect("an entry of more than 4 GiB");
        self.elements.push([flags, length(key), length(value)]);
        self.data_bytes += key.len() + value.len();
        // What lies within a bucket's entry is needed whole, to know its length.
        if is_written || self.bytes() <= INLINE_BYTES_MAX {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
    }

    fn write(&self, id: u64, further: usize, out: &mut impl BufMut) {
        out.put_slice(&header(id, LEAF, self.elements.len(), further));
        let mut place = self.elements.len() * ELEMENT_BYTES;
        for [flags, key, value] in &self.elements {
            // Only one element fits into a page with a value that large, so the place is always
            // small.
            let place_here =
                u32::try_from(place).expect("what lies before an element fits its page");
            [*flags, place_here, *key, *value]
                .into_iter()
                .for_each(|number| out.put_u32_le(number));
            place = place + *key as usize + *value as usize - ELEMENT_BYTES;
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

    /// Writes the page, and is empty afterwards; gives its first key and its number.
    fn end(&mut self, pages: &mut Pages) -> (Vec<u8>, u64) {
        let bytes = self.bytes();
        let Branch { below, .. } = std::mem::take(self);
        let id = pages.put(bytes, |id, further, made| {
            made.put_slice(&header(id, BRANCH, below.len(), further));
            let mut place = below.len() * ELEMENT_BYTES;
            for (first, page) in &below {
                made.put_u32_le(place as u32);
                made.put_u32_le(first.len() as u32);
                made.put_u64_le(*page);
                place = place + first.len() - ELEMENT_BYTES;
            }
            below.iter().for_each(|(first, _)| made.put_slice(first));
        });
        (below.into_iter().next().expect("a branch has pages below it").0, id)
    }
}
