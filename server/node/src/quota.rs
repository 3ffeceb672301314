//! The admission of writes. Before the client API proposes a command, it calls [`Quota::admit`],
//! which decides whether there is space for the command: in the store (etcd:
//! server/storage/quota.go), in the groups of its keys, and below their prefixes.
//!
//! A full store usually raises the alarm NOSPACE, as in etcd. A store that *recovers* compacts old
//! revisions instead, while writes wait (see `recovery`). A write is *in flight* from its admission
//! until it is applied.
//!
//! Guarantees: the effect of a log entry never depends on these decisions, so members with
//! different limits keep the same state. A write whose user lacks the permission for it never
//! waits. As long as the store is below its quota, a write of keys without a limit of their own
//! takes no lock, allocates nothing and reads no clock.

mod growth;
mod ledger;
mod limits;
mod recovery;
mod report;
mod waiting;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_metrics::{Collect, Scrape};
use metastore_mvcc::{CompactionWaiter, Store, human_size};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use metastore_proto::metastorepb::UsageResponse;
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::{Error as ApplyError, StateView};
use metastore_throttle::Throttle;
use parking_lot::Mutex;
use prost::Message;

use crate::command_cost::Summary;
use crate::error::Error;
use crate::options::Options;
use growth::{Growths, Scope};
use ledger::{Excess, Fit, Ledger};
use limits::ScopeLimits;
use recovery::Recovery;
use report::{QuotaMetrics, largest_group, named_usage};
use waiting::{LARGE_WRITE_BYTES, Reason, WaitingWrites};

/// The largest group is compared with its share of the quota again when the size of the store has
/// changed by more than `share / SHARE_CHECK_STEPS` bytes.
const SHARE_CHECK_STEPS: u64 = 64;
/// Interval between two warnings of the same kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The part of a member that admits writes.
pub struct Quota {
    /// The quota of the whole store in bytes, or 0 if there is none.
    limit: u64,
    member_id: MemberId,
    raft: RaftHandle,
    store: Store,
    view: StateView,
    /// The limits of the prefixes, of the groups and of the store's current data.
    scopes: ScopeLimits,
    recovery: Arc<Recovery>,
    ledger: Mutex<Ledger>,
    /// The estimated size of the large writes in flight. Counting small ones would slow every put.
    in_flight_bytes: AtomicU64,
    waiting: Arc<WaitingWrites>,
    metrics: Arc<QuotaMetrics>,
    /// The size that the store had when the groups were last compared with their share.
    size_at_share_check: AtomicU64,
    share_warnings: Mutex<Throttle>,
    full_warnings: Mutex<Throttle>,
}

/// Allows a command to be proposed. The command counts as in flight until this is dropped.
pub struct Permit<'a> {
    quota: &'a Quota,
    /// The estimated size of the command, and whether it may take long to apply.
    pub(crate) summary: Summary,
    /// What the ledger has reserved for the command, if the command was checked against it.
    growths: Option<Growths>,
}

impl Drop for Permit<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.summary.bytes >= LARGE_WRITE_BYTES || self.growths.is_some() {
            self.quota.release(self);
        }
    }
}

/// A command that is near some limit, and so needs a closer check.
#[derive(Clone, Copy)]
struct Write<'a> {
    command: &'a Command,
    summary: Summary,
    /// Whether the store recovers at its quota, instead of raising the alarm.
    recovers: bool,
    /// Whether the write is the first of the queue in which it waits. If it is not, it must not
    /// overtake the writes that already wait for the same reason.
    has_turn: bool,
}

/// The result of one attempt to admit a write:
/// - `Ok(Ok(permit))`: the write is admitted.
/// - `Ok(Err(excess))`: the write is rejected, because it would exceed that limit.
/// - `Err(reason)`: the write must wait, and try again.
type Attempt<'a> = Result<Result<Permit<'a>, Excess>, Reason>;

