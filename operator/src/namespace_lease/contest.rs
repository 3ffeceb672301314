//! Decides, without I/O, what an operator does with the Lease that says which installation manages
//! a namespace. `NamespaceLeases` reads and writes the Lease.
//!
//! An operator that wants the Lease *challenges* its holder with an annotation, and the holder
//! *answers* by renewing the Lease without it. A challenger takes the Lease if the holder stays
//! silent. It measures the silence with its own clock only, so clocks need not agree.

use std::collections::HashMap;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use tokio::time::Instant;

/// Time between two checks of a Lease that another operator holds.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which the holder may leave a challenge unanswered. It is longer than a replica of the
/// holder needs to take over from one that has crashed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for which a namespace is managed without its Lease, before the operator tries to use the
/// Lease again.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Number of consecutive answers after which an event reports the other operator. One is not
/// enough, because an operator that is being replaced may still answer once.
const MIN_ANSWERS: u32 = 2;
/// Time between two events about a cluster. Kubernetes deletes an event after an hour.
const REPORT_INTERVAL: Duration = Duration::from_secs(1800);

/// The content of a Lease.
pub(super) struct LeaseState {
    /// The name of the holder; empty if there is no Lease, or no holder.
    pub(super) holder: String,
    pub(super) renewed: Option<Timestamp>,
    pub(super) is_challenged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseAction {
    /// This operator holds the Lease.
    Keep,
    /// Write this operator as the holder, and remove the challenge. This is also how the holder
    /// answers.
    Take,
    /// Ask the holder whether it still manages the namespace.
    Challenge,
    /// The holder still has time to answer.
    Wait,
}

/// What this operator knows about its right to manage the namespace.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Unknown,
    Held,
    /// Another operator holds the Lease; it is checked again at this time.
    Foreign(Instant),
    /// The Lease cannot be read or written; it is tried again at this time.
    Unusable(Instant),
}

/// Another operator that holds the Lease.
struct Holder {
    name: String,
    /// The time of the last renewal in the Lease. A new value is an answer; it is never compared
    /// with a clock.
    renewed: Option<Timestamp>,
    /// The time since which this operator has seen no answer of the holder.
    silent_since: Instant,
    /// Number of consecutive checks that have found an answer.
    answers: u32,
}

/// One operator's view of the Lease of one namespace.
#[derive(Default)]
pub(super) struct Contest {
    standing: Standing,
    holder: Option<Holder>,
    /// Time of the last event, by the name of the cluster.
    reported: HashMap<String, Instant>,
}

impl Contest {
    pub(super) fn is_held(&self) -> bool {
        self.standing == Standing::Held
    }

    /// Returns whether this operator may act in the namespace: it holds the Lease, or cannot use
    /// the Lease at all.
    pub(super) fn may_act(&self) -> bool {
        // The standing can be unknown even after a check, if the watch has meanwhile reported a
        // challenge or another holder (`doubt_held`).
        matches!(self.standing, Standing::Held | Standing::Unusable(_))
    }

    /// Returns whether the caller must check the Lease now. If so, the next check is postponed, so
    /// that other callers rely on the last result meanwhile. Without a last result, each caller
    /// checks.
    pub(super) fn start_check(&mut self, now: Instant) -> bool {
        match &mut self.standing {
            Standing::Unknown => true,
            Standing::Held => false,
            Standing::Foreign(due) | Standing::Unusable(due) => {
                let is_due = *due <= now;
                if is_due {
                    *due = now + CHECK_INTERVAL;
                }
                is_due
            }
        }
    }

    /// Decides what the operator with the name `operator` does with a Lease that it has just read.
    pub(super) fn decide(
        &mut self,
        lease: &LeaseState,
        operator: &str,
        now: Instant,
    ) -> LeaseAction {
        if lease.holder == operator && !lease.is_challenged {
            return LeaseAction::Keep;
        }
        // This operator is challenged and answers, or the Lease is free.
        if lease.holder == operator || lease.holder.is_empty() {
            self.holder = None;
            return LeaseAction::Take;
        }

        // Another operator holds the Lease. Its silence counts only while there is a challenge,
        // because without one a holder has no occasion to renew the Lease.
        let silence = self.observe_holder(lease, now);
        if !lease.is_challenged {
            LeaseAction::Challenge
        } else if silence >= ANSWER_TIMEOUT {
            LeaseAction::Take
        } else {
            LeaseAction::Wait
        }
    }

    /// Updates what is known about the other operator that holds the Lease. Returns for how long it
    /// has not renewed the Lease.
    fn observe_holder(&mut self, lease: &LeaseState, now: Instant) -> Duration {
        let former = self
            .holder
            .take()
            .filter(|known| known.name == lease.holder);
        let mut holder = Holder {
            name: lease.holder.clone(),
            renewed: lease.renewed,
            silent_since: now,
            answers: 0,
        };

        // An unchanged time of renewal continues the silence. A new one is an answer, which counts
        // as consecutive only if it has come in time.
        if let Some(former) = former {
            if former.renewed == lease.renewed {
                holder.silent_since = former.silent_since;
            } else if now - former.silent_since < ANSWER_TIMEOUT {
                holder.answers = former.answers.saturating_add(1);
            }
        }

        now - self.holder.insert(holder).silent_since
    }

    /// Records that an action has succeeded.
    pub(super) fn record(&mut self, action: LeaseAction, now: Instant) {
        if matches!(action, LeaseAction::Keep | LeaseAction::Take) {
            self.record_held();
            return;
        }
        self.standing = Standing::Foreign(now + CHECK_INTERVAL);
        // The holder's time to answer starts with the challenge.
        if action == LeaseAction::Challenge
            && let Some(holder) = &mut self.holder
        {
            holder.silent_since = now;
        }
    }

    pub(super) fn record_held(&mut self) {
        *self = Self {
            standing: Standing::Held,
            ..Self::default()
        };
    }

    /// Makes the next caller check a Lease that this operator has held.
    pub(super) fn doubt_held(&mut self) {
        if self.is_held() {
            self.standing = Standing::Unknown;
        }
    }

    /// Records that the Lease could not be read or written. If another operator holds it and was
    /// recently seen to run, this one still leaves the namespace to it. Otherwise this one manages
    /// the namespace without the Lease.
    pub(super) fn record_failure(&mut self, now: Instant) {
        let holder = self.holder.as_ref();
        self.standing = if holder.is_some_and(|holder| now - holder.silent_since < ANSWER_TIMEOUT) {
            Standing::Foreign(now + CHECK_INTERVAL)
        } else {
            Standing::Unusable(now + RETRY_INTERVAL)
        };
    }

    /// Returns the name of the holder if an event about this cluster is due, and records that event
    /// as published.
    pub(super) fn start_report(&mut self, cluster: &str, now: Instant) -> Option<String> {
        self.reported
            .retain(|_, time| now - *time < REPORT_INTERVAL);
        let holder = self.holder.as_ref()?;
        if holder.answers < MIN_ANSWERS || self.reported.contains_key(cluster) {
            return None;
        }
        self.reported.insert(cluster.to_owned(), now);
        Some(holder.name.clone())
    }
}
