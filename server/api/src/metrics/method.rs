//! Records a request in the counters of its method.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_grpc::{Code, MethodCounters};

use crate::trace::{self, Span};

/// A request in progress. If it is dropped before it is finished, it counts as cancelled.
pub struct RequestMetricsGuard {
    counters: Option<Arc<MethodCounters>>,
    since: Instant,
    span: Option<Span>,
}

impl RequestMetricsGuard {
    /// Records the start of a request.
    pub fn start(counters: &Arc<MethodCounters>) -> Self {
        counters.record_started();
        Self {
            counters: Some(counters.clone()),
            since: Instant::now(),
            span: None,
        }
    }

    /// Sets the span of the request, which ends with it.
    pub(crate) fn trace(&mut self, span: Option<Span>) {
        self.span = span;
    }

    /// Returns the span of the request, if it has one.
    pub(crate) const fn span(&self) -> Option<&Span> {
        self.span.as_ref()
    }

    /// Records the end of the request and returns its duration.
    pub fn finish(&mut self, code: Code) -> Duration {
        let took = self.since.elapsed();
        if let Some(counters) = self.counters.take() {
            counters.record_finished(code, took);
        }
        if let Some(span) = self.span.take() {
            trace::end_with_status(&span, code);
        }
        took
    }

    /// Returns the start time of the request.
    pub const fn since(&self) -> Instant {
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
