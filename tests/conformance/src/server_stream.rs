//! A stream of responses to one request, each recorded when it is read.

use anyhow::{Context, Result};
use bytes::Bytes;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::responses::Responses;
use crate::session::{Session, TIMEOUT, error_text};
use crate::wire::method_messages;

/// The responses to one request.
pub struct ServerStream {
    session: Session,
    method: &'static str,
    responses: Responses,
}

impl Session {
    /// Sends a request to a method that returns a stream.
    pub async fn follow(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<ServerStream> {
        let request = Bytes::from(request.encode_to_vec());
        self.count(method, &request, None);
        self.record(self.request_text(method, &request), "sent");
        let (sender, receiver) = mpsc::channel(1);
        sender.send(request).await?;
        Ok(ServerStream {
            session: self.clone(),
            method,
            responses: self.open_stream(method, receiver),
        })
    }
}

impl ServerStream {
    /// Waits for the next response.
    pub async fn next(&mut self) -> Result<()> {
        let response = timeout(TIMEOUT, self.responses.next()).await;
        let response = response.with_context(|| format!("{}: no answer", self.method))?;
        let names = &self.session.names;
        let reply = match response {
            Ok(Some(body)) => names.render(&method_messages(self.method).1, &body),
            Ok(None) => "the end".to_owned(),
            Err(status) => error_text(&status),
        };
        self.session
            .record(format!("{} responds", self.method), reply);
        Ok(())
    }
}
