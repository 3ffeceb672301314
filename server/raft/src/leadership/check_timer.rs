//! Decides when the state machine of leadership next checks the leader and the connections to the
//! other members.
//!
//! If a timer woke the thread for each check, that would be most of the work of an idle member. So
//! while only heartbeats are exchanged, each check runs right after a heartbeat, when the thread is
//! awake anyway.
//!
//! Guarantees: after a request, a missing response or two missing heartbeats, a check is due in
//! each [`CHECK_INTERVAL`].

use std::time::{Duration, Instant};

use metastore_peer::CHECK_INTERVAL;

pub(super) struct CheckTimer {
    /// How long an idle member waits for a heartbeat before it checks without one.
    idle_timeout: Duration,
    /// When the last check has begun.
    checked: Instant,
    /// When the next check is due.
    next: Instant,
    /// Whether the last check has found nothing to wait for, and there was no request since.
    is_idle: bool,
    /// Whether a heartbeat has made the next check due.
    follows_heartbeat: bool,
}

impl CheckTimer {
    pub(super) fn new(heartbeat: Duration, now: Instant) -> Self {
        Self {
            idle_timeout: (heartbeat * 2).max(CHECK_INTERVAL),
            checked: now,
            next: now,
            is_idle: false,
            follows_heartbeat: false,
        }
    }

    pub(super) fn next(&self) -> Instant {
        self.next
    }

    /// Records that this member has sent a request, whose response the next check must look for.
    pub(super) fn record_request(&mut self, now: Instant) {
        if self.is_idle {
            self.is_idle = false;
            self.next = self.next.min(now + CHECK_INTERVAL);
        }
    }

    /// Records that this member has sent or acknowledged a heartbeat.
    pub(super) fn record_heartbeat(&mut self, now: Instant) {
        if !self.is_idle {
            return;
        }
        // Linearizable reads cause many additional heartbeats, which must not cause as many checks.
        self.follows_heartbeat = now >= self.checked + CHECK_INTERVAL;
        self.next = if self.follows_heartbeat {
            now
        } else {
            self.checked + self.idle_timeout
        };
    }

    /// Returns whether a check begins now. The member counts as idle until the result of that check
    /// says otherwise.
    pub(super) fn begin_if_due(&mut self, now: Instant) -> bool {
        if now < self.next {
            return false;
        }

        let follows_heartbeat = std::mem::take(&mut self.follows_heartbeat);
        let interval = if follows_heartbeat {
            self.idle_timeout
        } else {
            CHECK_INTERVAL
        };
        self.checked = now;
        self.next = now + interval;
        self.is_idle = true;
        true
    }

    /// Records the result of a check. If the member is not idle, the next check follows after
    /// `CHECK_INTERVAL`, as after a request.
    pub(super) fn record_result(&mut self, is_idle: bool) {
        if !is_idle {
            self.record_request(self.checked);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times of the checks in the first 500 ms. Responses are missing from
    /// `unanswered_from` on.
    fn checks(heartbeats: &[u64], requests: &[u64], unanswered_from: u64) -> Vec<u64> {
        let started = Instant::now();
        let mut timer = CheckTimer::new(Duration::from_millis(100), started);
        let mut times = Vec::new();
        for millis in 0..500 {
            let now = started + Duration::from_millis(millis);
            if heartbeats.contains(&millis) {
                timer.record_heartbeat(now);
            }
            if requests.contains(&millis) {
                timer.record_request(now);
            }
            if timer.begin_if_due(now) {
                times.push(millis);
                timer.record_result(millis < unanswered_from);
            }
        }
        times
    }

    #[test]
    fn checks_follow_the_heartbeats_only_while_nothing_else_happens() {
        let (all, never) = ([10, 110, 210, 310, 410], u64::MAX);
        assert_eq!(checks(&all, &[], never), [0, 110, 210, 310, 410]);
        let missing_heartbeats = checks(&all[..2], &[], never);
        assert_eq!(missing_heartbeats, [0, 110, 310, 360, 410, 460]);
        let request = checks(&all, &[120], never);
        assert_eq!(request, [0, 110, 170, 310, 410]);
        let missing_response = checks(&all, &[], 300);
        assert_eq!(missing_response, [0, 110, 210, 310, 360, 410, 460]);
    }
}
