//! The errors that the reader returns for a file that is not a valid bbolt database.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is not a bbolt file, or both of its meta pages are corrupt.
    #[error("no bbolt database: {0}")]
    NotBbolt(String),
    #[error("the file is cut off: it has {actual} bytes, and the database alone has {expected}")]
    Truncated {
        actual: u64,
        /// The size of the database up to the last page in use.
        expected: u64,
    },
    /// The content of a page is invalid.
    #[error("the database is damaged at page {page}: {what}")]
    Corrupt { page: u64, what: &'static str },
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
