//! Selects the error that `MemberClient` reports after a request has failed at every member. The
//! last error may mislead: a member that is being replaced cannot be reached, but that is not why
//! the others have refused the request.

use tonic::Status;

use super::LEARNER_ERROR;

/// Error of a follower for a request that only the leader serves.
const NOT_LEADER_ERROR: &str = "etcdserver: not leader";

/// How much an error says about the cluster, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The member does not serve this request in its role.
    WrongRole,
    /// No connection was established.
    NotConnected,
    /// The member has received the request, and has not responded.
    NoResponse,
    /// The member has responded with an error.
    Refused,
}

/// The most relevant error of a request so far.
#[derive(Default)]
pub(super) struct Failures(Option<(Relevance, Status)>);

impl Failures {
    /// Adds the error of the member at `url`, if it is more relevant than the earlier ones. A
    /// failed connection is recognized by its message, which `MemberClient` starts with that URL.
    pub(super) fn add(&mut self, url: &str, status: Status) {
        let relevance = match status.message() {
            LEARNER_ERROR | NOT_LEADER_ERROR => Relevance::WrongRole,
            message if message.starts_with(url) => Relevance::NotConnected,
            message if message.starts_with("etcdserver:") => Relevance::Refused,
            _ => Relevance::NoResponse,
        };
        if self.0.as_ref().is_none_or(|(best, _)| relevance > *best) {
            self.0 = Some((relevance, status));
        }
    }

    pub(super) fn into_status(self) -> Status {
        match self.0 {
            Some((_, status)) => status,
            None => Status::unavailable("no member has a pod"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_that_says_most_is_reported_in_any_order() {
        let url = "https://orders-2.orders-peer:2379";
        let absent = format!("{url}: transport error");
        for (relevant, other) in [
            ("etcdserver: unhealthy cluster", absent.as_str()),
            ("etcdserver: unhealthy cluster", "Timeout expired"),
            ("Timeout expired", &absent),
            (&absent, LEARNER_ERROR),
            (&absent, NOT_LEADER_ERROR),
        ] {
            for messages in [[relevant, other], [other, relevant]] {
                let mut failures = Failures::default();
                for message in messages {
                    failures.add(url, Status::unavailable(message));
                }
                assert_eq!(failures.into_status().message(), relevant);
            }
        }
    }
}