impl Quota {
    pub(crate) fn new(options: &Options, raft: RaftHandle, store: Store, view: StateView) -> Self {
        let limit = options.limits.quota_backend_bytes;
        let metrics = Arc::<QuotaMetrics>::default();
        let waiting = Arc::<WaitingWrites>::default();
        let listener = waiting.clone();
        store.on_space_freed(Arc::new(move || listener.wake()));

        let recovery = Recovery::new(
            options.quota_rules.recovery,
            limit,
            raft.clone(),
            store.clone(),
            view.clone(),
            metrics.clone(),
            waiting.clone(),
        );

        Self {
            limit,
            member_id: options.member_id,
            scopes: ScopeLimits::new(&options.quota_rules, limit, store.clone()),
            recovery: Arc::new(recovery),
            ledger: Mutex::default(),
            in_flight_bytes: AtomicU64::new(0),
            waiting,
            raft,
            store,
            view,
            metrics,
            size_at_share_check: AtomicU64::new(0),
            share_warnings: Mutex::new(Throttle::new(WARNING_INTERVAL)),
            full_warnings: Mutex::new(Throttle::new(WARNING_INTERVAL)),
        }
    }

    /// Waits until there is space for a valid command, or rejects it. The caller must keep the
    /// permit until the command is applied, so that concurrent commands cannot exceed a limit
    /// together.
    pub async fn admit(&self, command: &Command) -> Result<Permit<'_>, Error> {
        let summary = Summary::of(command);
        // The fast path admits a command that no limit can affect. Like etcd, it also admits one
        // that adds no data, such as a transaction without puts (quota.go Available).
        if summary.bytes == 0
            || !self.is_near_quota(summary.bytes) && !self.scopes.is_limited(command)
        {
            return Ok(self.permit(summary, None));
        }
        // The future is boxed, because the future of every write would otherwise contain it.
        Box::pin(self.admit_near_limit(command, summary)).await
    }

    /// Does what etcd does before all other checks of a request: if the store has no space for the
    /// command, this raises the alarm NOSPACE and fails. A store that recovers always passes.
    pub async fn check_store(&self, command: &Command) -> Result<(), Error> {
        let bytes = Summary::of(command).bytes;
        let is_full =
            self.limit > 0 && bytes > 0 && self.store.committed_bytes() + bytes >= self.limit;
        if !is_full || self.recovery.is_active() {
            return Ok(());
        }

        self.raise_alarm().await?;
        self.metrics.rejections.with(["store"]).inc();
        Err(ApplyError::NoSpace.into())
    }

    /// Returns whether `bytes` more would reach the quota of the store, or the alarm NOSPACE is
    /// raised. It also logs a warning if a group uses more than its share.
    #[inline]
    fn is_near_quota(&self, bytes: u64) -> bool {
        if self.limit == 0 {
            return false;
        }
        // The writes in flight are read before the size, so that a write that ends meanwhile is not
        // missed.
        let in_flight = self.in_flight_bytes.load(SeqCst);
        let size = self.store.committed_bytes();
        self.check_shares(size);
        size + in_flight + bytes >= self.limit || self.view.has_no_space_alarm()
    }

    /// The slow path of [`Self::admit`], which may wait.
    async fn admit_near_limit(
        &self,
        command: &Command,
        summary: Summary,
    ) -> Result<Permit<'_>, Error> {
        let permission = self.view.check_command(command);
        // A write of kube-apiserver's compactor shows a store of Kubernetes, which recovers, even
        // if the store has no key yet that shows this. Such a write counts only if its user has the
        // permission for it.
        let recovers = self.recovery.is_active()
            || permission.is_ok() && self.recovery.is_activated_by(command);
        if !recovers {
            self.check_store(command).await?;
        }

        let mut write = Write {
            command,
            summary,
            recovers,
            has_turn: false,
        };

        if let Err(denied) = permission {
            // This member may not have applied a new permission yet. So the write is proposed if
            // there is room, and the state machine decides about the permission. The write does not
            // count as in flight. Without room, the caller gets the denial, because the error of a
            // limit would reveal sizes.
            let uncounted = Summary {
                bytes: 0,
                ..summary
            };
            if !self.has_room(write) {
                return Err(denied.into());
            }
            return Ok(self.permit(uncounted, None));
        }

        let mut attempt = self.attempt(write);
        if let Err(reason) = &attempt {
            // `wait` repeats the attempt only when the write is the first of its queue.
            write.has_turn = true;
            let bytes = command.encoded_len() as u64;
            attempt = self
                .waiting
                .wait(reason.clone(), bytes, || self.attempt(write))
                .await;
        }

        // A reason to wait is left only if the wait has timed out, or too many writes were waiting.
        // A write that has waited for the end of the alarm or for a compaction then finds the store
        // full. One that has waited for other writes in flight (`InFlight`) exceeds no limit
        // itself, and gets the error for an overload.
        let (scope, error) = match attempt {
            Ok(Ok(permit)) => return Ok(permit),
            Ok(Err(excess)) => (excess.scope.clone(), self.scopes.error(&excess)),
            Err(Reason::Alarm | Reason::Compaction { .. }) => {
                (Scope::Store, ApplyError::NoSpace.into())
            }
            Err(Reason::InFlight(_)) => return Err(Error::TooManyRequests),
        };
        self.count_rejection(&scope);
        Err(error)
    }

    /// Returns whether a write could be admitted at once, without a wait or a compaction. It
    /// reserves nothing, and ignores the writes that wait. A store that recovers has no room as
    /// soon as it is near its quota, because the write might then need a compaction.
    fn has_room(&self, write: Write<'_>) -> bool {
        let growths = self.scopes.growths(write.command, write.recovers);
        let levels = |scope: &Scope| self.scopes.levels(scope, write.recovers);
        let fit = self.ledger.lock().check(&growths, levels, |_| false);
        matches!(fit, Fit::Fits(_)) && !(write.recovers && self.is_near_quota(write.summary.bytes))
    }

    /// Decides about a write, and checks a rejection a second time.
    fn attempt(&self, write: Write<'_>) -> Attempt<'_> {
        match self.decide(write) {
            // The rejection may be wrong. If the write's key is created after its growth was
            // computed, but before the usage of the scope is read, the key is counted in both.
            Ok(Err(_)) => self.decide(write),
            attempt => attempt,
        }
    }

    /// Checks a write against all limits once, and reserves its space if it fits.
    fn decide(&self, write: Write<'_>) -> Attempt<'_> {
        let Write {
            command,
            summary,
            recovers,
            has_turn,
        } = write;
        let is_behind = |reason: &Reason| !has_turn && self.waiting.has_queue(reason);

        // `make_room` starts a compaction if one is needed, and returns a reason if the write has
        // to wait.
        if recovers && self.is_near_quota(summary.bytes) {
            let in_flight = self.in_flight_bytes.load(SeqCst);
            if let Some(reason) =
                self.recovery
                    .make_room(command, summary.bytes, in_flight, is_behind)
            {
                // From now on, readers of old revisions may delay a compaction only briefly.
                self.store.hurry_compactions(CompactionWaiter::Write);
                return Err(reason);
            }
        }

        // The write fits into all its scopes (`Fits`, with the reserves that it uses), is too large
        // beside the applied data (`Exceeds`), or has to wait for other writes in a scope
        // (`Waits`).
        let growths = self.scopes.growths(command, recovers);
        let mut ledger = self.ledger.lock();
        let levels = |scope: &Scope| self.scopes.levels(scope, recovers);
        match ledger.check(&growths, levels, |scope| {
            is_behind(&Reason::InFlight(scope.clone()))
        }) {
            Fit::Fits(reserves) => {
                ledger.add(&growths, reserves);
                Ok(Ok(self.permit(summary, Some(growths))))
            }
            Fit::Exceeds(excess) => Ok(Err(excess)),
            Fit::Waits(scope) => Err(Reason::InFlight(scope)),
        }
    }

    #[inline]
    fn permit(&self, summary: Summary, growths: Option<Growths>) -> Permit<'_> {
        if summary.bytes >= LARGE_WRITE_BYTES {
            self.in_flight_bytes.fetch_add(summary.bytes, SeqCst);
        }
        Permit {
            quota: self,
            summary,
            growths,
        }
    }

    /// Gives back what was reserved for a permit, and lets the waiting writes try again.
    fn release(&self, permit: &Permit<'_>) {
        if permit.summary.bytes >= LARGE_WRITE_BYTES {
            self.in_flight_bytes.fetch_sub(permit.summary.bytes, SeqCst);
        }
        if let Some(growths) = &permit.growths {
            self.ledger.lock().remove(growths);
        }
        self.waiting.wake();
    }

    fn count_rejection(&self, scope: &Scope) {
        if *scope == Scope::Store && self.full_warnings.lock().try_pass(Instant::now()) {
            self.warn_full("the store is full; rejecting writes that add data");
        }
        let quota = match scope {
            Scope::Store => "store",
            Scope::Prefix(_) => "prefix",
            Scope::Group(_) => "group",
        };
        self.metrics.rejections.with([quota]).inc();
    }

    /// Returns a response to a request for the usage, in which only the quotas are filled in.
    pub(crate) fn describe(&self) -> UsageResponse {
        UsageResponse {
            quota: self.limit,
            ..self.scopes.describe()
        }
    }

    /// Raises the alarm NOSPACE for this member, unless it is raised already.
    async fn raise_alarm(&self) -> Result<(), Error> {
        let alarms = self.view.alarms(AlarmType::Nospace);
        if alarms
            .iter()
            .any(|alarm| alarm.member_id == self.member_id.get())
        {
            return Ok(());
        }
        if alarms.is_empty() {
            self.warn_full("message exceeded backend quota; raising alarm");
        }

        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: self.member_id.get(),
            alarm: AlarmType::Nospace.into(),
        };
        self.raft.propose(command(Request::Alarm(alarm))).await??;
        Ok(())
    }

    fn warn_full(&self, message: &str) {
        let (largest_group, usage) = largest_group(&self.store).unzip();
        tracing::warn!(
            quota_size_bytes = self.limit,
            quota_size = human_size(self.limit),
            error = "etcdserver: no space",
            largest_group,
            largest_group_bytes = usage.map(|usage| usage.bytes),
            largest_group_history_bytes = usage.map(|usage| usage.history_bytes),
            "{message}"
        );
    }

    /// Warns if a group uses more than its share. `size` is the size of the store.
    #[inline]
    fn check_shares(&self, size: u64) {
        if let Some(share) = self.scopes.group_share()
            && size > share
            && size.abs_diff(self.size_at_share_check.load(Relaxed)) > share / SHARE_CHECK_STEPS
        {
            self.size_at_share_check.store(size, Relaxed);
            self.warn_of_large_group(share);
        }
    }

    #[cold]
    fn warn_of_large_group(&self, share: u64) {
        if let Some((group, usage)) = self.scopes.largest_group_with_share().map(named_usage)
            && usage.total_bytes() > share
            && self.share_warnings.lock().try_pass(Instant::now())
        {
            tracing::warn!(
                group,
                bytes = usage.bytes,
                history_bytes = usage.history_bytes,
                share_bytes = share,
                "a group of keys uses more than its share of the quota"
            );
        }
    }
}

impl Collect for Quota {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        // This creates each series, because an alert can see the first rejection only if the series
        // has existed before.
        for quota in ["store", "group", "prefix"] {
            self.metrics.rejections.with([quota]);
        }
        self.metrics.collect_metrics(scrape);
        self.scopes.report(self.recovery.is_active(), scrape);
    }
}
