//! The messages and services of etcd 3.7, the commands in the raft log, the protocol between
//! members, and the format of change archives.
//!
//! Guarantees: names, numbers and types are those of `proto/*.proto`. Every `bytes` field is a
//! [`bytes::Bytes`], so a decoded request shares the buffer in which it arrived. The feature
//! `services` adds tonic's clients and servers.

// Generated code routes all methods of a service in one function.
#![allow(clippy::too_many_lines)]

mod damage;
pub mod description;
pub mod exit;
mod feature_level;
#[cfg(feature = "gzip")]
pub mod gzip;
mod key_range;
mod key_text;
pub mod nesting;
pub mod requests;
mod status;

pub use damage::{Damage, Severity};
pub use feature_level::FeatureLevel;
pub use key_range::{KeyRange, RangeEnd};
pub use key_text::printable_key;

/// The encoded `google.protobuf.FileDescriptorSet` of all files, with which tests read any message
/// by reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Length of the prefix of each gRPC message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;

/// The metadata with which a proxy tells a member to refuse the call while authentication is
/// disabled.
pub const REQUIRE_AUTH_KEY: &str = "x-metastore-require-auth";

/// A stored key and its events.
pub mod mvccpb {
    include!(concat!(env!("OUT_DIR"), "/mvccpb.rs"));
}

/// etcd's client API.
pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

pub mod authpb {
    include!(concat!(env!("OUT_DIR"), "/authpb.rs"));
}

/// Members as stored in etcd's log and snapshots.
pub mod membershippb {
    include!(concat!(env!("OUT_DIR"), "/membershippb.rs"));
}

pub mod v3lockpb {
    include!(concat!(env!("OUT_DIR"), "/v3lockpb.rs"));
}

pub mod v3electionpb {
    include!(concat!(env!("OUT_DIR"), "/v3electionpb.rs"));
}

pub mod healthpb {
    include!(concat!(env!("OUT_DIR"), "/grpc.health.v1.rs"));
}

/// The client API that etcd does not have.
pub mod metastorepb {
    include!(concat!(env!("OUT_DIR"), "/metastorepb.rs"));
}

/// The entries and commands of the raft log.
pub mod commandpb {
    include!(concat!(env!("OUT_DIR"), "/commandpb.rs"));
}

/// The files of a change archive.
pub mod changespb {
    include!(concat!(env!("OUT_DIR"), "/changespb.rs"));
}

/// The protocol between members.
pub mod peerpb {
    /// Metadata key: the cluster of both members.
    pub const CLUSTER_ID_KEY: &str = "x-metastore-cluster";
    /// Metadata key: the member that sends a request to another one.
    pub const SENDER_KEY: &str = "x-metastore-from";
    /// Metadata key: the member that the request is for.
    pub const RECEIVER_KEY: &str = "x-metastore-to";

    include!(concat!(env!("OUT_DIR"), "/peerpb.rs"));
}
