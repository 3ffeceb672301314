//! Errors of reading a file.

/// The reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is not a bbolt file, or both of its meta pages are corrupt.
    #[error("no bbolt database: {0}")]
    NotBbolt(String),
    /// The end of the file is missing.
    #[error("the file is cut off: it has {actual} bytes, and the database alone has {expected}")]
    Truncated {
        /// Size of the file.
        actual: u64,
        /// Size up to the last page in use.
        expected: u64,
    },
    /// The content of a page is invalid.
    #[error("the database is damaged at page {page}: {what}")]
    Corrupt {
        page: u64,
        /// What is invalid.
        what: &'static str,
    },
    /// The file could not be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
