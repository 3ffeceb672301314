//! The layout of pages (bbolt's `internal/common/page.go`, `meta.go`, `bucket.go`).

/// Size of the pages that are written: the one that bbolt uses on a host with memory pages of 4
/// KiB.
pub(crate) const PAGE_BYTES: usize = 4096;
/// Bytes of a page's header: number (8), kind (2), count of elements (2), count of overflow pages
/// (4).
pub(crate) const HEADER_BYTES: usize = 16;
/// Bytes of an element of either kind, without its key and value.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// Bytes of a bucket's value: root page (8), sequence (8).
pub(crate) const BUCKET_BYTES: usize = 16;
/// Bytes of a meta page's content.
pub(crate) const META_BYTES: usize = 64;
/// The flag of a leaf element whose value is a bucket.
pub(crate) const IS_BUCKET: u32 = 1;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    pub(crate) root: u64,
    pub(crate) freelist: u64,
    /// The number after the last page in use.
    pub(crate) pages: u64,
    pub(crate) txid: u64,
}

impl Meta {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let start = out.len();
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        // The root bucket has a sequence, like every other bucket.
        for number in [self.root, 0, self.freelist, self.pages, self.txid] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        let checksum = fnv1a(&out[start..]);
        out.extend_from_slice(&checksum.to_le_bytes());
    }

    /// Returns None unless the bytes are a valid meta page.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let meta = bytes.get(..META_BYTES)?;
        let checksum_offset = META_BYTES - 8;
        let is_valid = u32_at(meta, 0)? == MAGIC
            && u32_at(meta, 4)? == VERSION
            && u64_at(meta, checksum_offset)? == fnv1a(&meta[..checksum_offset]);
        Some(Self {
            page_bytes: u32_at(meta, 8)?,
            root: u64_at(meta, 16)?,
            freelist: u64_at(meta, 32)?,
            pages: u64_at(meta, 40)?,
            txid: u64_at(meta, 48)?,
        })
        .filter(|_| is_valid)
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
