//! The gRPC services of a shard node, for coordinators and for other nodes.

mod access;
mod backup;
mod batch;
mod blocklist;
mod delete;
mod duplicates;
mod encode;
mod errors;
mod events;
mod file_parts;
mod group_commit;
mod keyword_statistics;
mod list;
mod masked_fields;
mod metadata;
mod missing_counts;
mod models;
mod offload;
mod placement;
mod read;
mod recovery;
mod replay;
mod restore;
mod search;
mod search_groups;
mod shard_api;
mod update;
mod write;
mod write_result;

use std::sync::Arc;

use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::shutdown::Shutdown;
use omma_proto_internal::v1::metadata_service_server::MetadataServiceServer;
use omma_proto_internal::v1::offload_service_server::OffloadServiceServer;
use omma_proto_internal::v1::placement_service_server::PlacementServiceServer;
use omma_proto_internal::v1::raft_service_server::RaftServiceServer;
use omma_proto_internal::v1::recovery_service_server::RecoveryServiceServer;
use omma_proto_internal::v1::shard_service_server::{ShardService, ShardServiceServer};
use omma_proto_internal::v1::{
    AnnounceSchemaRequest, AnnounceSchemaResponse, BeginGroupBackupRequest, BeginGroupBackupResponse,
    ChangeDuplicatesRequest, ChangeDuplicatesResponse, CountGroupRequest, CountGroupResponse, DeleteImagesRequest,
    DeleteImagesResponse, DropCollectionRequest, DropCollectionResponse, EncodeImageRequest, EncodeImageResponse,
    EncodeTextRequest, EncodeTextResponse, GetDigestsRequest, GetDigestsResponse, GetFilePartsRequest,
    GetFilePartsResponse, GetImagesRequest, GetImagesResponse, GetKeptCopiesRequest, GetKeptCopiesResponse,
    GetNodeStatusRequest, GetNodeStatusResponse, ImportRecordsRequest, ImportRecordsResponse, ListGroupEventsRequest,
    ListGroupEventsResponse, ListGroupRequest, ListGroupResponse, LocateImageRequest, LocateImageResponse,
    MatchImagesRequest, MatchImagesResponse, PollEventsRequest, PollEventsResponse, PrepareModelRequest,
    PrepareModelResponse, ProjectEmbeddingRequest, ProjectEmbeddingResponse, ReadGroupBackupRequest,
    ReadGroupBackupResponse, ReadModelFileRequest, ReadModelFileResponse, ReadWeightsRequest, ReadWeightsResponse,
    ReplayUpsertRequest, ReplayUpsertResponse, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest,
    SearchGroupsResponse, StoreModelFileRequest, StoreModelFileResponse, UpsertImagesRequest, UpsertImagesResponse,
};
use omma_raft::group::RaftApi;
use omma_server::fair::QuotaGuard;
use omma_server::rpc::{RpcLayer, TracePolicy};
use omma_server::serve::{Security, hold_until_sent, listen};
use omma_server::threads::{blocking, blocking_with_permit};
use tokio::net::TcpListener;
use tonic::Request;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::service::Routes;
use tonic::transport::Server;
use tower::layer::{Layer, layer_fn};
use tower::util::MapResponseLayer;
use tower::{BoxError, service_fn};

use self::offload::{MAX_ENCODER_MESSAGE_BYTES, OffloadApi};
use self::shard_api::{ApiResult, RpcResult, ShardApi};
use crate::node::Node;

/// The maximum number of streams per connection that the peer has reset before this node accepted them. Above this
/// limit, h2 closes the connection, which fails all its requests.
///
/// If this node stalls for a second, its peers cancel many requests, and each cancellation resets a stream. h2's
/// default of 20, which protects public servers from hostile clients (CVE-2023-44487), is too low for that.
const MAX_PENDING_RESETS: usize = 4096;

/// The maximum number of concurrent requests on one connection. It is high because coordinators enforce their own
/// limit.
const MAX_CONCURRENT_STREAMS: u32 = 1 << 16;

/// Traces begin at the coordinators, never here.
const TRACE_POLICY: TracePolicy = TracePolicy::OnlyWithParent;

