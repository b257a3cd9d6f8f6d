//! Takes a snapshot of a collection in each shard group, and serves its images page by page.

use std::sync::Arc;

use futures::future::try_join_all;
use omma_cluster::slot::SLOT_COUNT;
use omma_cluster::uid::HasUid;
use omma_common::backup::{MAX_KEYS_PER_READ, check_not_restoring};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_nodes::cluster_map::cache::unknown_collection;
use omma_nodes::cluster_map::{ClusterMap, Collection, send_to_leader};
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_validate as validate;
use prost::Message;

use crate::access::Scope;
use crate::context::Context;

/// Identifies a snapshot on a replica. The client holds this state, so that any coordinator can serve the next page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SnapshotToken {
    node: NodeId,
    group: GroupId,
    backup_id: u64,
    collection_uid: u64,
}

impl SnapshotToken {
    fn encode(self) -> String {
        format!(
            "{:x}-{:x}-{:x}-{:x}",
            self.node, self.group, self.backup_id, self.collection_uid
        )
    }

    fn decode(token: &str) -> Result<Self, ApiError> {
        let parse = || {
            let mut parts = token.splitn(4, '-');
            let mut next_number = || u64::from_str_radix(parts.next()?, 16).ok();
            Some(Self {
                node: next_number()?,
                group: GroupId::try_from(next_number()?).ok()?,
                backup_id: next_number()?,
                collection_uid: next_number()?,
            })
        };
        parse().ok_or_else(|| ApiError::invalid_field("backup_token", "is not the token of a snapshot"))
    }
}

/// Takes the snapshots of all groups concurrently, so that they are from nearly the same moment.
pub(crate) async fn begin(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BeginBackupRequest>,
) -> Result<pb::BeginBackupResponse, ApiError> {
    let group_ids = &request.group_ids;
    // Images are partitioned by hash slot, so a cluster cannot have more shard groups than slots.
    validate::check_entry_count(
        "group_ids",
        group_ids.len(),
        validate::NamedLimit {
            name: "slots",
            max: SLOT_COUNT.into(),
        },
    )?;

    // Retry if a field is added or dropped in the meantime. The request's deadline bounds the loop.
    loop {
        match Box::pin(try_begin(&context, &collection, group_ids)).await {
            Err(error) if error.reason == Reason::FieldNotFound => {}
            result => return result,
        }
    }
}

/// Makes one attempt to take the snapshots. Fails with `FIELD_NOT_FOUND` if the schema changed during it.
async fn try_begin(
    context: &Context,
    cached_collection: &Collection,
    group_ids: &[GroupId],
) -> Result<pb::BeginBackupResponse, ApiError> {
    let uid = cached_collection.entry.uid();
    let not_found = || unknown_collection(&cached_collection.entry.name);
    let map_before = map_without_moves(context).await?;
    if let Some(unknown_id) = group_ids.iter().find(|id| !map_before.groups.contains_key(id)) {
        return Err(ApiError::invalid_field(
            "group_ids",
            format!("names group {unknown_id}, which does not exist"),
        ));
    }

    // Read the metadata before taking the snapshots. If the metadata says that a field's backfill has finished, all
    // snapshots then contain its values. The metadata can be large, so the permit limits each client to one such read
    // at a time.
    let permit = context
        .coordinator
        .limiters
        .acquire_transfer_permit(context.client)
        .await;
    let metadata = context
        .cluster()
        .read_metadata(Some(uid.0), context.deadline)
        .await?
        .metadata
        .unwrap_or_default();
    context.reserve_memory_for(&metadata)?;
    drop(permit);
    let map = ClusterMap::from_metadata(metadata).map_err(|problem| ApiError::new(Reason::Internal, problem))?;
    let collection = map.collection_by_uid(uid).ok_or_else(not_found)?;
    check_not_restoring(&collection.entry)?;

    let groups = map_before
        .groups
        .keys()
        .copied()
        .filter(|id| group_ids.is_empty() || group_ids.contains(id));
    let group_backups = try_join_all(groups.map(|group| begin_group_backup(context, collection, group))).await?;

    // Check that no resharding, restore or schema change happened while the snapshots were being taken. The end of a
    // restore counts as a schema change.
    let map_after = map_without_moves(context).await?;
    if map_before.last_move_id != map_after.last_move_id {
        return Err(resharding_error());
    }
    let collection_after = map_after.collection_by_uid(uid).ok_or_else(not_found)?;
    check_not_restoring(&collection_after.entry)?;
    // `has_same_fields` takes the earlier fields in the form of a request header. It ignores the header's group ID, so
    // `METADATA_GROUP` is only a placeholder.
    if !collection_after.has_same_fields(&collection.request_header(METADATA_GROUP)) {
        return Err(ApiError::new(
            Reason::FieldNotFound,
            "the collection's fields have changed",
        ));
    }

    let subscriptions = map
        .subscriptions(uid)
        .map(|entry| pb::BackupSubscription {
            definition: entry.encode_to_vec(),
        })
        .collect();
    let metadata = Some(pb::BackupMetadata {
        collection: Some(pb::Collection {
            restore: None,
            ..collection.entry.clone()
        }),
        subscriptions,
    });
    Ok(pb::BeginBackupResponse {
        metadata,
        map_epoch: map_before.epoch,
        group_backups,
        cluster_id: collection.cluster_id.clone(),
    })
}

