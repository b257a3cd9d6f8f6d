//! The table of the REST routes, by RPC. Both the router and the OpenAPI document are derived from it.
//!
//! The table grants nothing. A route requires whatever the coordinator's RPC table requires for its RPC.

use axum::http::Method;
use omma_proto::v1 as pb;

use super::endpoint::Route;
use super::route_table::RouteTable;
use super::{cluster, duplicates, events, images, ingest, lists, search, update};

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const PATCH: Method = Method::PATCH;
const DELETE: Method = Method::DELETE;

/// Returns the routes that every server has.
pub(super) fn built_in_routes() -> Vec<Route> {
    let mut table = RouteTable::default();
    add_image_routes(&mut table);
    add_backup_routes(&mut table);
    add_cluster_routes(&mut table);
    add_collection_routes(&mut table);
    add_model_routes(&mut table);
    add_field_and_job_routes(&mut table);
    add_duplicate_routes(&mut table);
    add_learning_routes(&mut table);
    add_subscription_routes(&mut table);
    add_update_routes(&mut table);
    add_deleted_collection_routes(&mut table);
    table.into_routes()
}

fn add_image_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::SearchRequest, pb::SearchResponse>()
        .route(POST, "/v1/collections/{collection}/search", search::post_endpoint())
        .route(GET, "/v1/collections/{collection}/search", search::get_endpoint());
    table.rpc::<pb::BatchSearchRequest, pb::BatchSearchResponse>().route(
        POST,
        "/v1/collections/{collection}/search/batch",
        search::batch_endpoint(),
    );
    table
        .rpc::<pb::UpsertImagesRequest, pb::UpsertImagesResponse>()
        .route(
            POST,
            "/v1/collections/{collection}/images",
            images::upsert_many_endpoint(),
        )
        .route(
            PUT,
            "/v1/collections/{collection}/images/{id}",
            images::upsert_endpoint(),
        );
    table.rpc::<pb::IngestImagesRequest, pb::IngestImagesResponse>().route(
        POST,
        "/v1/collections/{collection}/ingest",
        ingest::ingest_endpoint(),
    );
    table
        .rpc::<pb::GetImageRequest, pb::GetImageResponse>()
        .json_route(GET, "/v1/collections/{collection}/images/{id}")
        .route(
            GET,
            "/v1/collections/{collection}/images/{id}/thumbnail",
            images::thumbnail_endpoint(),
        );
    table
        .rpc::<pb::BatchGetImagesRequest, pb::BatchGetImagesResponse>()
        .json_route(POST, "/v1/collections/{collection}/get");
    table
        .rpc::<pb::ListImagesRequest, pb::ListImagesResponse>()
        .route(GET, "/v1/collections/{collection}/images", lists::get_endpoint())
        .route(POST, "/v1/collections/{collection}/list", lists::post_endpoint());
    table
        .rpc::<pb::CountImagesRequest, pb::CountImagesResponse>()
        .json_route(GET, "/v1/collections/{collection}/count")
        .route(POST, "/v1/collections/{collection}/count", lists::count_post_endpoint());
    table
        .rpc::<pb::DeleteImagesRequest, pb::DeleteImagesResponse>()
        .json_route(POST, "/v1/collections/{collection}/delete")
        .route(
            DELETE,
            "/v1/collections/{collection}/images/{id}",
            images::delete_endpoint(),
        );
    table
        .rpc::<pb::DeleteMatchingImagesRequest, pb::DeleteMatchingImagesResponse>()
        .json_route(POST, "/v1/collections/{collection}/delete-matching");
}

fn add_update_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::UpdateAttributesRequest, pb::UpdateAttributesResponse>()
        .json_route(POST, "/v1/collections/{collection}/update")
        .route(
            PATCH,
            "/v1/collections/{collection}/images/{id}",
            update::update_endpoint(),
        );
    table
        .rpc::<pb::UpdateMatchingImagesRequest, pb::UpdateMatchingImagesResponse>()
        .json_route(POST, "/v1/collections/{collection}/update-matching");
}

fn add_backup_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::BeginBackupRequest, pb::BeginBackupResponse>()
        .json_route(POST, "/v1/collections/{collection}/backup");
    table
        .rpc::<pb::ReadBackupRequest, pb::ReadBackupResponse>()
        .json_route(POST, "/v1/collections/{collection}/backup/read");
    table
        .rpc::<pb::RestoreImagesRequest, pb::RestoreImagesResponse>()
        .json_route(POST, "/v1/collections/{collection}/restore/images");
    table
        .rpc::<pb::RestoreCollectionRequest, pb::RestoreCollectionResponse>()
        .json_route(POST, "/v1/collections/{collection}/restore");
    table
        .rpc::<pb::FinishRestoreRequest, pb::FinishRestoreResponse>()
        .json_route(POST, "/v1/collections/{collection}/restore/finish");
}

