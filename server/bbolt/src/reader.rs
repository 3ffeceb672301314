//! Reads the buckets and entries of a bbolt file, such as a snapshot of etcd.
//!
//! The file may be corrupt, so the reader checks every page number and every length before it uses
//! them. It reads pages on demand, and has no cache.

use std::fs::File;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;

use crate::Error;
use crate::page::{
    BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, Header, IS_BUCKET, META_BYTES, Meta, kind, u32_at,
    u64_at,
};

/// Valid page sizes: the memory page sizes of all hosts that bbolt supports, and sizes that a user
/// can configure.
const PAGE_BYTES: std::ops::RangeInclusive<usize> = 512..=1 << 20;
/// No valid tree is deeper, because each page of bbolt has at least two keys.
const MAX_TREE_DEPTH: usize = 64;

/// An open bbolt file.
#[derive(Debug)]
pub struct Database {
    file: File,
    page_bytes: usize,
    /// The number of pages in use, all of which the file contains.
    pages: u64,
    /// The ID of the root page of the root bucket, whose entries are the other buckets.
    root: u64,
}

/// A named, sorted collection of keys and values in a [`Database`].
#[derive(Debug)]
pub struct Bucket<'d> {
    database: &'d Database,
    root: BucketRoot,
}

#[derive(Debug, Clone)]
enum BucketRoot {
    Page(u64),
    /// The root page of a small bucket is stored in the bucket's value.
    Inline(Vec<u8>),
}

/// A page together with its overflow pages.
struct Page {
    id: u64,
    header: Header,
    bytes: Vec<u8>,
}

/// One entry of a leaf page. If `flags` has `IS_BUCKET`, the value describes a bucket.
struct Element<'p> {
    flags: u32,
    key: &'p [u8],
    value: &'p [u8],
}

type ElementVisitor<'v> = dyn FnMut(&Element<'_>) -> ControlFlow<()> + 'v;

/// A function that is called once with the name of each bucket and `None`, and then once with that
/// name and each key and value of the bucket.
type BucketVisitor<'v> = dyn FnMut(&[u8], Option<(&[u8], &[u8])>) -> ControlFlow<()> + 'v;

type EntryVisitor<'v> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'v;

/// The state of one traversal of a bucket's tree, in the order of its keys.
struct Walk<'v> {
    visit: &'v mut ElementVisitor<'v>,
    /// The previous key. All following keys must be greater.
    last: Option<Vec<u8>>,
    /// The number of pages that may still be read. It starts as the number of pages in the file, so
    /// a walk that needs more has read some page twice.
    remaining_pages: &'v mut u64,
}

impl Database {
    /// Opens a file and ignores the bytes after its last complete page.
    ///
    /// # Errors
    /// Returns [`Error::NotBbolt`] if there is no valid meta page, and [`Error::Truncated`] if
    /// pages are missing.
    pub fn open(file: File) -> Result<Self, Error> {
        let length = file.metadata()?.len();
        let meta = newest_meta(&file, length)?;

        let page_bytes = meta.page_bytes as usize;
        let pages = length / page_bytes as u64;
        if meta.pages > pages {
            return Err(Error::Truncated {
                actual: length,
                expected: meta.pages.saturating_mul(page_bytes as u64),
            });
        }

        Ok(Self {
            file,
            page_bytes,
            pages: meta.pages,
            root: meta.root,
        })
    }

    /// Returns the size of the file up to the last page in use.
    pub fn bytes(&self) -> u64 {
        self.pages * self.page_bytes as u64
    }