/// Returns the current cluster map. Fails while resharding is moving hash slots between groups, because the images in
/// these slots could end up in two snapshots, or in none.
async fn map_without_moves(context: &Context) -> Result<Arc<ClusterMap>, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    if map.slot_moves.is_empty() {
        Ok(map)
    } else {
        Err(resharding_error())
    }
}

fn resharding_error() -> ApiError {
    let message = "slots are moving between shard groups: begin the backup when `omma cluster moves` shows none";
    ApiError::new(Reason::SlotsMoved, message)
}

async fn begin_group_backup(
    context: &Context,
    collection: &Collection,
    group: GroupId,
) -> Result<pb::GroupBackup, ApiError> {
    let request = node::BeginGroupBackupRequest {
        header: Some(collection.request_header(group)),
    };
    let node::BeginGroupBackupResponse {
        node_id,
        backup_id,
        applied_index,
        image_count,
    } = send_to_leader(context.cluster(), group, context.deadline, request).await?;

    let token = SnapshotToken {
        node: node_id,
        group,
        backup_id,
        collection_uid: collection.entry.uid,
    };
    Ok(pb::GroupBackup {
        group_id: group,
        applied_index,
        image_count,
        backup_token: token.encode(),
    })
}

/// Returns the collection for which a `ReadBackup` request must be authorized. It is identified by the token's UID,
/// because an alias may point to another collection by now. An invalid token gives the UID 0, which means unset.
pub(crate) fn scope_of_read_request(request: &pb::ReadBackupRequest) -> Scope<'_> {
    Scope::new(
        &request.collection,
        SnapshotToken::decode(&request.backup_token).map_or(0, |token| token.collection_uid),
    )
}

fn validate_read_request(request: &pb::ReadBackupRequest) -> Result<(), ApiError> {
    validate::token_length("backup_token", &request.backup_token)?;
    validate::token_length("page_token", &request.page_token)?;
    let limit = validate::NamedLimit {
        name: "backup keys",
        max: MAX_KEYS_PER_READ,
    };
    validate::check_entry_count("keys", request.keys.len(), limit)?;
    if !request.keys.is_empty() && (request.digests_only || !request.page_token.is_empty()) {
        return Err(ApiError::invalid_field(
            "keys",
            "cannot be combined with page_token or digests_only",
        ));
    }
    Ok(())
}

/// Reads images or their digests from a snapshot. The page token is the internal document ID of the previous page's
/// last image.
pub(crate) async fn read(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ReadBackupRequest>,
) -> Result<pb::ReadBackupResponse, ApiError> {
    validate_read_request(&request)?;
    let SnapshotToken {
        node, group, backup_id, ..
    } = SnapshotToken::decode(&request.backup_token)?;
    let after_doc = match request.page_token.as_str() {
        "" => 0,
        token => token
            .parse()
            .map_err(|_| ApiError::invalid_field("page_token", "is not from an earlier page of this snapshot"))?,
    };

    let map = context.cluster().map().await?;
    let snapshot_lost = || ApiError::new(Reason::BackupExpired, "the replica with this snapshot is gone");
    let client = context
        .cluster()
        .nodes
        .get(map.address(node).ok_or_else(snapshot_lost)?)?;
    let header = Some(collection.request_header(group));
    let request = node::ReadGroupBackupRequest {
        header,
        backup_id,
        after_doc,
        digests_only: request.digests_only,
        keys: request.keys.clone(),
    };
    let page = client
        .send(context.deadline, map.prepare_request(&request))
        .await
        .map_err(|failure| match failure.error.reason {
            Reason::UnknownGroup => snapshot_lost(),
            _ => failure.error,
        })?;

    let is_last_page = page.last_doc == 0;
    let next_page_token = if is_last_page {
        String::new()
    } else {
        page.last_doc.to_string()
    };
    Ok(pb::ReadBackupResponse {
        images: page.images,
        next_page_token,
        digests: page.digests.into(),
        key_deltas: page.key_deltas,
        tombstone_count: page.tombstone_count,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip() {
        let token = SnapshotToken {
            node: u64::MAX,
            group: 7,
            backup_id: 12,
            collection_uid: 3,
        };
        assert_eq!(SnapshotToken::decode(&token.encode()).unwrap(), token);
        for invalid_token in ["", "1-2", "1-2-3-x", "1-2-3-4-5", "1-fffffffff-3-4"] {
            assert!(SnapshotToken::decode(invalid_token).is_err(), "{invalid_token}");
        }
    }
}
