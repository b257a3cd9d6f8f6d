//! The gRPC services: which function serves which RPC, and what every call goes through before and after it: the
//! caller's rights, the deadline, the collection, and the logs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use omma_common::telemetry;
use omma_proto::v1 as pb;
use omma_proto::v1::backup_service_server::BackupService;
use omma_proto::v1::cluster_service_server::ClusterService;
use omma_proto::v1::collection_service_server::CollectionService;
use omma_proto::v1::image_service_server::ImageService;
use omma_proto::v1::search_service_server::SearchService;
use prost::Message;
use tonic::{Request, Response, Streaming};

use super::ingest::{self, IngestStream};
use super::{
    Api, RpcResult, aliases, backup, cluster, collections, delete, delete_matching, get, list, nodes, put, search,
    validate,
};
use crate::access::{AuditEvent, CANCELLED, RefusalCost, Scoped};
use crate::cluster_map::Collection;
use crate::context::Context;

#[tonic::async_trait]
impl ImageService for Api {
    type IngestImagesStream = IngestStream;

    async fn put_images(&self, request: Request<pb::PutImagesRequest>) -> RpcResult<pb::PutImagesResponse> {
        self.unary_in_collection("PutImages", request, put::put_images).await
    }

    async fn ingest_images(&self, request: Request<Streaming<pb::IngestImagesRequest>>) -> RpcResult<IngestStream> {
        ingest::open(self, request)
    }

    async fn get_image(&self, request: Request<pb::GetImageRequest>) -> RpcResult<pb::GetImageResponse> {
        self.unary_in_collection("GetImage", request, get::get_image).await
    }

    async fn batch_get_images(
        &self,
        request: Request<pb::BatchGetImagesRequest>,
    ) -> RpcResult<pb::BatchGetImagesResponse> {
        self.unary_in_collection("BatchGetImages", request, get::batch_get_images).await
    }

    async fn delete_images(&self, request: Request<pb::DeleteImagesRequest>) -> RpcResult<pb::DeleteImagesResponse> {
        self.unary_in_collection("DeleteImages", request, delete::delete_images).await
    }

    async fn list_images(&self, request: Request<pb::ListImagesRequest>) -> RpcResult<pb::ListImagesResponse> {
        self.unary_in_collection("ListImages", request, list::list_images).await
    }

    async fn count_images(&self, request: Request<pb::CountImagesRequest>) -> RpcResult<pb::CountImagesResponse> {
        self.unary_in_collection("CountImages", request, list::count_images).await
    }

    async fn delete_matching_images(
        &self,
        request: Request<pb::DeleteMatchingImagesRequest>,
    ) -> RpcResult<pb::DeleteMatchingImagesResponse> {
        self.unary_in_collection("DeleteMatchingImages", request, delete_matching::delete_matching_images).await
    }
}

#[tonic::async_trait]
impl SearchService for Api {
    async fn search(&self, request: Request<pb::SearchRequest>) -> RpcResult<pb::SearchResponse> {
        self.unary_in_collection("Search", request, search::search_one).await
    }

    async fn batch_search(&self, request: Request<pb::BatchSearchRequest>) -> RpcResult<pb::BatchSearchResponse> {
        self.unary_in_collection("BatchSearch", request, search::search_many).await
    }
}

#[tonic::async_trait]
impl CollectionService for Api {
    async fn create_collection(
        &self,
        request: Request<pb::CreateCollectionRequest>,
    ) -> RpcResult<pb::CreateCollectionResponse> {
        self.unary("CreateCollection", request, collections::create).await
    }

    async fn get_collection(&self, request: Request<pb::GetCollectionRequest>) -> RpcResult<pb::GetCollectionResponse> {
        self.unary("GetCollection", request, collections::get).await
    }

    async fn list_collections(
        &self,
        request: Request<pb::ListCollectionsRequest>,
    ) -> RpcResult<pb::ListCollectionsResponse> {
        self.unary("ListCollections", request, collections::list).await
    }

    async fn delete_collection(
        &self,
        request: Request<pb::DeleteCollectionRequest>,
    ) -> RpcResult<pb::DeleteCollectionResponse> {
        self.unary("DeleteCollection", request, collections::delete).await
    }

    async fn update_collection(
        &self,
        request: Request<pb::UpdateCollectionRequest>,
    ) -> RpcResult<pb::UpdateCollectionResponse> {
        self.unary("UpdateCollection", request, collections::update).await
    }

    async fn set_alias(&self, request: Request<pb::SetAliasRequest>) -> RpcResult<pb::SetAliasResponse> {
        self.unary("SetAlias", request, aliases::set).await
    }

    async fn list_aliases(&self, request: Request<pb::ListAliasesRequest>) -> RpcResult<pb::ListAliasesResponse> {
        self.unary("ListAliases", request, aliases::list).await
    }

    async fn delete_alias(&self, request: Request<pb::DeleteAliasRequest>) -> RpcResult<pb::DeleteAliasResponse> {
        self.unary("DeleteAlias", request, aliases::delete).await
    }
}

#[tonic::async_trait]
impl ClusterService for Api {
    async fn get_cluster_status(
        &self,
        request: Request<pb::GetClusterStatusRequest>,
    ) -> RpcResult<pb::GetClusterStatusResponse> {
        self.unary("GetClusterStatus", request, cluster::cluster_status).await
    }

    async fn drain_node(&self, request: Request<pb::DrainNodeRequest>) -> RpcResult<pb::DrainNodeResponse> {
        self.unary("DrainNode", request, nodes::drain).await
    }

    async fn undrain_node(&self, request: Request<pb::UndrainNodeRequest>) -> RpcResult<pb::UndrainNodeResponse> {
        self.unary("UndrainNode", request, nodes::undrain).await
    }

