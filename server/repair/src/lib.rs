//! `--auto-repair`: a member whose files are damaged, rolled back or gone returns under a new id
//! (docs/decisions/0084-a-member-repairs-itself.md).
//!
//! The leader offers a damaged member a new id if the others have a quorum without it (`offers`,
//! `obstacle`). The member refuses if its files show a write that the cluster lacks (`service`,
//! `consent`), or if it has no identity and is not the member that was called (`adoption`). With
//! authentication, each side requires a certificate of the other (`auth_record`). The binary runs
//! its member inside a [`Repairer`], which starts both the sending and the answering of offers.
//!
//! Guarantees: no member id votes with other files than those that it began with. Old files are
//! moved only after a quorum of the other members has taken the vote of the old id away.

mod adoption;
mod auth_record;
mod cause;
mod cleanup;
mod consent;
mod id;
mod initial_peers;
mod limit_period;
mod obstacle;
mod offers;
mod peer_certificates;
mod repairer;
mod service;

pub use adoption::Flags;
pub use cause::Cause;
pub use peer_certificates::PeerCertificates;
pub use repairer::{Options, Outcome, Repairer};
