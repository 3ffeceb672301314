//! Compresses backups and the files of change archives when `location.rs` writes them, and
//! decompresses them when it reads them. The format is `gzip`, so that users can decompress the
//! files with standard tools. The gzip header of a backup names its source cluster.
//!
//! Files without a gzip header are read unchanged. They are snapshots that users have taken, or
//! backups of older operators.

use std::io::{self, Write as _};
use std::mem::take;
use std::str::from_utf8;

use flate2::write::GzDecoder;
use flate2::{Compression, GzBuilder};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// With a higher level, compressing would be slower than uploading, and the files would hardly be
/// smaller.
const COMPRESSION_LEVEL: u32 = 3;
/// Number of bytes that are compressed at a time.
const CHUNK_BYTES: usize = 1024 * 1024;
/// Number of bytes that are decompressed at a time. Their content can be a thousand times as long.
const MAX_COMPRESSED_BYTES: usize = 16 * 1024;
/// First bytes of gzip files. etcd's snapshots begin with zeros.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Start of the comment in the gzip header of a backup. The namespace and the name of the source
/// cluster follow.
const COMMENT_PREFIX: &str = "MetaStore backup of ";

/// The source cluster and the time of a backup, which its gzip header contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackupHeader {
    /// Namespace and name of the cluster, separated by a slash.
    pub(crate) cluster: String,
    /// The Unix time at which the snapshot was complete. All data in the backup is older.
    pub(crate) time: u32,
}

impl BackupHeader {
    /// Returns the header from the first bytes of a file, if it contains one.
    pub(crate) fn read(start: &[u8]) -> Option<Self> {
        let mut decoder = GzDecoder::new(Vec::new());
        decoder.write_all(start).ok()?;
        let header = decoder.header()?;
        let comment = from_utf8(header.comment()?).ok()?;
        Some(Self {
            cluster: comment.strip_prefix(COMMENT_PREFIX)?.to_owned(),
            time: header.mtime(),
        })
    }
}

/// Size and hash of a stored file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileDigest {
    /// The SHA-256 of the file in hexadecimal.
    pub(crate) sha256: String,
    pub(crate) bytes: u64,
}

/// Compresses everything from one stream into another. Returns the size and the hash of the
/// compressed data.
pub(crate) async fn compress(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    header: Option<&BackupHeader>,
) -> io::Result<FileDigest> {
    let mut gzip = GzBuilder::new();
    if let Some(header) = header {
        let comment = format!("{COMMENT_PREFIX}{}", header.cluster);
        gzip = gzip.comment(comment).mtime(header.time);
    }
    let mut encoder = gzip.write(Vec::new(), Compression::new(COMPRESSION_LEVEL));

    let mut hash = Sha256::new();
    let mut bytes = 0;
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let length = from.read(&mut chunk).await?;
        if length == 0 {
            encoder.try_finish()?;
        } else {
            encoder.write_all(&chunk[..length])?;
        }

        let compressed = take(encoder.get_mut());
        hash.update(&compressed);
        bytes += compressed.len() as u64;
        to.write_all(&compressed).await?;
        if length == 0 {
            let sha256 = to_hex(hash);
            return Ok(FileDigest { sha256, bytes });
        }
    }
}

/// Decompresses a stream of chunks if it is compressed. The first bytes show whether it is.
pub(crate) enum Decompressor {
    /// Too few bytes have been received to detect the format.
    Undetected(Vec<u8>),
    Plain,
    Gzip(GzDecoder<Vec<u8>>),
}

impl Decompressor {
    pub(crate) fn new() -> Self {
        Self::Undetected(Vec::new())
    }

    /// Writes the decompressed content of the next chunk, in parts that fit into memory.
    pub(crate) async fn unpack(
        &mut self,
        chunk: &[u8],
        to: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        for part in chunk.chunks(MAX_COMPRESSED_BYTES) {
            to.write_all(&self.decompress(part)?).await?;
        }
        Ok(())
    }

