//! A client that keeps a copy of a collection up to date: it lists, watches from the list's version, and
//! comes back after every interruption, as client-go's informers do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::retry;
use tokio::task::JoinHandle;

use crate::apiserver::Address;
use crate::client::ApiError;
use crate::objects::{items, name, next_page, version};

const WATCH_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The current state of an informer.
#[derive(Clone, Debug, Default)]
pub struct InformerState {
    /// The collection: version by name.
    pub objects: BTreeMap<String, u64>,
    /// All changes of the watches, in order: kind, name and version.
    pub changes: Vec<(String, String, u64)>,
    pub lists: usize,
    pub watches: usize,
    /// The first invalid change. The informer stops after it.
    pub violation: Option<String>,
    newest: u64,
}

/// A running informer. Dropping it stops it.
pub struct Informer {
    state: Arc<Mutex<InformerState>>,
    task: JoinHandle<()>,
}

impl Drop for Informer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Informer {
    /// Follows the collection at `path` of the apiserver at `address`.
    pub fn start(address: Address, path: &str) -> Self {
        let state = Arc::new(Mutex::new(InformerState::default()));
        let follower = Follower {
            address,
            path: path.to_owned(),
            state: state.clone(),
        };
        Self {
            state,
            task: tokio::spawn(follower.run()),
        }
    }

    pub fn state(&self) -> InformerState {
        self.state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Waits until the state is as `expected`. Fails after an invalid change, or if the time is over.
    pub async fn wait(
        &self,
        within: Duration,
        expected: impl Fn(&InformerState) -> bool,
    ) -> Result<InformerState> {
        retry(within, async || {
            let state = self.state();
            ensure!(
                expected(&state),
                "the informer has {} objects after {} changes, {} lists, {} watches; broken: {:?}",
                state.objects.len(),
                state.changes.len(),
                state.lists,
                state.watches,
                state.violation
            );
            Ok(state)
        })
        .await
        .and_then(|state| {
            ensure!(state.violation.is_none(), "{:?}", state.violation);
            Ok(state)
        })
    }
}

struct Follower {
    address: Address,
    path: String,
    state: Arc<Mutex<InformerState>>,
}

impl Follower {
    async fn run(self) {
        while self.with(|state| state.violation.is_none()) {
            // If the apiserver is unreachable or returns an error, try again, like every informer.
            if self.list_and_watch().await.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn list_and_watch(&self) -> Result<()> {
        if self.with(|state| state.newest) == 0 {
            self.list().await?;
        }
        let client = self.address.client().await?;
        let newest = self.with(|state| state.newest);
        let path = format!(
            "{}?watch=true&allowWatchBookmarks=true&resourceVersion={newest}",
            self.path
        );
        let opened = client.watch(&path).await;
        if let Err(error) = &opened {
            self.forget_if_expired(
                error
                    .downcast_ref::<ApiError>()
                    .map(|rejection| rejection.code),
            );
        }
        let mut stream = opened?;
        self.with(|state| state.watches += 1);
        while let Some(change) = stream.next(WATCH_TIMEOUT).await? {
            if change.kind == "ERROR" {
                self.forget_if_expired(change.object["code"].as_u64().map(|code| code as u16));
                return Ok(());
            }
            let revision = change.version()?;
            if !self.with(|state| state.apply(&change.kind, change.name(), revision)) {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn list(&self) -> Result<()> {
        let client = self.address.client().await?;
        let mut objects = BTreeMap::new();
        let mut page = String::new();
        let newest = loop {
            let list = client
                .get(&format!("{}?limit=500&continue={page}", self.path))
                .await?;
            for item in items(&list)? {
                objects.insert(name(item).to_owned(), version(item)?);
            }
            page = next_page(&list).to_owned();
            if page.is_empty() {
                break version(&list).context("a list")?;
            }
        };
        self.with(|state| {
            state.lists += 1;
            state.objects = objects;
            state.newest = newest;
        });
        Ok(())
    }

    /// After `410 Gone` the next round begins with a list.
    fn forget_if_expired(&self, code: Option<u16>) {
        if code == Some(410) {
            self.with(|state| state.newest = 0);
        }
    }

    fn with<T>(&self, access: impl FnOnce(&mut InformerState) -> T) -> T {
        access(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl InformerState {
    /// Applies a change. Returns false, with the reason in `violation`, if it does not follow from the previous ones.
    fn apply(&mut self, kind: &str, name: &str, revision: u64) -> bool {
        // Bookmarks may repeat a revision; changes never.
        let is_ordered = if kind == "BOOKMARK" {
            revision >= self.newest
        } else {
            revision > self.newest
        };
        let is_consistent = match kind {
            "ADDED" => !self.objects.contains_key(name),
            "MODIFIED" | "DELETED" => self.objects.contains_key(name),
            _ => true,
        };
        if !is_ordered || !is_consistent {
            self.violation = Some(format!(
                "{kind} of {name} at {revision} after {}; it was {:?}",
                self.newest,
                self.objects.get(name)
            ));
            return false;
        }
        self.newest = revision;
        match kind {
            "BOOKMARK" => return true,
            "DELETED" => drop(self.objects.remove(name)),
            _ => drop(self.objects.insert(name.to_owned(), revision)),
        }
        self.changes
            .push((kind.to_owned(), name.to_owned(), revision));
        true
    }
}
