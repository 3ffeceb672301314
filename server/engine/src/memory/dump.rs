//! The dump: the file that holds the whole state of the memory engine between two batches. The
//! engine writes a new dump at each flush, and loads the newest one when it is opened. Dumps are
//! numbered, and the number of a dump is called its generation.
//!
//! ```text
//! header   magic (8), generation (u64), crc32c of both (u32)
//! block    payload bytes (u32), rows (u32), keyspace (u8), crc32c of these and the payload (u32),
//!          payload: the rows of one leaf of the keyspace's tree
//! end      a block of keyspace 255 without rows, whose payload is called the trailer:
//!          blocks before it (u64), rows of each keyspace (3 u64)
//! ```
//!
//! Numbers are little-endian. Blocks are ordered by keyspace, and their rows by key.
//!
//! A file under its final name is complete and durable. Reading a corrupt file returns an error
//! that names the cause.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::keyspaces::Keyspaces;
use super::leaf::Leaf;
use super::tree::Tree;
use crate::directory::{self, names};
use crate::{Error, Keyspace, SalvagedRows};

const MAGIC: &[u8; 8] = b"MSDUMP\0\x01";
const HEADER_BYTES: usize = 20;
const BLOCK_HEADER_BYTES: usize = 13;
const END_OF_DUMP: u8 = 255;

/// Bytes per write call.
const WRITE_BYTES: usize = 1 << 20;

/// The number of bytes that are written between two syncs. A small number keeps the syncs of other
/// files on the disk fast.
const SYNC_BYTES: usize = 8 << 20;

const SUFFIX: &str = ".dump";
const TEMPORARY_SUFFIX: &str = ".dump.tmp";

