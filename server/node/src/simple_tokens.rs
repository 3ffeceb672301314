//! The simple tokens that a member accepts, identified by their hashes (etcd:
//! `server/auth/simple_token.go`). Unlike a signed token (JWT), a simple token is a random text,
//! which is valid only on members that have stored it.
//!
//! When a client authenticates, the hash of its new token goes through the raft log, and
//! [`TokenApplyObserver`] adds it on every member. The client API then looks up the token of each
//! request here.
//!
//! Guarantees: after a token was issued, every member that has applied its log entry accepts it. A
//! token becomes invalid on a member when it was not used there for its TTL, when its user is
//! deleted or gets another password, or when authentication is disabled. After a regular restart, a
//! member accepts the same tokens as before, and those that were issued meanwhile. After a crash,
//! or after it has received a snapshot, it may not know some tokens. As in etcd, their clients must
//! authenticate again.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use metastore_proto::commandpb::{Authentication, Command, command::Request};
use metastore_state_machine::{Auth, Observer, Outcome, Response, StateView};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::token_file::{SavedToken, SavedTokens};

/// SHA-256 of a token's random part.
pub type TokenHash = [u8; 32];

/// Maximum number of tokens. If it is reached and none has expired, the least recently used quarter
/// is removed, and those clients must authenticate again.
const MAX_TOKENS: usize = 1 << 17;

struct SimpleToken {
    user: Arc<str>,
    /// The hash of the user's password when the token was issued.
    password: Bytes,
    /// The index of the log entry that has issued the token. The client's token contains it, too.
    index: u64,
    /// The time at which the token expires if it is not used, in milliseconds since
    /// `SimpleTokens::epoch`.
    ends: AtomicU64,
}

/// The valid tokens, and notifications of changed permissions.
pub struct SimpleTokens {
    by_hash: RwLock<HashMap<TokenHash, SimpleToken>>,
    epoch: Instant,
    ttl: Duration,
    /// A counter that grows whenever users, roles or permissions change.
    changes: watch::Sender<u64>,
    /// Whether the member is still applying the entries from before its start. The tokens in such
    /// entries may already be expired, so their age is taken from the time of issue in the entry.
    catching_up: AtomicBool,
}

impl SimpleTokens {
    /// Creates an empty set, in which a token expires after it was not used for `ttl`.
    pub(crate) fn new(ttl: Duration) -> Self {
        Self {
            by_hash: RwLock::default(),
            epoch: Instant::now(),
            ttl,
            changes: watch::Sender::new(0),
            catching_up: AtomicBool::new(true),
        }
    }

    /// Creates the command that publishes a new token through the log.
    pub fn new_authentication(
        user: String,
        hash: &TokenHash,
        auth_revision: u64,
    ) -> Authentication {
        Authentication {
            user,
            token_hash: hash.to_vec().into(),
            auth_revision,
            issued_ms: unix_millis(),
        }
    }

    /// Returns the user of a valid token, and restarts the token's TTL.
    pub fn user_for_token(&self, hash: &TokenHash, index: u64) -> Option<Arc<str>> {
        self.user_at(Instant::now(), hash, index)
    }

    /// Returns a receiver that is notified when users, roles or permissions have changed.
    pub fn subscribe_auth_changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn user_at(&self, now: Instant, hash: &TokenHash, index: u64) -> Option<Arc<str>> {
        let tokens = self.by_hash.read();
        let token = tokens.get(hash)?;
        let now = self.millis(now);
        if token.index != index || token.ends.load(Relaxed) <= now {
            return None;
        }
        token.ends.store(now + self.ttl_millis(), Relaxed);
        Some(token.user.clone())
    }

    /// Notes that everything that was committed before the start is applied. From now on the TTL of
    /// a token starts when its entry is applied, independent of the clocks of other members.
    pub(crate) fn caught_up(&self) {
        self.catching_up.store(false, Relaxed);
    }

    /// Returns the remaining TTL in milliseconds of a token whose entry is being applied.
    fn remaining_millis(&self, issued_ms: u64) -> u64 {
        let age = if self.catching_up.load(Relaxed) {
            unix_millis().saturating_sub(issued_ms)
        } else {
            0
        };
        self.ttl_millis().saturating_sub(age)
    }

    /// Returns all tokens with their remaining TTL for the next start of this member.
    pub(crate) fn save(&self, auth: &Auth) -> SavedTokens {
        let now = self.millis(Instant::now());
        let unix_now = unix_millis();
        let tokens = self.by_hash.read();

        let saved = tokens.iter().filter_map(|(hash, token)| {
            let remaining = token.ends.load(Relaxed).saturating_sub(now);
            (remaining > 0).then(|| SavedToken {
                token_hash: hash.to_vec(),
                user: token.user.to_string(),
                index: token.index,
                ends_ms: unix_now + remaining,
            })
        });

        SavedTokens {
            auth_revision: auth.revision(),
            tokens: saved.collect(),
        }
    }

