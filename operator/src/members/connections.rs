//! The pool of connections to members that stay open between reconcile passes. Each `MemberClient`
//! uses it for its read-only requests.
//!
//! Opening a connection costs more than all requests of a pass: a TCP and a TLS handshake, and the
//! parsing of certificates. But each open connection needs about 56 kB, so an idle cluster keeps
//! only one.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::transport::Channel;

use super::tls::TlsClient;

/// A connection that has been unused for this long is closed, because its member probably no longer
/// exists.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

struct MemberConnection {
    channel: Channel,
    /// Hash of the client certificate, key and trusted CAs with which the connection was opened;
    /// `None` without TLS.
    identity: Option<u64>,
    used: Instant,
}

/// The open connections of all clusters. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct ConnectionPool {
    /// The connections by the URL of their member.
    open: Arc<Mutex<HashMap<String, MemberConnection>>>,
    /// The TLS clients that are in use, by the hash of their identity.
    tls: Arc<Mutex<HashMap<u64, Weak<TlsClient>>>>,
}

impl ConnectionPool {
    /// Returns the TLS client that is already in use for the same identity. If there is none, it
    /// registers and returns `new`.
    pub(super) fn share_tls(&self, new: TlsClient) -> Arc<TlsClient> {
        let mut tls = self.tls.lock();
        if let Some(known) = tls.get(&new.hash).and_then(Weak::upgrade) {
            return known;
        }
        tls.retain(|_, known| known.strong_count() > 0);
        let new = Arc::new(new);
        tls.insert(new.hash, Arc::downgrade(&new));
        new
    }

    /// Returns the connection to a member, if it was opened with this identity.
    pub(super) fn get(&self, url: &str, identity: Option<u64>) -> Option<Channel> {
        let mut open = self.open.lock();
        let found = open.get_mut(url)?;
        found.used = Instant::now();
        (found.identity == identity).then(|| found.channel.clone())
    }

    /// Keeps a connection open for later requests, and closes those that have been unused for
    /// `IDLE_TIMEOUT`.
    pub(super) fn keep(&self, url: &str, identity: Option<u64>, channel: Channel) {
        let used = Instant::now();
        let mut open = self.open.lock();
        open.retain(|_, one| used.duration_since(one.used) < IDLE_TIMEOUT);
        let opened = MemberConnection {
            channel,
            identity,
            used,
        };
        open.insert(url.to_owned(), opened);
    }

    pub(super) fn is_open(&self, url: &str) -> bool {
        self.open.lock().contains_key(url)
    }

    pub(super) fn close(&self, url: &str) {
        self.open.lock().remove(url);
    }
}
