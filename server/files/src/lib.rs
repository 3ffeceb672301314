//! What all crates need of files: their whole content, the space of their file system, and their
//! names in messages.
//!
//! Guarantees that the memory for a file is limited, whatever its path names.

mod file_system;
mod read;
mod text;

pub use file_system::{Space, is_same_file_system};
pub use read::{read, read_limited, read_to_string};
pub use text::{printable_line, printable_lines, shell_word};
