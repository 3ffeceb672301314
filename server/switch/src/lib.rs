//! Lets a member that has imported the data of etcd wait until a majority runs MetaStore, and
//! forwards its clients to etcd meanwhile (`docs/decisions/0069-members-switch-one-at-a-time.md`).
//!
//! Guarantees: a waiting member takes no part in raft and serves nothing from its import; this
//! crate depends neither on raft nor on the store. The member forwards only to etcd, and no request
//! gets the permissions of the member's own certificate.
//!
//! The modules call each other as follows:
//!
//! ```text
//! wait ─► probe ─► the peer ports of the others (`peer_routes` on a member of MetaStore)
//!      └► decision
//! client_port ─► health
//!             └► guards ─► forward ─► upstream ─► the client port of an etcd
//! trial ─► one round of both, for `metastore check`
//! ```

mod client_port;
pub mod decision;
mod forward;
mod guards;
mod health;
mod peer_routes;
mod probe;
mod record;
mod state;
mod trial;
mod upstream;
mod wait;

pub use client_port::PortRole;
pub use guards::Guards;
pub use peer_routes::{started_routes, switched_members_route};
pub use probe::{find_etcd_cluster, find_former_cluster};
pub use record::{Member, WaitRecord};
pub use state::{Options, WaitingMember};
pub use trial::{ExpectedCertificate, TrialError, TrialOutcome};
pub use upstream::NoRoute;
pub use wait::WaitObserver;