    /// Restores the tokens of the last run, if users and roles have not changed since.
    pub(crate) fn restore(&self, saved: &SavedTokens, auth: &Auth) {
        if !auth.is_enabled() || saved.auth_revision != auth.revision() {
            return;
        }
        let unix_now = unix_millis();
        for token in &saved.tokens {
            let remaining = token.ends_ms.saturating_sub(unix_now);
            let remaining = remaining.min(self.ttl_millis());
            self.insert_applied(auth, &token.user, &token.token_hash, token.index, remaining);
        }
    }

    /// Adds a token that is not in the log, with the index 0. Only this process accepts it. This is
    /// for a sole voter whose files are gone, and which so cannot write to its log.
    pub fn insert_local(&self, auth: &Auth, user: &str, hash: &TokenHash) {
        self.insert_applied(auth, user, hash, 0, self.ttl_millis());
    }

    /// Adds a token that expires in `remaining` milliseconds. Nothing is added if the user does not
    /// exist or the hash is invalid.
    fn insert_applied(
        &self,
        auth: &Auth,
        user: &str,
        token_hash: &[u8],
        index: u64,
        remaining: u64,
    ) {
        let Ok(hash) = TokenHash::try_from(token_hash) else {
            return;
        };
        let Some(account) = auth.user(user) else {
            return;
        };
        if remaining == 0 {
            return;
        }

        let now = Instant::now();
        let token = SimpleToken {
            user: user.into(),
            password: account.password.clone(),
            index,
            ends: AtomicU64::new(self.millis(now) + remaining),
        };
        self.insert(now, hash, token);
    }

    fn insert(&self, now: Instant, hash: TokenHash, token: SimpleToken) {
        let now = self.millis(now);
        let mut tokens = self.by_hash.write();
        if tokens.len() >= MAX_TOKENS {
            evict(&mut tokens, now);
        }
        tokens.insert(hash, token);
    }

    fn invalidate_user(&self, user: &str) {
        self.by_hash.write().retain(|_, token| *token.user != *user);
    }

    fn invalidate_all(&self) {
        self.by_hash.write().clear();
    }

    /// After a snapshot was received, invalidates the tokens of users that do not exist or have
    /// another password.
    fn invalidate_outdated(&self, auth: &Auth) {
        if !auth.is_enabled() {
            return self.invalidate_all();
        }
        let is_current = |token: &SimpleToken| {
            let user = auth.user(&token.user);
            user.is_some_and(|user| user.password == token.password)
        };
        let mut tokens = self.by_hash.write();
        tokens.retain(|_, token| is_current(token));
    }

    fn notify_auth_change(&self) {
        self.changes.send_modify(|change| *change += 1);
    }

    fn ttl_millis(&self) -> u64 {
        u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX / 2)
    }

    fn millis(&self, now: Instant) -> u64 {
        let since = now.saturating_duration_since(self.epoch);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX / 2)
    }
}

/// Makes room for new tokens. It removes the expired ones, and if that frees no place, the quarter
/// that expires first.
fn evict(tokens: &mut HashMap<TokenHash, SimpleToken>, now: u64) {
    tokens.retain(|_, token| token.ends.load(Relaxed) > now);
    if tokens.len() < MAX_TOKENS {
        return;
    }

    let mut ends: Vec<_> = tokens
        .values()
        .map(|token| token.ends.load(Relaxed))
        .collect();
    let quarter = ends.len() / 4;
    let (_, last, _) = ends.select_nth_unstable(quarter);
    tokens.retain(|_, token| token.ends.load(Relaxed) > *last);
}

/// Returns the Unix time in milliseconds, by this member's wall clock. The clocks of other members
/// may differ.
fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}

/// Updates the tokens for each command that the state machine applies: it adds issued tokens, and
/// removes those that the command invalidates.
pub(crate) struct TokenApplyObserver {
    pub(crate) tokens: Arc<SimpleTokens>,
    pub(crate) view: StateView,
}

impl Observer for TokenApplyObserver {
    fn entry_started(&mut self) {}

