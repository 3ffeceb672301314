//! Writes a new bbolt file in one pass, page by page in ascending order. The crate `snapshot` uses
//! it to produce a snapshot in etcd's format.
//!
//! The entries of a bucket arrive sorted, so its tree is built from the bottom up: a full leaf is
//! written and added to the branch above it, and a full branch is treated in the same way.

use std::io::{self, Write};

use crate::page::{
    BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, Header, IS_BUCKET, Meta, PAGE_BYTES, kind,
};

/// The ID of the page that lists the free pages. That list is always empty here.
const FREELIST: u64 = 2;
/// The minimum number of keys in a branch that bbolt accepts.
const MIN_BRANCH_KEYS: usize = 2;
/// A leaf is padded to whole pages. While the padding would be more than its size divided by this
/// number, it takes further entries and pages. Otherwise values of 2.1 or 4.1 kB, as Kubernetes has
/// them, would need twice their size.
const PADDING_SHARE: usize = 8;
/// The size up to which a leaf grows to save padding.
const MAX_PACKED_LEAF_BYTES: usize = 16 * PAGE_BYTES;

/// Writes all pages of a file except the two meta pages at its beginning. The content of the meta
/// pages is known only after all other pages are written, so [`Writer::finish`] returns it as a
/// [`FileHeader`].
pub struct Writer<W> {
    pages: PageWriter<W>,
    /// Names and root pages of the buckets that are complete.
    buckets: Vec<(Vec<u8>, u64)>,
}

/// The two meta pages with which a file begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileHeader {
    meta: Meta,
}

/// Receives the entries of one bucket, in ascending order of their keys.
pub struct BucketWriter<'w, W> {
    pages: &'w mut PageWriter<W>,
    leaf: Leaf,
    /// The unfinished branch page at each level of the tree. The first one is directly above the
    /// leaves.
    levels: Vec<Branch>,
    /// The key of the previous entry.
    last: Option<Vec<u8>>,
}

/// Writes pages one after another, and numbers them.
struct PageWriter<W> {
    out: W,
    /// The ID that the next page gets.
    next: u64,
    /// The bytes of the page that is being built.
    page: Vec<u8>,
    /// The size of that page with its padding and its overflow pages.
    padded_bytes: usize,
}

/// Collects the entries of the next leaf page.
#[derive(Default)]
struct Leaf {
    /// The flags of all elements: `IS_BUCKET` in the root bucket, and otherwise 0.
    flags: u32,
    /// The lengths of each element's key and value.
    elements: Vec<(u32, u32)>,
    data: Vec<u8>,
    /// The room that each leaf keeps for an entry without a value.
    reserved_bytes: usize,
    /// The part of that room that this leaf has used.
    used_reserved_bytes: usize,
}

/// Collects the entries of the next branch page: the first key and the page number of each child.
#[derive(Default)]
struct Branch {
    children: Vec<(Vec<u8>, u64)>,
    /// The size of the elements and keys of `children`.
    bytes: usize,
}

impl FileHeader {
    /// Returns the bytes of the two pages. The caller writes them to the beginning of the file.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 * PAGE_BYTES);

        // Like in the files of bbolt, the second meta page has the previous transaction id.
        for id in [0, 1] {
            let header = Header {
                id,
                kind: kind::META,
                count: 0,
                overflow: 0,
            };
            header.encode(&mut out);

            let meta = Meta {
                txid: self.meta.txid - id,
                ..self.meta
            };
            meta.encode(&mut out);
            out.resize(PAGE_BYTES * (id as usize + 1), 0);
        }

        out
    }

    /// Returns the size of the whole file, including these two pages.
    pub fn file_bytes(&self) -> u64 {
        self.meta.pages * PAGE_BYTES as u64
    }
}

impl<W: Write> Writer<W> {
    /// Creates a writer. `out` receives the file from its third page on.
    pub fn new(out: W) -> io::Result<Self> {
        let mut pages = PageWriter {
            out,
            next: FREELIST,
            page: Vec::new(),
            padded_bytes: 0,
        };
        pages.begin(kind::FREELIST, 0, HEADER_BYTES);
        pages.end()?;
        Ok(Self {
            pages,
            buckets: Vec::new(),
        })
    }

