//! Reads and writes files of bbolt, the database in which etcd stores its data. The crate
//! `snapshot` uses it for etcd's snapshot files, and for the database of an etcd that is imported.
//!
//! Guarantees: bbolt 1.3 and later and etcd's tools can read the files that are written here. A
//! file is written in one pass over sorted entries; that takes the memory of one page, and of one
//! key for each page of a bucket. A corrupt or unknown file causes an error, never a panic or an
//! endless loop. Follows `internal/common` and `tx.go` of go.etcd.io/bbolt v1.4.
//!
//! A file consists of pages. The first two are meta pages, which contain the page number of the
//! root bucket's tree; the valid one with the greater transaction id is used. A bucket is a B+tree
//! of pages, and the values of the root bucket refer to the other buckets. Content that is larger
//! than a page continues in the following pages. Numbers are little-endian.

mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod page;
mod reader;
mod writer;

#[cfg(test)]
mod tests;

pub use error::Error;
pub use reader::{Bucket, Database};
pub use writer::{BucketWriter, FileHeader, Writer};
