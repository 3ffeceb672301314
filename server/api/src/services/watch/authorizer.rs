//! Checks whether the user of a stream is allowed to read the watched keys. Each stream of `Watch`
//! and of `Election.Observe` uses a [`WatchAuthorizer`] for this.
//!
//! Guarantees: a watch delivers an event only if its user may read the key at that time. etcd
//! checks this only when a watch is created.

use std::sync::Arc;

use metastore_proto::commandpb::Caller;
use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_state_machine::Auth;
use metastore_watch::{Cancelled, WatchStream};
use tokio::sync::watch;

use crate::caller::{Authorizer, Credentials};
use crate::error::{self, RpcError};

/// The cancel reason of a watch whose user has lost its permission.
pub(super) const PERMISSION_DENIED_REASON: RpcError = error::PERMISSION_DENIED;

/// Follows the permissions of the client of one stream.
pub(crate) struct WatchAuthorizer<'a> {
    authorizer: &'a Authorizer,
    credentials: &'a Credentials,
    /// The client's user, once it has authenticated. The name is kept, because the token may expire
    /// while a watch continues.
    user: Option<String>,
    /// Reports each change of users, roles or permissions.
    changes: watch::Receiver<u64>,
}

impl<'a> WatchAuthorizer<'a> {
    /// Creates the authorizer of a `Watch` stream. The client is identified later, when it creates
    /// a watch.
    pub(super) fn new(authorizer: &'a Authorizer, credentials: &'a Credentials) -> Self {
        Self {
            authorizer,
            credentials,
            user: None,
            changes: authorizer.node.simple_tokens().subscribe_auth_changes(),
        }
    }

    /// Creates the authorizer of an `Observe` stream, and identifies the client at once.
    pub(crate) async fn begin(
        authorizer: &'a Authorizer,
        credentials: &'a Credentials,
    ) -> Result<Self, RpcError> {
        let mut this = Self::new(authorizer, credentials);
        this.user = authorizer
            .caller(credentials)
            .await?
            .map(|caller| caller.user);
        Ok(this)
    }

    /// Rejects a range that the client is no longer allowed to read.
    pub(crate) async fn check_read(
        &mut self,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), RpcError> {
        let (auth, caller) = self.current_permissions().await;
        let allowed = auth.check_read(caller.as_ref(), key, range_end);
        allowed.map_err(|_| PERMISSION_DENIED_REASON)
    }

    /// Runs `future`, which sends changes of the keys in a range, until the client is no longer
    /// allowed to read that range.
    pub(crate) async fn run_while_authorized(
        mut self,
        key: &[u8],
        range_end: &[u8],
        future: impl Future<Output = Result<(), RpcError>>,
    ) -> Result<(), RpcError> {
        let forbidden = async {
            loop {
                self.wait_permissions_changed().await;
                self.check_read(key, range_end).await?;
            }
        };
        tokio::select! {
            biased;
            forbidden = forbidden => forbidden,
            result = future => result,
        }
    }

    /// Rejects a watch of keys that the client is not allowed to read. Otherwise remembers the
    /// client's user for the later checks.
    pub(super) async fn check(&mut self, request: &WatchCreateRequest) -> Result<(), RpcError> {
        if !self.authorizer.node.view().is_auth_enabled() {
            return Ok(());
        }

        let caller = self.authorizer.caller(self.credentials).await?;
        // A watch of the empty key begins at the first possible key.
        let key: &[u8] = if request.key.is_empty() {
            &[0]
        } else {
            &request.key
        };
        let auth = self.authorizer.node.view().auth();
        auth.check_read(caller.as_ref(), key, &request.range_end)?;

        self.user = caller.map(|caller| caller.user);
        Ok(())
    }

    /// Waits for a change of users, roles or permissions. The receiver still reports that change
    /// afterwards, so that `cancel_unauthorized` sees it.
    pub(super) async fn wait_permissions_changed(&mut self) {
        if self.changes.changed().await.is_ok() {
            self.changes.mark_changed();
        }
    }

    /// Cancels the watches that are no longer allowed, if users or permissions have changed since
    /// the last call. Returns the cancelled watches, so that the caller can tell the client.
    pub(super) async fn cancel_unauthorized(&mut self, stream: &mut WatchStream) -> Vec<Cancelled> {
        if !self.changes.has_changed().unwrap_or_default() {
            return Vec::new();
        }
        // The future is boxed, because permissions rarely change, and each stream would otherwise
        // need memory for it.
        let (auth, caller) = Box::pin(self.current_permissions()).await;
        stream.retain(|key, end| auth.check_read(caller.as_ref(), key, end).is_ok())
    }

    /// Returns the current users and roles, and the client as their caller. All changes so far then
    /// count as seen.
    async fn current_permissions(&mut self) -> (Arc<Auth>, Option<Caller>) {
        self.changes.mark_unchanged();
        if self.user.is_none() {
            // A client that has opened its stream before authentication was enabled has no user
            // yet. Its certificate may identify one now.
            let caller = self.authorizer.caller(self.credentials).await;
            self.user = caller.ok().flatten().map(|caller| caller.user);
        }

        let auth = self.authorizer.node.view().auth();
        let caller = self.user.as_ref().map(|user| Caller {
            user: user.clone(),
            auth_revision: auth.revision(),
        });
        (auth, caller)
    }
}