    /// Adds a bucket with the entries that `fill` writes. Each name can be used only once.
    pub fn bucket<E: From<io::Error>>(
        &mut self,
        name: &[u8],
        fill: impl FnOnce(&mut BucketWriter<'_, W>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut entries = BucketWriter::new(&mut self.pages, 0);
        fill(&mut entries)?;
        let root = entries.finish()?;
        self.buckets.push((name.to_vec(), root));
        Ok(())
    }

    /// Writes the remaining pages and returns the output and the first two pages.
    ///
    /// # Errors
    /// Fails if a write fails, or if two buckets have the same name.
    pub fn finish(mut self) -> io::Result<(W, FileHeader)> {
        self.buckets.sort();
        let mut entries = BucketWriter::new(&mut self.pages, IS_BUCKET);
        for (name, root) in &self.buckets {
            let mut value = [0; BUCKET_BYTES];
            value[..8].copy_from_slice(&root.to_le_bytes());
            entries.put(name, &value)?;
        }
        let root = entries.finish()?;

        self.pages.out.flush()?;
        let meta = Meta {
            page_bytes: PAGE_BYTES as u32,
            root,
            freelist: FREELIST,
            pages: self.pages.next,
            txid: 1,
        };
        Ok((self.pages.out, FileHeader { meta }))
    }
}

impl<'w, W: Write> BucketWriter<'w, W> {
    fn new(pages: &'w mut PageWriter<W>, flags: u32) -> Self {
        Self {
            pages,
            leaf: Leaf {
                flags,
                ..Leaf::default()
            },
            levels: Vec::new(),
            last: None,
        }
    }

    /// Makes each leaf keep room for one entry that has a key of `key_bytes` and no value. Such an
    /// entry then does not change the size of the file or its [`FileHeader`], unless it is the
    /// first of the bucket. So a caller can determine both without knowing where that entry is.
    ///
    /// The caller must call this before the first [`Self::put`].
    pub fn reserve_entry_without_value(&mut self, key_bytes: usize) {
        self.leaf.reserved_bytes = ELEMENT_BYTES + key_bytes;
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// Fails if the key is empty or not greater than the previous one, or if a write fails.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if key.is_empty() || self.last.as_deref().is_some_and(|last| last >= key) {
            let message = "keys must be given in ascending order, each once, and none empty";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }

        if value.is_empty() && self.leaf.has_reserved_room(key.len()) {
            self.leaf.used_reserved_bytes += ELEMENT_BYTES + key.len();
        } else if !self.leaf.has_room(key.len() + value.len()) {
            self.end_leaf()?;
        }
        self.leaf.push(key, value)?;

        let last = self.last.get_or_insert_default();
        last.clear();
        last.extend_from_slice(key);
        Ok(())
    }

    /// Writes the remaining pages and returns the bucket's root page.
    fn finish(mut self) -> io::Result<u64> {
        // An empty bucket consists of one empty leaf.
        if self.leaf.elements.is_empty() && self.levels.is_empty() {
            return self.leaf.write(self.pages);
        }
        if !self.leaf.elements.is_empty() {
            self.end_leaf()?;
        }

        // Write the unfinished branches from the bottom up. The root is the only child of the top
        // level.
        let mut level = 0;
        loop {
            let is_top = level + 1 == self.levels.len();
            if is_top && let [(_, root)] = &self.levels[level].children[..] {
                return Ok(*root);
            }
            self.end_branch(level)?;
            level += 1;
        }
    }

    /// Writes the current leaf, and adds it to the lowest branch.
    fn end_leaf(&mut self) -> io::Result<()> {
        let first = self.leaf.first_key().to_vec();
        let page = self.leaf.write(self.pages)?;
        self.add_child(0, first, page)
    }

    /// Writes the branch at `level` unless it is empty, and adds it to the branch above.
    fn end_branch(&mut self, level: usize) -> io::Result<()> {
        let branch = std::mem::take(&mut self.levels[level]);
        let Some((first, _)) = branch.children.first() else {
            return Ok(());
        };
        let first = first.clone();
        let page = branch.write(self.pages)?;
        self.add_child(level + 1, first, page)
    }

    /// Adds a written page, whose first key is `key`, to the branch at `level`.
    fn add_child(&mut self, level: usize, key: Vec<u8>, page: u64) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push(Branch::default());
        }
        if !self.levels[level].has_room(key.len()) {
            self.end_branch(level)?;
        }

        let branch = &mut self.levels[level];
        branch.bytes += ELEMENT_BYTES + key.len();
        branch.children.push((key, page));
        Ok(())
    }
}

