//! The state that the requests of one client connection share: the connection's access to the
//! member's budgets and queues, and the counters of its client, which the Usage service reports to
//! `metastore top`.
//!
//! The state is created when a connection opens. The interceptor gives each handler the
//! `Credentials` of its call, which have a reference to this state.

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
    /// The position of the connection in the member's fair queue of proposals.
    pub(crate) proposals: ProposalFlow,
    /// The connection's access to the budget for requests.
    pub(crate) requests: ConnectionBudget,
    /// The connection's access to the budget for responses. This is unrelated to the share of a
    /// quota.
    pub(crate) responses: ResponseShare,
    /// The place in which the watch stream of a kube-apiserver's cache registers itself, if this
    /// connection has such a stream. kube-apiserver may read a key only to learn the current
    /// revision, and then waits until its cache has reached that revision. The handler of such a
    /// read finds the stream here, and makes it send a progress notification early.
    pub(crate) cache: CacheSlot,
    /// The member's table with the counters of all clients, from which the connection takes those
    /// of its own client.
    clients: Arc<Clients>,
    /// The client's certificate name and address, without a user. The user of a token is added to a
    /// copy of it.
    name: ClientName,
    client: Mutex<CurrentClient>,
}

/// The client to whose counters the requests of a connection are added. If several users share a
/// connection, this is the one who has last sent a valid token.
struct CurrentClient {
    /// The last valid token on the connection.
    token: Option<HeaderValue>,
    counters: Arc<ClientCounters>,
}

impl ConnectionState {
    /// Creates the state of a new connection. `common_name` comes from the verified client
    /// certificate.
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
            client: Mutex::new(CurrentClient {
                token: None,
                counters: clients.counters(name.clone()),
            }),
            clients,
            name,
        }
    }

    /// Resolves when the budget for requests needs the memory of this connection, which must then
    /// be closed.
    pub(crate) async fn wait_evicted(&self) {
        self.requests.wait_evicted(self.remote).await;
    }

    /// Counts a request. If its token differs from the last one, `user` is called to find the
    /// token's user, and this and all further requests are counted for that user.
    pub(crate) fn count_request(
        &self,
        token: Option<&HeaderValue>,
        user: impl FnOnce(&HeaderValue) -> Option<Arc<str>>,
    ) {
        let mut client = self.client.lock();
        if let Some(token) = token.filter(|token| client.token.as_ref() != Some(token))
            && let Some(user) = user(token)
        {
            let name = ClientName {
                user: Some(user),
                ..self.name.clone()
            };
            *client = CurrentClient {
                token: Some(token.clone()),
                counters: self.clients.counters(name),
            };
        }

        client.counters.requests.inc();
    }

    /// Passes the counters of the current client to `count`.
    pub(crate) fn count(&self, count: impl FnOnce(&ClientCounters)) {
        count(&self.client.lock().counters);
    }
}
