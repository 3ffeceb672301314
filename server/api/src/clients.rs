//! Counts the requests, bytes and time of each client, for the Usage service.
//!
//! A connection fetches its counters from the table [`Clients`] when it opens and when its token
//! changes. Connections with the same certificate, user and IP address share their counters.
//!
//! Guarantees: the number of clients in the table is limited. Counting does not lock the table.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use metastore_metrics::Counter;
use metastore_proto::metastorepb::ClientUsage;
use parking_lot::Mutex;

/// Maximum number of clients in the table. A further client replaces, among those without an open
/// connection, the one whose calls have taken the least time. If all have an open connection, the
/// further client is counted in `Clients::other`.
const MAX_CLIENTS: usize = 4096;

/// What distinguishes one client from another.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientName {
    /// The common name of the verified client certificate.
    pub(crate) common_name: Option<Arc<str>>,
    /// The user of the token.
    pub(crate) user: Option<Arc<str>>,
    pub(crate) address: Option<IpAddr>,
}

#[derive(Default)]
pub(crate) struct ClientCounters {
    pub(crate) requests: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
    /// The total duration of the client's unary calls.
    pub(crate) microseconds: Counter,
}

#[derive(Default)]
pub(crate) struct Clients {
    named: Mutex<BTreeMap<ClientName, Arc<ClientCounters>>>,
    /// The common counters of all clients for which `named` has no room.
    other: Arc<ClientCounters>,
}

impl Clients {
    /// Returns the counters of a client, and adds the client to the table if it is new.
    pub(crate) fn counters(&self, name: ClientName) -> Arc<ClientCounters> {
        let mut named = self.named.lock();
        if named.len() >= MAX_CLIENTS && !named.contains_key(&name) {
            // Each connection holds a reference to its counters, and the table holds one more.
            let disconnected = named
                .iter()
                .filter(|(_, counters)| Arc::strong_count(counters) == 1);
            let least_busy = disconnected.min_by_key(|(_, counters)| counters.microseconds.get());
            match least_busy.map(|(name, _)| name.clone()) {
                Some(replaced) => named.remove(&replaced),
                None => return self.other.clone(),
            };
        }

        named.entry(name).or_default().clone()
    }

    /// Returns the clients that have made a request, beginning with the one whose calls have taken
    /// the most time.
    pub(crate) fn describe(&self) -> Vec<ClientUsage> {
        let text = |text: &Option<Arc<str>>| text.as_deref().unwrap_or_default().to_owned();
        let describe = |name: &ClientName, counters: &ClientCounters| ClientUsage {
            common_name: text(&name.common_name),
            user: text(&name.user),
            address: name
                .address
                .map(|address| address.to_string())
                .unwrap_or_default(),
            is_other: false,
            requests: counters.requests.get(),
            received_bytes: counters.received_bytes.get(),
            sent_bytes: counters.sent_bytes.get(),
            microseconds: counters.microseconds.get(),
        };

        let other = ClientUsage {
            is_other: true,
            ..describe(&ClientName::default(), &self.other)
        };
        let mut clients = vec![other];
        clients.extend(
            self.named
                .lock()
                .iter()
                .map(|(name, counters)| describe(name, counters)),
        );

        clients.retain(|client| client.requests > 0);
        clients.sort_by_key(|client| std::cmp::Reverse(client.microseconds));
        clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_client_replaces_a_disconnected_one_or_is_counted_with_the_others() {
        let clients = Clients::default();
        let connect = |number: usize| {
            let user = Some(number.to_string().into());
            let counters = clients.counters(ClientName {
                user,
                ..ClientName::default()
            });
            counters.requests.inc();
            counters
        };
        let mut connected: Vec<_> = (0..MAX_CLIENTS + 2).map(connect).collect();
        connected.swap_remove(7);
        connect(9999);
        let described = clients.describe();
        let requests = |user: &str| {
            described
                .iter()
                .find(|client| client.user == user)
                .map(|client| client.requests)
        };
        assert_eq!(["", "7", "9999"].map(requests), [Some(2), None, Some(1)]);
        assert_eq!(described.len(), MAX_CLIENTS + 1);
    }
}
