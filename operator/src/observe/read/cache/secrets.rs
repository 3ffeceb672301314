//! The cache of Secrets, for the check of idle clusters. Unlike the other caches, it is not filled
//! by a watch: it keeps only the Secrets that a reconcile pass has read by name, so the operator
//! needs no permission to list Secrets. If it has that permission, a watch of their versions shows
//! when a Secret must be read again. Otherwise a Secret is read again after [`MAX_AGE`].

use std::collections::HashMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::api::PartialObjectMeta;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::compact::{CompactCache, CompactObject};

/// Time after which a Secret is read again if no watch reports its version. A Secret that was not
/// looked up for this long may also be removed.
const MAX_AGE: Duration = Duration::from_secs(3600);

struct ReadSecret {
    /// `None` if it did not exist.
    secret: Option<CompactObject>,
    /// When the Secret was read from the API server.
    read: Instant,
    /// When the Secret was last looked up.
    used: Instant,
}

/// The Secrets that were read, by namespace and name.
#[derive(Default)]
pub(crate) struct SecretCache {
    /// The metadata of all Secrets; `None` if the operator may not list them.
    pub(crate) versions: Option<CompactCache<PartialObjectMeta<Secret>>>,
    read: Mutex<HashMap<(String, String), ReadSecret>>,
}

impl SecretCache {
    pub(crate) fn new(versions: Option<CompactCache<PartialObjectMeta<Secret>>>) -> Self {
        Self {
            versions,
            ..Self::default()
        }
    }

    /// Returns a Secret that has not changed since it was read, as far as is known. The result is
    /// `Some(None)` if the Secret does not exist, and `None` if it must be read from the API
    /// server.
    pub(crate) fn find(&self, namespace: &str, name: &str) -> Option<Option<Secret>> {
        // `current` is `None` if no watch can tell, and otherwise has the Secret's current version.
        let current = self.versions.as_ref();
        let current = current.and_then(|versions| versions.version(namespace, name));
        // The watch shows that the Secret does not exist.
        if let Some(None) = current {
            return Some(None);
        }

        let mut read = self.read.lock();
        let known = read.get_mut(&(namespace.to_owned(), name.to_owned()))?;
        let is_current = match current.flatten() {
            Some(current) => {
                let version = known
                    .secret
                    .as_ref()
                    .and_then(|known| known.version.as_ref());
                version == Some(&current)
            }
            None => known.read.elapsed() < MAX_AGE,
        };

        known.used = Instant::now();
        match &known.secret {
            _ if !is_current => None,
            Some(secret) => secret.read().map(Some),
            None => Some(None),
        }
    }

    /// Stores a Secret that was just read, or with `None` the fact that it does not exist. If the
    /// map would have to allocate more memory, the Secrets that have not been looked up for a long
    /// time are removed first.
    pub(crate) fn store(&self, namespace: &str, name: &str, secret: Option<&Secret>) {
        let now = Instant::now();
        let secret = secret.cloned().map(|mut secret| {
            secret.metadata.managed_fields = None;
            CompactObject::new(&secret, None)
        });

        let key = (namespace.to_owned(), name.to_owned());
        let mut read = self.read.lock();
        if read.len() == read.capacity() && !read.contains_key(&key) {
            read.retain(|_, known| now.duration_since(known.used) < MAX_AGE);
        }
        let known = ReadSecret {
            secret,
            read: now,
            used: now,
        };
        read.insert(key, known);
    }
}
