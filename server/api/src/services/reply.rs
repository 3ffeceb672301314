//! What the handlers of all services return: the result types of unary methods, and the header
//! with which a response begins.

use metastore_grpc::EncodedMessage;
use metastore_node::Node;
use metastore_proto::etcdserverpb::ResponseHeader;

use crate::error::RpcError;
use crate::unary_response::UnaryResponse;

/// The result of a unary method.
pub(crate) type Reply = Result<EncodedMessage, RpcError>;
/// The result of a unary method whose response can be so large that it needs a reservation in the
/// budget for responses.
pub(crate) type LargeReply = Result<UnaryResponse, RpcError>;

/// Creates a header with the current revision of the store.
pub(super) fn current_header(node: &Node) -> ResponseHeader {
    node.header(node.store().revision())
}
