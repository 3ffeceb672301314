//! The append requests to a member that wait for their responses.
//!
//! openraft takes the sending time of an acknowledged request as proof that the member still followed this leader at that
//! time. But it identifies the request only by its last log entry, so a response also counts for later requests without
//! entries. If this process was frozen, it receives responses from before the election of its successor, and would take
//! them as proof that it still leads: linearizable reads would return old data.
//!
//! Guarantees: such a response is recognized, so that the next one can replace it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::types::LogId;

struct SentAppend {
    /// The last entry of the request, or the one before it if it has none.
    last: Option<LogId>,
    sent: Instant,
}

/// The requests of one session, the oldest first.
#[derive(Default)]
pub(crate) struct SentAppends(VecDeque<SentAppend>);

impl SentAppends {
    pub(crate) fn add(&mut self, last: Option<LogId>, sent: Instant) {
        self.0.push_back(SentAppend { last, sent });
    }

    /// Removes the oldest request, whose response has arrived. Returns whether openraft would count this response for the
    /// next request, too, and that matters: it took longer than `max_duration`, which is none while a read waits for proof.
    pub(crate) fn is_response_ambiguous(
        &mut self,
        now: Instant,
        max_duration: Option<Duration>,
    ) -> bool {
        let Some(request) = self.0.pop_front() else {
            return false;
        };
        let has_successor = self.0.front().is_some_and(|next| next.last == request.last);
        has_successor && max_duration.is_none_or(|max| now.duration_since(request.sent) > max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    const MAX_DURATION: Duration = Duration::from_millis(100);

    fn is_ambiguous(indexes: [u64; 2], duration: Duration, max: Option<Duration>) -> bool {
        let (mut requests, started) = (SentAppends::default(), Instant::now());
        for index in indexes {
            requests.add(Some(log_id(1, index)), started);
        }
        let is_ambiguous = requests.is_response_ambiguous(started + duration, max);
        assert!(!requests.is_response_ambiguous(started + duration, max));
        is_ambiguous
    }

    #[test]
    fn only_late_responses_are_ambiguous_before_a_request_without_entries() {
        assert!(is_ambiguous([7, 7], 2 * MAX_DURATION, Some(MAX_DURATION)));
        assert!(!is_ambiguous([7, 7], MAX_DURATION, Some(MAX_DURATION)));
        assert!(!is_ambiguous([7, 8], 2 * MAX_DURATION, Some(MAX_DURATION)));
    }

    #[test]
    fn even_a_quick_response_is_ambiguous_while_a_read_waits() {
        assert!(is_ambiguous([7, 7], Duration::ZERO, None));
        assert!(!is_ambiguous([7, 8], Duration::ZERO, None));
    }
}
