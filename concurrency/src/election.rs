//! A leader election among the sessions of an application: one session at a time is the leader, and
//! publishes a value. Each candidate has a key in a queue (`queue_key.rs`), and the owner of the
//! oldest key is the leader.

use etcd_client::{Client, Compare, Error as ClientError, EventType, KeyValue, WatchOptions};
use futures::Stream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::error::{get_keys, recover};
use crate::queue_key::{QueueKey, oldest, wait_for};
use crate::{Error, Session};

/// Number of values that the stream of [`Election::observe`] buffers for its reader.
const OBSERVED: usize = 16;

/// An election with a name.
///
/// ```no_run
/// use futures::StreamExt;
/// use metastore_concurrency::{Election, Error, Session};
///
/// # async fn example(session: &Session) -> Result<(), Error> {
/// let election = Election::new(session, "scheduler");
/// let leadership = election.campaign("host-a:8080").await?;
/// leadership.proclaim("host-a:8081").await?;
/// if let Some(leader) = election.observe().next().await {
///     println!("{} leads", leader?.value_str()?);
/// }
/// leadership.resign().await
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Election {
    session: Session,
    /// Prefix of the candidates' keys: the name and a slash.
    prefix: Vec<u8>,
}

/// The leadership that a session has won. If this value is dropped, the session resigns in the
/// background. Call [`Leadership::resign`] to wait until it has resigned.
#[derive(Debug)]
#[must_use = "the session resigns when this is dropped"]
pub struct Leadership {
    queue_key: QueueKey,
}

impl Election {
    /// Creates the election of this name for a session.
    pub fn new(session: &Session, name: impl AsRef<[u8]>) -> Self {
        Self {
            session: session.clone(),
            prefix: [name.as_ref(), b"/"].concat(),
        }
    }

    /// Becomes a candidate, and waits until all earlier candidates have resigned. Observers receive
    /// `value` once this session is the leader.
    ///
    /// Dropping the future withdraws the candidate.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if the session ends first; errors of the requests to the cluster.
    pub async fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Leadership, Error> {
        let value = value.as_ref();
        let campaign = async {
            // All tasks of a session would use the same key, so only one of them at a time may be a
            // candidate.
            let turn = self.session.turn(&self.prefix).await;
            let joined = QueueKey::join(&self.session, &self.prefix, value, turn).await?;
            // The session may have had a key in the queue already, with another value.
            if joined.value.is_some_and(|current| current != value) {
                joined.queue_key.set(value).await?;
            }
            if !joined.is_first {
                joined.queue_key.wait().await?;
            }
            Ok(Leadership {
                queue_key: joined.queue_key,
            })
        };
        self.session.unless_lost(campaign).await
    }

    /// Returns the leader's key with its value, or `None` without a leader.
    ///
    /// # Errors
    /// Errors of the request.
    pub async fn leader(&self) -> Result<Option<KeyValue>, Error> {
        let response = get_keys(self.session.client(), &self.prefix, oldest()).await?;
        Ok(response.kvs().first().cloned())
    }

    /// Returns a stream with the current leader, each new leader, and each new value. If leaders
    /// change faster than the stream is read, some can be skipped, but never the last one.
    ///
    /// The stream ends after an error. It waits while the cluster is unreachable.
    pub fn observe(&self) -> impl Stream<Item = Result<KeyValue, Error>> + Send + Unpin + use<> {
        let (sender, receiver) = mpsc::channel(OBSERVED);
        let client = self.session.client().clone();
        let prefix = self.prefix.clone();

        tokio::spawn(async move {
            let observer = Observer {
                client,
                prefix,
                sender: sender.clone(),
            };
            tokio::select! {
                () = sender.closed() => {}
                Err(error) = observer.run() => {
                    let _ = sender.send(Err(error)).await;
                }
            }
        });
        ReceiverStream::new(receiver)
    }
}

impl Leadership {
    /// Publishes another value to the observers, without a new election.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if the leadership has ended; errors of the request.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.queue_key.set(value.as_ref()).await
    }

    /// Gives up the leadership, so that the next candidate becomes the leader.
    ///
    /// # Errors
    /// Errors of the request. After an error, the request is repeated in the background until the
    /// session ends.
    pub async fn resign(self) -> Result<(), Error> {
        self.queue_key.release().await
    }

    /// Returns the condition for transactions that must succeed only while this session is the
    /// leader.
    pub fn is_leader(&self) -> Compare {
        self.queue_key.is_held()
    }

    /// Returns the session of the leader.
    pub fn session(&self) -> &Session {
        self.queue_key.session()
    }

    /// Returns the leader's key.
    pub fn key(&self) -> &[u8] {
        self.queue_key.key()
    }

    /// Returns the create revision of the leader's key.
    pub fn revision(&self) -> i64 {
        self.queue_key.revision()
    }
}

/// The background task that feeds the stream of [`Election::observe`].
struct Observer {
    client: Client,
    prefix: Vec<u8>,
    sender: mpsc::Sender<Result<KeyValue, Error>>,
}

impl Observer {
    /// Follows one leader after another, until an error occurs that a retry cannot resolve.
    /// `recover` returns such an error, and pauses after any other.
    async fn run(&self) -> Result<(), Error> {
        let mut last_sent = None;
        loop {
            if let Err(error) = self.follow(&mut last_sent).await {
                recover(&self.client, error).await?;
            }
        }
    }

    /// Sends the values of the current leader until it resigns or the watch ends. Without a leader,
    /// it returns when a candidate appears. `last_sent` has the key and the mod revision that were
    /// sent last.
    async fn follow(&self, last_sent: &mut Option<(Vec<u8>, i64)>) -> Result<(), ClientError> {
        let mut kv = self.client.kv_client();
        let response = kv.get(self.prefix.clone(), Some(oldest())).await?;
        let revision = response.header().map_or(0, |header| header.revision());
        let Some(leader) = response.kvs().first() else {
            let candidates = WatchOptions::new().with_prefix();
            let candidates = candidates.with_start_revision(revision + 1);
            return wait_for(&self.client, &self.prefix, candidates, EventType::Put).await;
        };

        self.publish(leader, last_sent).await;

        let options = WatchOptions::new().with_start_revision(revision + 1);
        let mut watches = self.client.watch_client();
        let mut watch = watches.watch(leader.key(), Some(options)).await?;
        while let Some(response) = watch.message().await? {
            for event in response.events() {
                match (event.event_type(), event.kv()) {
                    (EventType::Put, Some(leader)) => self.publish(leader, last_sent).await,
                    // The leader's key was deleted. The caller then looks for the next leader.
                    _ => return Ok(()),
                }
            }
            if response.canceled() {
                break;
            }
        }
        Ok(())
    }

    /// Sends a leader's key and value to the stream, unless they were the last to be sent.
    async fn publish(&self, leader: &KeyValue, last_sent: &mut Option<(Vec<u8>, i64)>) {
        let current = Some((leader.key().to_vec(), leader.mod_revision()));
        // After an interrupted watch the same value can be read again.
        if *last_sent != current {
            *last_sent = current;
            // Sending fails only if the stream was dropped, which ends this task anyway.
            let _ = self.sender.send(Ok(leader.clone())).await;
        }
    }
}
