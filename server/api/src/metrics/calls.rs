//! Counts calls by their method and by the version of their client, for `/metrics`. The interceptor
//! creates a [`RequestMetricsGuard`] for each call.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_grpc::{Code, MethodCounters};
use metastore_metrics::{Collect, Counter, Reading, Scrape, report};
use parking_lot::RwLock;

use crate::rpc::{Kind, Method};
use crate::trace::{self, Span};

/// The metrics of these services appear only after their first use, so that a member that has just
/// started shows the same series as etcd.
const SERVICES_SHOWN_WHEN_USED: [&str; 3] = [
    "v3lockpb.Lock",
    "v3electionpb.Election",
    "metastorepb.Usage",
];

/// Maximum number of versions, so that a client with changing versions cannot exhaust the memory.
const MAX_VERSIONS: usize = 64;
/// The label of all versions beyond [`MAX_VERSIONS`].
const OTHER_VERSIONS: &str = "other";

pub(crate) struct CallMetrics {
    /// The counters of each method, at the index of the method's number.
    methods: Vec<Arc<MethodCounters>>,
    /// Each version with two counters: for its unary calls, and for its streams. Usually there are
    /// only a few versions.
    versions: RwLock<Vec<(String, [Counter; 2])>>,
    extensive: bool,
}

impl CallMetrics {
    /// Creates the counters. With `extensive`, a histogram of durations is reported for each
    /// method, too.
    pub(crate) fn new(extensive: bool) -> Self {
        Self {
            methods: Method::ALL.iter().map(|_| Arc::default()).collect(),
            versions: RwLock::default(),
            extensive,
        }
    }

    pub(crate) fn method(&self, method: Method) -> &Arc<MethodCounters> {
        &self.methods[method as usize]
    }

    /// Counts a call of a client with this `version` (its header `client-api-version`).
    pub(crate) fn count_version(&self, kind: Kind, version: &str) {
        // The index is 0 for a unary call, and 1 for a stream.
        let kind = usize::from(kind != Kind::Unary);
        let versions = self.versions.read();
        if let Some((_, calls)) = versions.iter().find(|(name, _)| name == version) {
            return calls[kind].inc();
        }

        drop(versions);
        self.count_new_version(kind, version);
    }

    #[cold]
    fn count_new_version(&self, kind: usize, version: &str) {
        let mut versions = self.versions.write();
        let is_full = versions.len() >= MAX_VERSIONS;
        let version = if is_full { OTHER_VERSIONS } else { version };

        let known = versions.iter().position(|(name, _)| name == version);
        let index = known.unwrap_or_else(|| {
            versions.push((version.to_owned(), Default::default()));
            versions.len() - 1
        });
        versions[index].1[kind].inc();
    }
}

impl Collect for CallMetrics {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let mut methods = Vec::new();
        for (method, counters) in Method::ALL.iter().zip(&self.methods) {
            if counters.is_used() || !SERVICES_SHOWN_WHEN_USED.contains(&method.service()) {
                let labels = [method.name(), method.service(), method.kind().name()];
                methods.push((labels, &**counters));
            }
        }
        MethodCounters::report(scrape, &methods, self.extensive);

        let versions = self.versions.read();
        let versions = versions.iter().flat_map(|(version, calls)| {
            let kinds = ["unary", "stream"].into_iter().zip(calls);
            kinds.map(|(kind, calls)| ([version.as_str(), kind], calls.read_if_used()))
        });
        report! { scrape,
            Counter "etcd_server_client_requests_total" ["client_api_version", "type"] = versions, "The total number of client requests per client version.";
        }
    }
}

/// Records the metrics and ends the span of a request in progress. If the guard is dropped before
/// the request is finished, the request counts as cancelled.
pub(crate) struct RequestMetricsGuard {
    /// The counters of the method, or `None` after the end of the request was recorded.
    counters: Option<Arc<MethodCounters>>,
    since: Instant,
    span: Option<Span>,
}

impl RequestMetricsGuard {
    pub(crate) fn start(counters: &Arc<MethodCounters>) -> Self {
        counters.record_started();
        Self {
            counters: Some(counters.clone()),
            since: Instant::now(),
            span: None,
        }
    }

    /// Sets the span that ends together with the request.
    pub(crate) fn trace(&mut self, span: Option<Span>) {
        self.span = span;
    }

    pub(crate) const fn span(&self) -> Option<&Span> {
        self.span.as_ref()
    }

    /// Records the end of the request and returns its duration.
    pub(crate) fn finish(&mut self, code: Code) -> Duration {
        let took = self.since.elapsed();
        if let Some(counters) = self.counters.take() {
            counters.record_finished(code, took);
        }
        if let Some(span) = self.span.take() {
            trace::end_with_status(&span, code);
        }
        took
    }

    pub(crate) const fn since(&self) -> Instant {
        self.since
    }
}

impl Drop for RequestMetricsGuard {
    fn drop(&mut self) {
        if self.counters.is_some() {
            self.finish(Code::Canceled);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exported(metrics: &CallMetrics) -> String {
        metrics.scrape().to_text()
    }

    #[test]
    fn requests_are_counted_under_the_names_of_etcd() {
        let metrics = CallMetrics::new(false);
        let put = metrics.method(Method::Put);
        RequestMetricsGuard::start(put).finish(Code::Ok);
        put.received(10);
        put.sent(20);
        drop(RequestMetricsGuard::start(put));
        metrics.count_version(Kind::Unary, "3.6");
        let text = exported(&metrics);
        let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
        for line in [
            &format!("grpc_server_started_total{{{labels}}} 2"),
            &format!("grpc_server_msg_received_total{{{labels}}} 1"),
            &format!("grpc_server_msg_sent_total{{{labels}}} 1"),
            &format!(r#"grpc_server_handled_total{{grpc_code="OK",{labels}}} 1"#),
            &format!(r#"grpc_server_handled_total{{grpc_code="Canceled",{labels}}} 1"#),
            &format!(r#"grpc_server_handled_total{{grpc_code="Internal",{labels}}} 0"#),
            "etcd_network_client_grpc_received_bytes_total 10",
            "etcd_network_client_grpc_sent_bytes_total 20",
            r#"etcd_server_client_requests_total{client_api_version="3.6",type="unary"} 1"#,
        ] {
            assert!(text.contains(&format!("\n{line}\n")), "{line} in:\n{text}");
        }
        assert!(!text.contains("v3lockpb.Lock"), "locks were not used");
    }

    #[test]
    fn limits_the_number_of_versions() {
        let metrics = CallMetrics::new(false);
        for number in 0..1000 {
            metrics.count_version(Kind::Unary, &number.to_string());
        }
        let versions = metrics.versions.read();
        let (last, [unary, streams]) = &versions[MAX_VERSIONS];
        assert_eq!(
            (versions.len(), &**last),
            (MAX_VERSIONS + 1, OTHER_VERSIONS)
        );
        assert_eq!(
            (unary.get(), streams.get()),
            (1000 - MAX_VERSIONS as u64, 0)
        );
    }
}
