//! Runs lookups of the system's resolver on threads of their own, because they block and cannot be
//! cancelled. It keeps the last answer for each key. The dialer and the check of peers'
//! certificates use it, so that they keep working when a name server is down.
//!
//! Guarantees: a failed lookup does not replace an answer, and a lookup continues when its caller
//! gives up. Each key has at most one thread, and the numbers of threads and answers are bounded.
//! The threads do not belong to a runtime, so they delay neither its blocking calls nor its
//! shutdown.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::watch;

const MAX_THREADS: usize = 32;
const MAX_KEYS: usize = 1024;

pub(crate) struct LookupCache<K, V>(Mutex<HashMap<K, watch::Sender<LookupState<V>>>>);

/// What is known about one key.
#[derive(Clone)]
pub(crate) struct LookupState<V> {
    /// The result of the last lookup that has succeeded.
    pub(crate) answer: Option<V>,
    /// Why the last lookup has failed, if it has.
    pub(crate) error: Option<String>,
    is_running: bool,
    /// The number of lookups that have ended.
    finished: u64,
    started_at: Instant,
}

/// A lookup that was started.
pub(crate) struct Lookup<V> {
    /// The state before this lookup.
    pub(crate) previous: LookupState<V>,
    state: watch::Receiver<LookupState<V>>,
}

impl<K, V> Default for LookupCache<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq + Hash, V: Clone + Send + Sync + 'static> LookupCache<K, V> {
    /// Starts a lookup for `key`, or joins the one that is running. A new lookup calls `look_up`
    /// with the previous state, on a new thread.
    pub(crate) fn refresh(
        &self,
        key: K,
        look_up: impl FnOnce(LookupState<V>) -> Result<V, String> + Send + 'static,
    ) -> Lookup<V> {
        let mut states = self.0.lock();

        // If the cache is full, forget the idle key whose last lookup is the oldest.
        if states.len() >= MAX_KEYS && !states.contains_key(&key) {
            let idle = states
                .iter()
                .filter(|(_, state)| !state.borrow().is_running);
            let oldest = idle.min_by_key(|(_, state)| state.borrow().started_at);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                states.remove(&oldest);
            }
        }

        let threads = states
            .values()
            .filter(|state| state.borrow().is_running)
            .count();
        let state = states
            .entry(key)
            .or_insert_with(|| watch::Sender::new(LookupState::new()));
        let previous = state.borrow().clone();

        if !previous.is_running {
            state.send_modify(|state| {
                state.is_running = true;
                state.started_at = Instant::now();
            });
            let sender = state.clone();
            let previous = previous.clone();
            let run = move || {
                let result = look_up(previous);
                sender.send_modify(|state| state.finish(result));
            };

            let spawned = if threads < MAX_THREADS {
                let thread = std::thread::Builder::new().name("lookup".to_owned());
                thread
                    .spawn(run)
                    .map_err(|error| format!("failed to start a thread: {error}"))
            } else {
                Err("too many lookups are in progress".to_owned())
            };
            if let Err(error) = spawned {
                state.send_modify(|state| state.finish(Err(error)));
            }
        }

        Lookup {
            previous,
            state: state.subscribe(),
        }
    }
}

impl<V> LookupState<V> {
    fn new() -> Self {
        Self {
            answer: None,
            error: None,
            is_running: false,
            finished: 0,
            started_at: Instant::now(),
        }
    }

    fn finish(&mut self, result: Result<V, String>) {
        self.is_running = false;
        self.finished += 1;
        match result {
            Ok(answer) => {
                self.answer = Some(answer);
                self.error = None;
            }
            Err(error) => self.error = Some(error),
        }
    }
}

impl<V: Clone> Lookup<V> {
    /// Waits for the end of the lookup, and returns its answer. If it has failed, this returns the
    /// answer of the last one that has succeeded, and fails only if there is none.
    pub(crate) async fn wait_answer(mut self) -> Result<V, String> {
        let finished = self.previous.finished;
        let state = self.state.wait_for(|state| state.finished > finished).await;
        let state = state.map_err(|error| error.to_string())?.clone();
        state.answer.ok_or(state.error.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn only_an_answer_replaces_an_answer() {
        let cache = LookupCache::default();
        let failed = || Err("failed".to_owned());
        for (result, expected) in [
            (failed(), failed()),
            (Ok(1), Ok(1)),
            (failed(), Ok(1)),
            (Ok(2), Ok(2)),
        ] {
            assert_eq!(
                cache.refresh("key", |_| result).wait_answer().await,
                expected
            );
        }
    }

    #[tokio::test]
    async fn hanging_lookups_are_shared_and_limited() {
        let cache = LookupCache::default();
        let hang = |key| {
            let (sender, receiver) = mpsc::channel();
            cache.refresh(key, move |_| {
                receiver.recv().map_err(|error| error.to_string())
            });
            sender
        };
        let answers: Vec<_> = (0..MAX_THREADS).map(hang).collect();
        let one_more = || cache.refresh(MAX_THREADS, |_| Ok(1)).wait_answer();
        assert_eq!(
            one_more().await,
            Err("too many lookups are in progress".to_owned())
        );
        let joined = cache.refresh(0, |_| Ok(2));
        answers[0].send(3).expect("a running lookup");
        assert_eq!(joined.wait_answer().await, Ok(3));
        assert_eq!(one_more().await, Ok(1));
    }

    #[tokio::test]
    async fn forgets_the_key_that_was_not_used_for_the_longest_time() {
        let cache = LookupCache::default();
        for key in (0..MAX_KEYS).chain([0, MAX_KEYS]) {
            assert_eq!(cache.refresh(key, |_| Ok(())).wait_answer().await, Ok(()));
        }
        let states = cache.0.lock();
        assert_eq!(states.len(), MAX_KEYS);
        assert!(states.contains_key(&0) && !states.contains_key(&1));
    }
}
