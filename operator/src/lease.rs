//! Leader election among the replicas of the operator: only the one that holds the Lease runs its
//! controllers. An operator that loses the Lease exits, so that it never runs at the same time as
//! its successor. `controller.rs` runs the election at the start.
//!
//! The algorithm is that of client-go's `leaderelection`: a lease has expired if the waiting
//! operator has seen no renewal for its whole duration. Clocks therefore need not agree.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::contact::{CONTACT_ANNOTATION, Contact, MAX_GAP_SECONDS};

/// The duration of the lease: another operator takes it after it has seen no renewal for this long.
const DURATION_SECONDS: u16 = 15;
/// Time after the start of the last successful renewal at which the holder gives up. Other
/// operators wait for the whole duration from that start, so two operators never run at the same
/// time.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const _: () = assert!(RENEW_DEADLINE.as_secs() + 5 <= DURATION_SECONDS as u64);
const _: () = assert!(RENEW_DEADLINE.as_secs() == MAX_GAP_SECONDS.unsigned_abs());
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// This operator's part in the election.
pub(crate) struct Election {
    leases: Api<Lease>,
    name: String,
    identity: String,
    /// The period in which the operators have reached the API server without interruption. The
    /// holder writes it into the Lease.
    contact: Mutex<Contact>,
}

/// The content of the lease when this operator last read it.
struct ObservedLease {
    /// `None` before the lease is first read.
    spec: Option<LeaseSpec>,
    /// The time at which this operator first saw that content.
    since: Instant,
}

/// What this operator may do with the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseAction {
    /// This operator holds it, and renews it.
    Renew,
    /// The lease is free or has expired.
    Acquire,
    /// Another operator holds it.
    Wait,
}

/// Decides what the operator `identity` may do with a lease that has not changed for the time
/// `unchanged`.
fn decide(lease: &LeaseSpec, identity: &str, unchanged: Duration) -> LeaseAction {
    let duration =
        Duration::from_secs(u64::try_from(lease.lease_duration_seconds.unwrap_or(0)).unwrap_or(0));
    match lease.holder_identity.as_deref() {
        Some(holder) if holder == identity => LeaseAction::Renew,
        None | Some("") => LeaseAction::Acquire,
        Some(_) if unchanged > duration => LeaseAction::Acquire,
        Some(_) => LeaseAction::Wait,
    }
}

/// Returns the holder of a lease, unless the lease has expired according to the local clock. Only
/// `--check` relies on the clock in this way; the election does not.
fn holder(lease: &LeaseSpec, now: Timestamp) -> Option<String> {
    let renewed = lease.renew_time.as_ref()?.0.as_second();
    let is_valid = now.as_second() - renewed <= i64::from(lease.lease_duration_seconds?);
    if !is_valid {
        return None;
    }
    let holder = lease.holder_identity.clone();
    holder.filter(|holder| !holder.is_empty())
}

impl Election {
    pub(crate) fn new(client: Client, namespace: &str, name: String, identity: String) -> Self {
        Self {
            leases: Api::namespaced(client, namespace),
            name,
            identity,
            contact: Mutex::default(),
        }
    }

    /// Returns the Unix time since which this operator, or one that held the lease before, has
    /// reached the API server without interruption.
    pub(crate) fn contact_since(&self) -> i64 {
        self.contact.lock().since
    }