    fn applied(&mut self, command: &Command, outcome: &Outcome) {
        let Some(request) = &command.request else {
            return;
        };
        let Ok(applied) = outcome else {
            return;
        };

        let tokens = &self.tokens;
        match request {
            Request::Authentication(request) => {
                if let Response::Authentication { index } = applied.response {
                    let user = &request.user;
                    let hash = &request.token_hash;
                    let remaining = tokens.remaining_millis(request.issued_ms);
                    tokens.insert_applied(&self.view.auth(), user, hash, index, remaining);
                }
                return;
            }
            Request::UserPassword(request) => tokens.invalidate_user(&request.name),
            Request::UserDelete(request) => tokens.invalidate_user(&request.name),
            Request::AuthDisable(_) => tokens.invalidate_all(),
            // These commands invalidate no token, but change permissions, so the subscribers are
            // notified below.
            Request::AuthEnable(_)
            | Request::UserGrantRole(_)
            | Request::UserRevokeRole(_)
            | Request::RoleDelete(_)
            | Request::RoleGrantPermission(_)
            | Request::RoleRevokePermission(_) => {}
            _ => return,
        }

        tokens.notify_auth_change();
    }

    fn state_replaced(&mut self) {
        self.tokens.invalidate_outdated(&self.view.auth());
        self.tokens.notify_auth_change();
    }
}

#[cfg(test)]
mod tests {
    use metastore_mvcc::{Store, Writer};
    use metastore_proto::commandpb::{Caller, Entry, UserAdd, UserPassword};
    use metastore_proto::etcdserverpb::{
        AuthDisableRequest, AuthEnableRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    };
    use metastore_state_machine::{ENTRY_FORMAT, LogPosition, Options, StateMachine};
    use tempfile::TempDir;

    use super::*;
    use crate::token_file::TokenFile;

    const TTL: Duration = Duration::from_secs(300);

    fn store(directory: &TempDir) -> (Store, Writer) {
        let (kind, options) = (metastore_engine::Kind::Memory, Default::default());
        let engine = metastore_engine::open(kind, directory.path(), options).expect("an engine");
        Store::open(engine, Default::default()).expect("a store")
    }

    /// The state of a member with the users `ann`, `bob`, `eve` and root.
    struct Member {
        machine: StateMachine,
        tokens: Arc<SimpleTokens>,
        index: u64,
    }

    impl Member {
        fn new(directory: &TempDir) -> Self {
            let (store, writer) = store(directory);
            let options = Options::default();
            let mut machine = StateMachine::open(store, writer, options).expect("a state");
            let tokens = Arc::new(SimpleTokens::new(TTL));
            machine.add_observer(Box::new(TokenApplyObserver {
                tokens: tokens.clone(),
                view: machine.view(),
            }));
            let mut member = Self {
                machine,
                tokens,
                index: 0,
            };
            for name in ["ann", "bob", "eve", "root"] {
                member.apply(Request::UserAdd(UserAdd {
                    name: name.to_owned(),
                    password_hash: name.to_owned().into(),
                    options: None,
                }));
            }
            member.apply(Request::UserGrantRole(AuthUserGrantRoleRequest {
                user: "root".to_owned(),
                role: "root".to_owned(),
            }));
            member.apply(Request::AuthEnable(AuthEnableRequest {}));
            member
        }

        fn apply(&mut self, request: Request) {
            self.apply_as(None, request);
        }

        /// Applies a request as root, after authentication was enabled.
        fn apply_as_root(&mut self, request: Request) {
            let root = self.machine.view().auth().root();
            self.apply_as(Some(root), request);
        }

        fn change_password(&mut self, name: &str) {
            self.apply_as_root(Request::UserPassword(UserPassword {
                name: name.to_owned(),
                ..Default::default()
            }));
        }

        fn delete_user(&mut self, name: &str) {
            let name = name.to_owned();
            self.apply_as_root(Request::UserDelete(AuthUserDeleteRequest { name }));
        }

        fn apply_as(&mut self, caller: Option<Caller>, request: Request) {
            self.index += 1;
            let position = LogPosition {
                term: 1,
                index: self.index,
            };
            let entry = Entry {
                format: ENTRY_FORMAT,
                commands: vec![Command {
                    caller,
                    request: Some(request),
                }],
                ..Default::default()
            };
            let outcomes = self.machine.apply(position, &entry, true);
            outcomes.expect("no fault")[0].as_ref().expect("applied");
        }

        /// Adds a token that was issued `age` ago. All bytes of its hash are `hash`.
        fn issue_token(&mut self, user: &str, hash: u8, age: Duration) {
            let revision = self.machine.view().auth().revision();
            let mut request =
                SimpleTokens::new_authentication(user.to_owned(), &[hash; 32], revision);
            request.issued_ms -= age.as_millis() as u64;
            self.apply(Request::Authentication(request));
        }

        /// Returns the user of a token with any index.
        fn user(&self, hash: u8) -> Option<String> {
            let index = self.tokens.by_hash.read().get(&[hash; 32])?.index;
            let user = self.tokens.user_for_token(&[hash; 32], index);
            user.map(|user| user.to_string())
        }

        fn known(&self) -> [bool; 3] {
            [1, 2, 3].map(|hash| self.user(hash).is_some())
        }
    }

