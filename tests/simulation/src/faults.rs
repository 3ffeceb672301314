//! Faults of members, their hosts and the network.
//!
//! A plan determines them, so the same plan and the same seed do the same. Each fault ends. Afterwards, all members must
//! serve clients again, and the cluster gets its initial size.

mod generation;
mod membership;
mod plan;

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::disk::DiskFaults;
use crate::network::blockage::Blockage;
use crate::trace_writer;
pub(crate) use generation::{generate, is_from_first_start};
use membership::MembershipChange;
pub(crate) use plan::Fault;
use plan::Kind;

/// Interval at which members are checked, and the members of the cluster changed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long it takes to remove or replace a member. A request that was sent during a fault may have to time out first, and
/// etcd's rules require connections that have worked for a while.
const CHANGE_LIMIT: Duration = Duration::from_secs(60);
/// What a correct monotonic clock advances in 1,000 ms.
const CORRECT_RATE: u32 = 1_000;

/// Begins and ends the planned faults.
pub(crate) struct Faults {
    planned: &'static [Fault],
    current: Vec<Fault>,
    /// The faults that begin when the disk of their member fails.
    waiting: Vec<Fault>,
    change: Option<MembershipChange>,
    count: usize,
}

impl Faults {
    pub(crate) fn new(planned: &'static [Fault]) -> Self {
        Self {
            planned,
            current: Vec::new(),
            waiting: Vec::new(),
            change: None,
            count: 0,
        }
    }

    /// Returns the number of faults so far.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Runs the cluster with the planned faults for `time`, or until the last one has ended.
    pub(crate) fn run(&mut self, cluster: &mut Cluster, time: Duration) -> Result<()> {
        let begin = cluster.world.elapsed();
        let mut events = Vec::new();
        for fault in self.planned {
            events.extend([(fault.begin, true, *fault), (fault.end, false, *fault)]);
        }
        // Stable, so a fault begins before it ends.
        events.sort_by_key(|(at, ..)| *at);
        for (at, begins, fault) in events {
            self.run_until(cluster, begin + Duration::from_millis(at))?;
            match (begins, fault.disk_steps()) {
                (true, None) => self.begin(cluster, fault)?,
                (true, Some(_)) => self.waiting.push(fault),
                (false, _) => self.end(cluster, fault)?,
            }
        }
        self.run_until(cluster, begin + time)
    }

    /// Returns by how many percent a monotonic clock was too fast or too slow at most.
    pub(crate) fn clock_error_percent(&self) -> u32 {
        let rates = self
            .planned
            .iter()
            .filter(|fault| fault.kind == Kind::ClockRate);
        let errors = rates.map(|fault| fault.value.abs_diff(CORRECT_RATE.into()).div_ceil(10));
        u32::try_from(errors.max().unwrap_or(0)).unwrap_or(u32::MAX)
    }

    fn run_until(&mut self, cluster: &mut Cluster, end: Duration) -> Result<()> {
        while cluster.world.elapsed() < end {
            for fault in &self.waiting {
                // The count begins again if the member has got a new disk.
                cluster.world.change_disk(fault.member, |disk| {
                    disk.steps_until_failure = disk.steps_until_failure.or(fault.disk_steps());
                });
            }
            let left = end - cluster.world.elapsed();
            cluster.run(left.min(POLL_INTERVAL));
            let has_failed = |fault: &mut Fault| cluster.world.disk(fault.member).has_failed();
            let due: Vec<Fault> = self.waiting.extract_if(.., has_failed).collect();
            for fault in due {
                self.begin(cluster, fault)?;
            }
            cluster.check_no_failure()?;
            if let Some(change) = &mut self.change {
                change.advance(cluster)?;
            }
            self.change.take_if(|change| change.has_ended());
        }
        Ok(())
    }