/// Builds the gRPC services of `node`, and opens them to callers in this process.
pub(crate) async fn open_routes(node: &Arc<Node>, shutdown: Shutdown) -> Result<Routes, BoxError> {
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<ShardServiceServer<ShardApi>>().await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(omma_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(omma_proto_internal::DESCRIPTORS)
        .build_v1()?;

    macro_rules! with_message_limits {
        ($service:expr) => {
            $service
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
        };
    }
    // The offload service hands inference work to encoder nodes, which run models but store no data.
    let offload = OffloadServiceServer::new(OffloadApi::new(node.clone(), shutdown));
    let routes = Routes::new(health_service)
        .add_service(offload.max_decoding_message_size(MAX_ENCODER_MESSAGE_BYTES))
        .add_service(reflection)
        .add_service(with_message_limits!(ShardServiceServer::new(ShardApi {
            node: node.clone()
        })))
        .add_service(with_message_limits!(MetadataServiceServer::from_arc(node.clone())))
        .add_service(with_message_limits!(PlacementServiceServer::from_arc(node.clone())))
        .add_service(with_message_limits!(RecoveryServiceServer::from_arc(node.clone())))
        .add_service(with_message_limits!(RaftServiceServer::new(RaftApi(
            node.replicas.storage.raft_groups.clone()
        ))))
        .prepare();

    // With `omma serve`, the coordinator and the node itself call the services without a network connection.
    if let Some(in_process) = &node.config.in_process {
        in_process.open(RpcLayer::new(TRACE_POLICY).layer(routes.clone()));
    }
    Ok(routes)
}

/// Serves `routes` on a port until the shutdown begins and all requests in flight have finished.
pub(crate) async fn serve(
    listener: TcpListener,
    security: Security,
    node: Arc<Node>,
    routes: Routes,
    shutdown: Shutdown,
) -> Result<(), BoxError> {
    let check_certificates = !matches!(security, Security::Plain);
    let cluster = node.cluster.clone();
    let authorization = layer_fn(move |routes: Routes| {
        let cluster = cluster.clone();
        service_fn(move |request| {
            access::authorize_and_serve(routes.clone(), cluster.clone(), request, check_certificates)
        })
    });
    let connections = node.config.flags.connections;

    let mut server = Server::builder()
        // The default flow control windows are too small for image files.
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(32 << 20)
        .http2_keepalive_interval(Some(std::time::Duration::from_secs(10)))
        .http2_max_pending_accept_reset_streams(Some(MAX_PENDING_RESETS))
        .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
        .max_connection_age(connections.max_age())
        .layer(MapResponseLayer::new(hold_memory_until_sent))
        .layer(RpcLayer::new(TRACE_POLICY))
        .layer(authorization);
    let incoming = listen(listener, security, connections);
    server
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, shutdown.wait())
        .await?;
    Ok(())
}

/// Keeps the memory quota of a response reserved until the response has been sent.
fn hold_memory_until_sent(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Arc<QuotaGuard>>() {
        Some(memory) => hold_until_sent(response, memory),
        None => response,
    }
}

/// Implements [`ShardService`] from a table that maps each RPC to its handler. Handlers run under the request's
/// deadline.
macro_rules! shard_service {
    ($($rpc:ident($request:ty) -> $response:ty = $method:ident;)*) => {
        impl ShardService for ShardApi {
            $(async fn $rpc(&self, request: Request<$request>) -> RpcResult<$response> {
                let deadline = Deadline::from_metadata(request.metadata());
                Ok(deadline.run(stringify!($rpc), self.$method(request.into_inner(), deadline)).await??.into())
            })*
        }
    };
}