fn add_cluster_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::GetClusterStatusRequest, pb::GetClusterStatusResponse>()
        .route(GET, "/v1/cluster", cluster::status_endpoint());
    table
        .rpc::<pb::ListMovesRequest, pb::ListMovesResponse>()
        .json_route(GET, "/v1/cluster/moves");
    table
        .rpc::<pb::PauseMovesRequest, pb::PauseMovesResponse>()
        .json_route(POST, "/v1/cluster/moves/pause");
    table
        .rpc::<pb::ResumeMovesRequest, pb::ResumeMovesResponse>()
        .json_route(POST, "/v1/cluster/moves/resume");
    table
        .rpc::<pb::SetGroupCountRequest, pb::SetGroupCountResponse>()
        .json_route(PUT, "/v1/cluster/group-count");
    table
        .rpc::<pb::SetReplicationFactorRequest, pb::SetReplicationFactorResponse>()
        .json_route(PUT, "/v1/cluster/replication-factor");
    table
        .rpc::<pb::EraseDeletedDataRequest, pb::EraseDeletedDataResponse>()
        .json_route(POST, "/v1/cluster/erasures");
    table
        .rpc::<pb::GetErasureRequest, pb::GetErasureResponse>()
        .json_route(GET, "/v1/cluster/erasures/{erasure_id}");
    table
        .rpc::<pb::RecoverClusterRequest, pb::RecoverClusterResponse>()
        .json_route(POST, "/v1/cluster/recover");
    table
        .rpc::<pb::DrainNodeRequest, pb::DrainNodeResponse>()
        .json_route(POST, "/v1/cluster/nodes/{node}/drain");
    table
        .rpc::<pb::UndrainNodeRequest, pb::UndrainNodeResponse>()
        .json_route(POST, "/v1/cluster/nodes/{node}/undrain");
    table
        .rpc::<pb::RemoveNodeRequest, pb::RemoveNodeResponse>()
        .json_route(DELETE, "/v1/cluster/nodes/{node}");
}

fn add_collection_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::ListCollectionsRequest, pb::ListCollectionsResponse>()
        .json_route(GET, "/v1/collections");
    table
        .rpc::<pb::GetCollectionRequest, pb::GetCollectionResponse>()
        .json_route(GET, "/v1/collections/{collection}");
    table
        .rpc::<pb::CreateCollectionRequest, pb::CreateCollectionResponse>()
        .json_route(PUT, "/v1/collections/{collection}");
    table
        .rpc::<pb::UpdateCollectionRequest, pb::UpdateCollectionResponse>()
        .json_route(PATCH, "/v1/collections/{collection}");
    table
        .rpc::<pb::DeleteCollectionRequest, pb::DeleteCollectionResponse>()
        .json_route(DELETE, "/v1/collections/{collection}");
    table
        .rpc::<pb::ListAliasesRequest, pb::ListAliasesResponse>()
        .json_route(GET, "/v1/aliases");
    table
        .rpc::<pb::SetAliasRequest, pb::SetAliasResponse>()
        .json_route(PUT, "/v1/aliases/{alias}");
    table
        .rpc::<pb::DeleteAliasRequest, pb::DeleteAliasResponse>()
        .json_route(DELETE, "/v1/aliases/{alias}");
    table
        .rpc::<pb::GetAliasRequest, pb::GetAliasResponse>()
        .json_route(GET, "/v1/aliases/{alias}");
}

fn add_deleted_collection_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::ListDeletedCollectionsRequest, pb::ListDeletedCollectionsResponse>()
        .json_route(GET, "/v1/deleted-collections");
    table
        .rpc::<pb::UndeleteCollectionRequest, pb::UndeleteCollectionResponse>()
        .json_route(POST, "/v1/deleted-collections/{collection}/undelete");
    table
        .rpc::<pb::PurgeCollectionRequest, pb::PurgeCollectionResponse>()
        .json_route(DELETE, "/v1/deleted-collections/{collection}");
}

