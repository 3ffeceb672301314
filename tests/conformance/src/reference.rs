//! Decides when etcd's half of a case is repeated. MetaStore's half runs once.
//!
//! etcd has races of its own, so it can fail, or give one of several responses. A target conforms if its only transcript
//! equals one complete transcript of etcd. So a difference repeats etcd's half too, which cannot hide a response that
//! etcd never gives.

use std::io::Write;

use anyhow::Result;
use metastore_harness::{Cluster, Spec, Target};

use crate::transcript::{Transcript, summary};

const MAX_ATTEMPTS: usize = 3;

/// The result of one run of a case on one binary.
#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    pub(crate) transcript: Transcript,
    /// The reason if the binary did not start, did not respond or broke what the case says.
    pub(crate) failure: Option<String>,
}

impl Run {
    /// Returns whether this run has succeeded with the transcript of a successful run of etcd.
    pub(crate) fn conforms_to(&self, references: &[Run]) -> bool {
        let is_equal = |run: &Run| run.failure.is_none() && run.transcript == self.transcript;
        self.failure.is_none() && references.iter().any(is_equal)
    }
}

/// Returns the last run of etcd that has succeeded.
pub(crate) fn last_success(references: &[Run]) -> Option<&Run> {
    references.iter().rfind(|run| run.failure.is_none())
}

/// Returns why etcd runs once more after `references`, or `None` if the result of the case is final.
pub(crate) fn reason_to_repeat(references: &[Run], targets: &[Run]) -> Option<String> {
    if references.len() >= MAX_ATTEMPTS || targets.iter().any(|run| run.failure.is_some()) {
        return None;
    }
    let different = targets.iter().find(|run| !run.conforms_to(references))?;
    let last = references.last()?;
    let differences = || summary(&last.transcript.differences(&different.transcript));
    Some(last.failure.clone().unwrap_or_else(differences))
}

/// Reports a repetition, also if the case passes: the test harness captures only the output of `eprintln!`.
pub(crate) fn report_repetition(reason: &str) {
    let thread = std::thread::current();
    let case = thread.name().unwrap_or_default();
    let line = format!("repeating etcd's half of {case}: {reason}\n");
    // A closed stderr must not fail the case.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Runs one binary's half of a case that does not use [`crate::check`]. Repeats it after an error if `target` is etcd.
pub async fn repeat_if_etcd<T>(target: Target, half: impl AsyncFn() -> Result<T>) -> Result<T> {
    let mut attempts = 1;
    loop {
        match half().await {
            Err(error) if target == Target::Etcd && attempts < MAX_ATTEMPTS => {
                report_repetition(&format!("{error:#}"));
            }
            result => return result,
        }
        attempts += 1;
    }
}

/// Starts a cluster, and another one if it is an etcd that does not start.
pub async fn start_cluster(spec: &Spec) -> Result<Cluster> {
    repeat_if_etcd(spec.target, async || Cluster::start(spec).await).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use anyhow::bail;
    use futures::executor::block_on;
    use metastore_harness::Engine;

    use super::*;

    /// Returns a run for each word: a call for each letter, and a failure if the word ends with `!`.
    fn runs(words: &str) -> Vec<Run> {
        let run = |word: &str| {
            let mut transcript = Transcript::default();
            for reply in word.trim_end_matches('!').chars() {
                transcript.record("request", reply);
            }
            let failure = word.ends_with('!').then(|| "failure".to_owned());
            Run {
                transcript,
                failure,
            }
        };
        words.split(' ').map(run).collect()
    }

    #[test]
    fn etcd_is_repeated_until_each_target_equals_one_of_its_runs() {
        for (references, targets, is_repeated, conforms) in [
            ("a", "a a", false, true),
            ("a!", "a", true, false),
            ("a! a", "a", false, true),
            ("a! a! a!", "a", false, false),
            ("b", "a", true, false),
            ("b b!", "a", true, false),
            ("b a", "a", false, true),
            ("b b b", "a", false, false),
            ("a", "a b", true, false),
            ("a b", "a b", false, true),
            // Calls of different runs are not combined.
            ("ab ba bb", "aa", false, false),
            // No run of etcd can excuse the failure of a target.
            ("a", "a!", false, false),
            ("a!", "a!", false, false),
        ] {
            let case = format!("etcd {references}, targets {targets}");
            let (references, targets) = (runs(references), runs(targets));
            let reason = reason_to_repeat(&references, &targets);
            assert_eq!(reason.is_some(), is_repeated, "{case}");
            let all_conform = targets.iter().all(|run| run.conforms_to(&references));
            assert_eq!(all_conform, conforms, "{case}");
        }
    }

    #[test]
    fn a_half_of_metastore_is_never_repeated() {
        let metastore = Target::MetaStore(Engine::RocksDb);
        for (target, expected) in [(Target::Etcd, MAX_ATTEMPTS), (metastore, 1)] {
            let attempts = Cell::new(0);
            let result: Result<()> = block_on(repeat_if_etcd(target, async || {
                attempts.set(attempts.get() + 1);
                bail!("the failure that this test injects")
            }));
            assert!(result.is_err());
            assert_eq!(attempts.get(), expected, "{target}");
        }
    }
}
