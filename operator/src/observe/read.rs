//! The part of the observation that does I/O: it reads objects from the API server or from the
//! caches, and sends requests to the members. There is one module for each topic. What an object or
//! a response means is in the module of `interpret` for the same topic, unless it takes only a few
//! lines.
//!
//! All objects are read through `reader::Reader`, which cannot write.

pub(super) mod applied;
pub(super) mod ca_rotation;
pub(super) mod cache;
pub(super) mod certificates;
pub(super) mod cluster;
pub(super) mod conflicts;
pub(super) mod deletion_protection;
pub(super) mod domain;
pub(super) mod extra_metadata;
pub(super) mod in_place_restore;
pub(super) mod issuer_change;
pub(super) mod jobs;
pub(super) mod maintenance;
pub(super) mod member_metrics;
pub(super) mod members;
pub(super) mod migration;
pub(super) mod next_pod;
pub(super) mod nodes;
pub(super) mod password_port;
pub(super) mod readable;
pub(super) mod reader;
pub(super) mod refused_pods;
pub(super) mod requests;
pub(super) mod restore;
pub(super) mod tls_rollout;
pub(super) mod token_key;
pub(super) mod versions;
pub(super) mod warnings;
pub(super) mod workload;
