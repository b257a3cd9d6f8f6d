//! Checks whether all images in the sync state exist on the server. This is done after a large upload, so that the next
//! run can trust the sync state instead of looking up each image.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use futures::stream::{self, StreamExt, TryStreamExt};
use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::{MAX_CONCURRENT_LOOKUPS, MAX_LOOKUP_IMAGES, images_by_id};
use crate::state::sync_state::SyncState;

/// The caller skips the verification if it would take more than this many lookups per uploaded image. One upload takes
/// as long as hundreds of lookups, so within this limit the verification adds little to the duration of a run.
pub(crate) const MAX_LOOKUPS_PER_UPLOAD: u64 = 100;

/// Returns whether all images in the sync state are stored with the recorded content.
pub(crate) async fn all_stored(omma: &Omma, collection: &str, sync_state: &SyncState) -> Result<bool, ClientError> {
    let ids: Vec<&String> = sync_state.indexed.keys().collect();
    let look_up = |ids: &[&String]| {
        let ids: Vec<String> = ids.iter().map(|id| (*id).clone()).collect();
        async move {
            let stored_images = images_by_id(
                omma.batch_get_images(collection, ids.clone(), &ReadOptions::default())
                    .await?,
            );
            Ok(ids.iter().all(|id| {
                stored_images
                    .get(id)
                    .is_some_and(|image| sync_state.has_digest(id, &image.content_digest))
            }))
        }
    };

    let lookups: Vec<_> = ids.chunks(MAX_LOOKUP_IMAGES).map(look_up).collect();
    stream::iter(lookups)
        .buffer_unordered(MAX_CONCURRENT_LOOKUPS)
        .try_all(std::future::ready)
        .await
}
