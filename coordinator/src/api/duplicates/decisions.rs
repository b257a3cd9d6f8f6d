//! Stores decisions about duplicates.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::limits::{MAX_IDS, MAX_SEPARATIONS};
use omma_common::schema::built_in::{DUPLICATES, FILE};
use omma_common::session::Session;
use omma_proto::internal::v1::{ChangeDuplicatesRequest, DuplicateChange, GroupImage};
use omma_proto::v1::{self as pb, Decision};

use super::member::{self, Member};
use super::stand_ins;
use crate::api::call::request_id::WriteId;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::reads::get;
use crate::router::moves::{by_group, retry_if_moved};
use crate::router::{GroupReader, outcome_unknown};
use crate::scatter::freshness::Freshness;
use crate::validate;

/// For each image, the field that names it, and its change.
type Changes = BTreeMap<String, (&'static str, DuplicateChange)>;

pub(crate) async fn decide(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DecideDuplicatesRequest>,
) -> Result<pb::DecideDuplicatesResponse, ApiError> {
    let write = &WriteId::new(&context, &request.collection, &request.request_id)?;
    let changes = changes(&request)?;
    let context = &context;
    let collection = &*collection;
    let reader = GroupReader {
        context,
        collection,
        freshness: &Freshness::linearizable(),
    };
    let named = get::images(reader, &changes.keys().cloned().collect::<Vec<_>>(), &[DUPLICATES]).await?;
    let hiding_in = check(&changes, named)?;
    let mut all = changes
        .iter()
        .map(|(id, (_, change))| {
            (
                id.clone(),
                DuplicateChange {
                    id: id.clone(),
                    ..change.clone()
                },
            )
        })
        .collect();
    for group in member::of_groups(reader, &hiding_in, &[FILE]).await?.into_values() {
        let nobody = |id| {
            ApiError::field(
                "hide",
                format!("leaves no image to stand in for {id:?}: keep one of its group"),
            )
        };
        all = member::with_members(context, group, move |group| {
            stand_ins::assign(group, &mut all).map(|()| all)
        })
        .await?
        .map_err(nobody)?;
    }
    // What follows for other images is no part of the request: a retry would find it done, and so differ from the first
    // try.
    let (asked, following): (Vec<_>, Vec<_>) = all.into_values().partition(|change| changes.contains_key(&change.id));
    let first = store(reader, &WriteId::new(context, &request.collection, "")?, &following).await?;
    let mut session = Session::default();
    first
        .into_iter()
        .chain(store(reader, write, &asked).await?)
        .for_each(|(group, index)| session.require(group, index));
    Ok(pb::DecideDuplicatesResponse {
        session_token: Some(session.to_token()),
    })
}

/// Returns the log index of each group that has stored changes, and the epoch of the map.
async fn store(
    GroupReader {
        context, collection, ..
    }: GroupReader<'_>,
    write: &WriteId,
    changes: &[DuplicateChange],
) -> Result<Vec<(GroupId, u64)>, ApiError> {
    let send = |map: Arc<ClusterMap>| async move {
        let writes =
            by_group(&map, changes.to_vec(), |change| &change.id)
                .into_iter()
                .map(|(group, changes)| async move {
                    let header = Some(write.header(collection, group));
                    let request_id = write.request_id.clone();
                    let request = ChangeDuplicatesRequest {
                        header,
                        changes,
                        request_id,
                    };
                    Ok::<_, ApiError>((
                        group,
                        send_to_leader(context.cluster(), group, context.deadline, request)
                            .await?
                            .applied_index,
                    ))
                });
        Ok([try_join_all(writes).await?, vec![(METADATA_GROUP, map.epoch)]].concat())
    };
    // The rejection of one group says nothing about what others have stored.
    retry_if_moved(context, 0, send).await.map_err(outcome_unknown)
}

fn changes(request: &pb::DecideDuplicatesRequest) -> Result<Changes, ApiError> {
    let decided = |decision: Decision| DuplicateChange {
        decision: Some(decision.into()),
        ..DuplicateChange::default()
    };
    let mut lists = vec![
        ("keep", &request.keep, decided(Decision::Kept)),
        ("hide", &request.hide, decided(Decision::Hidden)),
        ("unhide", &request.unhide, decided(Decision::Unspecified)),
        (
            "reset",
            &request.reset,
            DuplicateChange {
                reset: true,
                ..DuplicateChange::default()
            },
        ),
    ];
    validate::at_most(
        "not_duplicates",
        ["has", "entries"],
        request.not_duplicates.len(),
        "ids",
        MAX_IDS,
    )?;
    for pb::ImageIds { ids } in &request.not_duplicates {
        lists.push((
            "not_duplicates",
            ids,
            DuplicateChange {
                separation: separation(ids),
                ..DuplicateChange::default()
            },
        ));
    }
    let mut changes = Changes::new();
    for (field, ids, change) in lists {
        validate::at_most(
            field,
            ["has", "ids, with the other lists"],
            changes.len() + ids.len(),
            "ids",
            MAX_IDS,
        )?;
        for id in ids {
            validate::image_id(field, id)?;
            if changes.insert(id.clone(), (field, change.clone())).is_some() {
                return Err(ApiError::field(
                    field,
                    format!("has {id:?}, which the request names twice"),
                ));
            }
        }
    }
    if request.not_duplicates.iter().any(|set| set.ids.len() < 2) {
        return Err(ApiError::field("not_duplicates", "needs at least two ids in each list"));
    }
    let nothing = || ApiError::field("keep", "is empty, and so are hide, unhide, not_duplicates and reset");
    Some(changes).filter(|changes| !changes.is_empty()).ok_or_else(nothing)
}

/// The same for the same ids, so that a repeated decision changes nothing.
fn separation(ids: &[String]) -> String {
    let mut sorted: Vec<_> = ids.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    blake3::hash(sorted.join("\n").as_bytes()).to_hex()[..16].to_owned()
}

/// Refuses changes that would have no effect on the stored `images`. Returns the ids of the groups in which images are
/// to be hidden.
fn check(changes: &Changes, images: Vec<GroupImage>) -> Result<BTreeSet<String>, ApiError> {
    let stored: HashMap<_, _> = images
        .into_iter()
        .map(Member::of)
        .map(|image| (image.id.clone(), image))
        .collect();
    let mut hiding_in = BTreeSet::new();
    for (id, (field, change)) in changes {
        let image = stored.get(id).ok_or_else(|| get::not_found(id))?;
        if change.decision() != Decision::Unspecified && image.group_id().is_none() {
            return Err(ApiError::field(
                *field,
                format!("has {id:?}, which is in no group of duplicates"),
            ));
        }
        if !change.separation.is_empty() && image.state.separations.len() >= MAX_SEPARATIONS {
            let problem = format!("has {id:?}, which is in too many such lists: reset it, and name all in one list");
            return Err(ApiError::field(*field, problem).with_limit("separations", MAX_SEPARATIONS));
        }
        hiding_in.extend(
            image
                .group_id()
                .filter(|_| change.decision() == Decision::Hidden)
                .cloned(),
        );
    }
    Ok(hiding_in)
}
