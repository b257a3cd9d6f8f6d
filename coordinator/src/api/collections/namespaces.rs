//! Records that a collection's images belong to namespaces, which keeps the duplicates of their owners apart.
//!
//! An ID such as `a/b.jpg` does not say whether `a` is an owner or a folder. The setting `Collection.namespaced` does.
//! An admin can enable it, and this module enables it as soon as credentials show that the collection has owners.

use std::sync::Arc;
use std::time::SystemTime;

use futures::FutureExt;
use omma_cluster::duplicates::state::{GROUP_ATTRIBUTE, HAS_MATCHES_ATTRIBUTE};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::error::ApiError;
use omma_common::filter::{any_of, exists};
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{StartDuplicates, UpdateCollection};

use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::generic_rejection_error;
use crate::context::Context;
use crate::reads::count::count_images;
use crate::router::GroupReader;

/// Enables the setting before a caller with a namespace writes to `collection`.
pub(crate) async fn record_writer(context: &Context, collection: &Collection) -> Result<(), ApiError> {
    if context.caller.namespace.is_some() && !collection.entry.namespaced {
        enable(context, collection.entry.uid()).boxed().await?;
    }
    Ok(())
}

/// Enables the setting if an API key may write to a namespace of `collection`, and names that collection. This protects
/// the owners whose images an admin has stored. Returns the changed collection, or `None` if nothing has changed.
pub(crate) async fn detect(context: &Context, collection: &Collection) -> Result<Option<Arc<Collection>>, ApiError> {
    let authenticator = &context.coordinator.authenticator;
    if collection.entry.namespaced || !authenticator.has_namespaced_writer(&collection.entry.name) {
        return Ok(None);
    }
    enable(context, collection.entry.uid()).boxed().await?;

    let mut changed = collection.clone();
    changed.entry.namespaced = true;
    Ok(Some(Arc::new(changed)))
}

/// Enables the setting. During a rolling upgrade, that is left to a later request.
async fn enable(context: &Context, uid: CollectionUid) -> Result<(), ApiError> {
    let map = context.cluster().map().await?;
    let Some(collection) = map.collection_by_uid(uid) else {
        return Ok(());
    };
    if collection.entry.namespaced || !map.is_upgraded() {
        return Ok(());
    }

    let update = UpdateCollection {
        name: collection.entry.name.clone(),
        namespaced: true,
        ..Default::default()
    };
    // A rejection means that the collection has been deleted, which the caller's own request will report.
    let outcome = propose(context, None, Command::UpdateCollection(update)).await?;
    refresh_cluster_map(context).await;
    if outcome.is_ok() {
        regroup_duplicates(context, collection).await;
    }
    Ok(())
}

/// Starts a job that forms the groups of duplicates within each namespace, if an earlier job has found any.
///
/// A failure does not fail the request: reads ignore the old groups, and the next job replaces them.
pub(super) async fn regroup_duplicates(context: &Context, collection: &Collection) {
    // Leave most of the time to the request.
    let deadline = context.deadline.capped_at(context.deadline.remaining() / 4);
    let context = Context::for_server(&context.coordinator, deadline);
    if let Err(error) = start_job_if_scanned(&context, collection).await {
        let collection = collection.entry.name.as_str();
        tracing::warn!(collection, %error, "cannot group duplicates by namespace: run `omma duplicates`");
    }
}

async fn start_job_if_scanned(context: &Context, collection: &Collection) -> Result<(), ApiError> {
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let has_duplicates = any_of([HAS_MATCHES_ATTRIBUTE, GROUP_ATTRIBUTE].map(exists));
    if count_images(reader, Some(&has_duplicates)).await?.image_count == 0 {
        return Ok(());
    }

    let start = StartDuplicates {
        collection_uid: collection.entry.uid,
        time: Some(SystemTime::now().into()),
    };
    let outcome = propose(context, None, Command::StartDuplicates(start)).await?;
    outcome.map(drop).map_err(generic_rejection_error)
}