    /// Returns the bucket with this name, if it exists.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'_>>, Error> {
        let mut value = None;
        let mut remaining_pages = self.pages;
        self.root().walk(&mut remaining_pages, &mut |element| {
            if element.flags & IS_BUCKET != 0 && element.key == name {
                value = Some(element.value.to_vec());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        let Some(value) = value else {
            return Ok(None);
        };
        Ok(Some(self.bucket_from_value(&value)?))
    }

    /// Visits all buckets and their entries in ascending order until `visit` breaks. Reads each
    /// page once, so the duration depends only on the size of the file.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Bucket::for_each`], and also if several buckets share a
    /// page.
    pub fn for_each(&self, visit: &mut BucketVisitor<'_>) -> Result<(), Error> {
        let mut buckets = Vec::new();
        let mut remaining_pages = self.pages;
        self.root().walk(&mut remaining_pages, &mut |element| {
            if element.flags & IS_BUCKET != 0 {
                buckets.push((element.key.to_vec(), element.value.to_vec()));
            }
            ControlFlow::Continue(())
        })?;

        for (name, value) in buckets {
            let mut flow = visit(&name, None);
            if flow.is_continue() {
                let bucket = self.bucket_from_value(&value)?;
                bucket.visit_entries(&mut remaining_pages, &mut |key, value| {
                    flow = visit(&name, Some((key, value)));
                    flow
                })?;
            }
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn root(&self) -> Bucket<'_> {
        Bucket {
            database: self,
            root: BucketRoot::Page(self.root),
        }
    }

    /// Returns the bucket that a value of the root bucket describes. The root page 0 means that the
    /// bucket is inline.
    fn bucket_from_value(&self, value: &[u8]) -> Result<Bucket<'_>, Error> {
        let root = match (u64_at(value, 0), value.get(BUCKET_BYTES..)) {
            (Some(0), Some(page)) if page.len() >= HEADER_BYTES => {
                BucketRoot::Inline(page.to_vec())
            }
            (Some(page), Some(_)) if page != 0 => BucketRoot::Page(page),
            _ => return Err(corrupt(self.root, "a bucket has no root page")),
        };
        Ok(Bucket {
            database: self,
            root,
        })
    }

    /// Reads a page with its overflow pages, and subtracts their number from `remaining_pages`.
    fn page(&self, id: u64, remaining_pages: &mut u64) -> Result<Page, Error> {
        // The pages 0 and 1 are the meta pages.
        if id < 2 || id >= self.pages {
            return Err(corrupt(id, "there is no such page"));
        }

        let mut bytes = vec![0; self.page_bytes];
        let offset = id * self.page_bytes as u64;
        self.file.read_exact_at(&mut bytes, offset)?;
        let header = Header::decode(&bytes).ok_or(corrupt(id, "it has no header"))?;
        if header.id != id {
            return Err(corrupt(id, "its header has the id of another page"));
        }

        let overflow = u64::from(header.overflow);
        if overflow >= self.pages - id {
            return Err(corrupt(id, "it extends beyond the last page"));
        }
        *remaining_pages = remaining_pages
            .checked_sub(1 + overflow)
            .ok_or(corrupt(id, "it is used twice"))?;

        bytes.resize(self.page_bytes * (1 + overflow as usize), 0);
        let first = self.page_bytes;
        self.file
            .read_exact_at(&mut bytes[first..], offset + first as u64)?;
        Ok(Page { id, header, bytes })
    }
}

impl Bucket<'_> {
    /// Visits the entries in ascending order of their keys until `visit` breaks. Skips nested
    /// buckets.
    ///
    /// # Errors
    /// Fails if a page cannot be read or is corrupt, if keys are out of order, or if pages form a
    /// cycle.
    pub fn for_each(&self, visit: &mut EntryVisitor<'_>) -> Result<(), Error> {
        let mut remaining_pages = self.database.pages;
        self.visit_entries(&mut remaining_pages, visit)
    }

    fn visit_entries(
        &self,
        remaining_pages: &mut u64,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), Error> {
        self.walk(remaining_pages, &mut |element| {
            if element.flags & IS_BUCKET != 0 {
                return ControlFlow::Continue(());
            }
            visit(element.key, element.value)
        })
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let mut result = None;
        self.for_each(&mut |at, value| {
            if at == key {
                result = Some(value.to_vec());
            }
            if at >= key {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        Ok(result)
    }

    /// Visits all elements of the bucket, including those that are nested buckets.
    fn walk(&self, remaining_pages: &mut u64, visit: &mut ElementVisitor<'_>) -> Result<(), Error> {
        let mut walk = Walk {
            visit,
            last: None,
            remaining_pages,
        };
        match &self.root {
            BucketRoot::Page(page) => walk.tree(self.database, *page, 0).map(drop),
            BucketRoot::Inline(bytes) => {
                let header = Header::decode(bytes);
                let page = Page {
                    id: 0,
                    header: header.ok_or(corrupt(0, "an inline page has no header"))?,
                    bytes: bytes.clone(),
                };
                if page.header.kind != kind::LEAF {
                    return Err(corrupt(0, "an inline page is not a leaf"));
                }
                walk.leaf(&page).map(drop)
            }
        }
    }
}

impl Walk<'_> {
    /// Visits the elements of the subtree whose root is the page `id`.
    fn tree(
        &mut self,
        database: &Database,
        id: u64,
        depth: usize,
    ) -> Result<ControlFlow<()>, Error> {
        if depth > MAX_TREE_DEPTH {
            return Err(corrupt(id, "pages form a cycle"));
        }

        let page = database.page(id, self.remaining_pages)?;
        match page.header.kind {
            kind::LEAF => self.leaf(&page),
            kind::BRANCH => {
                for at in 0..page.count() {
                    let child = page.child(at)?;
                    if self.tree(database, child, depth + 1)?.is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
                Ok(ControlFlow::Continue(()))
            }
            _ => Err(corrupt(id, "it is neither a leaf nor a branch")),
        }
    }

    fn leaf(&mut self, page: &Page) -> Result<ControlFlow<()>, Error> {
        let mut bytes = 0;
        for at in 0..page.count() {
            let element = page.element(at)?;
            // Without this check, elements could share their bytes, and a small file could contain
            // far more data than its own size.
            bytes += element.key.len() + element.value.len();
            if bytes > page.bytes.len() {
                return Err(corrupt(page.id, "its elements overlap"));
            }
            if self.last.as_deref().is_some_and(|last| last >= element.key) {
                return Err(corrupt(page.id, "its keys are out of order"));
            }

            let last = self.last.get_or_insert_default();
            last.clear();
            last.extend_from_slice(element.key);
            if (self.visit)(&element).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl Page {
    fn count(&self) -> usize {
        usize::from(self.header.count)
    }

    /// Returns the ID of the child page at position `at` of this branch page.
    fn child(&self, at: usize) -> Result<u64, Error> {
        // A branch element has the position of its key (4), the key's length (4), and the page ID.
        let child = u64_at(&self.bytes, HEADER_BYTES + at * ELEMENT_BYTES + 8);
        child.ok_or(corrupt(self.id, "its elements exceed its size"))
    }

    /// Returns the element at position `at` of this leaf page.
    fn element(&self, at: usize) -> Result<Element<'_>, Error> {
        let start = HEADER_BYTES + at * ELEMENT_BYTES;
        let number = |offset: usize| {
            let number = u32_at(&self.bytes, start + offset);
            number.ok_or(corrupt(self.id, "its elements exceed its size"))
        };
        let flags = number(0)?;
        let position = number(4)? as usize;
        let key_bytes = number(8)? as usize;
        let value_bytes = number(12)? as usize;

        // The key starts `position` bytes after the element, and the value follows the key.
        let data = self.bytes.get(start + position..);
        let data = data.and_then(|data| data.split_at_checked(key_bytes));
        let (key, rest) = data.ok_or(corrupt(self.id, "a key extends beyond it"))?;
        let value = rest.get(..value_bytes);

        Ok(Element {
            flags,
            key,
            value: value.ok_or(corrupt(self.id, "a value extends beyond it"))?,
        })
    }
}

fn corrupt(page: u64, what: &'static str) -> Error {
    Error::Corrupt { page, what }
}

/// Returns the valid meta page with the greater transaction id. The position of the second one
/// depends on the page size, which the first one contains. If the first one is corrupt, all page
/// sizes are tried (bbolt's `db.getPageSize`).
fn newest_meta(file: &File, length: u64) -> Result<Meta, Error> {
    let meta_at = |offset: u64| -> Result<Option<Meta>, Error> {
        let mut bytes = [0; HEADER_BYTES + META_BYTES];
        if offset + bytes.len() as u64 > length {
            return Ok(None);
        }
        file.read_exact_at(&mut bytes, offset)?;
        let header = Header::decode(&bytes).filter(|header| header.kind == kind::META);
        Ok(header.and_then(|_| Meta::decode(&bytes[HEADER_BYTES..])))
    };

    let has_valid_page_size = |meta: &Meta| PAGE_BYTES.contains(&(meta.page_bytes as usize));
    let first = meta_at(0)?.filter(has_valid_page_size);
    let second = match first {
        Some(first) => meta_at(u64::from(first.page_bytes))?.filter(has_valid_page_size),
        None => {
            let mut second = None;
            for power in 9..=20 {
                let meta = meta_at(1 << power)?;
                second = second.or(meta.filter(|meta| meta.page_bytes == 1 << power));
            }
            second
        }
    };

    let newest = first.into_iter().chain(second).max_by_key(|meta| meta.txid);
    newest.ok_or_else(|| Error::NotBbolt("it has no valid meta page".to_owned()))
}
