//! Finds images whose files are missing from a folder, and prunes them on request.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.
//!
//! Several folders can be indexed into one collection, and each has its own sync state.
//!
//! A pruned image leaves the collection, but the server remembers it for a while, because its file may return. An image
//! that the server remembers in this way, or because it has expired, is *absent*.

use std::collections::{HashMap, HashSet};

use clap::ValueEnum;
use omma_cli_common::text::format_count;
use omma_client::attributes::boolean;
use omma_client::proto::{Absence, AttributeUpdate, Image};
use omma_client::{ClientError, ListOptions, Omma};
use omma_common::file_attributes::MISSING_FLAG;
use omma_common::limits::MAX_IDS;

use super::folder_content::FolderContent;
use crate::error::SyncError;
use crate::ids::source_file_id;
use crate::lookup::{FoundImages, MAX_LOOKUP_IMAGES};
use crate::pass_results::{MissingImages, NotPrunedReason};
use crate::state::sync_state::SyncState;

/// How much `--prune` may delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PruneMode {
    /// This folder's images whose files are missing, unless more than half of its files are missing.
    Few,
    /// This folder's images whose files are missing, regardless of their number.
    Most,
    /// All images in the collection (or under --prefix) that have no file in this folder, including images from other
    /// folders.
    All,
}

/// Finds this folder's images whose files are missing, and decides which of them may be pruned. If another client has
/// already deleted or replaced such an image, only the sync state is updated.
pub(crate) async fn find(
    omma: &Omma,
    collection: &str,
    content: &FolderContent,
    sync_state: &mut SyncState,
) -> Result<MissingImages, ClientError> {
    let mut missing_ids: Vec<String> = sync_state
        .indexed
        .keys()
        .filter(|id| content.is_missing(id))
        .cloned()
        .collect();
    missing_ids.sort_unstable();
    let StoredImages {
        etags,
        absent,
        digests_with_attributes,
        ids_to_mark_missing,
    } = look_up(omma, collection, sync_state, &missing_ids).await?;

    // Pruning must not lose attributes, so check whether the remaining copies of each missing file have any.
    let copies = sync_state
        .indexed
        .iter()
        .filter(|(id, file)| content.contains(id) && digests_with_attributes.contains(&file.digest));
    let copies: Vec<String> = copies.map(|(id, _)| id.clone()).collect();
    let digests_of_copies_with_attributes = look_up(omma, collection, sync_state, &copies)
        .await?
        .digests_with_attributes;
    let present_digests = sync_state.indexed.iter().filter(|(id, _)| content.contains(id));
    let present_digests: HashSet<_> = present_digests.map(|(_, indexed)| indexed.digest).collect();
    let is_pending_rename = content.pending_rename_matcher(sync_state);

    let mut images = MissingImages::default();
    // A missing file counts as lost if its content does not exist under any other name in the folder.
    let mut lost_files = HashSet::new();
    for id in missing_ids {
        let Some(file) = sync_state.indexed.get(&id).cloned() else {
            continue;
        };
        let digest = file.digest;
        let has_copy = present_digests.contains(&digest);
        let has_unique_attributes = has_copy
            && digests_with_attributes.contains(&digest)
            && !digests_of_copies_with_attributes.contains(&digest);
        // The rename is complete if the content is indexed under another ID, and no attributes remain to be copied.
        if has_copy && !is_pending_rename(file.stat) && !has_unique_attributes {
            images.moved_ids.push(id.clone());
        }

        if let Some(image) = absent.get(&id).filter(|image| image.absence() == Absence::Expired) {
            images.expired.push((id, image.etag.clone()));
        } else if absent.contains_key(&id) {
            sync_state.mark_pruned([&id]);
        } else if !etags.contains_key(&id) {
            // Another client has deleted or replaced the image.
            if file.is_renamed || file.may_have_expired {
                sync_state.mark_pruned([&id]);
            } else {
                sync_state.forget([&id]);
            }
        } else if has_unique_attributes {
            images
                .kept
                .entry(NotPrunedReason::UniqueAttributes)
                .or_default()
                .push(id);
        } else if sync_state.is_in_other_folder(&id, digest.as_bytes()).await {
            images.kept.entry(NotPrunedReason::OtherFolder).or_default().push(id);
        } else {
            if !has_copy {
                lost_files.insert(source_file_id(&id).to_owned());
            }
            images.ids.push(id);
        }
    }
    Ok(MissingImages {
        missing_without_copy_count: lost_files.len(),
        etags,
        ids_to_mark_missing,
        ..images
    })
}

