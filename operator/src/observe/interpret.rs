//! The part of the observation that does no I/O: it converts Kubernetes objects and the responses
//! of members into the form that the plan needs. The modules of `read` fetch these inputs. Some
//! functions here read the clock, but none sends a request or uses a cache.

pub(super) mod addresses;
// This finds out whether Kubernetes assigns the IDs of user and group to a cluster's pods.
pub(super) mod assigned_ids;
pub(super) mod backup_schedules;
pub(super) mod certificates;
pub(super) mod cluster;
pub(super) mod conflicts;
pub(super) mod issuer_change;
pub(super) mod kubelet;
pub(super) mod local_volume;
pub(super) mod maintenance;
pub(super) mod members;
// This builds the pods and claims that Kubernetes would create next, for dry runs.
pub(super) mod next_objects;
pub(super) mod nodes;
pub(super) mod operator_user;
pub(super) mod pods;
pub(super) mod restart;
pub(super) mod restore;
pub(super) mod stateful_set;
pub(super) mod tasks;
pub(super) mod tls_rollout;
pub(super) mod volumes;
pub(super) mod warnings;