/// Writes `spaces` as dump number `generation` and deletes older dumps. After an error the previous
/// dump is unchanged.
pub(super) fn write(directory: &Path, generation: u64, spaces: &Keyspaces) -> Result<(), Error> {
    let temporary = directory.join(format!("{generation:016x}{TEMPORARY_SUFFIX}"));
    let name = file_name(directory, generation);

    let result = write_file(&temporary, generation, spaces)
        .map_err(Error::io("write", &temporary))
        .and_then(|()| fs::rename(&temporary, &name).map_err(Error::io("rename", &temporary)));
    if let Err(error) = result {
        // The disk may be full because of this file. If it cannot be removed here, the next open
        // removes it.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }

    directory::sync(directory)?;
    remove_older_dumps(directory, generation)
}

/// Loads the newest dump and removes older and incomplete ones. Returns generation 0 and an empty
/// state if there is no dump.
pub(super) fn read(directory: &Path) -> Result<(u64, Keyspaces), Error> {
    let newest = generations(directory)?.into_iter().max().unwrap_or(0);
    let spaces = match newest {
        0 => Keyspaces::default(),
        _ => {
            // If the process that wrote the dump was killed after the rename, the new name may not
            // be durable yet.
            directory::sync(directory)?;
            read_file(&file_name(directory, newest), newest)?
        }
    };

    remove_older_dumps(directory, newest)?;
    remove_temporary(directory)?;
    Ok((newest, spaces))
}

/// Loads the newest dump, and changes nothing.
pub(super) fn read_newest(directory: &Path) -> Result<Keyspaces, Error> {
    match generations(directory)?.into_iter().max() {
        Some(newest) => read_file(&file_name(directory, newest), newest),
        None => Ok(Keyspaces::default()),
    }
}

/// Loads those blocks of the newest dump that have a correct checksum, and skips all other bytes.
pub(crate) fn salvage(directory: &Path) -> Result<SalvagedRows, Error> {
    let dumps = names(directory)?
        .into_iter()
        .filter(|name| name.ends_with(SUFFIX));
    let name = dumps
        .max()
        .ok_or_else(|| Error::corrupt(directory, "the dump is missing"))?;
    let path = directory.join(name);
    let content = fs::read(&path).map_err(Error::io("read", &path))?;

    let mut rest = content.get(HEADER_BYTES..).unwrap_or_default();
    let mut leaves: [Vec<Leaf>; 3] = Default::default();
    let mut is_complete = [false; 3];
    let mut has_skipped = false;
    let mut trailer = Vec::new();
    while !rest.is_empty() {
        let Some(block) = parse_block(rest) else {
            // The next intact block can start at any byte.
            rest = &rest[1..];
            has_skipped = true;
            continue;
        };
        rest = &rest[BLOCK_HEADER_BYTES + block.payload.len()..];

        let space = usize::from(block.space);
        // A block that belongs to no keyspace is the end of the dump.
        let Some(leaves) = leaves.get_mut(space) else {
            trailer = block.payload;
            continue;
        };
        has_skipped |= push_leaf(leaves, block).is_err();
        // Blocks are ordered by keyspace, so the earlier keyspaces are complete if nothing was
        // skipped so far.
        if !has_skipped {
            is_complete[..space].fill(true);
        }
    }

    let trees = leaves.map(Tree::from_leaves);
    // If the trailer is intact, its numbers of rows show which keyspaces are complete.
    for (space, rows) in trailer.chunks(8).skip(1).take(trees.len()).enumerate() {
        is_complete[space] = rows == (trees[space].size().rows as u64).to_le_bytes();
    }

    let rows = Box::new(Keyspaces { trees, batches: 0 });
    Ok(SalvagedRows {
        rows,
        is_complete,
        uncommitted_from: None,
    })
}

/// Returns the block at the start of `bytes`, or `None` if no valid block starts there.
fn parse_block(bytes: &[u8]) -> Option<Block> {
    let (head, rest) = bytes.split_first_chunk::<BLOCK_HEADER_BYTES>()?;
    let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| head[at + byte]));
    let payload = rest.get(..number(0) as usize)?;
    let rows = number(4) as usize;
    let space = head[8];

    // `salvage` tries every offset. This cheap check avoids computing a checksum at nearly all
    // wrong offsets. A row has at least two bytes.
    let is_plausible = match space {
        END_OF_DUMP => rows == 0,
        _ => usize::from(space) < Keyspace::ALL.len() && (1..=payload.len() / 2).contains(&rows),
    };
    let is_valid = is_plausible && checksum(&head[..9], payload) == number(9);
    is_valid.then(|| Block {
        space,
        rows,
        payload: payload.to_vec(),
    })
}

/// Decodes a block and appends its leaf to those of its keyspace. Returns the reason if the block
/// is invalid.
fn push_leaf(leaves: &mut Vec<Leaf>, block: Block) -> Result<(), &'static str> {
    let leaf = Leaf::decode(block.payload, block.rows)?;
    let follows = |last: &Leaf| last.key(last.rows() - 1) < leaf.key(0);
    if leaf.rows() == 0 || !leaves.last().is_none_or(follows) {
        return Err("keys do not ascend");
    }
    leaves.push(leaf);
    Ok(())
}

/// Verifies about `max_bytes` of a dump from `offset` on, and advances `offset`. At the end of the
/// dump it returns true, and resets `offset` to 0.
pub(super) fn verify(
    directory: &Path,
    generation: u64,
    offset: &mut u64,
    max_bytes: u64,
) -> Result<bool, Error> {
    let path = &file_name(directory, generation);
    let mut file = File::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::corrupt(path, "the file is missing"),
        _ => Error::io("open", path)(error),
    })?;
    let size = file.metadata().map_err(Error::io("read", path))?.len();
    let start = file
        .seek(SeekFrom::Start(*offset))
        .map_err(Error::io("read", path))?;
    let mut reader = Reader {
        input: BufReader::new(file),
        remaining: size.saturating_sub(start),
        path,
    };

    if start == 0 {
        reader.header(generation)?;
    }
    while reader.block()?.space != END_OF_DUMP {
        *offset = size - reader.remaining;
        if *offset - start >= max_bytes {
            return Ok(false);
        }
    }
    *offset = 0;
    Ok(true)
}

