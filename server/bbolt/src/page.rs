//! The binary layout of bbolt's pages, which the reader and the writer share. It follows bbolt's
//! `internal/common/page.go`, `meta.go` and `bucket.go`.

/// The size of the pages that the writer produces. bbolt uses the same size on a host whose memory
/// pages have 4 KiB.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The size of a page's header: its ID (8), its kind (2), the number of its elements (2), and the
/// number of its overflow pages (4).
pub(crate) const HEADER_BYTES: usize = 16;
/// The size of an element, which describes one entry of a leaf or of a branch. The entry's key and
/// value are stored after all elements of the page, and are not included.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// The size of the value that describes a bucket: its root page (8), and its sequence (8), which is
/// a counter that bbolt keeps for each bucket.
pub(crate) const BUCKET_BYTES: usize = 16;
/// The size of a meta page's content, which follows the header.
pub(crate) const META_BYTES: usize = 64;
/// The flag of a leaf element whose value is a bucket.
pub(crate) const IS_BUCKET: u32 = 1;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// The values of the field `kind` in a page's header.
pub(crate) mod kind {
    pub(crate) const BRANCH: u16 = 0x01;
    pub(crate) const LEAF: u16 = 0x02;
    pub(crate) const META: u16 = 0x04;
    pub(crate) const FREELIST: u16 = 0x10;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) kind: u16,
    pub(crate) count: u16,
    /// Number of the following pages in which the content continues.
    pub(crate) overflow: u32,
}

impl Header {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.kind.to_le_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.overflow.to_le_bytes());
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            id: u64_at(bytes, 0)?,
            kind: u16_at(bytes, 8)?,
            count: u16_at(bytes, 10)?,
            overflow: u32_at(bytes, 12)?,
        })
    }
}

/// The content of a meta page, which describes the whole database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    /// The ID of the root page of the root bucket.
    pub(crate) root: u64,
    /// The ID of the page that lists the free pages.
    pub(crate) freelist: u64,
    /// The number of pages in use, which is the ID after the last of them.
    pub(crate) pages: u64,
    /// The ID of the transaction that has written this meta page.
    pub(crate) txid: u64,
}

impl Meta {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let start = out.len();
        // The last of these numbers is the field for flags.
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        // The 0 is the sequence of the root bucket, which has one like every other bucket.
        for number in [self.root, 0, self.freelist, self.pages, self.txid] {
            out.extend_from_slice(&number.to_le_bytes());
        }

        let checksum = fnv1a(&out[start..]);
        out.extend_from_slice(&checksum.to_le_bytes());
    }

    /// Decodes the content of a meta page. Returns `None` if its magic number, its version or its
    /// checksum is wrong.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let meta = bytes.get(..META_BYTES)?;
        let checksum_offset = META_BYTES - 8;
        let is_valid = u32_at(meta, 0)? == MAGIC
            && u32_at(meta, 4)? == VERSION
            && u64_at(meta, checksum_offset)? == fnv1a(&meta[..checksum_offset]);
        if !is_valid {
            return None;
        }

        Some(Self {
            page_bytes: u32_at(meta, 8)?,
            root: u64_at(meta, 16)?,
            freelist: u64_at(meta, 32)?,
            pages: u64_at(meta, 40)?,
            txid: u64_at(meta, 48)?,
        })
    }
}

/// Computes the 64-bit FNV-1a hash.
pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