    /// Waits until this operator holds the lease. Returns the start of the successful attempt,
    /// which is the earliest time from which the duration of the lease may count.
    pub(crate) async fn acquire(&self) -> Instant {
        let mut observed = ObservedLease {
            spec: None,
            since: Instant::now(),
        };
        loop {
            let started = Instant::now();
            match timeout(RENEW_DEADLINE, self.try_acquire_or_renew(&mut observed)).await {
                Ok(Ok(true)) => return started,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => tracing::warn!(%error, "failed to read or write the lease"),
                Err(_) => tracing::warn!("the API server does not respond"),
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    /// Renews the lease. Returns when it is lost, or when another operator may take it soon.
    /// `acquired` is the result of [`Self::acquire`].
    pub(crate) async fn renew_until_lost(&self, acquired: Instant) {
        let mut observed = ObservedLease {
            spec: None,
            since: acquired,
        };
        run_renewals(acquired, async || {
            self.try_acquire_or_renew(&mut observed).await
        })
        .await;
    }

    /// Waits until the lease has a holder and has not expired, according to the local clock.
    /// Returns the holder; `None` if there is none within `limit`.
    pub(crate) async fn holder(&self, limit: Duration) -> kube::Result<Option<String>> {
        let started = Instant::now();
        loop {
            let lease = self.leases.get_opt(&self.name).await?;
            let spec = lease.and_then(|lease| lease.spec).unwrap_or_default();
            let holder = holder(&spec, Timestamp::now());
            if holder.is_some() || started.elapsed() > limit {
                return Ok(holder);
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    /// Releases the lease, so that the next operator need not wait until it expires.
    pub(crate) async fn release(&self) {
        let Ok(mut lease) = self.leases.get(&self.name).await else {
            return;
        };
        let spec = lease
            .spec
            .as_mut()
            .filter(|spec| spec.holder_identity.as_ref() == Some(&self.identity));
        if let Some(spec) = spec {
            spec.holder_identity = None;
            // If this fails, another operator takes it after its duration.
            drop(self.replace(&lease).await);
        }
    }

    /// Acquires or renews the lease if that is possible. Returns whether this operator holds it.
    async fn try_acquire_or_renew(&self, observed: &mut ObservedLease) -> kube::Result<bool> {
        let lease = self.leases.get_opt(&self.name).await?;
        let contact = self.next_contact(lease.as_ref());
        let is_held = self.take_if_possible(lease, contact, observed).await?;
        // The contact is extended only if the API server has not failed the write. One that rejects
        // writes counts as unreachable, because no kubelet can report the state of its pods to it.
        *self.contact.lock() = contact;
        Ok(is_held)
    }

    /// Writes this operator into the lease, unless another one holds it. Returns whether this
    /// operator holds it afterwards.
    async fn take_if_possible(
        &self,
        lease: Option<Lease>,
        contact: Contact,
        observed: &mut ObservedLease,
    ) -> kube::Result<bool> {
        let annotation = (CONTACT_ANNOTATION.to_owned(), contact.annotation());
        let Some(mut lease) = lease else {
            let lease = Lease {
                metadata: ObjectMeta {
                    name: Some(self.name.clone()),
                    annotations: Some([annotation].into()),
                    ..ObjectMeta::default()
                },
                spec: Some(self.lease_spec(&LeaseSpec::default())),
            };
            return write_result(self.leases.create(&PostParams::default(), &lease).await);
        };

        let spec = lease.spec.clone().unwrap_or_default();
        if observed.spec.as_ref() != Some(&spec) {
            *observed = ObservedLease {
                spec: Some(spec.clone()),
                since: Instant::now(),
            };
        }
        if decide(&spec, &self.identity, observed.since.elapsed()) == LeaseAction::Wait {
            return Ok(false);
        }

        lease.spec = Some(self.lease_spec(&spec));
        lease.annotations_mut().extend([annotation]);
        write_result(self.replace(&lease).await)
    }

    /// Returns the period of contact after the API server has responded with this lease. It
    /// includes the period in the lease's annotation, unless there is an interruption between the
    /// two.
    fn next_contact(&self, lease: Option<&Lease>) -> Contact {
        let own = self
            .contact
            .lock()
            .extended_to(Timestamp::now().as_second());
        let annotation = lease.and_then(|lease| lease.annotations().get(CONTACT_ANNOTATION));
        match annotation.and_then(|annotation| Contact::parse(annotation)) {
            Some(of_holder) => own.continuing(of_holder),
            None => own,
        }
    }

    async fn replace(&self, lease: &Lease) -> kube::Result<Lease> {
        let parameters = PostParams::default();
        self.leases.replace(&self.name, &parameters, lease).await
    }

    /// Returns the content of the lease with this operator as its holder.
    fn lease_spec(&self, former: &LeaseSpec) -> LeaseSpec {
        let now = MicroTime(Timestamp::now());
        let is_renewal = former.holder_identity.as_ref() == Some(&self.identity);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: Some(DURATION_SECONDS.into()),
            acquire_time: former
                .acquire_time
                .clone()
                .filter(|_| is_renewal)
                .or_else(|| Some(now.clone())),
            renew_time: Some(now),
            lease_transitions: Some(former.lease_transitions.unwrap_or(0) + i32::from(!is_renewal)),
            ..LeaseSpec::default()
        }
    }
}

/// Calls `renew` regularly, whose result says whether the lease is still held. This function
/// returns when the lease is no longer held, or when [`RENEW_DEADLINE`] has passed since the start
/// of the last successful call.
async fn run_renewals(mut renewed: Instant, mut renew: impl AsyncFnMut() -> kube::Result<bool>) {
    loop {
        let next = async {
            sleep(RETRY_PERIOD).await;
            let started = Instant::now();
            renew().await.map(|is_held| is_held.then_some(started))
        };
        match timeout_at(renewed + RENEW_DEADLINE, next).await {
            Ok(Ok(Some(started))) => renewed = started,
            Ok(Ok(None)) => return,
            Ok(Err(error)) => tracing::warn!(%error, "failed to renew the lease"),
            Err(_) => {
                tracing::warn!("the lease was not renewed in time");
                return;
            }
        }
    }
}

/// Returns whether a write of the lease has succeeded. The code 409 is no error: it means that
/// another operator wrote the lease first.
fn write_result(result: kube::Result<Lease>) -> kube::Result<bool> {
    match result {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn lease(holder: &str) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.into()),
            lease_duration_seconds: Some(15),
            ..LeaseSpec::default()
        }
    }

    #[test]
    fn acquires_only_free_and_expired_leases() {
        for (holder, seconds, expected) in [
            ("other", 15, LeaseAction::Wait),
            ("other", 16, LeaseAction::Acquire),
            ("", 0, LeaseAction::Acquire),
            ("me", 99, LeaseAction::Renew),
        ] {
            let action = decide(&lease(holder), "me", Duration::from_secs(seconds));
            assert_eq!(action, expected, "{holder:?} after {seconds} s");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gives_up_before_another_operator_can_acquire_the_lease() {
        for is_unresponsive in [true, false] {
            let (acquired, mut calls) = (Instant::now(), 0);
            run_renewals(acquired, async || {
                calls += 1;
                match calls {
                    // The lease may have been written when the call started.
                    1 => {
                        sleep(Duration::from_secs(5)).await;
                        Ok(true)
                    }
                    _ if is_unresponsive => pending::<kube::Result<bool>>().await,
                    _ => Err(kube::Error::TlsRequired),
                }
            })
            .await;
            let since_renewal = acquired.elapsed() - RETRY_PERIOD;
            assert_eq!(
                since_renewal.as_secs(),
                10,
                "unresponsive: {is_unresponsive}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn holds_the_lease_while_renewals_succeed() {
        let (acquired, mut calls) = (Instant::now(), 0);
        run_renewals(acquired, async || {
            calls += 1;
            sleep(Duration::from_secs(3)).await;
            Ok(calls < 100)
        })
        .await;
        assert_eq!(calls, 100);
        assert_eq!(acquired.elapsed().as_secs(), 500);
    }

    #[test]
    fn expired_leases_have_no_holder() {
        let renewed = Timestamp::UNIX_EPOCH;
        let at = |seconds| Timestamp::from_second(seconds).unwrap();
        let lease = LeaseSpec {
            renew_time: Some(MicroTime(renewed)),
            ..lease("me")
        };
        assert_eq!(holder(&lease, at(15)), Some("me".into()));
        assert_eq!(holder(&lease, at(16)), None);
        assert_eq!(holder(&LeaseSpec::default(), renewed), None);
    }
}
