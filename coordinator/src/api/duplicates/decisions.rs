//! Stores a user's decisions about duplicates: which images to keep, to hide, or to treat as distinct.
//!
//! A hidden image stays stored, but searches show its *kept copy* instead: a visible image of the same duplicate group.
//! A duplicate group is a set of images that are duplicates of each other. It can span several shard groups.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use omma_cluster::duplicates::state;
use omma_cluster::schema::built_in::{DUPLICATES, FILE_ATTRIBUTES};
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::limits::{MAX_IDS, MAX_SEPARATIONS};
use omma_common::session::Session;
use omma_duplicates::{StoredImage, kept_copies};
use omma_nodes::cluster_map::{ClusterMap, Collection, send_to_leader};
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1::{self as pb, Decision};
use omma_proto_internal::v1::{ChangeDuplicatesRequest, DuplicateChange, GroupImage};
use omma_validate as validate;

use super::member;
use crate::api::collections::namespaces;
use crate::api::rpc::request_id::WriteId;
use crate::context::Context;
use crate::reads::get;
use crate::router::moves::{ANY_EPOCH, partition_by_group, retry_if_moved};
use crate::router::{GroupReader, to_outcome_unknown};

/// The change for each image ID, with the name of the request field that listed it.
type Changes = BTreeMap<String, (&'static str, DuplicateChange)>;

pub(crate) async fn decide(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DecideDuplicatesRequest>,
) -> Result<pb::DecideDuplicatesResponse, ApiError> {
    let write_id = &WriteId::new(&context, &request.collection, &request.request_id)?;
    let changes = parse_changes(&request)?;
    context.check_not_restoring(&collection).await?;
    let collection = namespaces::detect(&context, &collection).await?.unwrap_or(collection);

    let context = &context;
    let collection = &*collection;
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let ids: Vec<_> = changes.keys().cloned().collect();
    let images = get::images(reader, &ids, &[DUPLICATES]).await?;
    let affected_groups = check_changes(collection, &changes, images)?;

    let mut all_changes = BTreeMap::new();
    for (id, (_, change)) in &changes {
        all_changes.insert(
            id.clone(),
            DuplicateChange {
                id: id.clone(),
                ..change.clone()
            },
        );
    }
    // Choose a kept copy for each image that is being hidden. `all_changes` moves to a blocking thread and back.
    for group in member::read_groups(reader, &affected_groups, &[FILE_ATTRIBUTES])
        .await?
        .into_values()
    {
        let no_kept_copy = |id| {
            ApiError::invalid_field(
                "hide",
                format!("leaves no visible copy of {id:?}: keep one of its group"),
            )
        };
        let assign =
            move |members: &[StoredImage]| kept_copies::assign(members, &mut all_changes).map(|()| all_changes);
        all_changes = member::with_decoded_members(context, group, assign)
            .await?
            .map_err(no_kept_copy)?;
    }

    // If a newly hidden image was the kept copy of other images, those images have been assigned a new kept copy.
    // Write such implied changes separately, under a generated request ID. A retry would find them already applied, and
    // would not produce them again. If they shared the client's request ID, the retry would therefore send that ID
    // with different content.
    let (requested_changes, implied_changes): (Vec<_>, Vec<_>) = all_changes
        .into_values()
        .partition(|change| changes.contains_key(&change.id));
    let no_request_id = "";
    let implied_write_id = WriteId::new(context, &request.collection, no_request_id)?;
    let mut log_indexes = store(reader, &implied_write_id, &implied_changes).await?;
    log_indexes.extend(store(reader, write_id, &requested_changes).await?);

    let mut session = Session::default();
    for (group, index) in log_indexes {
        session.record_write(group, index);
    }
    Ok(pb::DecideDuplicatesResponse {
        session_token: Some(session.to_token()),
    })
}

/// Writes `changes` to their shard groups. Returns the entries for the session token, with which the client can read
/// its own writes: the applied log index of each shard group, and the cluster map's epoch (version), which the token
/// stores under the ID of the metadata group.
async fn store(
    reader: GroupReader<'_>,
    write_id: &WriteId,
    changes: &[DuplicateChange],
) -> Result<Vec<(GroupId, u64)>, ApiError> {
    let GroupReader {
        context, collection, ..
    } = reader;
    let send = |map: Arc<ClusterMap>| async move {
        let writes = partition_by_group(&map, changes.to_vec(), |change| &change.id)
            .into_iter()
            .map(|(group, changes)| async move {
                let header = Some(write_id.request_header(collection, group));
                let request_id = write_id.request_id.clone();
                let request = ChangeDuplicatesRequest {
                    header,
                    changes,
                    request_id,
                };
                let response = send_to_leader(context.cluster(), group, context.deadline, request).await?;
                Ok::<_, ApiError>((group, response.applied_index))
            });
        let mut log_indexes = try_join_all(writes).await?;
        log_indexes.push((METADATA_GROUP, map.epoch));
        Ok(log_indexes)
    };
    // If one group fails, others may still have applied their changes, so report the outcome as unknown.
    retry_if_moved(context, ANY_EPOCH, send)
        .await
        .map_err(to_outcome_unknown)
}

fn parse_changes(request: &pb::DecideDuplicatesRequest) -> Result<Changes, ApiError> {
    let change_to = |decision: Decision| DuplicateChange {
        decision: Some(decision.into()),
        ..DuplicateChange::default()
    };
    // Each entry has the name of a request field, the image IDs in that field, and the change to apply to them.
    let mut lists = vec![
        ("keep", &request.keep, change_to(Decision::Kept)),
        ("hide", &request.hide, change_to(Decision::Hidden)),
        ("unhide", &request.unhide, change_to(Decision::Unspecified)),
        (
            "reset",
            &request.reset,
            DuplicateChange {
                reset: true,
                ..DuplicateChange::default()
            },
        ),
    ];
    validate::check_entry_count(
        "not_duplicates",
        request.not_duplicates.len(),
        validate::NamedLimit {
            name: "ids",
            max: MAX_IDS,
        },
    )?;
    for pb::ImageIds { ids } in &request.not_duplicates {
        lists.push((
            "not_duplicates",
            ids,
            DuplicateChange {
                separation: separation_key(ids),
                ..DuplicateChange::default()
            },
        ));
    }

    let mut changes = Changes::new();
    for (field, ids, change) in lists {
        validate::check_limit(
            field,
            changes.len() + ids.len(),
            validate::NamedLimit {
                name: "ids",
                max: MAX_IDS,
            },
            |count| format!("has {count} IDs, counting the other lists"),
        )?;
        for id in ids {
            validate::image_id(field, id)?;
            if changes.insert(id.clone(), (field, change.clone())).is_some() {
                return Err(ApiError::invalid_field(
                    field,
                    format!("has {id:?}, which the request names twice"),
                ));
            }
        }
    }

    if request.not_duplicates.iter().any(|set| set.ids.len() < 2) {
        return Err(ApiError::invalid_field(
            "not_duplicates",
            "needs at least two IDs in each list",
        ));
    }
    if changes.is_empty() {
        return Err(ApiError::invalid_field(
            "keep",
            "is empty, and so are hide, unhide, not_duplicates and reset",
        ));
    }
    Ok(changes)
}

/// Returns the key of a separation, which is a user's decision that the images `ids` are not duplicates of each other.
/// The key is stored on each of these images. It depends only on the IDs, so repeating a decision has no effect.
fn separation_key(ids: &[String]) -> String {
    let mut sorted_ids: Vec<_> = ids.iter().map(String::as_str).collect();
    sorted_ids.sort_unstable();
    blake3::hash(sorted_ids.join("\n").as_bytes()).to_hex()[..16].to_owned()
}

/// Rejects changes that cannot be applied to the stored `images`. Returns the IDs of the duplicate groups in which
/// images will be hidden.
fn check_changes(
    collection: &Collection,
    changes: &Changes,
    images: Vec<GroupImage>,
) -> Result<BTreeSet<String>, ApiError> {
    let members: HashMap<_, _> = images.into_iter().map(|image| (image.id.clone(), image)).collect();

    let mut affected_groups = BTreeSet::new();
    for (id, (field, change)) in changes {
        let image = members.get(id).ok_or_else(|| get::not_found(id))?;
        let group_id = member::valid_group_id(collection, image);
        if change.decision() != Decision::Unspecified && group_id.is_none() {
            return Err(ApiError::invalid_field(
                *field,
                format!("has {id:?}, which is in no group of duplicates"),
            ));
        }
        if !change.separation.is_empty() && state::read(&image.values).separations.len() >= MAX_SEPARATIONS {
            let problem = format!("has {id:?}, which is in too many such lists: reset it, and name all in one list");
            return Err(ApiError::invalid_field(*field, problem).with_limit("separations", MAX_SEPARATIONS));
        }
        if change.decision() == Decision::Hidden
            && let Some(group_id) = group_id
        {
            affected_groups.insert(group_id);
        }
    }
    Ok(affected_groups)
}
