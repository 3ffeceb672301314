//! Episodes on local volumes in which a user rescues the cluster with a task after nodes have failed.

use metastore_plan::members::recovery::is_quorum_lost;
use rand::RngExt as _;

use super::{Conditions, Episode, MAX_PASSES};
use crate::common::new_task;
use crate::world::Violation;

const RESTORE: &str = "restore: {source: {backupName: monday}, confirm: 6f1c}";
/// Number of passes for which a failure lasts until a user helps.
const FAILURE_PASSES: usize = 40;

pub(crate) fn restore_after_node_failures(
    conditions: Conditions,
    seed: u64,
) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], conditions, seed);
    let result = episode.start_in_zones(&["a", "b", "c"]);
    let result = result.and_then(|()| match seed % 4 {
        0 => episode.restore_without_nodes(&[0]),
        1 => episode.restore_without_nodes(&[0, 1, 2]),
        2 => episode.restore_beside_failed_node(),
        _ => episode.lose_restored_volume(),
    });
    result.map_err(|violation| episode.describe(&violation))
}

pub(crate) fn recover_without_a_zone(conditions: Conditions, seed: u64) -> Result<(), Violation> {
    let mut episode = Episode::new(&[], conditions, seed);
    episode.world.node_policy.needs_even_zones = true;
    let result = episode.start_in_zones(&["a", "b"]);
    let result = result.and_then(|()| episode.lose_larger_zone(seed.is_multiple_of(2)));
    result.map_err(|violation| episode.describe(&violation))
}

impl Episode<'_> {
    /// Starts a cluster with one node for each entry.
    fn start_in_zones(&mut self, zones: &[&str]) -> Result<(), Violation> {
        self.is_fault_free = true;
        for zone in zones {
            self.world.add_node(zone);
        }
        self.wait_until_stable()
    }

    fn node_of_volume(&self, ordinal: i32) -> String {
        self.world.disks[&ordinal].node.clone().unwrap()
    }

    /// Deletes the node of a member's volume, and adds another one.
    fn replace_node(&mut self, ordinal: i32) {
        let name = self.node_of_volume(ordinal);
        let zone = self.world.nodes[&name].zone.clone();
        self.world.delete_node(&name);
        self.world.add_node(&zone);
    }

    fn reconcile_until(&mut self, what: &str, is_met: fn(&Self) -> bool) -> Result<(), Violation> {
        for _ in 0..MAX_PASSES {
            if is_met(self) {
                return Ok(());
            }
            self.reconcile()?;
        }
        Err(format!("{what} never happens"))
    }

    fn finish_restore(&mut self) -> Result<(), Violation> {
        self.reconcile_until("the restore", |episode| {
            episode.world.record.incarnation > 0
        })?;
        self.wait_until_stable()
    }

    fn restore_without_nodes(&mut self, ordinals: &[i32]) -> Result<(), Violation> {
        for ordinal in ordinals {
            self.replace_node(*ordinal);
        }
        for _ in 0..self.random.random_range(0..10) {
            self.reconcile()?;
        }
        self.observed.task = Some(new_task(RESTORE));
        self.finish_restore()
    }

    /// The others must serve until the node returns.
    fn restore_beside_failed_node(&mut self) -> Result<(), Violation> {
        let ordinal = self.random.random_range(0..3);
        let name = self.node_of_volume(ordinal);
        if ordinal == 0 && self.random.random() {
            self.world.drain_node(&name);
        } else {
            self.world.power_off(&name);
        }
        self.observed.task = Some(new_task(RESTORE));
        for _ in 0..FAILURE_PASSES {
            self.reconcile()?;
            if !self.world.serves() {
                return Err("members are stopped for a restore that cannot finish".into());
            }
        }
        self.world.power_on(&name);
        self.finish_restore()
    }

    /// The user follows the runbook. The remaining zone has room for one member.
    fn lose_larger_zone(&mut self, is_node_deleted: bool) -> Result<(), Violation> {
        let (lost, survivor) = ([0, 2], 1);
        let name = self.node_of_volume(lost[0]);
        assert_eq!(name, self.node_of_volume(lost[1]));
        self.world.power_off(&name);
        if is_node_deleted {
            self.world.delete_node(&name);
        }
        self.observed.requested_survivor = Some(survivor);
        for _ in 0..FAILURE_PASSES {
            self.reconcile()?;
        }
        if self.world.record.survivor.is_some() {
            return Err("a recovery starts while the zone may return".into());
        }
        self.observed.requested_survivor = None;
        for ordinal in lost {
            self.world.lose_volume(ordinal);
        }
        self.reconcile_until("the report of the loss", |episode| {
            is_quorum_lost(&episode.observed)
        })?;
        self.observed.requested_survivor = Some(survivor);
        self.reconcile_until("the recovery", |episode| episode.world.serves())?;
        self.world.add_node("a");
        self.wait_until_stable()
    }

    fn lose_restored_volume(&mut self) -> Result<(), Violation> {
        self.observed.task = Some(new_task(RESTORE));
        self.reconcile_until("the end of the Job", |episode| {
            episode.world.finished_restore_job().is_some()
        })?;
        self.replace_node(0);
        self.finish_restore()
    }
}
