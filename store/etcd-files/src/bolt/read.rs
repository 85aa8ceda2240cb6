//! Reads a storage file that may be damaged in any way.
//!
//! [`Db::walk`] goes through all entries of all buckets once, in order, and holds one page of each
//! level at a time. No number in the file is trusted: offsets and lengths must lie within their
//! page, pages within the file, and keys must ascend. Each page may be reached only once, so a walk
//! reads no more than the file's length. If the file has a freelist, every page must in the end be
//! visited or listed as free, as in bbolt's own check.

use std::sync::Arc;

use bytes::Bytes;
use synod_core::SnapshotSource;

use super::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, FREELIST, HEADER_BYTES, IS_BUCKET, LEAF, META_BYTES, Meta,
    NO_FREELIST, no_bolt, u16_at, u32_at, u64_at,
};
use crate::error::Error;

/// The page sizes that bbolt tries when it looks for the second meta page.
const PAGE_BYTES: std::ops::RangeInclusive<u32> = 1 << 10..=16 << 20;

/// A tree is never deeper: with two keys a page, it would be larger than any disk.
const DEPTH_MAX: usize = 48;

/// The memory for an entry and its neighbours in a page. etcd's requests are 1.5 MiB by default,
/// and cannot be larger than 2 GiB in any case.
const RUN_BYTES_MAX: u64 = 1 << 30;

/// A storage file.
#[derive(Clone)]
pub struct Db {
    source: Arc<dyn SnapshotSource>,
    meta: Meta,
}

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The page that has it.
    pub page: u64,
}

impl Db {
    /// Opens a file of `length` bytes at its newest intact meta page.
    ///
    /// # Errors
    /// If the file cannot be read, is not a storage file, or ends before its last page.
    pub fn open(source: Arc<dyn SnapshotSource>, length: u64) -> Result<Db, Error> {
        let meta_at = |offset: u64| -> Result<Option<Meta>, Error> {
            let mut bytes = [0; HEADER_BYTES + META_BYTES];
            if offset + bytes.len() as u64 > length {
                return Ok(None);
            }
            source.read_at(offset, &mut bytes)?;
            let fits = |meta: &Meta| {
                let is_first_or_second_page = offset == 0 || offset == u64::from(meta.page_bytes);
                PAGE_BYTES.contains(&meta.page_bytes)
                    && meta.page_bytes.is_power_of_two()
                    && is_first_or_second_page
            };
            Ok(Meta::parse(&bytes).filter(fits))
        };
        let first = meta_at(0)?;
        let second = match first {
            Some(first) => meta_at(first.page_bytes.into())?,
            // The first meta page is damaged, so the page size is unknown. Try each size to find
            // the second.
            None => {
                let sizes = (0..).map(|shift| u64::from(*PAGE_BYTES.start()) << shift);
                let mut sizes = sizes.take_while(|size| *size <= u64::from(*PAGE_BYTES.end()));
                sizes.find_map(|size| meta_at(size).transpose()).transpose()?
            }
        };
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let meta = newest.ok_or_else(no_bolt)?;
        let present = length / u64::from(meta.page_bytes);
        if meta.pages > present {
            let pages = meta.pages;
            return Err(Error::unfit(format!(
                "the file is truncated: it has {present} of its {pages} pages"
            )));
        }
        Ok(Db { source, meta })
    }

