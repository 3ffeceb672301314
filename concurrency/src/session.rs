//! A session: a lease that is kept alive in the background. An application opens one before it uses
//! a mutex or an election, whose keys are attached to that lease.
//!
//! Guarantees: the lease is renewed three times in its TTL, through another member if one does not
//! respond. A loss of the lease is detected as soon as the key of a lock or election is deleted
//! with it, and otherwise at the next renewal. At the latest, the session counts as lost one TTL
//! after the last successful renewal was sent.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Error as ClientError, LeaseClient, LeaseKeepAliveStream, LeaseKeeper};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::Error;
use crate::error::{RETRY_INTERVAL, recover, retry_if_stale};

/// Number of renewals in one TTL. It is the same as in etcd's Go client.
const RENEWALS_PER_TTL: u32 = 3;
/// Number of members that are tried in one TTL if none responds.
const MEMBERS_TRIED_PER_TTL: u32 = 12;
/// The error of `etcd_client` if the lease does not exist. Opening a stream of renewals already
/// sends a first renewal, and fails with this text.
const NO_LEASE: &str = "lease not found";

/// A lease that is kept alive until the session is closed or its last clone is dropped.
///
/// The lease of a dropped session expires, and the keys that are attached to it are deleted.
///
/// ```no_run
/// use std::time::Duration;
///
/// use etcd_client::Client;
/// use metastore_concurrency::{Error, Session};
///
/// # async fn work() {}
/// # async fn example(client: Client) -> Result<(), Error> {
/// let session = Session::open(client, Duration::from_secs(10)).await?;
/// tokio::select! {
///     () = session.lost() => return Err(Error::SessionLost),
///     () = work() => {}
/// }
/// session.close().await
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    inner: Arc<SessionInner>,
}

struct SessionInner {
    client: Client,
    lease: i64,
    /// Becomes true, or is closed, when the lease is no longer renewed.
    lost: watch::Receiver<bool>,
    renewal_task: AbortHandle,
    /// Wakes the task that renews the lease.
    renew_now: Arc<Notify>,
    /// A local lock for each mutex or election that tasks of this session use. All these tasks
    /// would have the same key in the cluster, so they take turns.
    turns: Mutex<HashMap<Vec<u8>, Arc<tokio::sync::Mutex<()>>>>,
}

