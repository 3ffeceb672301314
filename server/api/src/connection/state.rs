//! What the requests of one connection share.

use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderValue;
use metastore_grpc::ConnectionBudget;
use metastore_node::ProposalFlow;
use metastore_watch::CacheSlot;
use parking_lot::Mutex;

use crate::clients::{ClientCounters, ClientName, Clients};
use crate::response_budget::{ResponseBudget, ResponseShare};

pub(crate) struct ConnectionState {
    /// The address of the client, if it uses TCP.
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) proposals: ProposalFlow,
    pub(crate) requests: ConnectionBudget,
    pub(crate) responses: ResponseShare,
    pub(crate) cache: CacheSlot,
    clients: Arc<Clients>,
    name: ClientName,
    /// The last valid token, and the counters of its user. A client that shares a connection
    /// between users is counted for the latest one.
    client: Mutex<(Option<HeaderValue>, Arc<ClientCounters>)>,
}

impl ConnectionState {
    /// `common_name` is that of the verified client certificate.
    pub(crate) fn new(
        common_name: Option<Arc<str>>,
        remote: Option<SocketAddr>,
        clients: Arc<Clients>,
        requests: ConnectionBudget,
        budget: Arc<ResponseBudget>,
    ) -> Self {
        let name = ClientName {
            common_name,
            user: None,
            address: remote.map(|remote| remote.ip().to_canonical()),
        };
        Self {
            remote,
            proposals: ProposalFlow::default(),
            requests,
            responses: ResponseShare::new(budget),
            cache: CacheSlot::default(),
            client: Mutex::new((None, clients.counters(name.clone()))),
            clients,
            name,
        }
    }

    /// Resolves when the connection must be closed for its memory.
    pub(crate) async fn wait_evicted(&self) {
        self.requests.wait_evicted(self.remote).await;
    }

    /// Counts a request. `user` is called only for a token that differs from the last one.
    pub(crate) fn count_request(
        &self,
        token: Option<&HeaderValue>,
        user: impl FnOnce(&HeaderValue) -> Option<Arc<str>>,
    ) {
        let mut client = self.client.lock();
        if let Some(token) = token.filter(|token| client.0.as_ref() != Some(token))
            && let Some(user) = user(token)
        {
            let name = ClientName {
                user: Some(user),
                ..self.name.clone()
            };
            *client = (Some(token.clone()), self.clients.counters(name));
        }
        client.1.requests.inc();
    }

    pub(crate) fn count(&self, count: impl FnOnce(&ClientCounters)) {
        count(&self.client.lock().1);
    }
}
