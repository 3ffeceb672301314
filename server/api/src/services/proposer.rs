//! Turns requests into commands of the raft log.

use std::sync::Arc;
use std::time::Instant;

use metastore_node::{Node, RequestKind};
use metastore_proto::commandpb::Command;
use metastore_proto::commandpb::command::Request;
use metastore_state_machine::AppliedCommand;

use crate::caller::{Authorizer, Credentials};
use crate::check;
use crate::error::RpcError;
use crate::metrics::Metrics;
use crate::trace::Tracing;

/// Proposes commands in the name of the caller. The state machine checks the permissions when it applies them.
#[derive(Clone)]
pub(super) struct Proposer {
    node: Node,
    authorizer: Authorizer,
    metrics: Arc<Metrics>,
    tracing: Tracing,
}

impl Proposer {
    pub(super) fn new(
        node: &Node,
        authorizer: &Authorizer,
        metrics: &Arc<Metrics>,
        tracing: &Tracing,
    ) -> Self {
        Self {
            node: node.clone(),
            authorizer: authorizer.clone(),
            metrics: metrics.clone(),
            tracing: tracing.clone(),
        }
    }

    /// Proposes a request of `size` encoded bytes and waits for its outcome.
    pub(super) async fn propose(
        &self,
        credentials: &Credentials,
        request: Request,
        size: usize,
    ) -> Result<AppliedCommand, RpcError> {
        let command = Command {
            caller: self.authorizer.caller(credentials).await?,
            request: Some(request),
        };
        check::proposal_size(size, self.node.limits().max_request_bytes)?;
        let _growth = self.node.quota().admit(&command)?;
        let (kind, since) = (RequestKind::of(&command), Instant::now());
        self.tracing.add_event("Send raft proposal");
        let result = self
            .node
            .propose_for_client(&credentials.connection.proposals, command)
            .await;
        self.tracing.add_event("Receive raft result");
        // As in etcd, a command that was applied and rejected is the client's mistake, not a failure of the member.
        let is_applied = matches!(result, Ok(_) | Err(metastore_node::Error::Apply(_)));
        self.metrics.record_request(kind, is_applied, since);
        Ok(result?)
    }
}