    /// Waits until the last change of the members has ended.
    pub(crate) fn finish(&mut self, cluster: &mut Cluster) -> Result<()> {
        let limit = cluster.world.elapsed() + CHANGE_LIMIT;
        while self.change.is_some() {
            let now = cluster.world.elapsed();
            ensure!(
                now < limit,
                "not within {CHANGE_LIMIT:?}: a member is removed or replaced"
            );
            self.run_until(cluster, now + POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn begin(&mut self, cluster: &mut Cluster, fault: Fault) -> Result<()> {
        let is_possible = match fault.kind {
            // The previous change may not have ended yet.
            Kind::Join | Kind::Replace => self.change.is_none(),
            // A member cannot start on a full disk.
            Kind::FullDisk => {
                let mut nodes = cluster.nodes().into_iter();
                nodes.any(|(address, _)| address == fault.member)
            }
            Kind::Kill | Kind::PowerFailure | Kind::Lag | Kind::Freeze | Kind::Suspend => {
                cluster.world.is_running(fault.member)
            }
            _ => true,
        };
        if !is_possible {
            return Ok(());
        }
        tracing::info!(%fault, "a fault begins");
        trace_writer::add_sentence(&fault.beginning());
        self.current.push(fault);
        self.count += 1;
        match fault.kind {
            Kind::Kill => cluster.kill_member(fault.member, false)?,
            Kind::PowerFailure => cluster.kill_member(fault.member, true)?,
            Kind::Lag => {
                cluster.kill_member(fault.member, false)?;
                cluster.grow_log()?;
            }
            Kind::Freeze | Kind::Suspend => cluster.world.stop(fault.member),
            Kind::Transfer => cluster.transfer_leadership(fault.member)?,
            Kind::Join => self.change = Some(MembershipChange::join(cluster)),
            Kind::Replace => self.change = Some(MembershipChange::replace(cluster, fault.member)),
            _ => set_condition(cluster, fault, true),
        }
        Ok(())
    }

    fn end(&mut self, cluster: &mut Cluster, fault: Fault) -> Result<()> {
        if let Some(at) = self.waiting.iter().position(|waiting| *waiting == fault) {
            self.waiting.remove(at);
            let repair = |disk: &mut DiskFaults| disk.steps_until_failure = None;
            cluster.world.change_disk(fault.member, repair);
        }
        let Some(at) = self.current.iter().position(|current| *current == fault) else {
            return Ok(());
        };
        self.current.remove(at);
        if let Some(ending) = fault.ending() {
            tracing::info!(%fault, "a fault ends");
            trace_writer::add_sentence(&ending);
        }
        match fault.kind {
            Kind::Kill | Kind::PowerFailure | Kind::Lag => cluster.start_member(fault.member)?,
            Kind::Freeze => cluster.world.resume(fault.member, false),
            Kind::Suspend => cluster.world.resume(fault.member, true),
            Kind::Transfer | Kind::Replace => {}
            Kind::Join => {
                if let Some(change) = &mut self.change {
                    change.leave();
                }
            }
            _ => set_condition(cluster, fault, false),
        }
        Ok(())
    }
}

/// Begins or ends a fault of the network, a disk or a clock.
fn set_condition(cluster: &mut Cluster, fault: Fault, is_faulty: bool) {
    let (member, value) = (fault.member, fault.value);
    let world = &mut cluster.world;
    match fault.kind {
        Kind::FullDisk => world.change_disk(member, |disk| disk.is_full = is_faulty),
        Kind::SlowDisk => {
            let delay = Duration::from_millis(if is_faulty { value.unsigned_abs() } else { 0 });
            world.change_disk(member, |disk| disk.sync_delay = delay);
        }
        Kind::Cut => world
            .network
            .set_cut(member, fault.other_member(), is_faulty),
        Kind::Isolate => cluster.set_isolated([member, fault.other_member()], is_faulty),
        Kind::HalfBroken if is_faulty => {
            world
                .network
                .set_blockage(member, Blockage::from_number(value));
        }
        Kind::HalfBroken => world.network.set_blockage(member, None),
        Kind::Delay => {
            let delay = Duration::from_millis(value.unsigned_abs());
            world.network.set_delay(member, is_faulty.then_some(delay));
        }
        Kind::Reset => world.network.set_resets(member, is_faulty),
        Kind::ClockRate => {
            let faulty = u32::try_from(value).unwrap_or(CORRECT_RATE);
            let rate = if is_faulty { faulty } else { CORRECT_RATE };
            world.change_clock(member, |clock, now| clock.with_rate(now, rate));
        }
        Kind::WallClockJump => {
            let shift = if is_faulty { value } else { 0 };
            world.change_clock(member, |clock, _| clock.with_wall_clock_shift(shift));
        }
        Kind::WallClockStop => {
            world.change_clock(member, |clock, now| {
                clock.with_stopped_wall_clock(now, is_faulty)
            });
        }
        // These are events, not conditions.
        Kind::Kill
        | Kind::PowerFailure
        | Kind::Lag
        | Kind::Freeze
        | Kind::Suspend
        | Kind::Transfer
        | Kind::Join
        | Kind::Replace => {}
    }
}
