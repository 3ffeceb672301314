//! A model of a disk that loses unsynced changes in a power failure.
//!
//! A [`Disk`] receives all changes and syncs as [`Event`]s. It contains the data that processes see and the data that
//! survives a power failure. [`Disk::cut`] applies one of several types of [`Loss`], and [`Disk::lay_out`] writes the
//! result into a directory for a restart.
//!
//! The model loses all that POSIX and a disk allow:
//! - A file's data survives if the file was synced after the write. Otherwise each sector of 512 bytes can be lost
//!   independently. If a file has grown, the surviving part of the growth has no holes, because file systems keep that
//!   order.
//! - Changes of names survive if the directory was synced. Otherwise the changes of each directory survive up to any
//!   point, in their order, independently of other directories and of the data of files. A rename is a single change.
//! - A sync of a file does not make its name durable, and vice versa.

mod content;
mod cut;
mod disk;

pub use content::Content;
pub use cut::Loss;
pub use disk::{Disk, Event, Names, Number, ROOT};
