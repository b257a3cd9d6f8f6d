//! Checks at the end of a large run whether all images of the record are stored, so that the next run need not look
//! them up.

use futures::stream::{self, StreamExt, TryStreamExt};
use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::{LOOKUP_IMAGES, LOOKUPS, by_id};
use crate::record::index_record::IndexRecord;

/// Images that may be looked up for each one that a run has sent. Sending one takes as long as looking up hundreds.
pub(crate) const FOR_EACH_SENT: u64 = 100;

/// Whether the collection has all recorded images, with the same pictures.
pub(crate) async fn has_all(omma: &Omma, collection: &str, record: &IndexRecord) -> Result<bool, ClientError> {
    let ids: Vec<&String> = record.indexed.keys().filter(|id| !record.has_expired(id)).collect();
    let look_up = |ids: &[&String]| {
        let ids: Vec<String> = ids.iter().map(|id| (*id).clone()).collect();
        async move {
            let stored = by_id(
                omma.batch_get_images(collection, ids.clone(), &ReadOptions::default())
                    .await?,
            );
            Ok(ids.iter().all(|id| {
                stored
                    .get(id)
                    .is_some_and(|image| record.has_digest(id, &image.content_digest))
            }))
        }
    };
    let all: Vec<_> = ids.chunks(LOOKUP_IMAGES).map(look_up).collect();
    stream::iter(all)
        .buffer_unordered(LOOKUPS)
        .try_all(std::future::ready)
        .await
}