/// The stored images whose content still matches the sync state.
#[derive(Default)]
struct StoredImages {
    etags: HashMap<String, String>,
    /// The images that are not in the collection, but that the server remembers, by ID.
    absent: HashMap<String, Image>,
    /// The content digests of the images that have attributes.
    digests_with_attributes: HashSet<blake3::Hash>,
    /// The IDs of the images on which the `missing` file attribute is not set yet.
    ids_to_mark_missing: HashSet<String>,
}

/// Fetches the images with these IDs, and ignores those whose content differs from the sync state.
async fn look_up(
    omma: &Omma,
    collection: &str,
    sync_state: &SyncState,
    ids: &[String],
) -> Result<StoredImages, ClientError> {
    let mut result = StoredImages::default();
    for ids in ids.chunks(MAX_LOOKUP_IMAGES) {
        let FoundImages { stored, absent } = FoundImages::fetch(omma, collection, ids).await?;
        let is_recorded = |image: &Image| sync_state.has_digest(&image.id, &image.content_digest);
        result
            .absent
            .extend(absent.into_iter().filter(|(_, image)| is_recorded(image)));
        for image in stored.into_values().filter(is_recorded) {
            if !image.attributes.is_empty()
                && let Some(file) = sync_state.indexed.get(&image.id)
            {
                result.digests_with_attributes.insert(file.digest);
            }
            if !image.file_attributes.contains_key(MISSING_FLAG) {
                result.ids_to_mark_missing.insert(image.id.clone());
            }
            result.etags.insert(image.id, image.etag);
        }
    }
    Ok(result)
}

/// Sets the `missing` file attribute on the images that were not pruned. Duplicate detection then never chooses such an
/// image as the copy to keep.
pub(crate) async fn flag_as_missing(
    omma: &Omma,
    collection: &str,
    sync_state: &mut SyncState,
    images: &MissingImages,
) -> Result<(), ClientError> {
    let kept_ids = images
        .kept
        .iter()
        .filter(|(reason, _)| **reason != NotPrunedReason::OtherFolder)
        .flat_map(|(_, ids)| ids);
    let needs_flag = |id: &&String| images.ids_to_mark_missing.contains(*id) && sync_state.indexed.contains_key(*id);
    let ids: Vec<_> = images.ids.iter().chain(kept_ids).filter(needs_flag).collect();

    for ids in ids.chunks(MAX_LOOKUP_IMAGES) {
        // If a file reappears, it must be read again to clear the flag.
        for id in ids {
            sync_state.force_reread(id);
        }
        let update = |id: &&String| AttributeUpdate {
            id: (*id).clone(),
            if_match: images.etags.get(*id).cloned().unwrap_or_default(),
            file_attributes: [(MISSING_FLAG.to_owned(), boolean(true))].into(),
            ..AttributeUpdate::default()
        };
        omma.update_attributes(collection, ids.iter().map(update).collect())
            .await?;
    }
    Ok(())
}

/// Returns the etags of all images with this ID prefix that have no file in the folder, by ID.
///
/// `--prune=all` calls this before it uploads anything, so that it spares what other clients write during the run.
pub(crate) async fn list_without_files(
    omma: &Omma,
    collection: &str,
    prefix: &str,
    content: &FolderContent,
) -> Result<HashMap<String, String>, ClientError> {
    let options = ListOptions {
        id_prefix: prefix.to_owned(),
        page_size: MAX_IDS as u32,
        ..ListOptions::default()
    };
    let mut etags = HashMap::new();
    // The callback returns `true` to continue the listing.
    let visit = |image: Image| {
        if content.is_missing(&image.id) {
            etags.insert(image.id, image.etag);
        }
        true
    };
    omma.for_each_image(collection, &options, visit).await?;
    Ok(etags)
}

