//! Limits how often a line is logged, for a problem that lasts or a task that reports its progress.
//!
//! The caller passes the current time to each call, so it decides which clock applies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Lets a line pass at most once in an interval. If the lines have a `Key`, such as the endpoint
/// that they are about, each key has its own interval.
#[derive(Debug)]
pub struct Throttle<Key = ()> {
    interval: Duration,
    max_keys: usize,
    /// When each recent key has passed.
    passed: BTreeMap<Key, Instant>,
}

impl Throttle {
    /// Creates a throttle that lets the first line pass one interval after `start`.
    pub fn delayed(interval: Duration, start: Instant) -> Self {
        let mut throttle = Self::new(interval);
        throttle.passed.insert((), start);
        throttle
    }

    /// Returns whether the line should be logged now. If so, the next interval begins.
    pub fn try_pass(&mut self, now: Instant) -> bool {
        self.try_pass_key((), now)
    }
}

impl<Key: Ord> Throttle<Key> {
    /// Creates a throttle that lets the first line of each key pass at once.
    pub fn new(interval: Duration) -> Self {
        Self::with_max_keys(interval, usize::MAX)
    }

    /// Creates a throttle that lets at most `max_keys` different keys pass in an interval. This
    /// limits the log and the memory if another process chooses the keys.
    pub fn with_max_keys(interval: Duration, max_keys: usize) -> Self {
        Self {
            interval,
            max_keys,
            passed: BTreeMap::new(),
        }
    }

    /// Returns whether the line for `key` should be logged now. If so, the next interval of that
    /// key begins. Each call also forgets the keys whose interval has ended.
    pub fn try_pass_key(&mut self, key: Key, now: Instant) -> bool {
        self.forget_expired(now);
        if self.passed.contains_key(&key) || self.passed.len() >= self.max_keys {
            return false;
        }

        self.passed.insert(key, now);
        true
    }

    /// Forgets the keys whose interval has ended.
    pub fn forget_expired(&mut self, now: Instant) {
        self.passed
            .retain(|_, time| now.duration_since(*time) < self.interval);
    }

    /// Returns when a line has last passed, or `None` if all keys are forgotten.
    pub fn last_passed(&self) -> Option<Instant> {
        self.passed.values().max().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn a_line_passes_at_once_and_then_once_in_each_interval() {
        let start = Instant::now();
        let mut throttle = Throttle::new(INTERVAL);

        let mut passed = Vec::new();
        for second in [0, 0, 9, 10, 19, 25, 30, 35] {
            if throttle.try_pass(start + second * SECOND) {
                passed.push(second);
            }
        }
        assert_eq!(passed, [0, 10, 25, 35]);
    }

    #[test]
    fn a_delayed_throttle_waits_for_one_interval() {
        let start = Instant::now();
        let mut throttle = Throttle::delayed(INTERVAL, start);

        assert!(!throttle.try_pass(start + INTERVAL - SECOND));
        assert!(throttle.try_pass(start + INTERVAL));
    }

    #[test]
    fn each_key_has_its_own_interval() {
        let start = Instant::now();
        let mut throttle = Throttle::new(INTERVAL);

        assert!(throttle.try_pass_key("a", start));
        assert!(throttle.try_pass_key("b", start + SECOND));
        assert!(throttle.try_pass_key("a", start + INTERVAL));
        assert!(!throttle.try_pass_key("b", start + INTERVAL));
    }

    #[test]
    fn a_key_beyond_the_limit_waits_until_another_one_expires() {
        let start = Instant::now();
        let mut throttle = Throttle::with_max_keys(INTERVAL, 2);
        assert!(throttle.try_pass_key("a", start));
        assert!(throttle.try_pass_key("b", start + SECOND));

        assert!(!throttle.try_pass_key("c", start + SECOND));
        assert!(throttle.try_pass_key("c", start + INTERVAL));
        assert!(!throttle.try_pass_key("a", start + INTERVAL));
    }

    #[test]
    fn the_time_of_the_last_line_is_known_until_it_is_forgotten() {
        let start = Instant::now();
        let mut throttle = Throttle::new(INTERVAL);
        assert_eq!(throttle.last_passed(), None);

        assert!(throttle.try_pass_key("b", start));
        assert!(throttle.try_pass_key("a", start + SECOND));
        assert!(!throttle.try_pass_key("b", start + 2 * SECOND));
        assert_eq!(throttle.last_passed(), Some(start + SECOND));

        throttle.forget_expired(start + SECOND + INTERVAL);
        assert_eq!(throttle.last_passed(), None);
    }
}
