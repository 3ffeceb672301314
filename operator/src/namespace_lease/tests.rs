//! Operators that share an API server with one Lease, on a paused clock.

use axum::http::{Method, StatusCode};
use clap::Parser as _;
use serde_json::{Value, json};
use tokio::time::advance;

use super::*;
use crate::testing::{failure, fake_api, from_json, not_found, ok, orders};

#[derive(Default)]
struct ApiState {
    lease: Option<Value>,
    /// The notes of the events.
    events: Vec<String>,
    requests: usize,
    /// Requests with these methods are forbidden.
    forbidden: Vec<Method>,
}

#[derive(Clone, Default)]
struct Shop(Arc<Mutex<ApiState>>);

impl Shop {
    /// Starts a replica of the operator with this name.
    fn operator(&self, name: &str) -> Arc<NamespaceLeases> {
        let state = self.0.clone();
        let client = fake_api(move |method, uri, mut body| {
            let mut state = state.lock();
            state.requests += 1;
            if state.forbidden.contains(&method) {
                return failure(StatusCode::FORBIDDEN, "no permission");
            }
            if method == Method::GET {
                return state.lease.as_ref().map_or_else(not_found, ok);
            }
            if uri.path().contains("/events") {
                state.events.push(body["note"].to_string());
            } else {
                body["metadata"]["namespace"] = json!("shop");
                state.lease = Some(body.clone());
            }
            ok(&body)
        });
        let flags = ["operator", "--lease-namespace=system", "--lease-name", name];
        NamespaceLeases::new(client, &Arguments::parse_from(flags))
    }

    /// Returns an operator that has taken the Lease.
    async fn holder(&self, name: &str) -> Arc<NamespaceLeases> {
        let holder = self.operator(name);
        assert!(holder.is_managed("shop").await);
        holder
    }

    /// Shows the current Lease to the watch of an operator.
    async fn notify(&self, operator: &NamespaceLeases) {
        let lease = from_json(self.0.lock().lease.clone().unwrap());
        operator.apply(watcher::Event::Apply(lease)).await;
    }

    fn events(&self) -> Vec<String> {
        self.0.lock().events.clone()
    }
}

/// Does what the controller for clusters does, and lets the time pass until its next pass.
async fn pass(operator: &NamespaceLeases) -> bool {
    let is_managed = operator.is_managed("shop").await;
    if !is_managed {
        operator.report_other_operator(&orders(json!({}))).await;
    }
    advance(CHECK_INTERVAL).await;
    is_managed
}

async fn passes<const COUNT: usize>(operator: &NamespaceLeases) -> [bool; COUNT] {
    let mut results = [false; COUNT];
    for result in &mut results {
        *result = pass(operator).await;
    }
    results
}

#[tokio::test(start_paused = true)]
async fn a_single_operator_needs_no_requests_and_its_next_replica_does_not_wait() {
    let shop = Shop::default();
    let first = shop.holder("first").await;
    let requests = shop.0.lock().requests;
    assert_eq!(passes(&first).await, [true; 10]);
    assert_eq!(shop.0.lock().requests, requests);

    assert!(pass(&shop.operator("first")).await);
}

#[tokio::test(start_paused = true)]
async fn a_second_operator_does_nothing_and_reports_the_first_once() {
    let shop = Shop::default();
    let first = shop.holder("first").await;
    let second = shop.operator("second");
    for _ in 0..20 {
        assert!(!pass(&second).await);
        shop.notify(&first).await;
        shop.notify(&second).await;
        assert!(first.is_managed("shop").await);
    }

    let events = shop.events();
    assert_eq!(events.len(), 1, "{events:?}");
    let names = "system/first manages it, and system/second does nothing";
    assert!(events[0].contains(names), "{events:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failover_of_the_holder_does_not_move_the_namespace() {
    let shop = Shop::default();
    shop.holder("first").await;
    let second = shop.operator("second");
    assert_eq!(passes(&second).await, [false; 3]);

    shop.notify(&shop.operator("first")).await;
    assert_eq!(passes(&second).await, [false; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_reinstalled_operator_takes_over_without_an_event() {
    let shop = Shop::default();
    let former = shop.holder("former").await;
    let reinstalled = shop.operator("reinstalled");
    // The former operator answers once before it exits.
    assert!(!pass(&reinstalled).await);
    shop.notify(&former).await;

    assert_eq!(passes(&reinstalled).await, [false, false, false, true]);
    assert_eq!(shop.events(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_has_missed_a_challenge_stops() {
    let shop = Shop::default();
    let first = shop.holder("first").await;
    let second = shop.operator("second");
    assert_eq!(passes(&second).await, [false, false, false, true]);

    shop.notify(&first).await;
    assert!(!pass(&first).await);
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_cannot_be_used_leaves_no_namespace_unmanaged() {
    for method in [Method::GET, Method::POST] {
        let shop = Shop::default();
        shop.0.lock().forbidden = vec![method];
        assert!(pass(&shop.operator("first")).await);
    }

    let shop = Shop::default();
    shop.holder("uninstalled").await;
    shop.0.lock().forbidden = vec![Method::PUT];
    let second = shop.operator("second");
    assert_eq!(passes(&second).await, [false, false, false, true]);
}
