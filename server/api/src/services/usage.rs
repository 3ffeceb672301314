//! The handler of the Usage service, which etcd does not have. It tells an administrator which keys
//! fill this member, and which clients cause its load.

use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, decode};
use metastore_node::Node;
use metastore_proto::metastorepb::{UsageRequest, UsageResponse};

use super::reply::Reply;
use crate::caller::Credentials;
use crate::clients::Clients;
use crate::error::internal_error;

pub(super) struct UsageService {
    pub(super) node: Node,
    pub(super) clients: Arc<Clients>,
}

impl UsageService {
    pub(super) async fn usage(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: UsageRequest = decode(message)?;
        let node = self.node.clone();
        let usage = if request.depth == 0 {
            // With the depth 0, the member normally only reports totals that it already maintains,
            // and does not read its index. This request does not wait for a turn among the large
            // reads, because the administrator must get an answer even if other clients keep all
            // threads for those reads busy.
            let usage = metastore_blocking::spawn_blocking(move || node.usage(&request));
            usage.await.map_err(internal_error)?
        } else {
            credentials
                .connection
                .responses
                .read(move || Ok(node.usage(&request)))
                .await?
        };

        let clients = self.clients.describe();
        Ok(EncodedMessage::encode(&UsageResponse { clients, ..usage }))
    }
}
