//! Tracks since when the operators have been in contact with the API server without interruption.
//! Deadlines, such as the one for a pod to become ready, count only from that time
//! (docs/decisions/0088-deadlines-count-observed-time.md).
//!
//! An operator exits when it cannot renew its Lease for leader election. So the contact of a
//! running holder of the Lease is never interrupted, and its start is kept in a static. The holder
//! writes the period into an annotation of the Lease, which lets a successor continue it.

use std::sync::OnceLock;

/// Annotation of the Lease with the period of contact, such as `1767225600/1767229200`.
pub(crate) const CONTACT_ANNOTATION: &str = "metastore.io/contact";
/// The longest time in seconds between two responses of the API server that does not count as an
/// interruption. The holder of the Lease exits after the same time.
pub(crate) const MAX_GAP_SECONDS: i64 = 10;

static SINCE: OnceLock<i64> = OnceLock::new();

/// Returns the Unix time from which deadlines may count; 0 before this operator holds the Lease.
pub(crate) fn since() -> i64 {
    SINCE.get().copied().unwrap_or(0)
}

/// Sets the time that [`since`] returns. It is called once, when this operator has acquired the
/// Lease.
pub(crate) fn start(since: i64) {
    SINCE.get_or_init(|| since);
}

/// A period in which the API server has responded, in Unix time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contact {
    pub(crate) since: i64,
    pub(crate) until: i64,
}

impl Contact {
    pub(crate) fn parse(annotation: &str) -> Option<Self> {
        let (since, until) = annotation.split_once('/')?;
        Some(Self {
            since: since.parse().ok()?,
            until: until.parse().ok()?,
        })
    }

    pub(crate) fn annotation(self) -> String {
        format!("{}/{}", self.since, self.until)
    }

    /// Returns the period after another response of the API server at `now`. After an interruption,
    /// that is a new period.
    pub(crate) fn extended_to(self, now: i64) -> Self {
        let response = Self {
            since: now,
            until: now,
        };
        response.continuing(self)
    }

    /// Returns this period joined with an earlier one, or only this period if there is an
    /// interruption between them.
    pub(crate) fn continuing(self, earlier: Self) -> Self {
        if self.since.saturating_sub(earlier.until) > MAX_GAP_SECONDS {
            return self;
        }
        Self {
            since: self.since.min(earlier.since),
            until: self.until,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_starts_again_after_an_interruption() {
        let first = Contact::default().extended_to(100).extended_to(110);
        assert_eq!(first.annotation(), "100/110");
        assert_eq!(first.extended_to(121).annotation(), "121/121");
    }

    #[test]
    fn a_successor_continues_the_period_only_if_one_of_the_two_was_always_in_contact() {
        let holder = Contact::parse("100/500").unwrap();
        for (successor, since) in [("300/520", 100), ("510/530", 100), ("511/530", 511)] {
            let successor = Contact::parse(successor).unwrap();
            assert_eq!(successor.continuing(holder).since, since, "{successor:?}");
        }
        assert_eq!(Contact::parse("yesterday"), None);
    }
}
