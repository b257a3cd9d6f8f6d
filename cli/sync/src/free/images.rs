//! Reads and deletes the images of files that go.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use omma_client::proto::Image;
use omma_client::{ListOptions, Omma, ReadOptions};
use omma_common::limits::MAX_IDS;

use super::journal::{Entry, Journal};
use super::{Left, Pair, Why};
use crate::error::SyncError;
use crate::ids::{container_of, file_of};
use crate::kind::may_have_pages;
use crate::lookup::{LOOKUP_IMAGES, by_id};
use crate::sources::container::frame_attributes;

/// Without the pairs of which an image has been deleted meanwhile. The second list has the files that stay for what their further
/// frames or pages have.
pub(super) async fn of_pairs(
    omma: &Omma,
    collection: &str,
    pairs: &[Pair],
) -> Result<(Vec<(Image, Image, bool)>, Vec<Left>), SyncError> {
    let ids = Vec::from_iter(BTreeSet::from_iter(
        pairs.iter().flat_map(|pair| [pair.spare.clone(), pair.kept.clone()]),
    ));
    let mut images = HashMap::new();
    for ids in ids.chunks(LOOKUP_IMAGES) {
        images.extend(by_id(
            omma.batch_get_images(collection, ids.to_vec(), &ReadOptions::default())
                .await?,
        ));
    }
    let (mut found, mut left) = (Vec::new(), Vec::new());
    for pair in pairs {
        let (Some(spare), Some(kept)) = (images.get(&pair.spare), images.get(&pair.kept)) else {
            continue;
        };
        // Either of the two may go if they are even.
        let mut more = attributes_of_parts(omma, collection, spare).await?;
        let is_even = pair.is_even && attributes_of_parts(omma, collection, kept).await?.is_empty();
        match more.pop_first() {
            Some(what) => left.push(Left {
                id: spare.id.clone(),
                why: Why::HasMore(vec![what]),
            }),
            None => found.push((spare.clone(), kept.clone(), is_even)),
        }
    }
    Ok((found, left))
}

/// The attributes that further frames or pages of a file have, and its `first` one lacks.
async fn attributes_of_parts(omma: &Omma, collection: &str, first: &Image) -> Result<BTreeSet<String>, SyncError> {
    let own = |part: Image| {
        let is_own = |name: &String, value: &_| {
            first.attributes.get(name) != Some(value) && !frame_attributes(&part.id).contains_key(name)
        };
        let names = part.attributes.iter().filter(|(name, value)| is_own(name, value));
        Vec::from_iter(names.map(|(name, _)| format!("the attribute {name} of {}", part.id)))
    };
    Ok(further_parts(omma, collection, &first.id)
        .await?
        .into_iter()
        .flat_map(own)
        .collect())
}

/// The other images of the file of the image `id`.
async fn further_parts(omma: &Omma, collection: &str, id: &str) -> Result<Vec<Image>, SyncError> {
    let (file, mut parts) = (file_of(id), Vec::new());
    if file != id || may_have_pages(std::path::Path::new(file)) {
        let take = |part: Image| {
            parts.extend(Some(part).filter(|part| part.id != id && container_of(&part.id) == Some(file)));
            true
        };
        omma.each_image(
            collection,
            &ListOptions {
                id_prefix: format!("{file}#"),
                ..ListOptions::default()
            },
            take,
        )
        .await?;
    }
    Ok(parts)
}

/// Deletes the images of the files that open runs have moved, with their further frames and pages, and ends these runs.
pub(super) async fn delete_moved(omma: &Omma, collection: &str, journal: &Journal) -> Result<(), SyncError> {
    for run in journal.runs().into_iter().filter(|run| run.is_open()) {
        let mut etags = Vec::new();
        let images = run
            .entries()?
            .into_iter()
            .filter(Entry::has_gone)
            .map(|entry| entry.image());
        for Image { id, etag, .. } in Vec::from_iter(images.filter(|image| !image.etag.is_empty())) {
            etags.extend(
                further_parts(omma, collection, &id)
                    .await?
                    .into_iter()
                    .map(|part| (part.id, part.etag)),
            );
            etags.push((id, etag));
        }
        for etags in etags.chunks(MAX_IDS) {
            omma.delete_unchanged(collection, BTreeMap::from_iter(etags.iter().cloned()))
                .await?;
        }
        run.end()?;
    }
    Ok(())
}
