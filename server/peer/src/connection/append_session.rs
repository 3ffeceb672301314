//! The leader's side of an append session, with which it streams entries of the log to one
//! follower. The leader sends its requests without waiting for the responses, and these arrive in
//! the order of the requests.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::{Stream, StreamExt};
use metastore_proto::peerpb::{AppendRequest, AppendResponse};
use tokio::sync::mpsc;

use super::client::FrameClient;
use super::frame::{Frame, MAX_IN_FLIGHT};
use super::requests::OpenConnection;
use super::response::{CallError, decode};

/// A stream of the responses of a session, in the order of its requests. The last item may be an
/// error. Polling the stream also sends the requests, which it takes from the stream `S`.
pub struct AppendSession<S> {
    connection: Arc<OpenConnection>,
    /// The number in the header of each frame of this session, by which responses find it.
    number: u64,
    /// The source of the requests, or `None` after it has ended.
    requests: Option<S>,
    responses: mpsc::Receiver<Frame>,
    unanswered: usize,
    ended: bool,
}

impl FrameClient {
    /// Starts a session. It ends the previous session on the same connection.
    pub async fn session<S>(&self, requests: S) -> Result<AppendSession<S>, CallError>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        let connection = self.connection().await?;
        let (number, responses) = connection.start_session(MAX_IN_FLIGHT);
        Ok(AppendSession {
            connection,
            number,
            requests: Some(requests),
            responses,
            unanswered: 0,
            ended: false,
        })
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> AppendSession<S> {
    /// Sends the requests that are ready.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Result<(), CallError> {
        while self.unanswered < MAX_IN_FLIGHT
            && let Some(requests) = &mut self.requests
            && self.connection.frame_writer().poll_capacity(context)
        {
            match requests.poll_next_unpin(context) {
                Poll::Ready(Some(request)) => {
                    self.connection.append(self.number, &request)?;
                    self.unanswered += 1;
                }
                Poll::Ready(None) => self.requests = None,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// Sends the requests that are ready, and returns the next response. Returns `None` when all
    /// requests are sent and answered.
    fn poll_response(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<AppendResponse, CallError>>> {
        if let Err(error) = self.poll_send(context) {
            return Poll::Ready(Some(Err(error)));
        }

        match self.responses.poll_recv(context) {
            Poll::Ready(Some(frame)) => {
                self.unanswered -= 1;
                Poll::Ready(Some(decode(frame)))
            }
            Poll::Ready(None) => Poll::Ready(Some(Err(CallError::Lost))),
            Poll::Pending if self.requests.is_none() && self.unanswered == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> Stream for AppendSession<S> {
    type Item = Result<AppendResponse, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let response = self.poll_response(context);
        self.ended = matches!(response, Poll::Ready(None | Some(Err(_))));
        response
    }
}

impl<S> Drop for AppendSession<S> {
    fn drop(&mut self) {
        self.connection.end_session(self.number);
    }
}
