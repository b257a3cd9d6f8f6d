//! Reads the images of duplicate files from the collection, and deletes those whose files were moved.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use omma_client::proto::Image;
use omma_client::{ListOptions, Omma, ReadOptions};
use omma_common::limits::MAX_IDS;

use super::journal::Run;
use super::supplied::Supplied;
use super::{Pair, SkipReason, Skipped};
use crate::error::SyncError;
use crate::ids::{container_id, file_id};
use crate::kind::may_have_pages;
use crate::lookup::MAX_LOOKUP_IMAGES;
use crate::send::rename_token;
use crate::sources::container::frame_attributes;

/// A [`Pair`] with the current state of its images.
pub(super) struct ImagePair {
    pub(super) redundant: Image,
    pub(super) kept: Image,
    /// Nothing in the collection is lost if the two images change roles.
    pub(super) is_interchangeable: bool,
    /// Describes the supplied values of the redundant image that the kept image lacks.
    pub(super) lost_values: Vec<String>,
    pub(super) review_reason: Option<String>,
    pub(super) group: Arc<HashSet<String>>,
}

/// Fetches the images of `pairs`, and drops the pairs of which an image no longer exists.
///
/// Also returns the files that must stay because one of their other frames or pages has attributes of its own. Undo
/// could not restore those.
pub(super) async fn fetch_pairs(
    omma: &Omma,
    collection: &str,
    pairs: &[Pair],
) -> Result<(Vec<ImagePair>, Vec<Skipped>), SyncError> {
    let ids: BTreeSet<&String> = pairs
        .iter()
        .flat_map(|pair| [&pair.redundant_id, &pair.kept_id])
        .collect();
    let ids: Vec<String> = ids.into_iter().cloned().collect();
    let mut images = HashMap::new();
    for batch in ids.chunks(MAX_LOOKUP_IMAGES) {
        let mut stored = omma
            .batch_get_images(collection, batch.to_vec(), &ReadOptions::default())
            .await?;
        rename_token::fetch(omma, collection, stored.iter_mut().collect()).await?;

        for mut image in stored {
            let encoded = std::mem::take(&mut image.rename_token);
            let supplied = Supplied::from_rename_token(&encoded).ok_or_else(|| {
                SyncError::Usage(format!(
                    "cannot read the supplied values of {}: use the same version of omma as the server",
                    image.id
                ))
            })?;
            images.insert(image.id.clone(), (image, supplied));
        }
    }

    let mut fetched = Vec::new();
    let mut skipped = Vec::new();
    for pair in pairs {
        let Some((redundant, redundant_values)) = images.get(&pair.redundant_id) else {
            continue;
        };
        let Some((kept, kept_values)) = images.get(&pair.kept_id) else {
            continue;
        };
        if let Some(attribute) = find_attribute_of_part(omma, collection, redundant).await? {
            skipped.push(Skipped {
                id: redundant.id.clone(),
                reason: SkipReason::HasMore(vec![attribute]),
            });
            continue;
        }

        let lost_values = redundant_values.missing_from(kept, kept_values);
        let is_interchangeable = pair.is_interchangeable
            && lost_values.is_empty()
            && kept_values.missing_from(redundant, redundant_values).is_empty()
            && kept.attributes == redundant.attributes
            && find_attribute_of_part(omma, collection, kept).await?.is_none();
        fetched.push(ImagePair {
            redundant: redundant.clone(),
            kept: kept.clone(),
            is_interchangeable,
            lost_values,
            review_reason: pair.review_reason.clone(),
            group: Arc::clone(&pair.group),
        });
    }
    Ok((fetched, skipped))
}

/// Returns the names of the attributes of `image` that `other` lacks or has with a different value. Ignores the
/// attributes that only locate a frame in its video.
pub(super) fn unique_attributes<'a>(image: &'a Image, other: &'a Image) -> impl Iterator<Item = &'a String> {
    let location = frame_attributes(&image.id);
    image
        .attributes
        .iter()
        .filter(move |(name, value)| other.attributes.get(*name) != Some(*value) && !location.contains_key(*name))
        .map(|(name, _)| name)
}

/// Describes an attribute that another frame or page of the same file has, and `image` lacks.
async fn find_attribute_of_part(omma: &Omma, collection: &str, image: &Image) -> Result<Option<String>, SyncError> {
    for part in other_parts(omma, collection, &image.id).await? {
        if let Some(name) = unique_attributes(&part, image).min() {
            return Ok(Some(format!("the attribute {name} of {}", part.id)));
        }
    }
    Ok(None)
}

/// Returns the other frames or pages of the file that the image `id` comes from.
async fn other_parts(omma: &Omma, collection: &str, id: &str) -> Result<Vec<Image>, SyncError> {
    let file = file_id(id);
    let mut parts = Vec::new();
    if file == id && !may_have_pages(Path::new(file)) {
        return Ok(parts);
    }

    let options = ListOptions {
        id_prefix: format!("{file}#"),
        ..ListOptions::default()
    };
    let collect = |part: Image| {
        if part.id != id && container_id(&part.id) == Some(file) {
            parts.push(part);
        }
        true
    };
    omma.for_each_image(collection, &options, collect).await?;
    Ok(parts)
}

/// Deletes the images of the files that `run` has moved, including their other frames and pages.
/// An image that was updated after it was checked is not deleted.
pub(super) async fn delete_moved(omma: &Omma, collection: &str, run: &Run) -> Result<(), SyncError> {
    let mut etags = Vec::new();
    for entry in &run.entries {
        let image = entry.image();
        if !entry.is_moved() || image.etag.is_empty() {
            continue;
        }
        for part in other_parts(omma, collection, &image.id).await? {
            etags.push((part.id, part.etag));
        }
        etags.push((image.id, image.etag));
    }

    for batch in etags.chunks(MAX_IDS) {
        let batch: BTreeMap<_, _> = batch.iter().cloned().collect();
        omma.delete_unchanged(collection, batch).await?;
    }
    Ok(())
}
