//! Stores a user's decisions about duplicates: which images to keep, to hide, or to treat as distinct.
//!
//! A hidden image stays stored, but searches show its *kept copy* instead: a visible image of the same duplicate group.
//! A duplicate group is a set of images that are duplicates of each other. It can span several shard groups.
//!
//! A decision about a video or document is first stored in one frame or page, its *anchor*, and then in the others.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use omma_cluster::duplicates::state;
use omma_cluster::schema::built_in::{DUPLICATES, FILE_ATTRIBUTES};
use omma_common::error::ApiError;
use omma_common::ids::file_of;
use omma_common::limits::{MAX_IDS, MAX_SEPARATIONS};
use omma_common::session::Session;
use omma_duplicates::files::{file_group_id, insert_anchor};
use omma_duplicates::{StoredImage, kept_copies};
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1::{self as pb, Decision};
use omma_proto_internal::v1::{DuplicateChange, GroupImage};
use omma_validate as validate;

use super::store::store;
use super::{files, member};
use crate::api::collections::namespaces;
use crate::api::rpc::request_id::WriteId;
use crate::context::Context;
use crate::reads::get;
use crate::router::{GroupReader, to_outcome_unknown};

/// The number of videos or documents whose frames or pages are written concurrently.
const CONCURRENT_FILES: usize = 8;

/// The change for each image ID, with the name of the request field that listed it.
type Changes = BTreeMap<String, (&'static str, DuplicateChange)>;

pub(crate) async fn decide(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DecideDuplicatesRequest>,
) -> Result<pb::DecideDuplicatesResponse, ApiError> {
    let write_id = &WriteId::new(&context, &request.collection, &request.request_id)?;
    let mut changes = parse_changes(&request)?;
    context.check_not_restoring(&collection).await?;
    let collection = namespaces::detect(&context, &collection).await?.unwrap_or(collection);

    let context = &context;
    let collection = &*collection;
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let images = read_images(reader, &mut changes).await?;
    let affected_groups = check_changes(collection, &changes, &images)?;
    let anchors = select_anchors(&changes, images)?;
    let mut anchor_ids: BTreeSet<_> = anchors.iter().map(|anchor| anchor.id.clone()).collect();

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
    let mut groups = member::read_groups(reader, &affected_groups, &[FILE_ATTRIBUTES]).await?;
    for group_id in &affected_groups {
        let is_in_group = |anchor: &&StoredImage| file_group_id(&anchor.duplicate_state) == Some(group_id);
        let group_anchors: Vec<_> = anchors.iter().filter(is_in_group).cloned().collect();
        let group = groups.remove(group_id).unwrap_or_default();
        // The other files of the group may get a new kept copy, which their leads then pass on.
        if !group_anchors.is_empty() {
            let leads = group.iter().filter(|lead| !changes.contains_key(&lead.id));
            anchor_ids.extend(leads.map(|lead| lead.id.clone()));
        }
        let no_kept_copy = |id| {
            ApiError::invalid_field(
                "hide",
                format!("leaves no visible copy of {id:?}: keep one of its group"),
            )
        };
        let assign = move |members: &[StoredImage]| {
            let mut members = members.to_vec();
            for anchor in group_anchors {
                insert_anchor(&mut members, anchor);
            }
            kept_copies::assign(&members, &mut all_changes).map(|()| all_changes)
        };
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

    let stored_changes = requested_changes.iter().chain(&implied_changes);
    let anchor_changes: Vec<_> = stored_changes
        .filter(|change| anchor_ids.contains(&change.id))
        .collect();
    for batch in anchor_changes.chunks(CONCURRENT_FILES) {
        let writes: Vec<_> = batch
            .iter()
            .map(|change| files::spread(reader, &request.collection, change))
            .collect();
        log_indexes.extend(try_join_all(writes).await.map_err(to_outcome_unknown)?.concat());
    }

    let mut session = Session::default();
    for (group, index) in log_indexes {
        session.record_write(group, index);
    }
    Ok(pb::DecideDuplicatesResponse {
        session_token: Some(session.to_token()),
    })
}

/// Reads the images that `changes` names. Replaces the ID of a video or document by that of one of its parts.
async fn read_images(reader: GroupReader<'_>, changes: &mut Changes) -> Result<HashMap<String, GroupImage>, ApiError> {
    let ids: Vec<_> = changes.keys().cloned().collect();
    let images = get::images(reader, &ids, &[DUPLICATES]).await?;
    let mut images: HashMap<_, _> = images.into_iter().map(|image| (image.id.clone(), image)).collect();

    let files: Vec<_> = changes.extract_if(.., |id, _| !images.contains_key(id)).collect();
    for (file, change) in files {
        let part = files::any_part(reader, &file).await?;
        if let Some((field, _)) = changes.insert(part.id.clone(), change) {
            return Err(named_twice(field, &file));
        }
        images.insert(part.id.clone(), part);
    }
    Ok(images)
}

/// Returns one of `images` for each video or document. An image without a group may be a part of a separated file.
fn select_anchors(changes: &Changes, mut images: HashMap<String, GroupImage>) -> Result<Vec<StoredImage>, ApiError> {
    let mut fields_by_file = HashMap::new();
    let mut anchors = Vec::new();
    for (id, (field, _)) in changes {
        let Some(image) = images.remove(id).map(StoredImage::decode) else {
            continue;
        };
        if image.group_id().is_some() && file_group_id(&image.duplicate_state).is_none() {
            continue;
        }
        match fields_by_file.insert(file_of(id), *field) {
            None => anchors.push(image),
            Some(other_field) if other_field != *field => return Err(named_twice(field, file_of(id))),
            Some(_) => {}
        }
    }
    Ok(anchors)
}

fn named_twice(field: &str, id: &str) -> ApiError {
    ApiError::invalid_field(field, format!("has {id:?}, which the request names twice"))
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
                return Err(named_twice(field, id));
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
    images: &HashMap<String, GroupImage>,
) -> Result<BTreeSet<String>, ApiError> {
    let mut affected_groups = BTreeSet::new();
    for (id, (field, change)) in changes {
        let image = images.get(id).ok_or_else(|| get::not_found(id))?;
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
            affected_groups.insert(file_group_id(&state::read(&image.values)).cloned().unwrap_or(group_id));
        }
    }
    Ok(affected_groups)
}