    /// The size of everything up to the last page in use: what `etcdutl snapshot status` calls the
    /// total size.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_bytes)
    }

    /// Calls `each` with every entry and its bucket's name, in order, and checks the whole file on
    /// the way. Each bucket, even an empty one, begins with a call without an entry.
    ///
    /// # Errors
    /// If a page is damaged, or `each` fails.
    pub fn walk(
        &self,
        mut each: impl FnMut(&[u8], Option<&Entry>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut visited = VisitedPages::new(self.meta.pages);
        let mut buckets = Cursor::new(self, self.page(self.meta.root, &mut visited)?);
        while let Some((bucket, flags)) = buckets.next(&mut visited)? {
            if flags & IS_BUCKET == 0 {
                return Err(Error::page(bucket.page, "an entry outside of all buckets"));
            }
            each(&bucket.key, None)?;
            let root = match bucket.value.get(..BUCKET_BYTES).map(|header| u64_at(header, 0)) {
                None => return Err(Error::page(bucket.page, "a bucket without a root")),
                // A small bucket has no root page: its only leaf follows inline.
                Some(0) => Page::parse(bucket.page, bucket.value.slice(BUCKET_BYTES..))?,
                Some(root) => self.page(root, &mut visited)?,
            };
            let mut entries = Cursor::new(self, root);
            while let Some((entry, flags)) = entries.next(&mut visited)? {
                if flags & IS_BUCKET != 0 {
                    return Err(Error::page(
                        entry.page,
                        "a bucket within a bucket, which etcd does not have",
                    ));
                }
                each(&bucket.key, Some(&entry))?;
            }
        }
        self.check_free(visited)
    }

    /// Reads a branch or leaf page, and checks that its header has the expected number.
    fn page(&self, id: u64, visited: &mut VisitedPages) -> Result<Page, Error> {
        let page = Page::parse(id, self.read_run(id, visited)?)?;
        if u64_at(&page.bytes, 0) == id {
            Ok(page)
        } else {
            Err(Error::page(id, "its header has another page's number"))
        }
    }

    /// Reads a page with its overflow pages, and marks them all as visited.
    fn read_run(&self, id: u64, visited: &mut VisitedPages) -> Result<Bytes, Error> {
        visited.visit(id)?;
        let size = u64::from(self.meta.page_bytes);
        let mut bytes = vec![0; size as usize];
        self.source.read_at(id * size, &mut bytes)?;
        let further = u64::from(u32_at(&bytes, 12));
        if further > 0 {
            if further >= self.meta.pages - id {
                return Err(Error::page(
                    id,
                    format!("it continues for {further} pages, beyond the end of the file"),
                ));
            }
            if (further + 1) * size > RUN_BYTES_MAX {
                return Err(Error::page(
                    id,
                    format!("it continues for {further} pages, more than any entry needs"),
                ));
            }
            for overflow in id + 1..=id + further {
                visited.visit(overflow)?;
            }
            bytes.resize(((further + 1) * size) as usize, 0);
            self.source.read_at((id + 1) * size, &mut bytes[size as usize..])?;
        }
        Ok(bytes.into())
    }

    /// Checks that the freelist has exactly the pages that the walk did not visit. A page that is
    /// in neither may hold entries that a damaged branch has lost.
    fn check_free(&self, mut visited: VisitedPages) -> Result<(), Error> {
        let at = self.meta.freelist;
        if at == NO_FREELIST {
            return Ok(());
        }
        let bytes = self.read_run(at, &mut visited)?;
        if u64_at(&bytes, 0) != at || u16_at(&bytes, 8) != FREELIST {
            return Err(Error::page(at, "it should be the list of free pages"));
        }
        let mut rest = &bytes[HEADER_BYTES..];
        let mut count = u64::from(u16_at(&bytes, 10));
        if count == u64::from(u16::MAX) {
            // The count did not fit: it is the first element.
            count = u64_at(rest, 0);
            rest = &rest[8..];
        }
        if count > rest.len() as u64 / 8 {
            return Err(Error::page(at, format!("{count} free pages, more than it has room for")));
        }
        for element in rest.as_chunks::<8>().0.iter().take(count as usize) {
            visited.visit(u64_at(element, 0))?;
        }
        match visited.missing() {
            None => Ok(()),
            Some(page) => Err(Error::page(page, "it is neither in use nor free")),
        }
    }
}

/// A bitmap of the pages that a walk has reached. Refusing a second visit stops cycles.
struct VisitedPages {
    words: Vec<u64>,
    pages: u64,
}

impl VisitedPages {
    /// Starts with the two meta pages visited. `pages` is bounded by the length of the file.
    fn new(pages: u64) -> VisitedPages {
        let mut words = vec![0; (pages / 64 + 1) as usize];
        words[0] = 0b11;
        VisitedPages { words, pages }
    }

    fn visit(&mut self, page: u64) -> Result<(), Error> {
        if page >= self.pages {
            return Err(Error::page(
                page,
                format!("it is referenced, but the file has {} pages", self.pages),
            ));
        }
        let word = &mut self.words[(page / 64) as usize];
        let bit = 1 << (page % 64);
        if *word & bit != 0 {
            return Err(Error::page(page, "it is referenced twice"));
        }
        *word |= bit;
        Ok(())
    }

