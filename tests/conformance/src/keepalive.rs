//! A stream of lease keepalives whose messages are recorded.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use metastore_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use crate::responses::Responses;
use crate::session::{Session, TIMEOUT, decode, error_text, with_timeout};

const METHOD: &str = "etcdserverpb.Lease/LeaseKeepAlive";

/// One stream of keepalives.
pub struct KeepAlive {
    session: Session,
    requests: mpsc::Sender<Bytes>,
    responses: Responses,
}

impl Session {
    /// Opens a stream of keepalives.
    pub fn keep_alive(&self) -> KeepAlive {
        let (requests, receiver) = mpsc::channel(64);
        KeepAlive {
            session: self.clone(),
            requests,
            responses: self.open_stream(METHOD, receiver),
        }
    }
}

impl KeepAlive {
    /// Renews a lease and reads the response. A TTL of 0 means that the lease does not exist.
    pub async fn renew(&mut self, id: i64) -> Result<LeaseKeepAliveResponse> {
        let request = Bytes::from(LeaseKeepAliveRequest { id }.encode_to_vec());
        self.requests
            .send(request.clone())
            .await
            .context("the stream is gone")?;
        let response = with_timeout(self.read()).await;
        self.session.record_call(METHOD, &request, &response);
        match response {
            Ok(body) => Ok(decode(&body)?),
            Err(status) => bail!("no keepalive: {}", error_text(&status)),
        }
    }

    /// Waits until the server ends the stream, and records its status.
    pub async fn wait_ended(&mut self) -> Result<Status> {
        match tokio::time::timeout(TIMEOUT, self.read()).await {
            Ok(Err(status)) => {
                self.session
                    .record("keepalive stream ended", error_text(&status));
                Ok(status)
            }
            Ok(Ok(_)) => bail!("wanted the end of the stream, got an answer"),
            Err(_) => bail!("the server did not end the stream"),
        }
    }

    async fn read(&mut self) -> Result<Bytes, Status> {
        self.session.read(METHOD, &mut self.responses).await
    }
}
