//! The CPU time that members spend on a load, in total and in their busiest threads.

use std::collections::BTreeMap;

use crate::process::Thread;
use crate::sample::Sample;

/// A thread is reported if it has at least this share of the time of the busiest one.
const MIN_THREAD_SHARE: f64 = 0.25;

/// The CPU time of all members at one moment.
pub(crate) struct CpuTime {
    /// Includes the threads that have ended.
    pub(crate) seconds: f64,
    /// The running threads by their ID.
    pub(crate) threads: BTreeMap<u32, Thread>,
}

impl CpuTime {
    /// Adds the microseconds per operation since `before` to a sample. Of threads with the same name, only the busiest counts.
    pub(crate) fn report_since(&self, before: &Self, operations: u64, sample: &mut Sample) {
        let micros = |seconds: f64| seconds * 1e6 / operations as f64;
        sample.set("server_cpu", micros(self.seconds - before.seconds));
        let mut by_name = BTreeMap::<&str, f64>::new();
        for (id, thread) in &self.threads {
            let earlier = before.threads.get(id).map_or(0.0, |thread| thread.seconds);
            let most = by_name.entry(&thread.name).or_default();
            *most = most.max(thread.seconds - earlier);
        }
        let busiest = by_name.values().copied().fold(0.0, f64::max);
        sample.set("thread_cpu, busiest", micros(busiest));
        for (name, seconds) in by_name {
            if seconds >= busiest * MIN_THREAD_SHARE {
                sample.set(&format!("thread_cpu, `{name}`"), micros(seconds));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu_time(threads: &[(&str, f64)]) -> CpuTime {
        let thread = |&(name, seconds): &(&str, f64)| Thread {
            name: name.to_owned(),
            seconds,
        };
        CpuTime {
            seconds: threads.iter().map(|(_, seconds)| seconds).sum(),
            threads: (1..).zip(threads.iter().map(thread)).collect(),
        }
    }

    #[test]
    fn threads_are_compared_by_their_time_during_the_load() {
        let before = cpu_time(&[("main", 50.0), ("raft", 1.0), ("worker", 1.0)]);
        let after = cpu_time(&[
            ("main", 51.0),
            ("raft", 9.0),
            ("worker", 6.0),
            ("worker", 6.0),
        ]);
        let mut sample = Sample::default();
        after.report_since(&before, 1_000_000, &mut sample);
        let expected = [
            ("server_cpu", 20.0),
            ("thread_cpu, busiest", 8.0),
            ("thread_cpu, `raft`", 8.0),
            ("thread_cpu, `worker`", 6.0),
        ];
        let expected = expected.map(|(name, micros)| (name.to_owned(), micros));
        assert_eq!(sample.figures, BTreeMap::from(expected));
    }
}
