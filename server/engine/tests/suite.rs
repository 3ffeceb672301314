//! Runs the same tests with every engine of this build.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod suite {
    pub(crate) mod crash;
    pub(crate) mod disk_errors;
    pub(crate) mod durability;
    pub(crate) mod model;
    pub(crate) mod opening;
    pub(crate) mod parts;
    pub(crate) mod reading;
    pub(crate) mod support;
    pub(crate) mod writing;
}

macro_rules! run_with {
    ($engine:ident, $kind:expr, $($module:ident :: { $($test:ident),* $(,)? })*) => {
        mod $engine {
            $(mod $module {
                $(#[test]
                fn $test() {
                    crate::suite::$module::$test($kind);
                })*
            })*
        }
    };
}

macro_rules! run_with_every_engine {
    ($($tests:tt)*) => {
        run_with!(memory, metastore_engine::Kind::Memory, $($tests)*);
        #[cfg(feature = "rocksdb")]
        run_with!(rocksdb, metastore_engine::Kind::RocksDb, $($tests)*);
    };
}

run_with_every_engine! {
    reading::{
        missing_rows_differ_from_empty_values,
        rows_are_sorted_by_key,
        scans_respect_bounds_and_stop_on_break,
        get_many_keeps_the_order_of_the_keys,
        snapshots_are_unaffected_by_writes_flushes_and_reclaims,
        snapshots_outlive_the_engine,
        concurrent_readers_see_whole_batches,
    }
    writing::{
        operations_of_a_batch_are_applied_in_order,
        keyspaces_are_separate,
        range_deletions_exclude_the_end,
        stores_large_values_and_long_keys,
        empty_batch_changes_nothing,
    }
    durability::{
        flushed_data_survives_a_restart,
        drop_without_flush_loses_only_whole_batches,
        flush_without_writes_writes_nothing,
        writes_continue_during_a_flush,
        reclaim_frees_disk_space,
        reclaim_can_be_cancelled,
        memory_stays_within_its_limits,
    }
    opening::{
        directory_of_another_engine_is_rejected_unchanged,
        newer_formats_are_rejected,
        directory_with_unexpected_files_is_rejected_unchanged,
        missing_directories_are_created,
        directory_is_locked,
        corruption_error_names_the_file,
    }
    parts::{
        crash_keeps_or_removes_whole_transactions,
        rolled_back_transactions_can_be_written_again,
        empty_parts_are_rolled_back,
        partial_transactions_require_a_newer_format,
    }
    model::{ engine_matches_a_btree_map_across_restarts }
    crash::{ killed_process_leaves_a_prefix_of_its_batches }
    disk_errors::{
        full_disk_is_reported_without_data_loss,
        failed_writes_are_never_reported_as_durable,
    }
}
