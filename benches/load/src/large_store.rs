//! A store that is much larger than the caches of a member, as that of a large Kubernetes is.
//!
//! Filling the store takes longer than any step, so one load measures all steps on the same data.
//! Each step has two figures: its duration as `<step>_s`, and the CPU time of all members as
//! `<step>_cpu_s`. The files are in the kernel's page cache, as far as it has room for them.

pub(crate) mod apiserver;
mod reads;
mod writes;

use std::fs;
use std::time::Instant;

use anyhow::Result;

use crate::bench::Bench;
use crate::client;
use crate::goal::{Goal, ratio_at_most};
use crate::process;
use crate::sample::Sample;
use reads::{List, Paging};
use writes::StoredObjects;

const VALUE_BYTES: usize = 4_000;
const GETS: u64 = 50_000;
const UPDATES: u64 = 50_000;

/// kube-apiserver fills its cache with pages of this size.
const LARGE_PAGES: Paging = Paging::Pages(10_000);
/// kubectl and the controllers ask for pages of this size.
const SMALL_PAGES: Paging = Paging::Pages(500);

/// No step is slower than with etcd.
pub(crate) const GOALS: &[Goal] = &[
    ratio_at_most("first_list_s", 1.0),
    ratio_at_most("list_s", 1.0),
    ratio_at_most("list_cpu_s", 1.0),
    ratio_at_most("small_pages_s", 1.0),
    ratio_at_most("stream_s", 1.0),
    ratio_at_most("gets_cpu_s", 1.0),
    ratio_at_most("snapshot_s", 1.0),
    ratio_at_most("hash_s", 1.0),
    ratio_at_most("updates_s", 1.0),
    ratio_at_most("older_list_s", 1.0),
    ratio_at_most("older_stream_s", 1.0),
    ratio_at_most("watch_s", 1.0),
    ratio_at_most("compaction_s", 1.0),
    ratio_at_most("restore_s", 1.0),
    ratio_at_most("new_member_s", 1.0),
];

/// Measures all steps with `count` objects.
pub(crate) fn measure(bench: &mut Bench<'_>, count: u64) -> Result<Sample> {
    let url = bench.cluster.url();
    let count = bench.scale.of(count);
    let filling = StoredObjects::create(&url, count);
    let objects = bench.runtime.block_on(filling)?;

    let mut steps = Steps {
        bench,
        url,
        sample: Sample::default(),
    };
    steps.read_newest(count)?;
    steps.update_and_read_older(&objects)?;
    steps.restore()?;
    steps.add_member()?;
    Ok(steps.sample)
}

/// Runs the steps, and collects their figures.
struct Steps<'s, 'b> {
    bench: &'s mut Bench<'b>,
    /// The member that gets all requests.
    url: String,
    sample: Sample,
}

impl Steps<'_, '_> {
    /// Reads the newest revision of a store whose members have just started.
    fn read_newest(&mut self, count: u64) -> Result<()> {
        let url = &self.url.clone();
        let list = |paging| {
            let list = List {
                count,
                revision: 0,
                paging,
            };
            list.read(url)
        };
        self.bench.cluster.restart()?;

        self.time("first_list", list(LARGE_PAGES))?;
        self.time("list", list(LARGE_PAGES))?;
        self.time("small_pages", list(SMALL_PAGES))?;
        self.time("stream", list(Paging::Stream))?;
        let gets = self.bench.scale.of(GETS);
        self.time("gets", reads::get_random_keys(url, count, gets))?;
        self.time("snapshot", client::take_snapshot(url))?;
        self.time("hash", reads::hash(url))?;

        let memory = self.bench.cluster.peak_memory_bytes()?;
        self.sample
            .set("memory_mib", memory as f64 / f64::from(1 << 20));
        Ok(())
    }

    /// Updates objects that are not cached, reads what they were before, and compacts that away.
    fn update_and_read_older(&mut self, objects: &StoredObjects) -> Result<()> {
        let url = &self.url.clone();
        let updates = self.bench.scale.of(UPDATES).min(objects.count());
        let older_list = |paging| {
            let list = List {
                count: objects.count(),
                revision: objects.revision(),
                paging,
            };
            list.read(url)
        };

        self.time("updates", objects.update(url, updates))?;
        let newest = objects.revision() + updates as i64;
        self.bench.cluster.restart()?;

        self.time("older_list", older_list(LARGE_PAGES))?;
        self.time("older_stream", older_list(Paging::Stream))?;
        let watching = reads::watch(url, objects.revision() + 1, updates);
        self.time("watch", watching)?;
        self.time("compaction", client::compact(url, newest))
    }

    /// Restores a snapshot with the target's own tool. The CPU time is that of the tool.
    fn restore(&mut self) -> Result<()> {
        let directory = self.bench.cluster.directory().join("restore");
        let snapshot = directory.join("snapshot.db");
        fs::create_dir(&directory)?;
        let saving = reads::save_snapshot(&self.url, &snapshot);
        self.bench.runtime.block_on(saving)?;

        let cpu_before = process::ended_children_cpu_seconds()?;
        let started = Instant::now();
        let data_dir = directory.join("data");
        self.bench.cluster.restore(&snapshot, &data_dir)?;
        self.record(
            "restore",
            started,
            process::ended_children_cpu_seconds()? - cpu_before,
        );

        Ok(fs::remove_dir_all(directory)?)
    }

    /// Adds a learner, and waits until it has all data.
    fn add_member(&mut self) -> Result<()> {
        let disk = self.bench.cluster.disk_bytes();
        self.sample
            .set("disk_mib", disk as f64 / f64::from(1 << 20));

        let learner = self.bench.cluster.add_learner()?;
        let cpu_before = self.bench.cluster.cpu_seconds()?;
        let started = Instant::now();
        self.bench.cluster.launch(learner)?;
        self.bench.cluster.wait_for_data(learner)?;
        let cpu = self.bench.cluster.cpu_seconds()? - cpu_before;
        self.record("new_member", started, cpu);
        Ok(())
    }

    fn time(&mut self, step: &str, requests: impl Future<Output = Result<()>>) -> Result<()> {
        let cpu_before = self.bench.cluster.cpu_seconds()?;
        let started = Instant::now();
        let result = self.bench.runtime.block_on(requests);
        result.map_err(|error| error.context(format!("the step {step}")))?;

        let cpu = self.bench.cluster.cpu_seconds()? - cpu_before;
        self.record(step, started, cpu);
        Ok(())
    }

    fn record(&mut self, step: &str, started: Instant, cpu_seconds: f64) {
        let seconds = started.elapsed().as_secs_f64();
        self.sample.set(&format!("{step}_s"), seconds);
        self.sample.set(&format!("{step}_cpu_s"), cpu_seconds);
    }
}
