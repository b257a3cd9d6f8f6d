//! Takes snapshots of a collection in the shard groups, and reads them.

use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_common::slot::SLOTS;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;
use prost::Message;

use crate::access::Scope;
use crate::cluster_map::cache::unknown_collection;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::validate;

/// Names a snapshot on a replica, because coordinators keep no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SnapshotToken {
    node: NodeId,
    group: GroupId,
    backup_id: u64,
    collection_uid: u64,
}

impl SnapshotToken {
    fn write(self) -> String {
        format!(
            "{:x}-{:x}-{:x}-{:x}",
            self.node, self.group, self.backup_id, self.collection_uid
        )
    }

    fn read(token: &str) -> Result<Self, ApiError> {
        let read = || {
            let mut parts = token.splitn(4, '-');
            let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
            Some(Self {
                node: number()?,
                group: GroupId::try_from(number()?).ok()?,
                backup_id: number()?,
                collection_uid: number()?,
            })
        };
        read().ok_or_else(|| ApiError::field("backup_token", "is not the token of a snapshot"))
    }
}

/// Takes the snapshots of all groups at once, so that they are from nearly the same moment.
pub(crate) async fn begin(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BeginBackupRequest>,
) -> Result<pb::BeginBackupResponse, ApiError> {
    let wanted = &request.group_ids;
    validate::at_most("group_ids", ["has", "entries"], wanted.len(), "slots", SLOTS.into())?;
    // The deadline ends it, if fields are added or dropped all the time.
    loop {
        match Box::pin(try_begin(&context, &collection, wanted)).await {
            Err(error) if error.reason == Reason::FieldNotFound => {}
            begun => return begun,
        }
    }
}

/// Fails with `FIELD_NOT_FOUND` if the snapshots may have other fields than the metadata.
async fn try_begin(
    context: &Context,
    cached: &Collection,
    wanted: &[GroupId],
) -> Result<pb::BeginBackupResponse, ApiError> {
    let uid = cached.entry.uid;
    let gone = || unknown_collection(&cached.entry.name);
    let before = map_without_moves(context).await?;
    if let Some(unknown) = wanted.iter().find(|id| !before.groups.contains_key(id)) {
        return Err(ApiError::field(
            "group_ids",
            format!("names group {unknown}, which does not exist"),
        ));
    }
    // From before the snapshots: a field that is ready by these metadata is complete in them.
    // They have the subscriptions of all tenants, so a client reads them once at a time.
    let turn = context
        .coordinator
        .limiters
        .transfers
        .acquire(context.client.0, 1)
        .await;
    let metadata = context
        .cluster()
        .read_metadata(uid, context.deadline)
        .await?
        .metadata
        .unwrap_or_default();
    context.reserve(&metadata)?;
    drop(turn);
    let map = ClusterMap::from_metadata(metadata).map_err(|problem| ApiError::new(Reason::Internal, problem))?;
    let collection = map.pinned_collection(uid).ok_or_else(gone)?;
    let groups = before
        .groups
        .keys()
        .copied()
        .filter(|id| wanted.is_empty() || wanted.contains(id));
    let group_backups = try_join_all(groups.map(|group| begin_group_backup(context, collection, group))).await?;
    let after = map_without_moves(context).await?;
    if before.last_move_id != after.last_move_id {
        return Err(moving());
    }
    if !after
        .pinned_collection(uid)
        .ok_or_else(gone)?
        .has_same_fields(&collection.header(METADATA_GROUP))
    {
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
        collection: Some(collection.entry.clone()),
        subscriptions,
    });
    Ok(pb::BeginBackupResponse {
        metadata,
        map_epoch: before.epoch,
        group_backups,
        cluster_id: collection.cluster_id.clone(),
    })
}

/// The map, if no slots are moving. Images in moving slots could be in the snapshots of both groups, or of neither.
async fn map_without_moves(context: &Context) -> Result<Arc<ClusterMap>, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    if map.slot_moves.is_empty() {
        Ok(map)
    } else {
        Err(moving())
    }
}

fn moving() -> ApiError {
    let text = "slots are moving between shard groups: begin the backup when `omma cluster moves` shows none";
    ApiError::new(Reason::SlotsMoved, text)
}

async fn begin_group_backup(
    context: &Context,
    collection: &Collection,
    group: GroupId,
) -> Result<pb::GroupBackup, ApiError> {
    let request = node::BeginGroupBackupRequest {
        header: Some(collection.header(group)),
    };
    let begun = send_to_leader(context.cluster(), group, context.deadline, request).await?;
    let node::BeginGroupBackupResponse {
        node_id,
        backup_id,
        applied_index,
        image_count,
    } = begun;
    let backup_token = SnapshotToken {
        node: node_id,
        group,
        backup_id,
        collection_uid: collection.entry.uid,
    }
    .write();
    Ok(pb::GroupBackup {
        group_id: group,
        applied_index,
        image_count,
        backup_token,
    })
}

/// A snapshot stays with its collection, whatever happens to an alias.
pub(crate) fn scope_of_read(request: &pb::ReadBackupRequest) -> Scope<'_> {
    Scope::new(
        &request.collection,
        SnapshotToken::read(&request.backup_token).map_or(0, |token| token.collection_uid),
    )
}

pub(crate) async fn read(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ReadBackupRequest>,
) -> Result<pb::ReadBackupResponse, ApiError> {
    validate::token("backup_token", &request.backup_token)?;
    validate::token("page_token", &request.page_token)?;
    let SnapshotToken {
        node, group, backup_id, ..
    } = SnapshotToken::read(&request.backup_token)?;
    let after_doc = match request.page_token.as_str() {
        "" => 0,
        token => token
            .parse()
            .map_err(|_| ApiError::field("page_token", "is not from an earlier page of this snapshot"))?,
    };
    let map = context.cluster().map().await?;
    let gone = || {
        ApiError::new(
            Reason::BackupExpired,
            "the node with this snapshot is gone: begin the backup of the group again",
        )
    };
    let client = context.cluster().nodes.get(map.address(node).ok_or_else(gone)?)?;
    let header = Some(collection.header(group));
    let request = node::ReadGroupBackupRequest {
        header,
        backup_id,
        after_doc,
    };
    let page = client
        .call(context.deadline, map.prepare_request(&request))
        .await
        .map_err(|failed| failed.error)?;
    let next_page_token = if page.last_doc == 0 {
        String::new()
    } else {
        page.last_doc.to_string()
    };
    Ok(pb::ReadBackupResponse {
        images: page.images,
        next_page_token,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back() {
        let token = SnapshotToken {
            node: u64::MAX,
            group: 7,
            backup_id: 12,
            collection_uid: 3,
        };
        assert_eq!(SnapshotToken::read(&token.write()).unwrap(), token);
        for bad in ["", "1-2", "1-2-3-x", "1-2-3-4-5", "1-fffffffff-3-4"] {
            assert!(SnapshotToken::read(bad).is_err(), "{bad}");
        }
    }
}
