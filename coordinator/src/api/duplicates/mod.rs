//! Handlers for duplicate detection. They start the detection job, list groups of duplicates (module `groups`), store
//! the user's decisions to keep or hide images (module `decisions`), and find the duplicates of individual images
//! (module `lookup`). The shard nodes do the comparisons.

mod counts;
mod decisions;
mod files;
mod groups;
mod lookup;
mod member;
mod store;

use std::sync::Arc;
use std::time::SystemTime;

use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::StartDuplicates;
use omma_proto_internal::v1::metadata_command::Command;

pub(crate) use self::decisions::decide;
pub(crate) use self::groups::list;
pub(crate) use self::lookup::{compare_collections, search_duplicates};
use super::collections::namespaces;
use super::jobs;
use super::rpc::propose::propose;
use super::rpc::rejections::collection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;
use crate::router::to_outcome_unknown;

/// Starts the background job that finds the duplicates in a collection, and returns the job.
pub(crate) async fn find(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::FindDuplicatesRequest>,
) -> Result<pb::FindDuplicatesResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &*request, &request.request_id)?;
    namespaces::detect(&context, &collection).await?;
    let start = StartDuplicates {
        collection_uid: collection.entry.uid,
        time: Some(SystemTime::now().into()),
    };

    let outcome = propose(&context, Some(&idempotency_key), Command::StartDuplicates(start)).await?;
    let job_id = outcome
        .map_err(|rejection| collection_error(rejection, &request.collection))?
        .job_id;
    // The job has started. If reading it fails, the error must not suggest that the request had no effect.
    Ok(pb::FindDuplicatesResponse {
        job: Some(jobs::read(&context, job_id).await.map_err(to_outcome_unknown)?),
    })
}

/// Validates a requested page size. Zero selects `default_size`, and values above `max_size` are capped.
fn page_size(requested_size: i32, default_size: i32, max_size: i32) -> Result<i32, ApiError> {
    match requested_size {
        0 => Ok(default_size),
        1.. => Ok(requested_size.min(max_size)),
        _ => Err(ApiError::invalid_field("page_size", "must not be negative")),
    }
}