    fn decompress(&mut self, chunk: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Self::Plain => Ok(chunk.to_vec()),
            Self::Gzip(decoder) => {
                decoder.write_all(chunk)?;
                Ok(take(decoder.get_mut()))
            }
            Self::Undetected(buffered) => {
                buffered.extend_from_slice(chunk);
                if buffered.len() < GZIP_MAGIC.len() {
                    return Ok(Vec::new());
                }
                let buffered = take(buffered);
                *self = if buffered.starts_with(&GZIP_MAGIC) {
                    Self::Gzip(GzDecoder::new(Vec::new()))
                } else {
                    Self::Plain
                };
                self.decompress(&buffered)
            }
        }
    }

    /// Returns the remaining content after the last chunk. A truncated file is an error.
    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Undetected(buffered) => Ok(buffered),
            Self::Plain => Ok(Vec::new()),
            Self::Gzip(decoder) => decoder.finish(),
        }
    }
}

/// Writes the decompressed content of a whole file.
pub(crate) async fn unpack(file: &[u8], to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let mut decompressor = Decompressor::new();
    decompressor.unpack(file, to).await?;
    to.write_all(&decompressor.finish()?).await
}

pub(crate) fn to_hex(hash: Sha256) -> String {
    let digest = hash.finalize();
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decompressed(bytes: &[u8], chunk_bytes: usize) -> io::Result<Vec<u8>> {
        let mut decompressor = Decompressor::new();
        let mut all = Vec::new();
        for chunk in bytes.chunks(chunk_bytes) {
            all.extend(decompressor.decompress(chunk)?);
        }
        all.extend(decompressor.finish()?);
        Ok(all)
    }

    #[tokio::test]
    async fn compressed_data_are_restored_from_pieces_of_any_size() {
        let bytes: Vec<u8> = (0..3 * CHUNK_BYTES).map(|at| (at / 100) as u8).collect();
        let mut file = Vec::new();
        let digest = compress(&mut &bytes[..], &mut file, None).await.unwrap();
        assert!(file.len() < bytes.len() / 10, "{} bytes", file.len());
        let expected = FileDigest {
            sha256: to_hex(Sha256::new_with_prefix(&file)),
            bytes: file.len() as u64,
        };
        assert_eq!(digest, expected);
        for chunk_bytes in [1, 1000, file.len()] {
            assert!(
                decompressed(&file, chunk_bytes).unwrap() == bytes,
                "{chunk_bytes}"
            );
        }
        assert!(decompressed(&file[..file.len() - 1], 1000).is_err());
    }

    #[tokio::test]
    async fn a_file_contains_its_header_and_can_be_decompressed() {
        let header = BackupHeader {
            cluster: "shop/orders".into(),
            time: 1_797_588_000,
        };
        let bytes = vec![7_u8; 2 * CHUNK_BYTES];
        for header in [Some(header), None] {
            let mut file = Vec::new();
            compress(&mut &bytes[..], &mut file, header.as_ref())
                .await
                .unwrap();
            assert!(decompressed(&file, 1000).unwrap() == bytes);
            for start in [200, file.len()] {
                assert_eq!(BackupHeader::read(&file[..start]), header);
            }
        }
        for other in [&b""[..], b"\x1f", b"\0\0\0\0", b"a snapshot"] {
            assert_eq!(BackupHeader::read(other), None);
        }
    }

    #[tokio::test]
    async fn decompressed_chunks_are_limited_in_size() {
        let mut file = Vec::new();
        let mut zeros = tokio::io::repeat(0).take(64 << 20);
        compress(&mut zeros, &mut file, None).await.unwrap();
        let mut decompressor = Decompressor::new();
        for chunk in file.chunks(MAX_COMPRESSED_BYTES) {
            let content = decompressor.decompress(chunk).unwrap();
            assert!(content.len() <= 20 << 20, "{} bytes", content.len());
        }
    }

    #[test]
    fn uncompressed_data_are_returned_unchanged() {
        for bytes in [&b""[..], b"\0", b"\0\0\0\0", b"\x1f", b"\x1f\x00"] {
            assert_eq!(decompressed(bytes, 1).unwrap(), bytes);
        }
    }
}