/// Deletes the images that `prune` covers, and returns their number. The server remembers them, unless their files were
/// renamed.
pub(crate) async fn delete(
    omma: &Omma,
    collection: &str,
    content: &FolderContent,
    sync_state: &mut SyncState,
    images: &mut MissingImages,
    prune: PruneMode,
) -> Result<u64, SyncError> {
    if let Some(rejection) = prune_rejection(prune, images, content) {
        return Err(SyncError::Failed(rejection));
    }
    if content.is_empty() {
        return Ok(0);
    }

    // If another folder still has the file, only this folder's sync state forgets the image. The image is deleted when
    // the last of these folders is pruned.
    sync_state.forget(images.kept.get(&NotPrunedReason::OtherFolder).into_iter().flatten());
    // From now on, the server remembers these expired images only for as long as their files may return.
    for etags in images.expired.chunks(MAX_IDS) {
        omma.delete_as_missing(collection, etags.iter().cloned().collect())
            .await?;
        sync_state.mark_pruned(etags.iter().map(|(id, _)| id));
    }

    let mut etags = std::mem::take(&mut images.etags_before_pass);
    etags.retain(|id, _| content.is_missing(id));
    let mut ids = images.ids.clone();
    if prune == PruneMode::All {
        ids.extend(std::mem::take(&mut images.kept).into_values().flatten());
    }
    etags.extend(
        ids.iter()
            .filter_map(|id| images.etags.get_key_value(id))
            .map(|(id, etag)| (id.clone(), etag.clone())),
    );
    let (renamed, missing): (Vec<_>, Vec<_>) = etags
        .into_iter()
        .partition(|(id, etag)| images.renamed_etags.get(id) == Some(etag));

    let mut deleted_count = 0;
    for (etags, may_return) in [(renamed, false), (missing, true)] {
        for etags in etags.chunks(MAX_IDS) {
            let batch = etags.iter().cloned().collect();
            let count = if may_return {
                omma.delete_as_missing(collection, batch).await?
            } else {
                omma.delete_if_unchanged(collection, batch).await?
            };
            deleted_count += u64::from(count);
            // If another client changed one of the images, keep the batch in the sync state for the next run.
            if count as usize == etags.len() {
                sync_state.mark_pruned(etags.iter().map(|(id, _)| id));
            }
        }
    }
    Ok(deleted_count)
}

/// Returns an error message if pruning would delete suspiciously many images.
fn prune_rejection(prune: PruneMode, missing_images: &MissingImages, folder_content: &FolderContent) -> Option<String> {
    let missing_without_copy_count = missing_images.missing_without_copy_count;
    let remaining_file_count = folder_content.remaining_file_count;
    let question = if folder_content.has_excluded_files {
        "Does --exclude match too much, or is a disk missing?"
    } else {
        "Is a disk missing?"
    };

    // `PruneMode::All` also deletes images that are not in the sync state, so it may delete some even if
    // `missing_images` is empty.
    if folder_content.is_empty() && (prune == PruneMode::All || !missing_images.ids.is_empty()) {
        return Some(format!(
            "nothing was deleted: the folder contains no images. {question} If not, use `omma delete` to delete \
             images, or `omma collection delete` to delete the whole collection"
        ));
    }
    (prune == PruneMode::Few && missing_without_copy_count > remaining_file_count).then(|| {
        let lost_images = format_count(missing_without_copy_count as u64, "image", "images");
        let remaining = format_count(remaining_file_count as u64, "image", "images");
        format!(
            "nothing was deleted: {lost_images} of this folder would be deleted, and only {remaining} would remain. \
             {question} If not, use --prune=most"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::listing::{Listing, SourceFile};

    fn rejection_for(
        prune: PruneMode,
        missing_without_copy_count: usize,
        remaining_file_count: usize,
        files: usize,
    ) -> Option<String> {
        let listing = Listing {
            files: vec![SourceFile::default(); files],
            ..Listing::default()
        };
        let mut content = FolderContent::new(&listing, "", &SyncState::default(), true);
        content.remaining_file_count = remaining_file_count;
        prune_rejection(
            prune,
            &MissingImages {
                ids: vec!["b.jpg".into(); missing_without_copy_count],
                missing_without_copy_count,
                ..MissingImages::default()
            },
            &content,
        )
    }

    #[test]
    fn rejects_pruning_more_than_half_by_default() {
        for (missing_without_copy_count, remaining_file_count) in [(1, 1), (0, 0), (10, 1000)] {
            assert_eq!(
                rejection_for(PruneMode::Few, missing_without_copy_count, remaining_file_count, 1),
                None
            );
        }
        assert!(rejection_for(PruneMode::Few, 1, 0, 1).is_some_and(|reason| reason.contains("--prune=most")));
        assert!(rejection_for(PruneMode::Few, 4, 1, 1).is_some() && rejection_for(PruneMode::Most, 4, 1, 1).is_none());
    }

    #[test]
    fn always_rejects_pruning_an_empty_folder() {
        for prune in [PruneMode::Few, PruneMode::Most, PruneMode::All] {
            assert!(
                rejection_for(prune, 1, 0, 0).is_some_and(|reason| reason.contains("contains no images")),
                "{prune:?}"
            );
        }
        assert_eq!(
            (
                rejection_for(PruneMode::Few, 0, 0, 0),
                rejection_for(PruneMode::All, 1, 0, 1)
            ),
            (None, None)
        );
    }
}
