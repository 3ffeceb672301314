//! Tests with several members in one process, for moments that killing a process from outside cannot hit.

mod admission;
mod bootstrap;
mod joining;
mod leadership_transfer;
mod load;
mod lost_leader;
mod member;
mod member_removal;
mod network;
mod partition;
mod slow_entry;
mod snapshot_transfer;
mod terms;