shard_service! {
    upsert_images(UpsertImagesRequest) -> UpsertImagesResponse = upsert_idempotently;
    replay_upsert(ReplayUpsertRequest) -> ReplayUpsertResponse = replay;
    delete_images(DeleteImagesRequest) -> DeleteImagesResponse = delete;
    get_images(GetImagesRequest) -> GetImagesResponse = get;
    search_group(SearchGroupRequest) -> SearchGroupResponse = search;
    search_groups(SearchGroupsRequest) -> SearchGroupsResponse = search_groups;
    match_images(MatchImagesRequest) -> MatchImagesResponse = match_images;
    change_duplicates(ChangeDuplicatesRequest) -> ChangeDuplicatesResponse = change_duplicates;
    get_kept_copies(GetKeptCopiesRequest) -> GetKeptCopiesResponse = get_kept_copies;
    get_file_parts(GetFilePartsRequest) -> GetFilePartsResponse = get_file_parts;
    locate_image(LocateImageRequest) -> LocateImageResponse = locate;
    encode_image(EncodeImageRequest) -> EncodeImageResponse = encode_image;
    encode_text(EncodeTextRequest) -> EncodeTextResponse = encode_text;
    list_group(ListGroupRequest) -> ListGroupResponse = list;
    count_group(CountGroupRequest) -> CountGroupResponse = count;
    drop_collection(DropCollectionRequest) -> DropCollectionResponse = drop_collection;
    begin_group_backup(BeginGroupBackupRequest) -> BeginGroupBackupResponse = begin_group_backup;
    read_group_backup(ReadGroupBackupRequest) -> ReadGroupBackupResponse = read_group_backup;
    import_records(ImportRecordsRequest) -> ImportRecordsResponse = import_records;
    store_model_file(StoreModelFileRequest) -> StoreModelFileResponse = store_model_chunk;
    read_model_file(ReadModelFileRequest) -> ReadModelFileResponse = read_model_chunk;
    prepare_model(PrepareModelRequest) -> PrepareModelResponse = prepare_new_model;
    project_embedding(ProjectEmbeddingRequest) -> ProjectEmbeddingResponse = project;
    read_weights(ReadWeightsRequest) -> ReadWeightsResponse = read_weights;
    announce_schema(AnnounceSchemaRequest) -> AnnounceSchemaResponse = announce;
    list_group_events(ListGroupEventsRequest) -> ListGroupEventsResponse = list_events;
    poll_events(PollEventsRequest) -> PollEventsResponse = poll_events;
    get_node_status(GetNodeStatusRequest) -> GetNodeStatusResponse = status;
    get_digests(GetDigestsRequest) -> GetDigestsResponse = digest_history;
}

impl ShardApi {
    /// Tells a shard group about a new job or subscription, which all later writes must take into account.
    async fn announce(&self, request: AnnounceSchemaRequest, deadline: Deadline) -> ApiResult<AnnounceSchemaResponse> {
        if request.job_id == 0 {
            return self.announce_subscription(request, deadline).await;
        }

        let (replica, _) = self.local_replica_for_any_collection(request.header)?;
        crate::jobs::announce(&self.node, &replica, request.job_id, deadline).await?;
        Ok(AnnounceSchemaResponse {})
    }

    /// Returns the status of this node, or only the statistics of one collection if the request names one.
    async fn status(&self, request: GetNodeStatusRequest, _: Deadline) -> ApiResult<GetNodeStatusResponse> {
        let node = self.node.clone();
        if let Some(uid) = request.collection_uid.map(CollectionUid) {
            let client = node.admission.accounts.tenant_id_for_collection(uid);
            let permit = self.node.admission.limiters.collection_stats.acquire(client, 1).await;
            return Ok(blocking_with_permit(permit, move || node.collection_status(uid)).await);
        }

        // Use a blocking thread, because this takes many locks that replicas hold briefly while they apply commands.
        Ok(blocking(move || node.status()).await)
    }

    /// Returns the recent digests (hashes) of a replica's state, which peers compare to detect divergence. Peers call
    /// this periodically, so the response also carries this node's resource shortages, which the peers need to
    /// decide whether to accept new writes.
    async fn digest_history(&self, request: GetDigestsRequest, _: Deadline) -> ApiResult<GetDigestsResponse> {
        let history = self.node.cluster.digest_history(request.group_id).await;
        let history = history.ok_or_else(|| errors::unknown_group(request.group_id))?;

        let disk_nearly_full = self.node.config.disk_space.check_room_for_images().is_err();
        let memory_nearly_full = self.node.config.images.memory.check_room_for_images().is_err();
        let quota_violations = self.node.admission.accounts.violations_on(self.node.cluster.node_id);
        Ok(GetDigestsResponse {
            digests: history,
            disk_nearly_full,
            memory_nearly_full,
            quota_violations,
        })
    }
}
