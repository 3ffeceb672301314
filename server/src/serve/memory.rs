//! Resizes the caches, queues and budgets of a member when its memory limit changes.

use std::sync::Arc;
use std::time::Duration;

use metastore_api::ClientApi;
use metastore_node::Node;

use crate::memory_limit::{MemoryBudget, MemoryLimit};

/// The kernel does not report that a process was moved to another group, or that the machine's memory has changed.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Runs until it is dropped. The member was started with `budget`.
pub(super) async fn follow_limit(mut budget: MemoryBudget, node: Node, client_api: Arc<ClientApi>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        budget.limit = match MemoryLimit::detect() {
            Ok(limit) if limit != budget.limit => limit,
            _ => continue,
        };
        let sizes = budget.store_sizes();
        node.resize_memory(sizes, budget.write_queue_bytes()).await;
        client_api.resize_response_budget(budget.response_bytes(), budget.max_response_bytes());
        tracing::info!(
            limit_bytes = budget.limit.bytes(),
            engine_memory_bytes = sizes.engine_bytes,
            value_cache_bytes = sizes.value_cache_bytes,
            response_memory_bytes = budget.response_bytes(),
            "the memory limit has changed; resized the caches and budgets"
        );
    }
}
