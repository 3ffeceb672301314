//! Counts the calls and messages of a gRPC method, under the metric names of etcd. The client API
//! keeps one [`MethodCounters`] for each method, and reports them all on `/metrics`.

use std::time::Duration;

use metastore_metrics::{Counter, Histogram, Scrape, report};

use crate::code::Code;

#[derive(Debug, Default)]
pub struct MethodCounters {
    started: Counter,
    /// The finished calls, at the number of their status code.
    handled: [Counter; Code::COUNT],
    received: Counter,
    sent: Counter,
    received_bytes: Counter,
    sent_bytes: Counter,
    /// The durations of the finished calls.
    handling: Histogram,
}

impl MethodCounters {
    #[inline]
    pub fn record_started(&self) {
        self.started.inc();
    }

    /// Counts a received message of `bytes`.
    #[inline]
    pub fn received(&self, bytes: usize) {
        self.received.inc();
        self.received_bytes.add(bytes as u64);
    }

    /// Counts a sent message of `bytes`.
    #[inline]
    pub fn sent(&self, bytes: usize) {
        self.sent.inc();
        self.sent_bytes.add(bytes as u64);
    }

    #[inline]
    pub fn record_finished(&self, code: Code, took: Duration) {
        self.handled[code as usize].inc();
        self.handling.observe_duration(took);
    }

    pub fn is_used(&self) -> bool {
        self.started.get() > 0
    }

    /// Reports the counters of `methods`. The three labels of each are its name, its service and
    /// its type. The durations are reported only if `extensive` is set.
    pub fn report(scrape: &mut Scrape, methods: &[([&str; 3], &Self)], extensive: bool) {
        type Field = fn(&MethodCounters) -> &Counter;
        let each = |field: Field| {
            let methods = methods.iter();
            methods.map(move |(labels, method)| (*labels, field(method).get()))
        };
        let sum = |field: Field| each(field).map(|(_, count)| count).sum::<u64>();

        let handled = methods.iter().flat_map(|&([name, service, kind], method)| {
            let by_code = Code::ALL.into_iter().zip(&method.handled);
            by_code.map(move |(code, count)| ([code.name(), name, service, kind], count))
        });
        let handling = methods.iter().filter(|_| extensive);
        let handling = handling.map(|(labels, method)| (*labels, &method.handling));

        report! { scrape,
            Counter "grpc_server_started_total" ["grpc_method", "grpc_service", "grpc_type"] = each(|method| &method.started), "Total number of RPCs started on the server.";
            Counter "grpc_server_msg_received_total" ["grpc_method", "grpc_service", "grpc_type"] = each(|method| &method.received), "Total number of RPC stream messages received on the server.";
            Counter "grpc_server_msg_sent_total" ["grpc_method", "grpc_service", "grpc_type"] = each(|method| &method.sent), "Total number of gRPC stream messages sent by the server.";
            Counter "grpc_server_handled_total" ["grpc_code", "grpc_method", "grpc_service", "grpc_type"] = handled, "Total number of RPCs completed on the server, regardless of success or failure.";
            Histogram "grpc_server_handling_seconds" ["grpc_method", "grpc_service", "grpc_type"] = handling, "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.";
            Counter "etcd_network_client_grpc_received_bytes_total" = sum(|method| &method.received_bytes), "The total number of bytes received from grpc clients.";
            Counter "etcd_network_client_grpc_sent_bytes_total" = sum(|method| &method.sent_bytes), "The total number of bytes sent to grpc clients.";
        }
    }
}
