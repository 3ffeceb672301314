//! Replicates the commands of a member with raft. This crate has everything that depends on
//! openraft: the log storage, the state machine's adapter, the requests between members, proposals,
//! linearizable reads and snapshots. It also detects that a member's data is damaged, or is not
//! that of its cluster.
//!
//! Guarantees: a command with a successful response is on the disks of a quorum, and is applied on
//! the member that responded. A linearizable read sees all writes that were acknowledged before it
//! started. The crate does not depend on how requests are executed, on users, or on the client API.
//! Only `apply/visible_state` looks at the kind of a request.
//!
//! [`RaftHandle`] is the interface for other crates. Its tasks work on the `Replica`, which owns
//! openraft's instance. The parts that openraft calls are created before that instance and cannot
//! refer to it, so they use `SharedState`.

mod apply;
mod damage;
mod disk;
mod error;
mod feature_level;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handle;
mod history;
mod leadership;
mod leadership_io;
mod lease_requests;
mod log;
mod membership;
mod metrics;
mod peer_check;
mod process;
mod proposal;
mod read;
mod replica;
mod replication;
mod rpc;
mod shared_state;
mod snapshot;
mod state_directory;
mod timeouts;
pub mod types;
mod wire;

pub use apply::adapter::IsSlowCommand;
pub use apply::replay::{AtGap, Replayed, apply_log};
pub use error::{DataState, Failure, ProposeError, ReadError, StartError};
pub use feature_level::file::save as save_feature_level;
pub use handle::{LogIndexes, Options, RaftHandle, Replacer, Settings, Survey};
pub use history::known::KnownHistory;
pub use history::marker::has_lost_entries;
pub use lease_requests::{NotPrimaryLessor, PrimaryLessor, Renewal};
pub use log::{initial as initial_log, store as log_store};
pub use membership::joining::{ExistingCluster, fetch_existing_cluster};
pub use metastore_peer::{Connect, PeerStream, PeerStreamFuture, plain_tcp};
pub use metastore_proto::{Damage, Severity};
pub use proposal::queue::ProposalFlow;
pub use proposal::sender::MAX_COMMAND_BYTES;
pub use replica::LogProgress;
pub use replica::disk_space::NeedsSpace;
pub use rpc::local_member::LocalMemberInfo;
pub use rpc::query::{HashError, PeerQuery};
pub use shared_state::Leadership;
pub use state_directory::{StateDirectory, StateError};
pub use tonic::service::Routes;
