//! One member: the operations that the API uses, and the background tasks.
//!
//! Guarantees: after the response to a write, the write is committed and visible on this member. The revision in
//! responses never decreases. Everything that waits is bounded and has a deadline. Does not depend on: gRPC, HTTP.

mod background;
mod command_cost;
mod data_consistency;
mod defragment;
mod downgrade;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod lease_time;
mod lessor;
mod local_lessor;
mod membership;
mod memory;
mod metrics;
mod node;
mod options;
mod quota;
pub mod request_text;
mod simple_tokens;
mod start;
mod status;
mod token_file;
mod versions;

pub use error::{DowngradeError, Error};
pub use memory::MemoryDemand;
pub use metastore_raft::{
    Connect, Counters as RaftCounters, ExistingCluster, Failure, PeerCounters, PeerStream,
    PeerStreamFuture, Routes, SENDER_HEADER, Settings as RaftSettings, TransferCounters,
    fetch_existing_cluster, plain_tcp,
};
pub use metastore_state_machine::membership::identity::InitialMember;
pub use metrics::{ApplyDurations, NodeMetrics};
pub use node::Node;
pub use options::{AutoCompaction, ConsistencyChecks, Limits, MemberRules, Options};
pub use simple_tokens::{SimpleTokens, TokenHash};
pub use start::{StartError, min_lease_ttl};
pub use status::{ReportedIndexes, Status};
pub use versions::{Version, Versions};
