//! Reads and deletes stored images during a cleanup, which moves duplicate files away, for example to the trash. Once
//! a file has been moved, its image is deleted from the collection.
//!
//! A video or a multi-page file is stored as several images, called *parts*, with IDs such as `a.mp4#t=2.0`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use omma_client::proto::Image;
use omma_client::{ListOptions, Omma, ReadOptions};
use omma_common::ids::parse_frame_id;
use omma_common::limits::MAX_IDS;
use omma_sync::ids::{container_id, source_file_id};
use omma_sync::kind::may_have_pages;
use omma_sync::{MAX_LOOKUP_IMAGES, SyncError, frame_attributes, rename_token};

use crate::journal::Run;
use crate::skipped::{SkipReason, SkippedFile};
use crate::user_data::UserSuppliedData;

/// An image whose file is proposed for removal, and the image that replaces it.
#[derive(Debug, Clone)]
pub struct DuplicatePair {
    /// The ID of the image whose file is proposed for removal.
    pub redundant_id: String,
    /// The ID of the image whose file stays.
    pub kept_id: String,
    /// Whether the two images are equally good. If so, and only the kept file is in the selected folders, the pair is
    /// swapped.
    pub is_interchangeable: bool,
    /// The server's reason for recommending a manual review of this pair, if any. Such a pair is only included if the
    /// user has marked the image as a duplicate anyway, by hiding it from search results.
    pub review_reason: Option<String>,
    /// The IDs of all images in the same group of duplicates.
    pub group: Arc<HashSet<String>>,
}

/// A redundant image and the copy that is kept in its place, as currently stored. See [`DuplicatePair`].
pub(crate) struct ImagePair {
    pub(crate) redundant: Image,
    pub(crate) kept: Image,
    /// Whether either image could be kept without losing any data in the collection.
    pub(crate) is_interchangeable: bool,
    /// Descriptions of the user-supplied data, such as embeddings and boxes, that only the redundant image has.
    pub(crate) lost_user_data: Vec<String>,
    /// The server's reason for recommending a manual review of this pair, if any.
    pub(crate) review_reason: Option<String>,
    /// The IDs of all images in the same group of duplicates.
    pub(crate) group: Arc<HashSet<String>>,
}

/// Fetches the images of `pairs`. Drops a pair if either image has been deleted.
///
/// Also returns the videos and multi-page files that must be skipped because one of their frames or pages has extra
/// attributes. Undoing a cleanup restores only one set of attributes per file, so the extra attributes would be lost.
pub(crate) async fn fetch_pairs(
    omma: &Omma,
    collection: &str,
    pairs: &[DuplicatePair],
) -> Result<(Vec<ImagePair>, Vec<SkippedFile>), SyncError> {
    let ids: BTreeSet<&String> = pairs
        .iter()
        .flat_map(|pair| [&pair.redundant_id, &pair.kept_id])
        .collect();
    let ids: Vec<String> = ids.into_iter().cloned().collect();
    let mut images = HashMap::new();
    for batch in ids.chunks(MAX_LOOKUP_IMAGES) {
        let mut stored_images = omma
            .batch_get_images(collection, batch.to_vec(), &ReadOptions::default())
            .await?;
        // The server exports an image's user-supplied data as a "rename token", whose usual purpose is to carry that
        // data over to a renamed file. Here the tokens are fetched to compare the data of the two images.
        rename_token::fetch(omma, collection, stored_images.iter_mut().collect()).await?;

        for mut image in stored_images {
            let token = std::mem::take(&mut image.rename_token);
            let user_data = UserSuppliedData::from_rename_token(&token).ok_or_else(|| {
                SyncError::Usage(format!(
                    "cannot read the user-supplied data of {}: use the same version of omma as the server",
                    image.id
                ))
            })?;
            images.insert(image.id.clone(), (image, user_data));
        }
    }

    let mut image_pairs = Vec::new();
    let mut skipped = Vec::new();
    for pair in pairs {
        let Some((redundant, redundant_data)) = images.get(&pair.redundant_id) else {
            continue;
        };
        let Some((kept, kept_data)) = images.get(&pair.kept_id) else {
            continue;
        };
        if let Some(attribute) = find_extra_attribute_on_sibling(omma, collection, redundant).await? {
            skipped.push(SkippedFile {
                id: redundant.id.clone(),
                reason: SkipReason::HasExtraData(vec![attribute]),
            });
            continue;
        }

        let lost_user_data = redundant_data.missing_from(kept, kept_data);
        let is_interchangeable = pair.is_interchangeable
            && lost_user_data.is_empty()
            && kept_data.missing_from(redundant, redundant_data).is_empty()
            && kept.attributes == redundant.attributes
            && find_extra_attribute_on_sibling(omma, collection, kept).await?.is_none();
        image_pairs.push(ImagePair {
            redundant: redundant.clone(),
            kept: kept.clone(),
            is_interchangeable,
            lost_user_data,
            review_reason: pair.review_reason.clone(),
            group: Arc::clone(&pair.group),
        });
    }
    Ok((image_pairs, skipped))
}

