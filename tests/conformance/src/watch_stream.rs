//! A watch stream whose messages are recorded.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use crate::responses::Responses;
use crate::session::{Session, TIMEOUT, decode, error_text, with_timeout};
use crate::wire::method_messages;

const METHOD: &str = "etcdserverpb.Watch/Watch";

pub struct WatchStream {
    session: Session,
    requests: Option<mpsc::Sender<Bytes>>,
    responses: Responses,
    // The revision of the last event of each watch, and whether more events of that revision can follow.
    last_events: BTreeMap<i64, (i64, bool)>,
    // The start revision of each watch.
    watches: BTreeMap<i64, i64>,
    // Events of each watch that were received while the test waited for another response.
    pending: BTreeMap<i64, Vec<String>>,
}

impl Session {
    pub fn watch(&self) -> WatchStream {
        let (requests, receiver) = mpsc::channel(1024);
        let responses = self.open_stream(METHOD, receiver);
        WatchStream {
            session: self.clone(),
            requests: Some(requests),
            responses,
            last_events: BTreeMap::new(),
            watches: BTreeMap::new(),
            pending: BTreeMap::new(),
        }
    }
}

impl WatchStream {
    /// Sends a request without waiting for a response.
    pub async fn send(&mut self, union: RequestUnion) -> Result<()> {
        let request = encode(union);
        self.session.count(METHOD, &request, None);
        self.session
            .record(self.session.request_text(METHOD, &request), "sent");
        self.send_bytes(request).await
    }

    /// Sends any bytes, which do not have to be a valid request.
    pub async fn send_bytes(&mut self, body: Bytes) -> Result<()> {
        let requests = self
            .requests
            .as_ref()
            .context("the stream has been closed")?;
        requests.send(body).await.context("the stream is gone")
    }

    /// Requests a watch and reads the next response, which should concern it.
    pub async fn create(&mut self, request: WatchCreateRequest) -> Result<WatchResponse> {
        self.send(RequestUnion::CreateRequest(request)).await?;
        self.next().await
    }

    /// Creates a watch and returns its id.
    pub async fn created(&mut self, request: WatchCreateRequest) -> Result<i64> {
        let response = self.create(request).await?;
        ensure!(
            response.created && !response.canceled,
            "the watch should be created: {response:?}"
        );
        Ok(response.watch_id)
    }