impl Leaf {
    /// Returns the size of the leaf with its reserved room, but without its padding.
    fn bytes(&self) -> usize {
        let entries = self.elements.len() * ELEMENT_BYTES + self.data.len();
        HEADER_BYTES + entries + self.unused_reserved_bytes()
    }

    fn unused_reserved_bytes(&self) -> usize {
        self.reserved_bytes - self.used_reserved_bytes
    }

    /// Returns whether an entry without a value can take the reserved room. The first entry of a
    /// leaf cannot, because its key is also stored in the branch above.
    fn has_reserved_room(&self, key_bytes: usize) -> bool {
        !self.elements.is_empty() && ELEMENT_BYTES + key_bytes <= self.unused_reserved_bytes()
    }

    /// Returns whether the next entry, whose key and value have `entry_bytes`, belongs in this leaf.
    fn has_room(&self, entry_bytes: usize) -> bool {
        let padded = self.bytes().next_multiple_of(PAGE_BYTES);
        let with_entry = self.bytes() + ELEMENT_BYTES + entry_bytes;
        if self.elements.is_empty() || with_entry <= padded {
            return true;
        }

        let padding = padded - self.bytes();
        padding > padded / PADDING_SHARE && with_entry <= MAX_PACKED_LEAF_BYTES
    }

    fn push(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(io::Error::other);
        self.elements.push((length(key)?, length(value)?));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        Ok(())
    }

    fn first_key(&self) -> &[u8] {
        let length = self.elements.first().map_or(0, |(key, _)| *key as usize);
        &self.data[..length]
    }

    /// Writes the page, clears the buffer, and returns the page's number.
    fn write<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<u64> {
        let count = self.elements.len();
        pages.begin(kind::LEAF, count, self.bytes());

        // Each element stores the position of its key, relative to the start of that element.
        let mut position = count * ELEMENT_BYTES;
        for (key, value) in &self.elements {
            for number in [self.flags, position as u32, *key, *value] {
                pages.page.extend_from_slice(&number.to_le_bytes());
            }
            position += (*key + *value) as usize;
            position -= ELEMENT_BYTES;
        }
        pages.page.extend_from_slice(&self.data);

        self.elements.clear();
        self.data.clear();
        self.used_reserved_bytes = 0;
        pages.end()
    }
}

impl Branch {
    fn has_room(&self, key_bytes: usize) -> bool {
        let page_bytes = HEADER_BYTES + self.bytes + ELEMENT_BYTES + key_bytes;
        self.children.len() < MIN_BRANCH_KEYS || page_bytes <= PAGE_BYTES
    }

    fn write<W: Write>(&self, pages: &mut PageWriter<W>) -> io::Result<u64> {
        let count = self.children.len();
        pages.begin(kind::BRANCH, count, HEADER_BYTES + self.bytes);

        // Each element stores the position of its key, relative to the start of that element.
        let mut position = count * ELEMENT_BYTES;
        for (key, page) in &self.children {
            pages
                .page
                .extend_from_slice(&(position as u32).to_le_bytes());
            pages
                .page
                .extend_from_slice(&(key.len() as u32).to_le_bytes());
            pages.page.extend_from_slice(&page.to_le_bytes());
            position += key.len();
            position -= ELEMENT_BYTES;
        }

        for (key, _) in &self.children {
            pages.page.extend_from_slice(key);
        }
        pages.end()
    }
}

impl<W: Write> PageWriter<W> {
    /// Starts a page with its header. The page has `count` elements, and `bytes` is its size
    /// including the header.
    fn begin(&mut self, kind: u16, count: usize, bytes: usize) {
        self.page.clear();
        self.padded_bytes = bytes.next_multiple_of(PAGE_BYTES);
        let header = Header {
            id: self.next,
            kind,
            count: count as u16,
            overflow: (self.padded_bytes / PAGE_BYTES - 1) as u32,
        };
        header.encode(&mut self.page);
    }

    /// Pads the content to whole pages, writes it, and returns the ID of its first page.
    fn end(&mut self) -> io::Result<u64> {
        self.page.resize(self.padded_bytes, 0);
        self.out.write_all(&self.page)?;
        let id = self.next;
        self.next += (self.padded_bytes / PAGE_BYTES) as u64;
        Ok(id)
    }
}