    async fn remove_node(&self, request: Request<pb::RemoveNodeRequest>) -> RpcResult<pb::RemoveNodeResponse> {
        self.unary("RemoveNode", request, nodes::remove).await
    }

    async fn pause_moves(&self, request: Request<pb::PauseMovesRequest>) -> RpcResult<pb::PauseMovesResponse> {
        self.unary("PauseMoves", request, nodes::pause).await
    }

    async fn resume_moves(&self, request: Request<pb::ResumeMovesRequest>) -> RpcResult<pb::ResumeMovesResponse> {
        self.unary("ResumeMoves", request, nodes::resume).await
    }

    async fn list_moves(&self, request: Request<pb::ListMovesRequest>) -> RpcResult<pb::ListMovesResponse> {
        self.unary("ListMoves", request, nodes::list_moves).await
    }

    async fn set_group_count(
        &self,
        request: Request<pb::SetGroupCountRequest>,
    ) -> RpcResult<pb::SetGroupCountResponse> {
        self.unary("SetGroupCount", request, nodes::set_group_count).await
    }
}

#[tonic::async_trait]
impl BackupService for Api {
    async fn begin_backup(&self, request: Request<pb::BeginBackupRequest>) -> RpcResult<pb::BeginBackupResponse> {
        self.unary_in_collection("BeginBackup", request, backup::begin).await
    }

    async fn read_backup(&self, request: Request<pb::ReadBackupRequest>) -> RpcResult<pb::ReadBackupResponse> {
        self.unary_in_collection("ReadBackup", request, backup::read).await
    }

    async fn restore_images(&self, request: Request<pb::RestoreImagesRequest>) -> RpcResult<pb::RestoreImagesResponse> {
        self.unary_in_collection("RestoreImages", request, backup::restore).await
    }
}

impl Api {
    /// Serves one unary call: applies its deadline, checks the caller's right to the message's scope, and writes the
    /// logs. It runs in the server's span.
    pub(crate) async fn unary<Req, Res, Fut>(
        &self,
        rpc: &'static str,
        request: Request<Req>,
        handler: impl FnOnce(Context, Req) -> Fut,
    ) -> RpcResult<Res>
    where
        Req: Scoped + Message,
        Res: Message,
        Fut: Future<Output = Result<Res, ApiError>>,
    {
        let (context, begun) = (Context::new(&self.0, &request)?, Instant::now());
        let address = request.extensions().get::<ConnectInfo>().map(|info| info.address);
        let message = request.into_inner();
        let (scope, bytes) = (message.scope(), message.encoded_len());
        let collection = context.audited_name(scope);
        let who = context.caller.name.as_deref();
        let mut event = AuditEvent { who, address, rpc, collection: &collection, outcome: CANCELLED };
        let answer = match context.authorise(&scope) {
            Ok(()) => context.deadline.run(rpc, handler(context.clone(), message)).await.and_then(|answer| answer),
            Err(denied) => Err(denied),
        };
        let answer = answer.and_then(check_size);
        log(rpc, begun.elapsed(), answer.as_ref().err());
        event.outcome = answer.as_ref().err().map_or("OK", |e| e.reason.name());
        drop(event);
        if let Err(error) = &answer {
            context.delay_refusal(RefusalCost::of(error, bytes)).await;
        }
        Ok(Response::new(answer?))
    }

    /// As `unary`, for calls about the images of one collection. `handler` runs again if the collection was deleted and
    /// created again, and this coordinator did not know that.
    pub(crate) async fn unary_in_collection<Req, Res, Fut>(
        &self,
        rpc: &'static str,
        request: Request<Req>,
        handler: impl Fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
    ) -> RpcResult<Res>
    where
        Req: Scoped + Message + 'static,
        Res: Message,
        Fut: Future<Output = Result<Res, ApiError>>,
    {
        let serve = |context: Context, message: Req| async move {
            let message = Arc::new(message);
            let scope = message.scope();
            validate::collection_name("collection", scope.collection())?;
            validate::part_count(&*message, &context.coordinator.limits)?;
            let mut collection = context.collection(scope).await?;
            loop {
                match handler(context.clone(), Arc::clone(&collection), Arc::clone(&message)).await {
                    Err(error) => collection = context.recreated_collection(scope, &collection, error).await?,
                    answer => return answer,
                }
            }
        };
        self.unary(rpc, request, serve).await
    }
}

/// Refuses an answer that is too large for gRPC: the caller must ask for less.
fn check_size<Res: Message>(answer: Res) -> Result<Res, ApiError> {
    let (bytes, limit) = (answer.encoded_len(), MAX_MESSAGE_BYTES);
    if bytes <= limit {
        return Ok(answer);
    }
    let text = format!("the answer has {bytes} bytes, and a message can have {limit}: ask for less at once");
    Err(ApiError::new(Reason::MessageTooLarge, text).with_limit("message bytes", limit))
}

/// Logs one line per request: bugs and damage as warnings, with a limit, everything else at `debug`.
fn log(rpc: &'static str, took: Duration, error: Option<&ApiError>) {
    static FAILURES: LogLimit = LogLimit::new();
    let (millis, trace_id) = (took.as_secs_f64() * 1e3, telemetry::trace_id());
    match error {
        None => tracing::debug!(rpc, millis, trace_id, "answered"),
        Some(e) if matches!(e.reason, Reason::Internal | Reason::DataLoss) => {
            if let Some(LogPermit { skipped }) = FAILURES.try_acquire() {
                tracing::warn!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, skipped, "failed");
            }
        }
        Some(e) => tracing::debug!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, "refused"),
    }
}