impl Drop for SessionInner {
    fn drop(&mut self) {
        self.renewal_task.abort();
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lease = format_args!("{:x}", self.inner.lease).to_string();
        f.debug_struct("Session")
            .field("lease", &lease)
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Opens a session with a new lease. `ttl` is rounded up to whole seconds; the cluster can
    /// grant more.
    ///
    /// # Errors
    /// Errors of granting the lease.
    pub async fn open(client: Client, ttl: Duration) -> Result<Self, Error> {
        let seconds = i64::try_from(ttl.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
        let sent_at = Instant::now();
        let lease = client.lease_client().grant(seconds.max(1), None).await?;
        let ttl = Duration::from_secs(u64::try_from(lease.ttl()).unwrap_or(0));
        Ok(Self::keep(client, lease.id(), sent_at + ttl, ttl))
    }

    /// Opens a session with an existing lease, as `WithLease` of Go's package does, and keeps the
    /// lease alive.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if the lease does not exist; errors of the request.
    pub async fn with_lease(client: Client, lease: i64) -> Result<Self, Error> {
        let sent_at = Instant::now();
        let response = client.lease_client().time_to_live(lease, None).await?;
        let seconds = |seconds: i64| Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        if response.ttl() <= 0 {
            return Err(Error::SessionLost);
        }
        let remaining = seconds(response.ttl());
        let ttl = seconds(response.granted_ttl());
        Ok(Self::keep(client, lease, sent_at + remaining, ttl))
    }

    /// Former name of [`Session::with_lease`].
    ///
    /// # Errors
    /// The same as those of [`Session::with_lease`].
    pub async fn of_lease(client: Client, lease: i64) -> Result<Self, Error> {
        Self::with_lease(client, lease).await
    }

    /// Returns a session that keeps a lease alive. The lease is known to be valid until `deadline`.
    fn keep(client: Client, lease: i64, deadline: Instant, ttl: Duration) -> Self {
        let (lost_sender, lost) = watch::channel(false);
        let renew_now = Arc::new(Notify::new());
        let renewals = keep_alive(client.clone(), lease, deadline, ttl, renew_now.clone());
        let renewal_task = tokio::spawn(async move {
            renewals.await;
            lost_sender.send_replace(true);
        });

        let inner = SessionInner {
            client,
            lease,
            lost,
            renewal_task: renewal_task.abort_handle(),
            renew_now,
            turns: Mutex::default(),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Returns the client of the session.
    pub fn client(&self) -> &Client {
        &self.inner.client
    }

    /// Returns the id of the lease.
    pub fn lease(&self) -> i64 {
        self.inner.lease
    }

    /// Returns whether the lease is known to be lost.
    pub fn is_lost(&self) -> bool {
        *self.inner.lost.borrow() || self.inner.lost.has_changed().is_err()
    }

    /// Resolves when the lease is lost or no longer renewed. Locks and leaderships of the session
    /// can then be held by others.
    pub async fn lost(&self) {
        // The wait also ends with an error, when the sender is dropped with the task that renews
        // the lease.
        let _ = self.inner.lost.clone().wait_for(|lost| *lost).await;
    }

    /// Revokes the lease, which deletes all keys that are attached to it.
    ///
    /// # Errors
    /// Errors of revoking the lease. A missing lease is not an error.
    pub async fn close(self) -> Result<(), Error> {
        self.inner.renewal_task.abort();

        // A revocation needs the permission for the keys of the lease, so the cluster rejects an
        // outdated token. It accepts such a token for granting a lease, and for reading its TTL.
        let client = self.client();
        let lease = self.lease();
        let revoke = || async { client.lease_client().revoke(lease).await };
        match retry_if_stale(client, revoke).await {
            Err(ClientError::GRpcStatus(status)) if status.code() == tonic::Code::NotFound => {
                Ok(())
            }
            result => Ok(result.map(drop)?),
        }
    }

    /// Stops renewing the lease, so that it expires.
    pub fn orphan(self) {
        self.inner.renewal_task.abort();
    }

    /// Checks immediately whether the lease still exists, after one of its keys was deleted.
    pub(crate) fn check_lease(&self) {
        self.inner.renew_now.notify_one();
    }

    /// Returns the result of `future`, or an error if the session is lost before.
    pub(crate) async fn unless_lost<T>(
        &self,
        future: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::select! {
            biased;
            () = self.lost() => Err(Error::SessionLost),
            result = future => result,
        }
    }

    /// Waits until no other task of this session uses the mutex or election with this `name`. The
    /// others wait until the result is dropped.
    pub(crate) async fn turn(&self, name: &[u8]) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = self.turn_of(name);
        turn.lock_owned().await
    }

    /// Like [`Session::turn`], but without waiting.
    pub(crate) fn try_turn(&self, name: &[u8]) -> Option<tokio::sync::OwnedMutexGuard<()>> {
        self.turn_of(name).try_lock_owned().ok()
    }

    fn turn_of(&self, name: &[u8]) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.inner.turns.lock();
        // The locks that no task holds or waits for are removed.
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        turns.entry(name.to_vec()).or_default().clone()
    }
}

/// A stream of renewals through one member.
type Stream = (LeaseKeeper, LeaseKeepAliveStream);

/// Renews the lease until it is lost or its TTL has passed without a renewal. `renew_now` triggers
/// a renewal immediately.
async fn keep_alive(
    client: Client,
    lease: i64,
    mut deadline: Instant,
    ttl: Duration,
    renew_now: Arc<Notify>,
) {
    let mut stream = None;
    // The loop ends if the lease does not exist, or if `deadline` passes before a renewal succeeds.
    while let Ok(Some((valid_until, used_stream))) =
        timeout_at(deadline, renew(&client, lease, stream, ttl)).await
    {
        deadline = valid_until;
        stream = Some(used_stream);
        tokio::select! {
            () = renew_now.notified() => {}
            () = sleep(ttl / RENEWALS_PER_TTL) => {}
        }
    }
}

/// Renews the lease once. Returns the time until which it is valid and the stream that was used, or
/// `None` if the lease does not exist. If a member does not respond, others are tried concurrently,
/// and the first response is used.
async fn renew(
    client: &Client,
    lease: i64,
    stream: Option<Stream>,
    ttl: Duration,
) -> Option<(Instant, Stream)> {
    let mut requests = FuturesUnordered::new();
    requests.push(renew_through_member(client.lease_client(), lease, stream));

    loop {
        tokio::select! {
            Some(result) = requests.next() => match result {
                Ok(result) => return result,
                // No error is final here: another member may respond, or this one later.
                Err(error) => {
                    if recover(client, error).await.is_err() {
                        sleep(RETRY_INTERVAL).await;
                    }
                }
            },
            () = sleep(ttl / MEMBERS_TRIED_PER_TTL) => {}
        }
        // A request has failed, or none has been answered in time. The next one opens a new stream,
        // which can lead to another member.
        requests.push(renew_through_member(client.lease_client(), lease, None));
    }
}

/// Renews the lease through one member, over the existing stream if there is one. Returns `None` if
/// the lease does not exist, which a response reports as a TTL of 0 or less.
async fn renew_through_member(
    mut leases: LeaseClient,
    lease: i64,
    stream: Option<Stream>,
) -> Result<Option<(Instant, Stream)>, ClientError> {
    let (mut keeper, mut responses) = match stream {
        Some(stream) => stream,
        None => match leases.keep_alive(lease).await {
            Err(ClientError::LeaseKeepAliveError(message)) if message == NO_LEASE => {
                return Ok(None);
            }
            result => result?,
        },
    };

    let sent_at = Instant::now();
    keeper.keep_alive().await?;
    let stream_ended = || ClientError::LeaseKeepAliveError("the stream has ended".to_owned());
    let response = responses.message().await?.ok_or_else(stream_ended)?;

    let seconds = u64::try_from(response.ttl()).unwrap_or(0);
    let valid_until = sent_at + Duration::from_secs(seconds);
    Ok((seconds > 0).then_some((valid_until, (keeper, responses))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Election, unresponsive_server};

    const TTL: Duration = Duration::from_secs(10);

    /// Creates a session whose lease was just renewed, with a cluster that no longer responds.
    fn unresponsive_session(client: Client) -> Session {
        Session::keep(client, 7, Instant::now() + TTL, TTL)
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_without_renewals_is_lost_after_its_ttl() {
        let (_server, client) = unresponsive_server::client().await;
        let session = unresponsive_session(client);
        let started = Instant::now();
        assert!(!session.is_lost());
        session.lost().await;
        assert_eq!(started.elapsed().as_secs(), TTL.as_secs());
        assert!(session.is_lost());
    }

    #[tokio::test(start_paused = true)]
    async fn requests_to_an_unresponsive_cluster_end_with_the_session() {
        let (_server, client) = unresponsive_server::client().await;
        let session = unresponsive_session(client);
        let started = Instant::now();
        let (mutex, election) = (
            crate::Mutex::new(&session, "lock"),
            Election::new(&session, "election"),
        );
        let (locked, elected) = tokio::join!(mutex.lock(), election.campaign("candidate"));
        assert!(matches!(locked, Err(Error::SessionLost)), "{locked:?}");
        assert!(matches!(elected, Err(Error::SessionLost)), "{elected:?}");
        assert_eq!(started.elapsed().as_secs(), TTL.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_of_a_session_wait_for_each_other_per_name() {
        let (_server, client) = unresponsive_server::client().await;
        let session = unresponsive_session(client);
        let turn = session.turn(b"one/").await;
        assert!(session.try_turn(b"one/").is_none());
        assert!(session.try_turn(b"another/").is_some());
        drop(turn);
        assert!(session.try_turn(b"one/").is_some());
    }
}
