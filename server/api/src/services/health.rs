//! The handlers of the standard gRPC health service, `grpc.health.v1`, which probes and the gRPC
//! proxy call.
//!
//! The client port is open only while the member can serve, so these handlers always report the
//! same status. The interceptor can still reject a call, for example on a learner.

use bytes::Bytes;
use metastore_grpc::{Code, EncodedMessage, ResponseSink, decode};
use metastore_proto::healthpb::health_check_response::ServingStatus;
use metastore_proto::healthpb::{HealthCheckRequest, HealthCheckResponse, HealthListResponse};

use super::reply::Reply;
use crate::caller::Credentials;
use crate::error::RpcError;

/// The service name that stands for the whole server. It is the only name that etcd knows.
const WHOLE_SERVER: &str = "";

const UNKNOWN_SERVICE: RpcError = RpcError::new(Code::NotFound, "unknown service");

pub(super) struct HealthService;

impl HealthService {
    pub(super) async fn check(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: HealthCheckRequest = decode(message)?;
        if request.service != WHOLE_SERVER {
            return Err(UNKNOWN_SERVICE);
        }
        Ok(EncodedMessage::encode(&response(ServingStatus::Serving)))
    }

    pub(super) async fn list(&self, _: &Credentials, _: Bytes) -> Reply {
        let serving = response(ServingStatus::Serving);
        Ok(EncodedMessage::encode(&HealthListResponse {
            statuses: [(WHOLE_SERVER.to_owned(), serving)].into(),
        }))
    }

    /// Sends the status once, because it does not change, and keeps the stream open.
    pub(super) async fn watch(
        &self,
        _: &Credentials,
        message: Bytes,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let request: HealthCheckRequest = decode(message)?;
        let state = if request.service == WHOLE_SERVER {
            ServingStatus::Serving
        } else {
            ServingStatus::ServiceUnknown
        };

        // The stream stays open, so the request must not stay in the budget for requests.
        drop(request);
        sink.send(EncodedMessage::encode(&response(state))).await;
        std::future::pending().await
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status as i32,
    }
}
