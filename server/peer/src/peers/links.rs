//! The four links over which this member sends requests to one other member. Each has a connection
//! of its own, so that a long message never delays a short one. `Peers` creates them.

use metastore_proto::peerpb::peer_client::PeerClient;
use tonic::service::interceptor::InterceptedService;

use super::call_channel::CallChannel;
use super::metered_transport::MeteredClient;
use crate::connection::FrameClient;
use crate::identity::PeerHeaders;

/// A gRPC client for one member. It names the sender and the receiver, and counts its traffic.
pub type Client = PeerClient<InterceptedService<MeteredClient<CallChannel>, PeerHeaders>>;

/// The links to one member.
#[derive(Clone)]
pub struct PeerLinks {
    /// Short requests: heartbeats, read index, forwarded commands, leases.
    pub control: FrameClient,
    /// Entries of the log.
    pub log: FrameClient,
    /// Votes and hello requests.
    pub calls: Client,
    /// Snapshots.
    pub bulk: Client,
}
