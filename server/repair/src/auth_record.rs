//! A background task that records in a file beside the state whether authentication is enabled.
//! With authentication, a damaged member accepts an offer only from a sender with a certificate.
//! The member needs the file to know that, because its state may be unreadable when the offer
//! comes.

use std::sync::Arc;
use std::time::Duration;

use metastore_data_dir::Location;
use metastore_data_dir::replacement::{self, Auth};
use metastore_node::Node;

use crate::service::Service;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the node stops.
pub(crate) async fn run(node: Node, service: Arc<Service>) {
    let mut recorded = None;
    while !node.is_stopped() {
        let auth = if node.view().is_auth_enabled() {
            Auth::Enabled
        } else {
            Auth::Disabled
        };
        // After a start, the member may not have applied the entry that enables authentication yet.
        // So "disabled" is recorded only once the member has a leader.
        let is_certain = auth == Auth::Enabled || node.header(0).leader_id != 0;

        if is_certain && recorded != Some(auth) {
            let record = move |location: &Location| replacement::record_auth(location, auth);
            match service.with_directory(record).await.flatten() {
                Ok(()) => recorded = Some(auth),
                Err(error) => {
                    tracing::warn!(%error, "failed to record whether authentication is enabled; trying again");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
