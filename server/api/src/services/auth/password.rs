//! Hashes and verifies passwords for the Auth service, with bcrypt in the format of
//! `golang.org/x/crypto/bcrypt`.
//!
//! Guarantees: hashing, which intentionally takes milliseconds, does not block other requests. It
//! uses a small number of threads and a bounded queue. Checking the password of an unknown user
//! takes as long as checking a wrong password, whatever the cost of each stored hash.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use metastore_state_machine::Auth;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::error::{self, RpcError};

/// Maximum number of passwords that wait for a thread.
const MAX_QUEUED: usize = 1024;

/// Maximum length of a password. bcrypt ignores further bytes.
const MAX_PASSWORD_BYTES: usize = 72;

/// The costs that bcrypt supports.
const VALID_COSTS: std::ops::RangeInclusive<u32> = 4..=31;

/// The part of a client's password that bcrypt reads.
#[derive(Clone)]
pub(crate) struct Password(Vec<u8>);

impl Password {
    pub(crate) fn new(text: String) -> Self {
        Self(text.as_bytes()[..text.len().min(MAX_PASSWORD_BYTES)].to_vec())
    }
}

/// Caches the highest bcrypt cost among the hashes of all users. The users are searched once after
/// each change of users or roles.
#[derive(Default)]
pub(crate) struct HighestCost(Mutex<CachedCost>);

#[derive(Default)]
struct CachedCost {
    /// The users and roles that were searched.
    auth: Weak<Auth>,
    cost: Option<u32>,
}

impl HighestCost {
    /// Returns the highest cost in `auth`, or `None` if no user has a valid hash.
    pub(crate) fn of(&self, auth: &Arc<Auth>) -> Option<u32> {
        let mut cached = self.0.lock();
        if !std::ptr::eq(cached.auth.as_ptr(), Arc::as_ptr(auth)) {
            let costs = auth.users().filter_map(|(_, user)| cost_of(&user.password));
            *cached = CachedCost {
                auth: Arc::downgrade(auth),
                cost: costs.max(),
            };
        }
        cached.cost
    }
}

pub(crate) struct PasswordHasher {
    cost: u32,
    /// Limits the number of passwords that are waiting or being processed.
    queue_permits: Arc<Semaphore>,
    /// Limits the number of passwords that are being processed.
    running_permits: Arc<Semaphore>,
}

impl PasswordHasher {
    /// Creates a hasher whose new hashes have `cost` (`--bcrypt-cost`). Each step of the cost
    /// doubles the duration.
    pub(crate) fn new(cost: u32) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cost,
            queue_permits: Arc::new(Semaphore::new(MAX_QUEUED)),
            // The other CPUs are left to authenticated users.
            running_permits: Arc::new(Semaphore::new(cpus.div_ceil(2))),
        }
    }

    pub(crate) async fn hash(&self, password: String) -> Result<Bytes, RpcError> {
        check_length(&password)?;
        let cost = self.cost;
        let hashed = self.run_on_pool(move || bcrypt::hash_with_result(password, cost));
        let hashed = hashed.await?.map_err(RpcError::unknown)?;
        // Go writes this version of the format. The other versions have the same meaning.
        Ok(hashed.format_for_version(bcrypt::Version::TwoA).into())
    }

    /// Returns whether `hash` belongs to the password.
    ///
    /// A negative result always takes as long as a check of a hash with the cost that `highest`
    /// returns, even if there is no hash. Otherwise the duration would reveal which users exist.
    pub(crate) async fn verify(
        &self,
        Password(password): Password,
        hash: Option<Bytes>,
        highest: impl FnOnce() -> Option<u32> + Send + 'static,
    ) -> Result<bool, RpcError> {
        let configured_cost = self.cost;
        self.run_on_pool(move || {
            let cost = hash.as_deref().and_then(cost_of);
            let hash = hash.as_deref().map(std::str::from_utf8);
            if let (Some(_), Some(Ok(hash))) = (cost, hash)
                && bcrypt::verify(&password, hash).unwrap_or(false)
            {
                return true;
            }

            for cost in missing_costs(cost, highest().unwrap_or(configured_cost)) {
                // Only the duration matters.
                let _ = bcrypt::hash_with_salt(&password, cost, [0; 16]);
            }
            false
        })
        .await
    }

    /// Runs `work` on a thread for blocking work when one is free. Fails if the queue is full.
    async fn run_on_pool<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RpcError> {
        let queue_permit = self.queue_permits.clone().try_acquire_owned();
        let queue_permit = queue_permit.map_err(|_| error::TOO_MANY_REQUESTS)?;
        let running_permit = self.running_permits.clone().acquire_owned().await;
        let running_permit = running_permit.map_err(|_| error::STOPPED)?;

        // If the client cancels the request, the work continues and still counts towards the limit.
        let work = move || {
            let _held = (queue_permit, running_permit);
            work()
        };
        let result = metastore_blocking::spawn_blocking(work).await;
        result.map_err(|_| error::STOPPED)
    }
}

/// Returns the costs of the additional hashes that make a failed check take as long as a check at
/// the cost `highest`. `cost` is that of the hash which was checked, or `None` if there was none.
///
/// One step of the cost doubles the work, so one additional hash for each missing step adds up to
/// the difference. For example, after a check at cost 8, hashes at the costs 8 and 9 bring the
/// total to that of cost 10.
fn missing_costs(cost: Option<u32>, highest: u32) -> std::ops::Range<u32> {
    match cost {
        Some(cost) => cost..highest,
        None => highest..highest + 1,
    }
}

