//! Keeps the memory use of a process independent of its machine: of the number of cores, and of the
//! kernel's setting for transparent huge pages. The binaries of the server and of the operator use
//! this crate.
//!
//! Guarantees that a binary that uses this crate gets no huge page until it calls
//! [`allow_huge_pages`].

mod huge_pages;
mod runtime;

pub use huge_pages::allow_huge_pages;
pub use runtime::runtime_builder;