    /// The first page that was not visited.
    fn missing(&self) -> Option<u64> {
        let word = self.words.iter().position(|word| *word != u64::MAX)?;
        let page = word as u64 * 64 + u64::from(self.words[word].trailing_ones());
        (page < self.pages).then_some(page)
    }
}

/// A branch or leaf page, including its overflow pages.
///
/// Invariant: `bytes` has room for `count` elements. The offsets in them are checked on use.
struct Page {
    id: u64,
    is_branch: bool,
    count: usize,
    bytes: Bytes,
}

impl Page {
    fn parse(id: u64, bytes: Bytes) -> Result<Page, Error> {
        if bytes.len() < HEADER_BYTES {
            return Err(Error::page(id, "a bucket within it ends early"));
        }
        let kind = u16_at(&bytes, 8);
        let count = usize::from(u16_at(&bytes, 10));
        if kind != BRANCH && kind != LEAF {
            return Err(Error::page(
                id,
                format!("it should be a branch or a leaf, and is of kind {kind:#x}"),
            ));
        }
        if HEADER_BYTES + count * ELEMENT_BYTES > bytes.len() {
            return Err(Error::page(id, format!("{count} elements, more than it has room for")));
        }
        if kind == BRANCH && count == 0 {
            return Err(Error::page(id, "a branch without children"));
        }
        Ok(Page { id, is_branch: kind == BRANCH, count, bytes })
    }

    /// The key and value, of these `lengths`, that lie `offset` bytes after the element at `from`.
    fn slice(&self, from: usize, offset: u32, lengths: [u32; 2]) -> Result<[Bytes; 2], Error> {
        let start = from as u64 + u64::from(offset);
        let middle = start + u64::from(lengths[0]);
        let end = middle + u64::from(lengths[1]);
        if end > self.bytes.len() as u64 {
            return Err(Error::page(self.id, "an element reaches beyond its end"));
        }
        if lengths[0] == 0 {
            return Err(Error::page(self.id, "an element without a key"));
        }
        let [start, middle, end] = [start, middle, end].map(|offset| offset as usize);
        Ok([self.bytes.slice(start..middle), self.bytes.slice(middle..end)])
    }

    /// The page that an element of a branch points to. The element's key is only checked.
    fn child(&self, number: usize) -> Result<u64, Error> {
        let at = HEADER_BYTES + number * ELEMENT_BYTES;
        self.slice(at, u32_at(&self.bytes, at), [u32_at(&self.bytes, at + 4), 0])?;
        Ok(u64_at(&self.bytes, at + 8))
    }

    /// An entry of a leaf, and its flags.
    fn entry(&self, number: usize) -> Result<(Entry, u32), Error> {
        let at = HEADER_BYTES + number * ELEMENT_BYTES;
        let [flags, offset, key, value] =
            [0, 4, 8, 12].map(|offset| u32_at(&self.bytes, at + offset));
        let [key, value] = self.slice(at, offset, [key, value])?;
        Ok((Entry { key, value, page: self.id }, flags))
    }
}

/// Goes through a tree's entries in order.
struct Cursor<'a> {
    db: &'a Db,
    /// The pages from the root down, each with the number of its next element.
    path: Vec<(Page, usize)>,
    /// The previous key, to check that keys ascend.
    last: Vec<u8>,
}

impl<'a> Cursor<'a> {
    fn new(db: &'a Db, root: Page) -> Cursor<'a> {
        Cursor { db, path: vec![(root, 0)], last: Vec::new() }
    }

    /// The next entry and its flags, or `None` at the end of the tree.
    fn next(&mut self, visited: &mut VisitedPages) -> Result<Option<(Entry, u32)>, Error> {
        while let Some((page, next)) = self.path.last_mut() {
            if *next == page.count {
                self.path.pop();
                continue;
            }
            let number = *next;
            *next += 1;
            if page.is_branch {
                let below = page.child(number)?;
                let id = page.id;
                if self.path.len() == DEPTH_MAX {
                    return Err(Error::page(id, "the tree is too deep to be valid"));
                }
                let below = self.db.page(below, visited)?;
                self.path.push((below, 0));
                continue;
            }
            let (entry, flags) = page.entry(number)?;
            if *entry.key <= *self.last {
                return Err(Error::page(entry.page, "its keys are out of order"));
            }
            self.last.clear();
            self.last.extend_from_slice(&entry.key);
            return Ok(Some((entry, flags)));
        }
        Ok(None)
    }
}
