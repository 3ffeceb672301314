//! Helpers for files that many crates of the server share. They read the whole content of a file,
//! measure the space of its file system, and format its name for a message.
//!
//! Guarantees: reading a file takes a limited amount of memory, even if its path names a huge file,
//! a pipe or a device.

mod file_system;
mod read;
mod text;

pub use file_system::{Space, is_same_file_system};
pub use read::{read, read_limited, read_to_string};
pub use text::{printable_line, printable_lines, shell_word};