/// Rejects passwords that bcrypt would truncate.
pub(crate) fn check_length(password: &str) -> Result<(), RpcError> {
    match password.len() {
        0..=MAX_PASSWORD_BYTES => Ok(()),
        _ => Err(error::PASSWORD_TOO_LONG),
    }
}

/// Returns the cost of a stored hash, or None if it is invalid.
fn cost_of(hash: &[u8]) -> Option<u32> {
    let hash: bcrypt::HashParts = std::str::from_utf8(hash).ok()?.parse().ok()?;
    let cost = hash.get_cost();
    VALID_COSTS.contains(&cost).then_some(cost)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::time::{Duration, Instant};

    use super::*;

    #[tokio::test]
    async fn hashes_have_the_format_of_etcd() {
        let hasher = PasswordHasher::new(4);
        let hash = hasher.hash("secret".to_owned()).await.expect("a hash");
        assert!(hash.starts_with(b"$2a$04$") && hash.len() == 60, "{hash:?}");
        let matches = async |password: &str, hash: &Bytes| {
            let hash = Some(hash.clone());
            hasher
                .verify(Password::new(password.to_owned()), hash, || None)
                .await
                .expect("a response")
        };
        assert!(matches("secret", &hash).await);
        assert!(!matches("Secret", &hash).await);
        // Created by golang.org/x/crypto/bcrypt.
        let of_etcd =
            Bytes::from_static(b"$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga");
        assert!(matches("allmine", &of_etcd).await);
        assert!(
            !matches("", &Bytes::new()).await,
            "a user without a password has no hash"
        );
    }

    #[tokio::test]
    async fn passwords_that_bcrypt_would_truncate_are_rejected() {
        let hasher = PasswordHasher::new(4);
        assert!(hasher.hash("x".repeat(72)).await.is_ok());
        assert_eq!(
            hasher.hash("x".repeat(73)).await,
            Err(error::PASSWORD_TOO_LONG)
        );
    }

    #[tokio::test]
    async fn a_login_keeps_only_what_bcrypt_reads() {
        let hasher = PasswordHasher::new(4);
        let hash = hasher.hash("x".repeat(72)).await.ok();
        for (length, matches) in [(71, false), (72, true), (1 << 20, true)] {
            let password = Password::new("x".repeat(length));
            assert!(password.0.capacity() <= MAX_PASSWORD_BYTES);
            let result = hasher.verify(password, hash.clone(), || None).await;
            assert_eq!(result, Ok(matches), "{length} bytes");
        }
    }

    #[test]
    fn the_highest_cost_is_searched_once_for_each_state() {
        let highest = HighestCost::default();
        let auth = Arc::<Auth>::default();
        assert_eq!(highest.of(&auth), None);
        highest.0.lock().cost = Some(9);
        assert_eq!(highest.of(&auth), Some(9));
        drop(auth);
        assert_eq!(highest.of(&Arc::default()), None);
    }

    #[tokio::test]
    async fn cancelled_password_checks_still_count_towards_the_limit() {
        let hasher = PasswordHasher::new(4);
        let running_permits = hasher.running_permits.available_permits();
        let [running, max_running] = <[Arc<AtomicUsize>; 2]>::default();
        for _ in 0..20 {
            let (running, max_running) = (running.clone(), max_running.clone());
            let work = hasher.run_on_pool(move || {
                max_running.fetch_max(running.fetch_add(1, Relaxed) + 1, Relaxed);
                std::thread::sleep(Duration::from_millis(20));
                running.fetch_sub(1, Relaxed);
            });
            // The work is running or queued when the client cancels.
            let _ = tokio::time::timeout(Duration::from_millis(1), work).await;
        }
        let all = u32::try_from(running_permits).expect("few");
        let _all = hasher
            .running_permits
            .acquire_many(all)
            .await
            .expect("open");
        assert_eq!(hasher.queue_permits.available_permits(), MAX_QUEUED);
        let max_running = max_running.load(Relaxed);
        assert!(
            (1..=running_permits).contains(&max_running),
            "{max_running} at a time"
        );
    }

    #[test]
    fn every_password_check_has_the_same_number_of_rounds() {
        for cost in [Some(9), Some(6), Some(4), None] {
            let costs = missing_costs(cost, 9).chain(cost);
            let rounds: u32 = costs.map(|cost| 1 << cost).sum();
            assert_eq!(rounds, 1 << 9, "{cost:?}");
        }
    }

    #[tokio::test]
    #[ignore = "limits real time: make soak"]
    async fn soak_every_password_check_takes_the_same_time() {
        // The configured cost was 9 before, and is 4 now.
        let hash = |cost| async move {
            let hasher = PasswordHasher::new(cost);
            let hash = hasher.hash("secret".to_owned());
            Some(hash.await.expect("a hash"))
        };
        let hashes = [
            hash(9).await,
            hash(6).await,
            hash(4).await,
            Some(Bytes::from_static(b"no hash")),
            None,
        ];
        let hasher = PasswordHasher::new(4);
        // Uses the minimum of several measurements, because other processes may be running.
        let mut best = [f64::MAX; 5];
        for _ in 0..10 {
            for (best, hash) in best.iter_mut().zip(&hashes) {
                let since = Instant::now();
                let matches =
                    hasher.verify(Password::new("wrong".to_owned()), hash.clone(), || Some(9));
                assert_eq!(matches.await, Ok(false));
                *best = best.min(since.elapsed().as_secs_f64());
            }
        }
        best.sort_by(f64::total_cmp);
        // One step of the cost would double it.
        assert!(best[4] < 1.8 * best[0], "{best:?}");
    }
}
