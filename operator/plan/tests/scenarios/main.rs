//! Plans for observed states, which are written in the notation of `text.rs`.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

mod access;
mod alarms;
mod applied_again;
mod assigned_ids;
mod backup;
mod backup_copies;
mod backups_in_use;
mod budget;
mod ca_rotation;
mod causes;
mod change_archive;
mod checks;
#[path = "../common/mod.rs"]
mod common;
mod copied_volumes;
mod corrupt_member;
mod damaged_member;
mod defragment;
mod encryption;
mod extra_metadata;
mod fixtures;
mod halted_member;
mod in_place_restore;
mod ip_families;
mod issuer_change;
mod jobs;
mod memory_limit;
mod migration;
mod mistakes;
mod monitoring;
mod next_pod;
mod nodes;
mod object_conflicts;
mod objects;
mod operation;
mod password_port;
mod pod_template;
mod public_names;
mod quotas;
mod readiness;
mod recovery;
mod recreated_cluster;
mod rejections;
mod repeated;
mod restart;
mod restore;
mod rolling_update;
mod rollout_steps;
mod schedules;
mod scheduling;
mod serving;
mod steps;
mod stranded_volumes;
mod tasks;
mod terminating_volumes;
mod text;
mod tokens;
mod upgrade;
mod volumes;
mod writes;
mod zones;