fn file_name(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("{generation:016x}{SUFFIX}"))
}

/// Returns the generations of all dumps in the directory, in no particular order.
pub(super) fn generations(directory: &Path) -> Result<Vec<u64>, Error> {
    let mut generations = Vec::new();
    for name in names(directory)? {
        if let Some(digits) = name.strip_suffix(SUFFIX) {
            let path = directory.join(&name);
            let is_valid = |generation: &u64| {
                // The largest number is invalid, because the next dump needs a greater one.
                (1..u64::MAX).contains(generation) && file_name(directory, *generation) == path
            };
            let generation = u64::from_str_radix(digits, 16).ok().filter(is_valid);
            let corrupt = || Error::corrupt(&path, "not a name of a dump");
            generations.push(generation.ok_or_else(corrupt)?);
        }
    }
    Ok(generations)
}

fn remove_older_dumps(directory: &Path, generation: u64) -> Result<(), Error> {
    for older in generations(directory)? {
        if older < generation {
            remove(&file_name(directory, older))?;
        }
    }
    Ok(())
}

fn remove_temporary(directory: &Path) -> Result<(), Error> {
    for name in names(directory)? {
        if name.ends_with(TEMPORARY_SUFFIX) {
            remove(&directory.join(name))?;
        }
    }
    Ok(())
}

fn remove(file: &Path) -> Result<(), Error> {
    fs::remove_file(file).map_err(Error::io("remove", file))
}

fn write_file(path: &Path, generation: u64, spaces: &Keyspaces) -> io::Result<()> {
    let mut writer = Writer {
        file: File::create(path)?,
        buffer: Vec::with_capacity(WRITE_BYTES + WRITE_BYTES / 4),
        blocks: 0,
        unsynced: 0,
    };

    writer.buffer.extend_from_slice(MAGIC);
    writer.buffer.extend_from_slice(&generation.to_le_bytes());
    let checksum = crc32c::crc32c(&writer.buffer);
    writer.buffer.extend_from_slice(&checksum.to_le_bytes());

    // The trailer: the number of blocks, followed by the number of rows in each keyspace.
    let mut end = [0; 32];
    for space in Keyspace::ALL {
        let tree = spaces.tree(space);
        tree.leaves(|leaf| writer.block(space as u8, leaf.rows(), |buffer| leaf.encode(buffer)))?;
        let at = 8 + 8 * space as usize;
        end[at..at + 8].copy_from_slice(&(tree.size().rows as u64).to_le_bytes());
    }

    end[..8].copy_from_slice(&writer.blocks.to_le_bytes());
    writer.block(END_OF_DUMP, 0, |buffer| buffer.extend_from_slice(&end))?;
    writer.write()?;
    writer.file.sync_all()
}

/// Collects the blocks of a dump in a buffer, and writes them in large portions.
struct Writer {
    file: File,
    buffer: Vec<u8>,
    blocks: u64,
    unsynced: usize,
}

impl Writer {
    /// Appends a block. `fill` appends its payload to the buffer.
    fn block(&mut self, space: u8, rows: usize, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let start = self.buffer.len();
        self.buffer.resize(start + BLOCK_HEADER_BYTES, 0);
        fill(&mut self.buffer);

        let size = |size: usize| {
            u32::try_from(size)
                .map(u32::to_le_bytes)
                .map_err(|_| io::Error::other("a row exceeds 4 GiB"))
        };
        let payload = start + BLOCK_HEADER_BYTES;
        let payload_size = size(self.buffer.len() - payload)?;
        let rows = size(rows)?;
        let head = &mut self.buffer[start..payload];
        head[..4].copy_from_slice(&payload_size);
        head[4..8].copy_from_slice(&rows);
        head[8] = space;
        let checksum = checksum(&self.buffer[start..start + 9], &self.buffer[payload..]);
        self.buffer[start + 9..payload].copy_from_slice(&checksum.to_le_bytes());

        self.blocks += 1;
        if self.buffer.len() >= WRITE_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write_all(&self.buffer)?;
        self.unsynced += self.buffer.len();
        self.buffer.clear();
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(head), payload)
}

