//! The processes of a simulation, and their time.
//!
//! Each process has a tokio runtime of its own, whose clock is paused, so it can be stopped for a while or ended at any
//! point. The processes take turns: each one runs for the minimum delay of the network, during which no other one could
//! affect it. The clock of a process can differ from the time of the simulation.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, advance, sleep, sleep_until};

use crate::address::Address;
use crate::clock::Clock;
use crate::disk::DiskFaults;
use crate::network::{MIN_DELAY, Network};
use crate::{clock, disk, system_calls, trace, virtual_time};

const NAMES: [&str; 11] = [
    "clients", "member1", "member2", "member3", "member4", "member5", "member6", "member7",
    "member8", "member9", "member10",
];

/// How long a throttled process runs at a time.
const TIME_SLICE: Duration = Duration::from_millis(20);

/// All processes. The first one runs the clients.
pub(crate) struct World {
    pub(crate) network: Network,
    processes: Vec<Process>,
    begin: Instant,
    elapsed: Duration,
    /// How long each member waits for the processor after each [`TIME_SLICE`].
    throttle: Option<Duration>,
}

#[derive(Default)]
struct Process {
    /// None before the process was started, and after it was killed.
    runtime: Option<Runtime>,
    /// Since when the process has not been running, although it was not killed.
    stopped_since: Option<Duration>,
    clock: Clock,
}

impl World {
    /// Creates the processes on the calling thread, which must be new, and starts that of the clients. `members` includes
    /// those that join later.
    pub(crate) fn new(seed: u64, members: usize) -> Result<Self> {
        system_calls::simulate(seed);
        metastore_blocking::simulation::enter();
        let mut world = Self {
            network: Network::new(seed),
            processes: (0..=members).map(|_| Process::default()).collect(),
            begin: Instant::now(),
            elapsed: Duration::ZERO,
            throttle: None,
        };
        for address in 1..=members {
            world.replace_disk(address)?;
        }
        world.start(0)?;
        Ok(world)
    }

