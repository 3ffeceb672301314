//! Resizes the caches, queues and budgets of a member when its memory limit changes, for example
//! because its container was resized. The module `client_ports` runs this as a task while it
//! serves.

use std::sync::Arc;

use metastore_api::ClientApi;
use metastore_node::Node;

use crate::freed_memory::Purger;
use crate::memory_limit::MemoryBudget;

/// Applies each change of the limit, until the future is dropped. `budget` is the one with which
/// the member was started. Meanwhile a [`Purger`] returns freed memory to the kernel.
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
