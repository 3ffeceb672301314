//! The responses of a stream. A server may open it only with its first response.

use bytes::Bytes;
use tokio::task::JoinHandle;
use tonic::{Status, Streaming};

pub(crate) enum Responses {
    Opening(JoinHandle<Result<Streaming<Bytes>, Status>>),
    Open(Box<Streaming<Bytes>>),
    Failed(Status),
}

impl Responses {
    /// Returns `None` at the end of the stream. The future can be dropped without losing a response.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            match self {
                Self::Opening(opening) => {
                    *self = match opening.await {
                        Ok(Ok(stream)) => Self::Open(Box::new(stream)),
                        Ok(Err(status)) => Self::Failed(status),
                        Err(error) => Self::Failed(Status::internal(error.to_string())),
                    };
                }
                Self::Open(stream) => return stream.message().await,
                Self::Failed(status) => return Err(status.clone()),
            }
        }
    }
}