fn read_file(path: &Path, generation: u64) -> Result<Keyspaces, Error> {
    let file = File::open(path).map_err(Error::io("open", path))?;
    let size = file.metadata().map_err(Error::io("read", path))?.len();
    let mut reader = Reader {
        input: BufReader::with_capacity(WRITE_BYTES, file),
        remaining: size,
        path,
    };
    reader.header(generation)?;

    let mut leaves: [Vec<Leaf>; 3] = Default::default();
    let mut blocks = 0u64;
    loop {
        let block = reader.block()?;
        if block.space == END_OF_DUMP {
            let trees = leaves.map(Tree::from_leaves);
            let rows = trees.each_ref().map(|tree| tree.size().rows as u64);
            let [a, b, c] = rows;
            let expected = [blocks, a, b, c].map(u64::to_le_bytes).concat();
            if block.payload != expected || reader.remaining != 0 {
                return Err(reader.corrupt("the trailer does not match the content"));
            }
            return Ok(Keyspaces { trees, batches: 0 });
        }

        blocks += 1;
        let leaves = leaves
            .get_mut(usize::from(block.space))
            .ok_or_else(|| reader.corrupt("unknown space"))?;
        push_leaf(leaves, block).map_err(|reason| reader.corrupt(reason))?;
    }
}

struct Reader<'a> {
    input: BufReader<File>,
    /// Number of bytes that are not read yet.
    remaining: u64,
    path: &'a Path,
}

struct Block {
    space: u8,
    rows: usize,
    payload: Vec<u8>,
}

impl Reader<'_> {
    fn header(&mut self, generation: u64) -> Result<(), Error> {
        let header = self.take(HEADER_BYTES)?;
        let expected = [&MAGIC[..], &generation.to_le_bytes()].concat();
        let checksum = crc32c::crc32c(&expected).to_le_bytes();
        if header[..16] != expected || header[16..] != checksum {
            return Err(self.corrupt("the header is invalid"));
        }
        Ok(())
    }

    fn block(&mut self) -> Result<Block, Error> {
        let head = self.take(BLOCK_HEADER_BYTES)?;
        let number = |at: usize| {
            let bytes = head[at..at + 4].try_into().expect("four bytes");
            u32::from_le_bytes(bytes)
        };

        let payload = self.take(number(0) as usize)?;
        if checksum(&head[..9], &payload) != number(9) {
            let at = self.remaining + (BLOCK_HEADER_BYTES + payload.len()) as u64;
            return Err(self.corrupt(format!("checksum mismatch {at} bytes before its end")));
        }

        Ok(Block {
            space: head[8],
            rows: number(4) as usize,
            payload,
        })
    }

    fn take(&mut self, size: usize) -> Result<Vec<u8>, Error> {
        let remaining = self.remaining.checked_sub(size as u64);
        self.remaining = remaining.ok_or_else(|| self.corrupt("the file is truncated"))?;
        let mut bytes = Vec::with_capacity(size);
        let read = (&mut self.input).take(size as u64).read_to_end(&mut bytes);
        match read.map_err(Error::io("read", self.path))? {
            read if read == size => Ok(bytes),
            _ => Err(self.corrupt("the file is truncated")),
        }
    }

    fn corrupt(&self, what: impl Into<String>) -> Error {
        Error::corrupt(self.path, what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_no_dump_has_are_rejected() {
        for name in [
            "0000000000000000",
            "ffffffffffffffff",
            "1",
            "+000000000000001",
        ] {
            let directory = tempfile::tempdir().expect("a directory");
            let path = directory.path().join(format!("{name}{SUFFIX}"));
            fs::write(&path, "").expect("written");
            let error = read(directory.path()).expect_err("an invalid name");
            assert!(
                error.to_string().contains("not a name of a dump"),
                "{error}"
            );
            assert!(path.exists());
        }
    }
}