/// Returns the names of the attributes of `image` that `other` lacks or has with a different value. Ignores the
/// `video` and `second` attributes of a video frame.
pub(crate) fn unique_attributes<'a>(image: &'a Image, other: &'a Image) -> impl Iterator<Item = &'a String> {
    let frame_position = frame_attributes(&image.id);
    image
        .attributes
        .iter()
        .filter(move |(name, value)| other.attributes.get(*name) != Some(*value) && !frame_position.contains_key(*name))
        .map(|(name, _)| name)
}

/// Looks at the other frames or pages of the same file for an attribute that `image` lacks, and describes the first.
async fn find_extra_attribute_on_sibling(
    omma: &Omma,
    collection: &str,
    image: &Image,
) -> Result<Option<String>, SyncError> {
    for part in list_sibling_parts(omma, collection, &image.id).await? {
        if let Some(name) = unique_attributes(&part, image).min() {
            return Ok(Some(format!("the attribute {name} of {}", part.id)));
        }
    }
    Ok(None)
}

/// Returns the other frames or pages of the file that the image `id` comes from.
async fn list_sibling_parts(omma: &Omma, collection: &str, id: &str) -> Result<Vec<Image>, SyncError> {
    let file = source_file_id(id);
    let mut parts = Vec::new();
    if file == id && !may_have_pages(Path::new(file)) {
        return Ok(parts);
    }

    let options = ListOptions {
        id_prefix: format!("{file}#"),
        ..ListOptions::default()
    };
    // The callback returns `true` to continue the listing.
    let collect = |part: Image| {
        if part.id != id && container_id(&part.id) == Some(file) {
            parts.push(part);
        }
        true
    };
    omma.for_each_image(collection, &options, collect).await?;
    Ok(parts)
}

/// Returns the positions of all stored frames of the video that the image `id` comes from, in any order. Returns `None`
/// if the image is not a video frame.
pub(crate) async fn fetch_frame_positions(
    omma: &Omma,
    collection: &str,
    id: &str,
) -> Result<Option<Vec<Duration>>, SyncError> {
    let Some(position) = frame_position(id) else {
        return Ok(None);
    };
    let siblings = list_sibling_parts(omma, collection, id).await?;
    let mut positions = vec![position];
    positions.extend(siblings.iter().filter_map(|frame| frame_position(&frame.id)));
    Ok(Some(positions))
}

fn frame_position(id: &str) -> Option<Duration> {
    let (_, second) = parse_frame_id(id)?;
    Some(Duration::from_millis((second * 1000.0).round() as u64))
}

/// Deletes the images of the files that `run` has moved, including their other frames and pages.
/// An image that was updated after the cleanup read it is not deleted.
pub(crate) async fn delete_moved(omma: &Omma, collection: &str, run: &Run) -> Result<(), SyncError> {
    let mut etags = Vec::new();
    for entry in &run.entries {
        let image = entry.image();
        // An empty etag marks an image that must stay, because a file in another folder has the same ID and content.
        if !entry.is_moved() || image.etag.is_empty() {
            continue;
        }
        for part in list_sibling_parts(omma, collection, &image.id).await? {
            etags.push((part.id, part.etag));
        }
        etags.push((image.id, image.etag));
    }

    for batch in etags.chunks(MAX_IDS) {
        let batch: BTreeMap<_, _> = batch.iter().cloned().collect();
        omma.delete_if_unchanged(collection, batch).await?;
    }
    Ok(())
}
