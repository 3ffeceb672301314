//! Everything that depends on openraft: the log storage, the state machine's adapter, the peer network, proposals, the
//! read index, snapshots.
//!
//! Guarantees: a command with a successful response is on the disks of a quorum and applied on the member that
//! responded. A linearizable read sees all writes that were acknowledged before it started. Does not depend on how
//! requests are executed, on users, nor on the client API. Only `visible_state` looks at the kind of a request.

mod append;
mod bootstrap;
mod corruption;
mod disk_space;
mod election;
mod error;
mod flush;
mod force_new;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod group;
mod group_state;
mod heartbeat;
mod index_agreement;
pub mod initial_log;
mod joining;
mod known_entries;
mod leadership_transfer;
mod lease_requests;
mod log_growth;
mod log_retention;
pub mod log_store;
mod lost_leader;
mod member_removal;
mod membership_sync;
mod metrics;
mod network;
mod origin;
mod peer_probe;
mod peer_query;
mod peer_requests;
mod peer_service;
mod progress;
mod propose;
mod queue;
mod raft;
mod read_index;
mod replay;
mod sent_appends;
mod slow_sync;
mod snapshot;
mod sole_member;
mod state_directory;
mod state_machine_adapter;
pub mod types;
mod visible_state;
mod waiters;

mod full_disk_transfer;
mod wire;

pub use disk_space::{NeedsSpace, free_bytes};
pub use error::{Failure, ProposeError, ReadError, StartError};
pub use group_state::Leadership;
pub use joining::{ExistingCluster, fetch_existing_cluster};
pub use lease_requests::{NotPrimaryLessor, PrimaryLessor, Renewal};
pub use metastore_peer::{
    Connect, PeerCounters, PeerStream, PeerStreamFuture, SENDER_KEY as SENDER_HEADER,
    TransferCounters, plain_tcp,
};
pub use metrics::Counters;
pub use peer_query::{HashError, PeerQuery};
pub use peer_service::LocalMemberInfo;
pub use progress::LogProgress;
pub use propose::MAX_COMMAND_BYTES;
pub use raft::{LogIndexes, Options, RaftNode};
pub use replay::apply_log;
pub use state_directory::{StateDirectory, StateError};
pub use state_machine_adapter::IsSlowCommand;
pub use tonic::service::Routes;
