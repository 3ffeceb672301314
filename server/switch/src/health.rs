//! Answers the health probes and `/metrics` of a member that waits in a switch. These requests are
//! about this member, so they are not forwarded to etcd.

use axum::body::Body;
use http::{Response, StatusCode, Uri};
use metastore_metrics::{Scrape, report};
use metastore_transport::http_response::{PLAIN, document, http_error, plain};
use metastore_transport::query;

use crate::decision::tolerated_faults;
use crate::state::WaitingMember;

const NOT_READY: &str = "the member waits for a majority, and reaches no quorum of etcd";

/// Responds to a request for one of these endpoints, and returns `None` for any other. The member
/// is alive while it runs. It is ready while it can forward the clients of all its ports to an etcd
/// that has a quorum.
pub(crate) fn respond(member: &WaitingMember, uri: &Uri) -> Option<Response<Body>> {
    let view = member.view.borrow();
    let readiness = || {
        // `tolerated_faults` is `None` if etcd has no quorum.
        tolerated_faults(&view.peers).ok_or(NOT_READY)?;
        let routes = view.check_routes(&member.options.client_urls);
        routes.map_err(|error| error.to_string())
    };
    let is_ready = || readiness().is_ok();

    let mut serializable = query::values(uri.query().unwrap_or_default(), "serializable");
    let is_serializable = serializable.next().is_some_and(|value| value == "true");

    let unavailable = |text: &str| http_error(StatusCode::SERVICE_UNAVAILABLE, text);
    Some(match uri.path().split('/').nth(1)? {
        "livez" => plain("ok\n".to_owned()),
        "readyz" => match readiness() {
            Ok(()) => plain("ok\n".to_owned()),
            Err(reason) => unavailable(&reason),
        },
        // As in etcd, `serializable=true` asks only whether the member itself works.
        "health" if is_serializable || is_ready() => {
            document(PLAIN, r#"{"health":"true","reason":""}"#)
        }
        "health" => unavailable(r#"{"health":"false","reason":"RAFT NO LEADER"}"#),
        "metrics" => document(PLAIN, scrape(is_ready()).to_text()),
        _ => return None,
    })
}

fn scrape(is_ready: bool) -> Scrape {
    let mut scrape = Scrape::default();
    report! { scrape,
        Gauge "metastore_switch_waiting" = true, "The member waits until a majority runs MetaStore.";
        Gauge "etcd_server_has_leader" = is_ready, "Whether the member can forward to a quorum of etcd.";
    }
    scrape
}