    /// Starts a process, and returns its runtime.
    pub(crate) fn start(&mut self, address: Address) -> Result<Handle> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()?;
        let handle = runtime.handle().clone();
        self.network.set_unresponsive(address, false);
        let process = &mut self.processes[address];
        process.runtime = Some(runtime);
        process.stopped_since = None;
        process.clock = process.clock.after_restart();
        Ok(handle)
    }

    /// Ends a process as `kill -9` does: its connections are closed, and its files stay. After a power failure, its
    /// connections stay open until the process starts again, and its files lose what was not synced.
    pub(crate) fn kill(&mut self, address: Address, has_power_failure: bool) -> Result<()> {
        if self.throttle.is_some() {
            self.resume(address, false);
        }
        let process = &mut self.processes[address];
        let Some(runtime) = process.runtime.take() else {
            return Ok(());
        };
        let (name, host_clock) = (NAMES[address], process.clock);
        trace::set_process(name);
        self.network.close_ports(address);
        // Syncs call this binary from libc's callers, which cannot be unwound. So they end first, with an error. Nothing
        // that the process does meanwhile can be seen.
        self.network.set_unresponsive(address, true);
        disk::change_faults(name, |disk| disk.steps_until_failure = Some(0));
        let wait = async { sleep(disk::MAX_SYNC_TIME * 2).await };
        clock::with(host_clock, || runtime.block_on(wait));
        // A member that was starting may have opened a port meanwhile, which would keep its files open.
        self.network.close_ports(address);
        self.network.set_unresponsive(address, has_power_failure);
        clock::with(host_clock, || drop(runtime));
        trace::set_process(trace::NO_PROCESS);
        disk::end_process(name, has_power_failure)
    }

    /// Stops a process, like the signal SIGSTOP.
    pub(crate) fn stop(&mut self, address: Address) {
        self.processes[address].stopped_since = Some(self.elapsed);
    }

    /// Lets a stopped process continue. With `did_clock_stop`, its host was suspended, and its monotonic clock was stopped.
    pub(crate) fn resume(&mut self, address: Address, did_clock_stop: bool) {
        let process = &mut self.processes[address];
        let Some(since) = process.stopped_since.take() else {
            return;
        };
        if did_clock_stop {
            process.clock = process.clock.after_pause(since, self.elapsed);
        } else if let Some(runtime) = &process.runtime {
            // All timers of the meantime end together.
            let now = self.begin + process.clock.monotonic_at(self.elapsed);
            let jump = async { advance(now - Instant::now()).await };
            trace::set_process(NAMES[address]);
            clock::with(process.clock, || runtime.block_on(jump));
            trace::set_process(trace::NO_PROCESS);
        }
        self.network.wake_readers();
    }

    /// Lets each member wait so long for the processor after each [`TIME_SLICE`].
    pub(crate) fn set_throttle(&mut self, pause: Duration) {
        self.throttle = Some(pause);
    }

    /// Stops and resumes the members, whose time slices are spread over the period.
    fn throttle_members(&mut self, pause: Duration) {
        let (period, count) = ((pause + TIME_SLICE).as_micros(), self.processes.len());
        for address in 1..count {
            let offset = period * address as u128 / count as u128;
            if (self.elapsed.as_micros() + offset) % period < TIME_SLICE.as_micros() {
                self.resume(address, false);
            } else if self.is_running(address) {
                self.stop(address);
            }
        }
    }

    /// Returns whether a process was started, and neither killed nor stopped.
    pub(crate) fn is_running(&self, address: Address) -> bool {
        let process = &self.processes[address];
        process.runtime.is_some() && process.stopped_since.is_none()
    }

    /// Changes the clock of a process. `change` gets the clock and the time.
    pub(crate) fn change_clock(
        &mut self,
        address: Address,
        change: impl FnOnce(Clock, Duration) -> Clock,
    ) {
        let process = &mut self.processes[address];
        process.clock = change(process.clock, self.elapsed);
        self.network.wake_readers();
    }

    /// Returns the directory of a process.
    pub(crate) fn directory(address: Address) -> &'static Path {
        Path::new(NAMES[address])
    }

    /// Gives a process that does not run an empty disk.
    pub(crate) fn replace_disk(&self, address: Address) -> Result<()> {
        disk::create(NAMES[address])
    }

    /// Returns the accident that brings back the current files of a process.
    pub(crate) fn copy_disk(&self, address: Address) -> disk::Accident {
        disk::copy(NAMES[address])
    }

    /// Changes the files of a process that does not run.
    pub(crate) fn damage_disk(&self, address: Address, accident: disk::Accident) -> Result<()> {
        disk::damage(NAMES[address], accident)
    }

    /// Returns the faults of the disk of a process.
    pub(crate) fn disk(&self, address: Address) -> DiskFaults {
        disk::faults(NAMES[address])
    }

    /// Changes the faults of the disk of a process.
    pub(crate) fn change_disk(&self, address: Address, change: impl FnOnce(&mut DiskFaults)) {
        disk::change_faults(NAMES[address], change);
    }

    /// Returns the runtime of a process.
    pub(crate) fn runtime(&self, address: Address) -> Result<&Handle> {
        match &self.processes[address].runtime {
            Some(runtime) => Ok(runtime.handle()),
            None => bail!("{} does not run", NAMES[address]),
        }
    }

    /// Returns the time since the beginning.
    pub(crate) fn elapsed(&self) -> Duration {
        self.elapsed
    }

    /// Runs all processes for the minimum delay of the network.
    pub(crate) fn run_turn(&mut self) {
        if let Some(pause) = self.throttle {
            self.throttle_members(pause);
        }
        self.elapsed += MIN_DELAY;
        for (process, name) in self.processes.iter().zip(NAMES) {
            let is_stopped = process.stopped_since.is_some();
            if let Some(runtime) = process.runtime.as_ref().filter(|_| !is_stopped) {
                let end = self.begin + process.clock.monotonic_at(self.elapsed);
                trace::set_process(name);
                clock::with(process.clock, || {
                    runtime.block_on(async { sleep_until(end).await });
                });
            }
        }
        trace::set_process(trace::NO_PROCESS);
        virtual_time::set_elapsed(self.elapsed);
    }
}
