//! Puts one member together from its store, its state machine and raft. The crate provides the
//! operations that the client API calls, and runs the member's background tasks.
//!
//! Guarantees: after the response to a write, the write is committed and visible on this member.
//! The revision in responses never decreases. Everything that waits is bounded and has a deadline.
//!
//! [`Node`] is the handle of a member, and the module `start` creates it. [`Membership`],
//! [`ClusterDowngrade`] and [`Quota`] are parts of the member that do not depend on `Node`. The
//! tasks in `background` use the handle.

mod background;
mod collect;
mod command_cost;
mod data_consistency;
mod defragment;
mod downgrade;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod kubernetes;
mod lease_time;
mod lessor;
mod local_lessor;
mod membership;
mod memory;
mod metrics;
mod node;
mod options;
mod quota;
mod request_kind;
pub mod request_text;
mod simple_tokens;
mod start;
mod status;
mod token_file;
mod usage;
mod versions;

pub use downgrade::ClusterDowngrade;
pub use error::{DowngradeError, Error, QuotaExceeded};
pub use membership::Membership;
pub use metastore_raft::{
    Connect, Damage, DataState, ExistingCluster, Failure, PeerStream, PeerStreamFuture,
    ProposalFlow, Routes, Settings as RaftSettings, Severity, fetch_existing_cluster, plain_tcp,
};
pub use metastore_state_machine::membership::identity::InitialMember;
pub use metrics::NodeMetrics;
pub use node::Node;
pub use options::{
    Access, AutoCompaction, ConsistencyChecks, GroupLabels, Limits, MemberRules, Options,
    PrefixQuota, QuotaRecovery, QuotaRules,
};
pub use quota::{Permit, Quota};
pub use request_kind::RequestKind;
pub use simple_tokens::{SimpleTokens, TokenHash};
pub use start::{StartError, min_lease_ttl};
pub use status::{ReportedIndexes, Status};
pub use versions::{Version, Versions};
