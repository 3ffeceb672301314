//! The bytes of a file in pages. Pages of zeros need no memory.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

const PAGE: usize = 4096;
static ZEROS: [u8; PAGE] = [0; PAGE];
/// The unit that a disk writes atomically.
pub(super) const SECTOR: usize = 512;

/// A change of a file's bytes.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write { offset: u64, data: Arc<[u8]> },
    Resize(u64),
}

#[derive(Clone, Debug, Default)]
pub struct Content {
    pages: BTreeMap<u64, Arc<[u8; PAGE]>>,
    bytes: u64,
}

impl Content {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Write { offset, data } => self.write(*offset, data),
            Change::Resize(bytes) => self.resize(*bytes),
        }
    }

    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        self.bytes = self.bytes.max(offset + data.len() as u64);
        for (number, page_offset, part) in split_into_pages(offset, data) {
            self.write_page(number, page_offset, part);
        }
    }

    fn write_page(&mut self, number: u64, page_offset: usize, data: &[u8]) {
        let is_zero = *data == ZEROS[..data.len()];
        if is_zero && (data.len() == PAGE || !self.pages.contains_key(&number)) {
            self.pages.remove(&number);
            return;
        }
        let page = self.pages.entry(number);
        let page = Arc::make_mut(page.or_insert_with(|| Arc::new([0; PAGE])));
        page[page_offset..page_offset + data.len()].copy_from_slice(data);
    }

    fn resize(&mut self, bytes: u64) {
        if bytes < self.bytes {
            let last = bytes / PAGE as u64;
            self.pages.split_off(&(last + 1));
            if let Some(page) = self.pages.get_mut(&last) {
                Arc::make_mut(page)[(bytes % PAGE as u64) as usize..].fill(0);
            }
        }
        self.bytes = bytes;
    }

    /// Returns whether the file has these bytes at `offset`.
    pub fn contains(&self, offset: u64, data: &[u8]) -> bool {
        offset + data.len() as u64 <= self.bytes
            && split_into_pages(offset, data).all(|(number, page_offset, part)| {
                let page = self.pages.get(&number).map_or(&ZEROS, Arc::as_ref);
                page[page_offset..].starts_with(part)
            })
    }

    /// Returns at most `size` bytes from `offset` on.
    pub fn read(&self, offset: u64, size: usize) -> Vec<u8> {
        let end = self.bytes.min(offset.saturating_add(size as u64));
        if offset >= end {
            return Vec::new();
        }
        let mut data = vec![0; (end - offset) as usize];
        let pages = self
            .pages
            .range(offset / PAGE as u64..end.div_ceil(PAGE as u64));
        for (number, page) in pages {
            let page_start = number * PAGE as u64;
            let start = page_start.max(offset);
            let stop = (page_start + PAGE as u64).min(end);
            data[(start - offset) as usize..(stop - offset) as usize].copy_from_slice(
                &page[(start - page_start) as usize..(stop - page_start) as usize],
            );
        }
        data
    }

    /// Writes the content into an empty file.
    pub(super) fn lay_out(&self, file: &std::fs::File) -> io::Result<()> {
        file.set_len(self.bytes)?;
        for (number, page) in &self.pages {
            let begin = number * PAGE as u64;
            let len = self.bytes.saturating_sub(begin).min(PAGE as u64) as usize;
            file.write_all_at(&page[..len], begin)?;
        }
        Ok(())
    }
}

/// Splits the bytes at `offset` into a part for each page: its number, the offset in it, and the bytes.
fn split_into_pages(mut offset: u64, mut data: &[u8]) -> impl Iterator<Item = (u64, usize, &[u8])> {
    std::iter::from_fn(move || {
        let (number, page_offset) = (offset / PAGE as u64, (offset % PAGE as u64) as usize);
        let part = data.split_off(..data.len().min(PAGE - page_offset))?;
        offset += part.len() as u64;
        (!part.is_empty()).then_some((number, page_offset, part))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_bytes_are_read_back_and_the_others_are_zero() {
        let mut content = Content::default();
        content.write(5000, &[7; 4000]);
        assert_eq!(content.bytes(), 9000);
        assert_eq!(content.read(0, 5000), vec![0; 5000]);
        assert_eq!(content.read(5000, 10_000), vec![7; 4000]);
        content.write(6000, &[0; 3000]);
        assert_eq!(content.read(5999, 2), vec![7, 0]);
    }

    #[test]
    fn bytes_are_compared_across_pages_and_only_up_to_the_end() {
        let mut content = Content::default();
        content.write(8191, &[7, 8]);
        assert!(content.contains(0, &[0; 8191]));
        assert!(content.contains(8190, &[0, 7, 8]));
        assert!(!content.contains(8190, &[0, 7, 7]));
        assert!(!content.contains(8192, &[8, 0]));
    }

    #[test]
    fn truncated_bytes_do_not_reappear() {
        let mut content = Content::default();
        content.write(0, &[7; 10_000]);
        content.apply(&Change::Resize(100));
        content.apply(&Change::Resize(10_000));
        assert_eq!(content.read(99, 3), vec![7, 0, 0]);
        assert_eq!(content.read(9000, 5), vec![0; 5]);
    }
}
