//! Removes deleted images from the layouts of maps.
//!
//! A layout holds the projected embeddings of sampled images, its *landmarks*. Each coordinator periodically checks
//! that these images still exist, and otherwise replaces the layout. The check does not depend on how an image
//! disappeared, and needs no stored state. Concurrent replacements are harmless, because each names the layout that it
//! replaces.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::duplicates::FileAttributesView;
use omma_cluster::schema::{FieldView, values};
use omma_common::backup::unfinished_restore;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_IDS;
use omma_nodes::cluster_map::Collection;
use omma_nodes::error::is_transient;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{GroupImage, MetadataRejection, ReplaceMap};
use omma_validate as validate;

use super::stored_weights;
use super::weights::sample;
use super::weights::stored_layout::{CheckedLayout, Placement, StoredLayout};
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::generic_rejection_error;
use crate::context::{Context, Coordinator};
use crate::reads::get;
use crate::router::GroupReader;

/// How often the coordinator looks for maps that are due for a check.
const TICK: Duration = Duration::from_secs(1);
/// The pause between two checks of a map grows with their cost, to five minutes for the largest sample.
const PAUSE_PER_LANDMARK: Duration = Duration::from_millis(30);
const MIN_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// A layout that was found to consist of existing images.
struct VerifiedLayout {
    digest: Vec<u8>,
    /// The IDs of its landmarks. While their `etags` stay the same, the layout stays valid.
    ids: Vec<String>,
    etags: Vec<String>,
}

/// What this coordinator remembers about one map.
struct WatchedMap {
    verified: Option<VerifiedLayout>,
    next_check: Instant,
}

/// Checks all maps periodically, one at a time. Never returns.
pub(crate) async fn run(coordinator: &Arc<Coordinator>) {
    let mut watched_maps = HashMap::<(u64, FieldId), WatchedMap>::new();
    loop {
        tokio::time::sleep(TICK).await;
        let Some(cluster_map) = coordinator.cluster.cached_map().filter(|map| map.is_upgraded()) else {
            continue;
        };

        // This forgets the maps that have been dropped.
        let mut previous_maps = std::mem::take(&mut watched_maps);
        for collection in cluster_map.collections.values() {
            for field in computed_maps(collection) {
                let key = (collection.entry.uid, field.id);
                let watched = match previous_maps.remove(&key) {
                    Some(watched) if Instant::now() < watched.next_check => watched,
                    due => check(coordinator, collection, field, due.and_then(|due| due.verified)).await,
                };
                watched_maps.insert(key, watched);
            }
        }
    }
}

/// Removes the images that have been deleted so far from all maps.
pub(crate) async fn update_all(context: &Context) -> Result<(), ApiError> {
    let cluster_map = context.cluster().fresh_map(context.deadline).await?;
    for collection in cluster_map.collections.values().filter(|_| cluster_map.is_upgraded()) {
        let reader = GroupReader {
            context,
            collection,
            read_consistency: &ReadConsistency::linearizable(),
        };
        let fields: Vec<_> = computed_maps(collection).collect();
        for field in fields {
            if let Err(error) = verify_or_replace(reader, field).await
                && !is_gone(&error)
            {
                return Err(error);
            }
        }
    }
    Ok(())
}

fn is_gone(error: &ApiError) -> bool {
    matches!(error.reason, Reason::CollectionNotFound | Reason::FieldNotFound)
}

/// Returns the map fields whose layouts the cluster has made from the collection's images. During a restore, there
/// are none, because the images that have not arrived yet would count as deleted.
fn computed_maps(collection: &Collection) -> impl Iterator<Item = FieldView<'_>> {
    let is_complete = unfinished_restore(&collection.entry).is_none();
    let fields = collection.schema().user_fields();
    fields.filter(move |field| is_complete && field.map.as_ref().is_some_and(|map| !map.is_supplied))
}

