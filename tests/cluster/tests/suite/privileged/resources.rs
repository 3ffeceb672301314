//! The rows of [`crate::resources`] that need root.

use crate::resources::cases;

cases! {
    a_leader_is_elected_without_disk_space: fail_over(DiskSpace);
    a_new_leader_sends_a_snapshot_without_new_threads: fail_over_with_snapshot(Threads);
    #[ignore = "takes a minute: make soak"]
    soak_an_idle_member_keeps_the_threads_for_a_snapshot: fail_over_after_idle_time(Threads);
}
