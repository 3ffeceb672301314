//! Resizes the caches, queues and budgets of a member when its memory limit changes.

use std::sync::Arc;

use metastore_api::ClientApi;
use metastore_node::Node;

use crate::freed_memory::Purger;
use crate::memory_limit::MemoryBudget;

/// Runs until it is dropped. The member was started with `budget`.
pub(super) async fn follow_limit(mut budget: MemoryBudget, node: Node, client_api: Arc<ClientApi>) {
    let purger = Purger::start(budget.limit);
    loop {
        budget.limit = budget.limit.wait_changed().await;
        purger.set_limit(budget.limit);

        let sizes = budget.store_sizes();
        node.resize_memory(sizes, budget.write_queue_bytes()).await;
        client_api.resize_request_budget(budget.limit.request_bytes());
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
