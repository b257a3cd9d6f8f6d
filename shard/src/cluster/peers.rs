//! Clients for all RPCs between shard nodes except Raft's.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_cluster::generation::Generation;
use omma_common::deadline::Deadline;
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto_internal::v1::placement_service_client::PlacementServiceClient;
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::*;
use omma_server::rpc::PeerDialer;
use parking_lot::Mutex;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// The timeout of an RPC. All of these RPCs are small, so a peer that takes longer is considered unreachable.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// A pooled connection is closed if a ping gets no response within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// A connection whose requests carry this node's cluster generation.
pub(super) type PeerChannel = InterceptedService<Channel, Generation>;

pub(super) async fn connect(dialer: &PeerDialer, address: &str) -> Result<PeerChannel, Status> {
    let endpoint = dialer
        .endpoint(address)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let channel = dialer
        .connect(&endpoint.connect_timeout(RPC_TIMEOUT))
        .await
        .map_err(|error| Status::unavailable(format!("cannot reach {address}: {}", format_error_chain(&error))))?;
    Ok(InterceptedService::new(channel, dialer.generation().clone()))
}

/// Formats an error with its chain of causes. "transport error" alone could mean a wrong certificate or a stopped node.
fn format_error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Defines one function for each RPC. The function connects, sends the request with a timeout, and returns the
/// response.
macro_rules! define_rpcs {
    ($($client:ident::$name:ident($request:ident) -> $response:ident, $timeout:expr;)*) => {$(
        pub(crate) async fn $name(dialer: &PeerDialer, address: &str, request: $request) -> Result<$response, Status> {
            let mut client = $client::new(connect(dialer, address).await?).max_decoding_message_size(MAX_MESSAGE_BYTES);
            Ok(client.$name(Deadline::after($timeout).wrap_request(request)).await?.into_inner())
        }
    )*};
}

define_rpcs! {
    MetadataServiceClient::discover(DiscoverRequest) -> DiscoverResponse, RPC_TIMEOUT;
    MetadataServiceClient::get_metadata(GetMetadataRequest) -> GetMetadataResponse, RPC_TIMEOUT;
    // Joining has twice the timeout, because the receiver may send a request back to this node to verify its identity.
    MetadataServiceClient::join(JoinRequest) -> JoinResponse, RPC_TIMEOUT * 2;
    MetadataServiceClient::propose_metadata(ProposeMetadataRequest) -> ProposeMetadataResponse, RPC_TIMEOUT;
    ShardServiceClient::drop_collection(DropCollectionRequest) -> DropCollectionResponse, RPC_TIMEOUT;
    ShardServiceClient::get_node_status(GetNodeStatusRequest) -> GetNodeStatusResponse, RPC_TIMEOUT;
    PlacementServiceClient::observe_node(ObserveNodeRequest) -> ObserveNodeResponse, RPC_TIMEOUT;
    PlacementServiceClient::change_members(ChangeMembersRequest) -> ChangeMembersResponse, RPC_TIMEOUT * 2;
}

/// Connects to the placement service of a node, for a series of requests.
pub(super) async fn placement_client(
    dialer: &PeerDialer,
    address: &str,
) -> Result<PlacementServiceClient<PeerChannel>, Status> {
    let client = PlacementServiceClient::new(connect(dialer, address).await?);
    Ok(client
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

/// A pool with one long-lived connection to each node, for frequent requests.
#[derive(Default)]
pub(crate) struct Connections {
    /// The address and the connection of each node.
    channels: Mutex<BTreeMap<NodeId, (String, Channel)>>,
}

impl Connections {
    /// Drops the connections to all nodes that are not in `nodes`.
    pub(super) fn retain(&self, nodes: &[Node]) {
        self.channels
            .lock()
            .retain(|id, _| nodes.iter().any(|node| node.node_id == *id));
    }

    /// Returns a client for `node`. Replaces the pooled connection if the node's address has changed.
    pub(super) fn shard_client(&self, dialer: &PeerDialer, node: &Node) -> Result<ShardServiceClient<Channel>, String> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(&node.node_id) {
            Some((address, channel)) if *address == node.address => channel.clone(),
            _ => {
                let channel = dialer
                    .node_channel(&node.address, PING_TIMEOUT)
                    .map_err(|error| error.to_string())?;
                channels.insert(node.node_id, (node.address.clone(), channel.clone()));
                channel
            }
        };
        Ok(ShardServiceClient::new(channel)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
            .max_decoding_message_size(MAX_MESSAGE_BYTES))
    }
}

/// The clients for one round of replica comparison, in which this node fetches the digests (state hashes) of all its
/// groups from their other members. The map is keyed by address, and `None` marks an unreachable node.
///
/// Each node is dialed only once per round, because a connection costs far more than a request, and each attempt to
/// reach an unreachable node takes a full timeout.
#[derive(Default)]
pub(crate) struct DigestClients(BTreeMap<String, Option<ShardServiceClient<PeerChannel>>>);

impl DigestClients {
    /// Returns the digests of a replica on the node at `address`, or `None` if the request fails.
    pub(crate) async fn get_digests(
        &mut self,
        dialer: &PeerDialer,
        address: &str,
        request: GetDigestsRequest,
    ) -> Option<GetDigestsResponse> {
        if !self.0.contains_key(address) {
            let client = connect(dialer, address).await.ok().map(ShardServiceClient::new);
            self.0.insert(
                address.to_owned(),
                client.map(|client| client.max_decoding_message_size(MAX_MESSAGE_BYTES)),
            );
        }

        let client = self.0.get_mut(address)?;
        let deadline = Deadline::after(RPC_TIMEOUT);
        let response = client.as_mut()?.get_digests(deadline.wrap_request(request)).await;
        // A hung node still accepts connections, but lets every request time out. After the first timeout, skip the
        // node for the rest of the round.
        if deadline.has_passed() {
            *client = None;
        }
        Some(response.ok()?.into_inner())
    }
}