async fn check(
    coordinator: &Arc<Coordinator>,
    collection: &Collection,
    field: FieldView<'_>,
    previous: Option<VerifiedLayout>,
) -> WatchedMap {
    let context = Context::for_server(coordinator, Deadline::after(CHECK_TIMEOUT));
    let reader = GroupReader {
        context: &context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let result = async {
        match previous {
            Some(layout) if is_unchanged(reader, field, &layout).await? => Ok(layout),
            _ => verify_or_replace(reader, field).await,
        }
    };

    let result = result.await;
    let pause = match &result {
        Ok(layout) => MIN_PAUSE.max(PAUSE_PER_LANDMARK * layout.ids.len() as u32),
        Err(error) => {
            log_failure(collection, field, error);
            PAUSE_AFTER_FAILURE
        }
    };
    WatchedMap {
        verified: result.ok(),
        next_check: Instant::now() + pause,
    }
}

fn log_failure(collection: &Collection, field: FieldView<'_>, error: &ApiError) {
    let collection = collection.entry.name.as_str();
    let field = field.name.as_str();
    if is_gone(error) || is_transient(error) {
        tracing::debug!(collection, field, %error, "cannot check a map for deleted images yet");
    } else {
        tracing::warn!(collection, field, %error, "cannot check a map for deleted images");
    }
}

/// Whether `field` still has this layout, and none of its landmarks has been deleted or changed.
async fn is_unchanged(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    layout: &VerifiedLayout,
) -> Result<bool, ApiError> {
    if field.weights().is_none_or(|weights| weights.digest != layout.digest) {
        return Ok(false);
    }
    for (ids, etags) in layout.ids.chunks(MAX_IDS).zip(layout.etags.chunks(MAX_IDS)) {
        let images = get::images(reader, ids, &[]).await?;
        if !images.iter().map(|image| &image.etag).eq(etags) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Compares the layout of `field` with the stored images, and replaces it if one of its landmarks is not among them.
async fn verify_or_replace(reader: GroupReader<'_>, field: FieldView<'_>) -> Result<VerifiedLayout, ApiError> {
    let context = reader.context;
    let input = field.base_field();
    let weights = stored_weights::read(context, field).await?;
    let layout = StoredLayout::decode(&weights.data, input.dimension(), field.class_names())
        .ok_or_else(|| ApiError::new(Reason::Internal, "the layout does not match the map's input"))?;

    let describe = |image: &GroupImage| ((image.id.clone(), image.etag.clone()), read_placement(image, field));
    let (embeddings, images) = sample::read(reader, input, &[field.id], describe).await?;
    let (versions, placements): (Vec<_>, Vec<_>) = images.into_iter().unzip();
    let task = tokio::task::spawn_blocking(move || layout.check(embeddings, placements));
    let CheckedLayout {
        replacement,
        landmark_images,
    } = task
        .await
        .map_err(|error| ApiError::new(Reason::Internal, format!("the layout failed: {error}")))?;

    let digest = match replacement {
        Some(layout) => replace(reader, field, weights.digest, layout).await?,
        None => weights.digest,
    };
    let (ids, etags) = landmark_images.into_iter().map(|image| versions[image].clone()).unzip();
    Ok(VerifiedLayout { digest, ids, etags })
}

/// Returns the value of an image in the map `field`, or `None` if it has none yet.
fn read_placement(image: &GroupImage, field: FieldView<'_>) -> Option<Placement> {
    let [x, y, cluster] = &field.attributes[..] else {
        return None;
    };
    let attributes = values::decode_attributes(&image.values, field.id).attributes;
    let attributes = FileAttributesView(&attributes);
    Some(Placement {
        position: [attributes.float(x)? as f32, attributes.float(y)? as f32],
        cluster: attributes.string(cluster)?.to_owned(),
    })
}

/// Stores `layout` in place of the one with `previous_digest`, and returns its digest.
async fn replace(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    previous_digest: Vec<u8>,
    layout: StoredLayout,
) -> Result<Vec<u8>, ApiError> {
    let mut settings = layout.into_settings();
    let weights = settings.layout.get_or_insert_default();
    validate::set_digest_and_size(weights);
    let digest = weights.digest.clone();

    let command = ReplaceMap {
        collection_uid: reader.collection.entry.uid,
        field_id: field.id,
        previous_digest: previous_digest.into(),
        settings: Some(settings),
    };
    let outcome = propose(reader.context, None, Command::ReplaceMap(command)).await?;
    refresh_cluster_map(reader.context).await;
    match outcome {
        // If another coordinator was faster, or the map is gone, the next check does not find this digest.
        Ok(_) | Err(MetadataRejection::StaleEpoch) => Ok(digest),
        Err(rejection) => Err(generic_rejection_error(rejection)),
    }
}