fn add_model_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::ListModelsRequest, pb::ListModelsResponse>()
        .json_route(GET, "/v1/models");
    table
        .rpc::<pb::UploadModelFileRequest, pb::UploadModelFileResponse>()
        .json_route(POST, "/v1/model-files");
    table
        .rpc::<pb::LoadModelRequest, pb::LoadModelResponse>()
        .json_route(PUT, "/v1/models/{model}");
    table
        .rpc::<pb::DeleteModelRequest, pb::DeleteModelResponse>()
        .json_route(DELETE, "/v1/models/{model}");
}

fn add_field_and_job_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::AddFieldRequest, pb::AddFieldResponse>()
        .json_route(POST, "/v1/collections/{collection}/fields");
    table
        .rpc::<pb::DropFieldRequest, pb::DropFieldResponse>()
        .json_route(DELETE, "/v1/collections/{collection}/fields/{field}");
    table
        .rpc::<pb::ListJobsRequest, pb::ListJobsResponse>()
        .json_route(GET, "/v1/jobs");
    table
        .rpc::<pb::GetJobRequest, pb::GetJobResponse>()
        .json_route(GET, "/v1/jobs/{job_id}");
    table
        .rpc::<pb::PauseJobRequest, pb::PauseJobResponse>()
        .json_route(POST, "/v1/jobs/{job_id}/pause");
    table
        .rpc::<pb::ResumeJobRequest, pb::ResumeJobResponse>()
        .json_route(POST, "/v1/jobs/{job_id}/resume");
    table
        .rpc::<pb::CancelJobRequest, pb::CancelJobResponse>()
        .json_route(POST, "/v1/jobs/{job_id}/cancel");
    table
        .rpc::<pb::ListSkippedImagesRequest, pb::ListSkippedImagesResponse>()
        .json_route(GET, "/v1/jobs/{job_id}/skipped");
}

fn add_duplicate_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::FindDuplicatesRequest, pb::FindDuplicatesResponse>()
        .json_route(POST, "/v1/collections/{collection}/duplicates");
    table
        .rpc::<pb::ListDuplicatesRequest, pb::ListDuplicatesResponse>()
        .json_route(GET, "/v1/collections/{collection}/duplicates");
    table
        .rpc::<pb::DecideDuplicatesRequest, pb::DecideDuplicatesResponse>()
        .json_route(POST, "/v1/collections/{collection}/duplicates/decisions");
    table
        .rpc::<pb::SearchDuplicatesRequest, pb::SearchDuplicatesResponse>()
        .route(
            POST,
            "/v1/collections/{collection}/duplicates/search",
            duplicates::post_endpoint(),
        )
        .route(
            GET,
            "/v1/collections/{collection}/duplicates/search",
            duplicates::get_endpoint(),
        );
    table
        .rpc::<pb::CompareCollectionsRequest, pb::CompareCollectionsResponse>()
        .json_route(GET, "/v1/collections/{collection}/compare/{reference}");
}

fn add_learning_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::RecommendRequest, pb::RecommendResponse>()
        .json_route(POST, "/v1/collections/{collection}/recommend");
    table
        .rpc::<pb::LearnProjectionRequest, pb::LearnProjectionResponse>()
        .json_route(POST, "/v1/collections/{collection}/learn");
    table
        .rpc::<pb::GetFieldWeightsRequest, pb::GetFieldWeightsResponse>()
        .json_route(GET, "/v1/collections/{collection}/fields/{field}/weights");
    table
        .rpc::<pb::EmbedRequest, pb::EmbedResponse>()
        .json_route(POST, "/v1/collections/{collection}/embed");
}

fn add_subscription_routes(table: &mut RouteTable) {
    table
        .rpc::<pb::CreateSubscriptionRequest, pb::CreateSubscriptionResponse>()
        .json_route(PUT, "/v1/collections/{collection}/subscriptions/{subscription}");
    table
        .rpc::<pb::ListSubscriptionsRequest, pb::ListSubscriptionsResponse>()
        .json_route(GET, "/v1/collections/{collection}/subscriptions");
    table
        .rpc::<pb::DeleteSubscriptionRequest, pb::DeleteSubscriptionResponse>()
        .json_route(DELETE, "/v1/collections/{collection}/subscriptions/{subscription}");
    table
        .rpc::<pb::ListEventsRequest, pb::ListEventsResponse>()
        .json_route(GET, "/v1/collections/{collection}/subscriptions/{subscription}/events");
    table.rpc::<pb::FollowEventsRequest, pb::FollowEventsResponse>().route(
        GET,
        "/v1/collections/{collection}/subscriptions/{subscription}/stream",
        events::stream_endpoint(),
    );
}
