//! Stores decisions about duplicates, as marks of their images.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::duplicates::marks::Marks;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::METADATA_GROUP;
use omma_common::limits::{MAX_IDS, MAX_SEPARATIONS};
use omma_common::session::Session;
use omma_proto::internal::v1::{ImportRecordsRequest, MarkChange, PutRecord};
use omma_proto::v1::{self as pb, Decision};

use super::linearizable;
use crate::api::request_id::WriteId;
use crate::api::{get, validate};
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::router::moves::{by_group, repeat_if_moved};
use crate::router::{GroupReader, call_leader, outcome_unknown};

/// For each image, the field that names it, and its change.
type Changes = BTreeMap<String, (&'static str, MarkChange)>;

pub(in crate::api) async fn decide(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DecideDuplicatesRequest>,
) -> Result<pb::DecideDuplicatesResponse, ApiError> {
    let (write, changes) = (&WriteId::new(&context, &request.collection, &request.request_id)?, changes(&request)?);
    let (context, collection) = (&context, &*collection);
    let wanted = pb::BatchGetImagesRequest { ids: changes.keys().cloned().collect(), ..Default::default() };
    check(
        &changes,
        get::images(GroupReader { context, collection, freshness: &linearizable() }, &wanted, true).await?,
    )?;
    let record = |(id, (_, change))| PutRecord { id, mark: Some(change), ..PutRecord::default() };
    let records: &Vec<_> = &changes.into_iter().map(record).collect();
    let send = |map: Arc<ClusterMap>| async move {
        let writes =
            by_group(&map, records.clone(), |record| &record.id).into_iter().map(|(group, records)| async move {
                let (header, request_id) = (Some(write.header(collection, group)), write.request_id.clone());
                let request = ImportRecordsRequest { header, records, request_id };
                Ok::<_, ApiError>((
                    group,
                    call_leader(context.cluster(), group, context.deadline, request).await?.applied_index,
                ))
            });
        let mut session = Session::default();
        session.require(METADATA_GROUP, map.epoch);
        for (group, index) in try_join_all(writes).await? {
            session.require(group, index);
        }
        Ok(session)
    };
    // The refusal of one group says nothing about what others have stored.
    let session = repeat_if_moved(context, 0, send).await.map_err(outcome_unknown)?;
    Ok(pb::DecideDuplicatesResponse { session_token: Some(session.to_token()) })
}

fn changes(request: &pb::DecideDuplicatesRequest) -> Result<Changes, ApiError> {
    let decided = |decision: Decision| MarkChange { decision: Some(decision.into()), ..MarkChange::default() };
    let mut lists = vec![
        ("keep", &request.keep, decided(Decision::Kept)),
        ("hide", &request.hide, decided(Decision::Hidden)),
        ("show", &request.show, decided(Decision::Unspecified)),
        ("reset", &request.reset, MarkChange { reset: true, ..MarkChange::default() }),
    ];
    validate::at_most("not_duplicates", ["has", "entries"], request.not_duplicates.len(), "ids", MAX_IDS)?;
    for pb::ImageIds { ids } in &request.not_duplicates {
        lists.push(("not_duplicates", ids, MarkChange { separation: separation(ids), ..MarkChange::default() }));
    }
    let mut changes = Changes::new();
    for (field, ids, change) in lists {
        validate::at_most(field, ["has", "ids, with the other lists"], changes.len() + ids.len(), "ids", MAX_IDS)?;
        for id in ids {
            validate::image_id(field, id)?;
            if changes.insert(id.clone(), (field, change.clone())).is_some() {
                return Err(ApiError::field(field, format!("has {id:?}, which the request names twice")));
            }
        }
    }
    if request.not_duplicates.iter().any(|set| set.ids.len() < 2) {
        return Err(ApiError::field("not_duplicates", "needs at least two ids in each list"));
    }
    let nothing = || ApiError::field("keep", "is empty, and so are hide, show, not_duplicates and reset");
    Some(changes).filter(|changes| !changes.is_empty()).ok_or_else(nothing)
}

/// The same for the same ids, so that a repeated decision changes nothing.
fn separation(ids: &[String]) -> String {
    let mut sorted: Vec<_> = ids.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    blake3::hash(sorted.join("\n").as_bytes()).to_hex()[..16].to_owned()
}

/// Refuses changes that would have no effect on the stored `images`.
fn check(changes: &Changes, images: Vec<pb::Image>) -> Result<(), ApiError> {
    let stored: HashMap<_, _> = images.into_iter().map(|mut i| (i.id, Marks::take(&mut i.attributes))).collect();
    for (id, (field, change)) in changes {
        let marks =
            stored.get(id).ok_or_else(|| ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}")))?;
        if change.decision() != Decision::Unspecified && marks.membership.is_none() {
            return Err(ApiError::field(*field, format!("has {id:?}, which is in no group of duplicates")));
        }
        if !change.separation.is_empty() && marks.separations.len() >= MAX_SEPARATIONS {
            let problem = format!("has {id:?}, which is in too many such lists: reset it, and name all in one list");
            return Err(ApiError::field(*field, problem).with_limit("separations", MAX_SEPARATIONS));
        }
    }
    Ok(())
}
