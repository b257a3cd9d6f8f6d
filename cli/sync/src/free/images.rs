//! Reads and deletes the images of files that go.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use omma_client::proto::Image;
use omma_client::{ListOptions, Omma, ReadOptions};
use omma_common::limits::MAX_IDS;

use super::Pair;
use super::journal::Journal;
use crate::error::SyncError;
use crate::ids::{container_of, file_of};
use crate::kind::may_have_pages;
use crate::lookup::{LOOKUP_IMAGES, by_id};

/// Without the pairs of which an image has been deleted meanwhile.
pub(super) async fn of_pairs(
    omma: &Omma,
    collection: &str,
    pairs: &[Pair],
) -> Result<Vec<(Image, Image, bool)>, SyncError> {
    let ids =
        Vec::from_iter(BTreeSet::from_iter(pairs.iter().flat_map(|pair| [pair.spare.clone(), pair.kept.clone()])));
    let mut images = HashMap::new();
    for ids in ids.chunks(LOOKUP_IMAGES) {
        images.extend(by_id(omma.batch_get_images(collection, ids.to_vec(), &ReadOptions::default()).await?));
    }
    Ok(pairs
        .iter()
        .filter_map(|pair| Some((images.get(&pair.spare)?.clone(), images.get(&pair.kept)?.clone(), pair.is_even)))
        .collect())
}

/// Deletes the images of the files that open runs have moved, with their further frames and pages, and ends these runs.
pub(super) async fn delete_moved(omma: &Omma, collection: &str, journal: &Journal) -> Result<(), SyncError> {
    for run in journal.runs().into_iter().filter(|run| run.is_open()) {
        let mut etags = Vec::new();
        for Image { id, etag, .. } in run.entries()?.iter().filter(|entry| entry.has_gone()).map(|entry| entry.image())
        {
            let file = file_of(&id);
            if file != id || may_have_pages(std::path::Path::new(file)) {
                let parts = ListOptions { id_prefix: format!("{file}#"), ..ListOptions::default() };
                let take = |part: Image| {
                    etags.extend(
                        (part.id != id && container_of(&part.id) == Some(file)).then_some((part.id, part.etag)),
                    );
                    true
                };
                omma.each_image(collection, &parts, take).await?;
            }
            etags.push((id, etag));
        }
        for etags in etags.chunks(MAX_IDS) {
            omma.delete_unchanged(collection, BTreeMap::from_iter(etags.iter().cloned())).await?;
        }
        run.end()?;
    }
    Ok(())
}
