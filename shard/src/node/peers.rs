//! Calls to other nodes outside Raft.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::tls::Dialer;
use omma_proto::internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto::internal::v1::placement_service_client::PlacementServiceClient;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::internal::v1::*;
use tonic::Status;
use tonic::transport::Channel;

/// Time limit of a call. All calls are small, so a peer that takes longer counts as unreachable.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

async fn connect(dialer: &Dialer, address: &str) -> Result<Channel, Status> {
    let endpoint = dialer
        .endpoint(address)
        .map_err(|e| Status::invalid_argument(e.to_string()))?;
    let connected = endpoint
        .connect_timeout(CALL_TIMEOUT)
        .connect_with_connector(dialer.clone())
        .await;
    connected.map_err(|e| Status::unavailable(format!("cannot reach {address}: {}", with_causes(&e))))
}

/// The error with its causes: "transport error" alone does not tell a wrong certificate from a dead node.
fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Defines a function for each call. It connects, calls within the time limit, and returns the answer.
macro_rules! calls {
    ($($client:ident::$name:ident($request:ident) -> $response:ident, $limit:expr;)*) => {$(
        pub(crate) async fn $name(dialer: &Dialer, address: &str, request: $request) -> Result<$response, Status> {
            let mut client = $client::new(connect(dialer, address).await?).max_decoding_message_size(MAX_MESSAGE_BYTES);
            Ok(client.$name(Deadline::after($limit).request(request)).await?.into_inner())
        }
    )*};
}

calls! {
    MetadataServiceClient::discover(DiscoverRequest) -> DiscoverResponse, CALL_TIMEOUT;
    MetadataServiceClient::get_metadata(GetMetadataRequest) -> GetMetadataResponse, CALL_TIMEOUT;
    // The metadata leader may call this node back to identify it.
    MetadataServiceClient::join(JoinRequest) -> JoinResponse, CALL_TIMEOUT * 2;
    MetadataServiceClient::propose_metadata(ProposeMetadataRequest) -> ProposeMetadataResponse, CALL_TIMEOUT;
    ShardServiceClient::drop_collection(DropCollectionRequest) -> DropCollectionResponse, CALL_TIMEOUT;
    PlacementServiceClient::observe_node(ObserveNodeRequest) -> ObserveNodeResponse, CALL_TIMEOUT;
    PlacementServiceClient::change_members(ChangeMembersRequest) -> ChangeMembersResponse, CALL_TIMEOUT * 2;
}

/// A client for several calls.
pub(super) async fn placement(dialer: &Dialer, address: &str) -> Result<PlacementServiceClient<Channel>, Status> {
    let client = PlacementServiceClient::new(connect(dialer, address).await?);
    Ok(client
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

/// One round of questions for digests. It connects to each node once: a connection costs far more than a question, and a node that
/// cannot be reached takes a whole time limit.
#[derive(Default)]
pub(super) struct DigestRound(BTreeMap<String, Option<ShardServiceClient<Channel>>>);

impl DigestRound {
    /// `None` if the node does not answer.
    pub(super) async fn ask(
        &mut self,
        dialer: &Dialer,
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
        let deadline = Deadline::after(CALL_TIMEOUT);
        let answer = client.as_mut()?.get_digests(deadline.request(request)).await;
        // A frozen node still accepts connections.
        client.take_if(|_| deadline.passed());
        Some(answer.ok()?.into_inner())
    }
}