    /// Cancels a watch and reads the next response.
    pub async fn cancel(&mut self, watch_id: i64) -> Result<WatchResponse> {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }))
            .await?;
        self.next().await
    }

    /// Requests progress without reading the response.
    pub async fn request_progress(&mut self) -> Result<()> {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}))
            .await
    }

    /// Requests progress until there is a response, because a server can ignore requests while a watch lags. Returns
    /// the revision. Any other response is an error.
    pub async fn progress(&mut self) -> Result<i64> {
        for _ in 0..30 {
            self.request_progress_unrecorded().await?;
            // The wait is long, because a server that is only slow would also respond to the next request.
            let wait = std::time::Duration::from_secs(2);
            if let Ok(reply) = tokio::time::timeout(wait, self.read()).await {
                let reply = reply.context("the watch stream ended")?;
                let response: WatchResponse = decode(&reply)?;
                self.session
                    .record("progress asked for until answered", self.text(&reply));
                ensure!(
                    is_progress(&response),
                    "wanted nothing but progress, got {response:?}"
                );
                return Ok(response.header.unwrap_or_default().revision);
            }
        }
        bail!("no progress notification after 30 requests")
    }

    /// Returns and records the next response.
    pub async fn next(&mut self) -> Result<WatchResponse> {
        match with_timeout(self.read()).await {
            Ok(reply) => {
                self.session.record("watch answers", self.text(&reply));
                let response: WatchResponse = decode(&reply)?;
                self.session.count_text(&response.cancel_reason);
                self.check(&response)?;
                Ok(response)
            }
            Err(status) => {
                self.session.record("watch answers", error_text(&status));
                bail!("the watch stream ended: {}", error_text(&status))
            }
        }
    }

    /// Returns the next response without recording it, if the distribution of events over responses can vary.
    pub async fn next_unrecorded(&mut self) -> Result<WatchResponse> {
        let reply = tokio::time::timeout(TIMEOUT, self.read())
            .await
            .context("no response")?;
        let response: WatchResponse = decode(&reply.context("the watch stream ended")?)?;
        self.check(&response)?;
        Ok(response)
    }

    /// Reads `count` events. Records them per watch, independently of their distribution over responses.
    pub async fn events(&mut self, count: usize) -> Result<Vec<(i64, Event)>> {
        let mut events: Vec<(i64, Event)> = Vec::new();
        let reading = async {
            while events.len() < count {
                let response: WatchResponse = decode(&self.read().await?)?;
                if response.created || response.canceled || response.events.is_empty() {
                    return Err(Status::internal(format!(
                        "wanted events only, got {response:?}"
                    )));
                }
                self.check(&response)
                    .map_err(|error| Status::internal(error.to_string()))?;
                let watch = response.watch_id;
                events.extend(response.events.into_iter().map(|event| (watch, event)));
            }
            Ok(())
        };
        let outcome = with_timeout(reading).await;
        let mut texts: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        for (watch, event) in &events {
            texts
                .entry(*watch)
                .or_default()
                .push(self.event_text(event));
        }
        for (watch, texts) in texts {
            self.session
                .record(format!("events of watch {watch}"), texts.join(" "));
        }
        if let Err(status) = outcome {
            self.session.record("watch answers", error_text(&status));
            bail!(
                "{} of {count} events came, then: {}",
                events.len(),
                error_text(&status)
            );
        }
        Ok(events)
    }

    /// Reads events, and compares them with their [`labelled`] form.
    pub async fn expect_events(&mut self, expected: &[&str]) -> Result<()> {
        let events = labelled(&self.events(expected.len()).await?);
        ensure!(events == expected, "wanted {expected:?}, got {events:?}");
        Ok(())
    }

    /// Requests a watch and reads until its response. Earlier events are stored for [`Self::settle`].
    pub(crate) async fn create_among(
        &mut self,
        request: WatchCreateRequest,
    ) -> Result<WatchResponse> {
        let start = request.start_revision;
        self.send(RequestUnion::CreateRequest(request)).await?;
        loop {
            let reply = with_timeout(self.read()).await?;
            let response: WatchResponse = decode(&reply)?;
            if response.created {
                self.session.record("watch answers", self.text(&reply));
                self.session.count_text(&response.cancel_reason);
                if !response.canceled {
                    self.watches.insert(response.watch_id, start);
                    self.last_events.remove(&response.watch_id);
                }
                return Ok(response);
            }
            self.store_pending(&response)?;
        }
    }

    /// Cancels a watch and reads until its response, like [`Self::create_among`].
    pub(crate) async fn cancel_among(&mut self, watch_id: i64) -> Result<WatchResponse> {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }))
            .await?;
        loop {
            let reply = with_timeout(self.read()).await?;
            let response: WatchResponse = decode(&reply)?;
            if response.canceled && response.watch_id == watch_id {
                self.session.record("watch answers", self.text(&reply));
                self.watches.remove(&watch_id);
                return Ok(response);
            }
            self.store_pending(&response)?;
        }
    }

    pub(crate) fn has(&self, watch_id: i64) -> bool {
        self.watches.contains_key(&watch_id)
    }

    /// Returns the revision at which all watches of this stream have started.
    pub(crate) fn starts_at(&self) -> i64 {
        self.watches.values().copied().max().unwrap_or(0)
    }

    /// Reads until a progress notification of this revision, with repeated requests. Records the events of each watch,
    /// regardless of their distribution over responses. If a compaction has cancelled a watch, the client cancels it
    /// too, because until then etcd sends no progress on this stream.
    pub(crate) async fn settle(&mut self, revision: i64) -> Result<()> {
        let start = std::time::Instant::now();
        loop {
            self.request_progress_unrecorded().await?;
            if self.read_until_progress(revision).await? {
                break;
            }
            ensure!(
                start.elapsed() < TIMEOUT,
                "no progress to revision {revision} within {TIMEOUT:?}"
            );
        }
        for (watch, texts) in std::mem::take(&mut self.pending) {
            self.session
                .record(format!("watch {watch} has received"), texts.join(" "));
        }
        Ok(())
    }

    async fn read_until_progress(&mut self, revision: i64) -> Result<bool> {
        let wait = std::time::Duration::from_millis(60);
        loop {
            let Ok(reply) = tokio::time::timeout(wait, self.read()).await else {
                return Ok(false);
            };
            let response: WatchResponse = decode(&reply?)?;
            if is_progress(&response) {
                if response
                    .header
                    .is_some_and(|header| header.revision >= revision)
                {
                    return Ok(true);
                }
                continue;
            }
            self.store_pending(&response)?;
            if response.canceled && response.compact_revision != 0 {
                let cancel = RequestUnion::CancelRequest(WatchCancelRequest {
                    watch_id: response.watch_id,
                });
                self.send_bytes(encode(cancel)).await?;
            }
        }
    }

    /// Records the events of a watch.
    fn store_pending(&mut self, response: &WatchResponse) -> Result<()> {
        self.check(response)?;
        // etcd also confirms the cancellation of a watch that a compaction has already cancelled.
        let confirmed = response.compact_revision == 0 && !self.has(response.watch_id);
        if response.events.is_empty() && (!response.canceled || confirmed) {
            return Ok(());
        }
        let events: Vec<_> = response
            .events
            .iter()
            .map(|event| self.event_text(event))
            .collect();
        let texts = self.pending.entry(response.watch_id).or_default();
        texts.extend(events);
        if response.canceled {
            texts.push(format!(
                "canceled, compacted at {}: {}",
                response.compact_revision, response.cancel_reason
            ));
            self.watches.remove(&response.watch_id);
        }
        Ok(())
    }

    /// Closes the sending side.
    pub fn close_sending(&mut self) {
        self.requests = None;
    }

    /// Waits until the server ends the stream, and records its status.
    pub async fn wait_ended(&mut self) -> Result<Status> {
        let status = self.wait_ended_unrecorded().await?;
        self.session
            .record("watch stream ended", error_text(&status));
        Ok(status)
    }

    /// Like [`Self::wait_ended`], without recording the status.
    pub async fn wait_ended_unrecorded(&mut self) -> Result<Status> {
        match tokio::time::timeout(TIMEOUT, self.read()).await {
            Ok(Err(status)) => Ok(status),
            Ok(Ok(response)) => bail!("wanted the end of the stream, got {}", self.text(&response)),
            Err(_) => bail!("the server did not end the stream"),
        }
    }

    fn text(&self, response: &Bytes) -> String {
        format!(
            "ok {}",
            self.session
                .names
                .render(&method_messages(METHOD).1, response)
        )
    }

    /// Checks the rules for all responses: revisions are neither repeated nor out of order, they are only split with
    /// `fragment`, and they do not exceed that of the header.
    fn check(&mut self, response: &WatchResponse) -> Result<()> {
        let header = response
            .header
            .as_ref()
            .context("an answer without a header")?
            .revision;
        let Some(first) = response.events.first() else {
            return Ok(());
        };
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        if let Some((last_revision, is_fragmented)) = self.last_events.get(&response.watch_id) {
            let next = revision(first);
            ensure!(
                next > *last_revision || *is_fragmented && next == *last_revision,
                "revision {next} came after {last_revision}: {response:?}"
            );
        }
        ensure!(
            response.events.is_sorted_by_key(revision),
            "events within an answer are out of order: {response:?}"
        );
        let last_revision = response.events.last().map_or(0, revision);
        ensure!(
            last_revision <= header,
            "an event of revision {last_revision} under a header of revision {header}"
        );
        self.last_events
            .insert(response.watch_id, (last_revision, response.fragment));
        Ok(())
    }

    async fn read(&mut self) -> Result<Bytes, Status> {
        self.session.read(METHOD, &mut self.responses).await
    }

    async fn request_progress_unrecorded(&mut self) -> Result<()> {
        let request = encode(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        self.session.count(METHOD, &request, None);
        self.send_bytes(request).await
    }

    fn event_text(&self, event: &Event) -> String {
        let descriptor = crate::wire::message("mvccpb.Event");
        let body = event.encode_to_vec().into();
        self.session.names.render(&descriptor, &body)
    }
}

fn encode(union: RequestUnion) -> Bytes {
    let request_union = Some(union);
    WatchRequest { request_union }.encode_to_vec().into()
}

fn is_progress(response: &WatchResponse) -> bool {
    response.watch_id == -1 && response.events.is_empty() && !response.created && !response.canceled
}

/// Formats events, for example as `0:put a=v@5` and `1:delete a@6`.
pub fn labelled(events: &[(i64, Event)]) -> Vec<String> {
    let label = |(watch, event): &(i64, Event)| {
        let kv = event.kv.clone().unwrap_or_default();
        let key = kv.key.escape_ascii();
        match event.r#type() {
            EventType::Put => format!(
                "{watch}:put {key}={}@{}",
                kv.value.escape_ascii(),
                kv.mod_revision
            ),
            EventType::Delete => format!("{watch}:delete {key}@{}", kv.mod_revision),
        }
    };
    events.iter().map(label).collect()
}
