//! Writes a backup back: first its collection, then its images.

use std::sync::Arc;
use std::time::SystemTime;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_common::schema;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRejection};
use omma_proto::v1 as pb;

use crate::api::call::propose::propose;
use crate::api::call::rejections::not_created;
use crate::api::call::request_id::{WriteId, identity};
use crate::api::collections::define;
use crate::api::subscriptions::manage;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::router::moves::{by_group, retry_if_moved};
use crate::validate;

/// Most images of one `RestoreImages` call.
const MAX_IMAGES: usize = 256;

pub(crate) async fn collection(
    context: Context,
    request: pb::RestoreCollectionRequest,
) -> Result<pb::RestoreCollectionResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let name = request.collection;
    validate::collection_name("collection", &name)?;
    let pb::BackupMetadata {
        collection,
        subscriptions,
    } = request.metadata.unwrap_or_default();
    validate::at_most(
        "metadata.subscriptions",
        ["has", "entries"],
        subscriptions.len(),
        "subscriptions",
        MAX_SUBSCRIPTIONS,
    )?;
    let saved = collection.ok_or_else(|| ApiError::field("metadata.collection", "must be set"))?;
    check_saved(&saved)?;
    // What a tenant restores is its own, whoever has made the backup.
    let tenant = if context.caller.has_all_collections() {
        saved.tenant.clone()
    } else {
        String::new()
    };
    let saved = pb::Collection {
        name: name.clone(),
        tenant,
        create_time: Some(SystemTime::now().into()),
        ..saved
    };
    let wanted = Collection {
        entry: Box::pin(define::collection(&context, "metadata.collection.", saved)).await?,
        ..Default::default()
    };
    wanted.default_field("metadata.collection.default_field")?;
    if !wanted.entry.embedding_field.is_empty() {
        wanted.vector("metadata.collection.embedding_field", &wanted.entry.embedding_field)?;
    }
    let bytes = subscriptions.iter().map(|one| one.definition.len()).sum();
    // Ids, which the limit of a new subscription does not count, take the rest.
    validate::bytes_at_most(
        "metadata.subscriptions",
        bytes,
        "subscription bytes",
        MAX_SUBSCRIPTION_BYTES + (64 << 10),
    )?;
    let own = wanted.clone();
    let restored = move |(i, one): (usize, &pb::BackupSubscription)| {
        manage::restored(
            &format!("metadata.subscriptions[{i}].definition"),
            &one.definition,
            &own,
        )
    };
    let subscriptions = context
        .compute(move || subscriptions.iter().enumerate().map(restored).collect::<Result<_, _>>())
        .await??;

    let restore = node::RestoreCollection {
        collection: Some(wanted.entry.clone()),
        subscriptions,
    };
    let done = propose(&context, Some(&identity), Command::RestoreCollection(restore)).await?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let collection = done
        .map_err(|rejection| not_restored(rejection, &map, &wanted))?
        .collection;
    if let Some((now, newest)) = map
        .pinned_collection(collection.uid)
        .zip(map.subscriptions(collection.uid).last())
    {
        manage::announce(&context, now, newest.id).await?;
    }
    Ok(pb::RestoreCollectionResponse {
        collection: Some(collection),
    })
}

/// Checks the parts of a saved collection that a new one does not have. They would reach the log of the metadata group.
fn check_saved(saved: &pb::Collection) -> Result<(), ApiError> {
    let at = |name: &str| format!("metadata.collection.{name}");
    let names = [
        ("name", &saved.name),
        ("default_field", &saved.default_field),
        ("embedding_field", &saved.embedding_field),
    ];
    for (part, name) in names.into_iter().filter(|(_, name)| !name.is_empty()) {
        validate::collection_name(&at(part), name)?;
    }
    saved
        .vector_space
        .iter()
        .try_for_each(|space| validate::vector_space(&at("vector_space"), space))?;
    validate::at_most(
        &at("recalls"),
        ["has", "entries"],
        saved.recalls.len(),
        "fields",
        omma_common::limits::MAX_FIELDS,
    )?;
    saved
        .recalls
        .keys()
        .try_for_each(|name| validate::collection_name(&at("recalls"), name))?;
    validate::bytes_at_most(&at("digest"), saved.digest.len(), "digest bytes", blake3::OUT_LEN)
}

fn not_restored(rejection: MetadataRejection, map: &ClusterMap, wanted: &Collection) -> ApiError {
    let name = &wanted.entry.name;
    match (rejection, map.collections.get(name)) {
        (MetadataRejection::CollectionExists, Some(actual)) => {
            let differences = schema::differences(&actual.entry, &wanted.entry).join("; ");
            let text = format!(
                "collection {name:?} exists, but {differences}: restore under another name, or delete it first"
            );
            ApiError::new(Reason::CollectionExists, text).with("collection", name)
        }
        (MetadataRejection::SubscriptionExists, _) => {
            let problem = "has another subscription of the same name as one in the backup";
            let text = format!("collection {name:?} {problem}: delete that, or restore under another name");
            ApiError::new(Reason::SubscriptionExists, text).with("collection", name)
        }
        (MetadataRejection::TooManySubscriptions, _) => manage::error(rejection, wanted, ""),
        _ => not_created(rejection, name),
    }
}

pub(crate) async fn images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RestoreImagesRequest>,
) -> Result<pb::RestoreImagesResponse, ApiError> {
    let write = &WriteId::new(&context, &request.collection, &request.request_id)?;
    validate::count("images", request.images.len(), "restored images", MAX_IMAGES)?;
    let cluster = context.cluster();
    let deadline = context.deadline;
    let limits = context.coordinator.limits;
    let sent = request.clone();
    let into = collection.clone();
    let check = move || {
        let checked = |(i, image)| validate::backup_image(&format!("images[{i}]"), image, &into, &limits);
        sent.images
            .iter()
            .enumerate()
            .map(checked)
            .collect::<Result<Vec<_>, _>>()
    };
    let records = context.compute(check).await??;
    let collection = &collection;
    let records = &records;
    let ignore_tenant_limits = context.caller.is_cluster_admin();
    let send = |map: Arc<ClusterMap>| async move {
        let writes = by_group(&map, records.clone(), |record| &record.id)
            .into_iter()
            .map(|(group, records)| {
                let header = Some(write.header(collection, group));
                let request_id = write.request_id.clone();
                send_to_leader(
                    cluster,
                    group,
                    deadline,
                    node::ImportRecordsRequest {
                        header,
                        records,
                        request_id,
                        ignore_tenant_limits,
                    },
                )
            });
        // A group that has written its records already repeats its answer. An unknown outcome ends the call.
        match try_join_all(writes).await {
            Err(moved) if moved.reason == Reason::SlotsMoved => Err(moved),
            written => Ok(written),
        }
    };
    retry_if_moved(&context, 0, send).await??;
    Ok(pb::RestoreImagesResponse {
        restored_count: request.images.len() as u32,
    })
}