    fn token_expiring_at(ends: Duration) -> SimpleToken {
        SimpleToken {
            user: "ann".into(),
            password: Bytes::new(),
            index: 7,
            ends: AtomicU64::new(ends.as_millis() as u64),
        }
    }

    #[test]
    fn the_ttl_of_a_token_starts_at_its_last_use() {
        let tokens = SimpleTokens::new(TTL);
        let start = tokens.epoch;
        tokens.insert(start, [1; 32], token_expiring_at(TTL));
        let user = |after: u64| tokens.user_at(start + Duration::from_secs(after), &[1; 32], 7);
        assert_eq!(user(299).as_deref(), Some("ann"));
        assert_eq!(user(598).as_deref(), Some("ann"));
        assert_eq!(user(899), None);
        assert_eq!(
            tokens.user_at(start, &[1; 32], 8),
            None,
            "the index belongs to the token"
        );
        assert_eq!(tokens.user_at(start, &[2; 32], 7), None);
    }

    #[test]
    fn tokens_are_revoked_when_the_user_is_deleted_or_changes_its_password() {
        let directory = TempDir::new().expect("a directory");
        let mut member = Member::new(&directory);
        for (user, hash) in [("ann", 1), ("bob", 2), ("eve", 3)] {
            member.issue_token(user, hash, Duration::ZERO);
        }
        assert_eq!(member.known(), [true; 3]);
        let changes = *member.tokens.subscribe_auth_changes().borrow();
        member.change_password("ann");
        assert_eq!(member.known(), [false, true, true]);
        member.delete_user("bob");
        assert_eq!(member.known(), [false, false, true]);
        member.apply_as_root(Request::AuthDisable(AuthDisableRequest {}));
        assert_eq!(member.known(), [false; 3]);
        assert_eq!(
            *member.tokens.subscribe_auth_changes().borrow(),
            changes + 3
        );
    }

    #[test]
    fn replaying_the_log_restores_only_unexpired_tokens() {
        let directory = TempDir::new().expect("a directory");
        let mut member = Member::new(&directory);
        member.issue_token("ann", 1, TTL / 2);
        member.issue_token("bob", 2, TTL);
        assert_eq!(member.known(), [true, false, false]);
        member.tokens.caught_up();
        // Now the clock of the member that issued the token is slow.
        member.issue_token("eve", 3, TTL * 2);
        assert_eq!(member.known(), [true, false, true]);
    }

    #[test]
    fn a_restarted_member_accepts_saved_tokens() {
        let directory = TempDir::new().expect("a directory");
        let mut member = Member::new(&directory);
        member.issue_token("ann", 1, Duration::ZERO);
        member.issue_token("bob", 2, TTL);
        member.issue_token("eve", 3, TTL / 2);
        let auth = member.machine.view().auth();
        let file = TokenFile::of(directory.path());
        file.write(&member.tokens.save(&auth)).expect("written");
        let restart = |member: &mut Member| {
            member.tokens = Arc::new(SimpleTokens::new(TTL));
            let auth = member.machine.view().auth();
            member.tokens.restore(&file.read(), &auth);
            member.known()
        };
        assert_eq!(restart(&mut member), [true, false, true]);
        // This response must not reveal whose tokens are still valid.
        member.delete_user("bob");
        assert_eq!(restart(&mut member), [false; 3]);
    }

    #[test]
    fn a_received_snapshot_revokes_tokens_of_unknown_users() {
        let directories = [(); 2].map(|()| TempDir::new().expect("a directory"));
        let mut leader = Member::new(&directories[0]);
        leader.change_password("eve");
        leader.delete_user("bob");
        leader.machine.store().flush().expect("flushed");
        drop(leader);
        let mut member = Member::new(&directories[1]);
        for (user, hash) in [("ann", 1), ("bob", 2), ("eve", 3)] {
            member.issue_token(user, hash, Duration::ZERO);
        }
        let (store, writer) = store(&directories[0]);
        let result = member.machine.replace_store(store, writer);
        result.expect("the state of the leader");
        assert_eq!(member.known(), [true, false, false]);
    }

    #[test]
    fn limits_the_number_of_tokens() {
        let tokens = SimpleTokens::new(TTL);
        let hash = |number: usize| {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&number.to_be_bytes());
            hash
        };
        for number in 0..=MAX_TOKENS {
            let age = Duration::from_millis(number as u64);
            tokens.insert(
                tokens.epoch + age,
                hash(number),
                token_expiring_at(TTL + age),
            );
        }
        assert!(tokens.by_hash.read().len() <= MAX_TOKENS);
        assert_eq!(tokens.user_for_token(&hash(0), 7), None);
        assert!(tokens.user_for_token(&hash(MAX_TOKENS), 7).is_some());
    }
}
