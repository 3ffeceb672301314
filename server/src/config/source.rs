//! The source of the flags' values. The module `load` determines it, and passes it to the checks
//! and to the builder of the configuration.

/// Where the values of the flags come from. As in etcd, a few values mean something else in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The values come from the arguments and the environment.
    CommandLine,
    File,
}
