//! Finds images whose files are gone from a folder, and deletes them if allowed.

use std::collections::{HashMap, HashSet};

use clap::ValueEnum;
use omma_cli_common::text::count;
use omma_client::attributes::boolean;
use omma_client::proto::{AttributeUpdate, Image};
use omma_client::{ClientError, ListOptions, Omma, ReadOptions};
use omma_common::file_attributes::MISSING;
use omma_common::limits::MAX_IDS;

use super::folder_content::FolderContent;
use crate::error::SyncError;
use crate::ids::file_of;
use crate::lookup::LOOKUP_IMAGES;
use crate::record::index_record::IndexRecord;
use crate::tally::{MissingImages, ReviewReason};

/// How much `--prune` may delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Prune {
    /// Images of this folder whose files are gone; none if more files are gone than remain, as a disk may be missing.
    Few,
    /// Images of this folder whose files are gone, however many.
    Most,
    /// All images of the collection (with --prefix: those with this prefix) that are not in this folder, even those of
    /// other folders.
    All,
}

/// Finds this folder's images whose files are gone. Notes those that were deleted or replaced by others since.
pub(crate) async fn find(
    omma: &Omma,
    collection: &str,
    content: &FolderContent,
    record: &mut IndexRecord,
) -> Result<MissingImages, ClientError> {
    let mut missing: Vec<String> = record
        .indexed
        .keys()
        .filter(|id| content.is_missing(id))
        .cloned()
        .collect();
    missing.sort_unstable();
    let unexpired: Vec<String> = missing.iter().filter(|id| !record.has_expired(id)).cloned().collect();
    let Stored {
        etags,
        with_attributes,
        unmarked,
    } = look_up(omma, collection, record, &unexpired).await?;
    let copies = record
        .indexed
        .iter()
        .filter(|(id, file)| content.has(id) && with_attributes.contains(&file.digest));
    let copies: Vec<String> = copies.map(|(id, _)| id.clone()).collect();
    let passed_on = look_up(omma, collection, record, &copies).await?.with_attributes;
    let there = record.indexed.iter().filter(|(id, _)| content.has(id));
    let there: HashSet<_> = there.map(|(_, indexed)| indexed.digest).collect();
    let is_unstored = content.unstored(record);
    let mut images = MissingImages::default();
    let mut lost = HashSet::new();
    for id in missing {
        let Some((stamp, digest)) = record.indexed.get(&id).map(|file| (file.stamp, file.digest)) else {
            continue;
        };
        let doubt = if content.was_in_empty_folder(&id) {
            Some(ReviewReason::EmptyFolder)
        } else if is_unstored(stamp) {
            Some(ReviewReason::Renamed)
        } else if !with_attributes.contains(&digest) || passed_on.contains(&digest) {
            None
        } else if there.contains(&digest) {
            Some(ReviewReason::OnlyAttributes)
        } else {
            content.is_partial.then_some(ReviewReason::OutOfSight)
        };
        let has_moved = there.contains(&digest) && !is_unstored(stamp) && doubt != Some(ReviewReason::OnlyAttributes);
        record.mark_leftovers(has_moved.then_some(&id));
        match doubt {
            _ if !etags.contains_key(&id) => {
                record.lose(&id);
                images
                    .expired
                    .extend((doubt.is_none() && record.has_expired(&id)).then_some(id));
            }
            Some(doubt) => images.kept.entry(doubt).or_default().push(id),
            None if record.other_folder_has(&id, digest.as_bytes()).await => {
                images.kept.entry(ReviewReason::OtherFolder).or_default().push(id);
            }
            None => {
                lost.extend((!there.contains(&digest)).then(|| file_of(&id).to_owned()));
                images.ids.push(id);
            }
        }
    }
    Ok(MissingImages {
        lost: lost.len(),
        etags,
        unmarked,
        ..images
    })
}

/// Images that still have the record's picture.
#[derive(Default)]
struct Stored {
    etags: HashMap<String, String>,
    /// The digests of those that have attributes.
    with_attributes: HashSet<blake3::Hash>,
    /// The ids of those that do not say that their files are missing.
    unmarked: HashSet<String>,
}

async fn look_up(omma: &Omma, collection: &str, record: &IndexRecord, ids: &[String]) -> Result<Stored, ClientError> {
    let mut found = Stored::default();
    for ids in ids.chunks(LOOKUP_IMAGES) {
        let stored = omma
            .batch_get_images(collection, ids.to_vec(), &ReadOptions::default())
            .await?;
        for image in stored
            .into_iter()
            .filter(|image| record.has_digest(&image.id, &image.content_digest))
        {
            let file = record.indexed.get(&image.id).filter(|_| !image.attributes.is_empty());
            found.with_attributes.extend(file.map(|file| file.digest));
            found
                .unmarked
                .extend((!image.file_attributes.contains_key(MISSING)).then(|| image.id.clone()));
            found.etags.insert(image.id, image.etag);
        }
    }
    Ok(found)
}

/// Tells the collection which of the images that stay have lost their files, so that no copy is called spare beside one of them.
pub(crate) async fn mark(
    omma: &Omma,
    collection: &str,
    record: &mut IndexRecord,
    images: &MissingImages,
) -> Result<(), ClientError> {
    let doubtful = images
        .kept
        .iter()
        .filter(|(doubt, _)| **doubt != ReviewReason::OtherFolder)
        .flat_map(|(_, ids)| ids);
    let is_due = |id: &&String| images.unmarked.contains(*id) && record.indexed.contains_key(*id);
    let ids = Vec::from_iter(images.ids.iter().chain(doubtful).filter(is_due));
    for ids in ids.chunks(LOOKUP_IMAGES) {
        // A file that returns must take the mark back.
        ids.iter().for_each(|id| record.read_again(id));
        let update = |id: &&String| AttributeUpdate {
            id: (*id).clone(),
            if_match: images.etags.get(*id).cloned().unwrap_or_default(),
            file_attributes: [(MISSING.to_owned(), boolean(true))].into(),
            ..AttributeUpdate::default()
        };
        omma.update_attributes(collection, ids.iter().map(update).collect())
            .await?;
    }
    Ok(())
}

/// Deletes what `prune` allows, and returns the number of images.
pub(crate) async fn delete(
    omma: &Omma,
    collection: &str,
    prefix: &str,
    content: &FolderContent,
    record: &mut IndexRecord,
    images: &mut MissingImages,
    prune: Prune,
) -> Result<u64, SyncError> {
    if let Some(rejection) = rejection(prune, images, content) {
        return Err(SyncError::Failed(rejection));
    }
    // The last folder that loses such a file deletes its image.
    let shared = images.kept.get(&ReviewReason::OtherFolder).into_iter().flatten();
    record.forget(shared.chain(&images.expired).filter(|_| !content.is_empty()));
    let etags: Vec<(String, String)> = match prune {
        Prune::Few | Prune::Most => images
            .ids
            .iter()
            .filter_map(|id| images.etags.remove_entry(id))
            .collect(),
        Prune::All => {
            images
                .kept
                .retain(|doubt, _| ![ReviewReason::OtherFolder, ReviewReason::OnlyAttributes].contains(doubt));
            let renamed = [ReviewReason::Renamed, ReviewReason::OutOfSight].map(|doubt| images.kept.get(&doubt));
            let renamed: HashSet<&String> = renamed.into_iter().flatten().flatten().collect();
            let mut all = Vec::new();
            let options = ListOptions {
                id_prefix: prefix.to_owned(),
                page_size: MAX_IDS as u32,
                ..ListOptions::default()
            };
            let take = |image: Image| {
                all.extend(
                    Some((image.id, image.etag)).filter(|(id, _)| content.is_missing(id) && !renamed.contains(id)),
                );
                true
            };
            omma.each_image(collection, &options, take).await?;
            let kept = all.extract_if(.., |(id, _)| content.was_in_empty_folder(id));
            images
                .kept
                .insert(ReviewReason::EmptyFolder, kept.map(|(id, _)| id).collect());
            all
        }
    };
    let mut deleted = 0;
    for etags in etags.chunks(MAX_IDS) {
        let count = omma
            .delete_unchanged(collection, etags.iter().cloned().collect())
            .await?;
        deleted += u64::from(count);
        // If another client has changed one of them, the next run looks at all again.
        record.forget(etags.iter().map(|(id, _)| id).filter(|_| count as usize == etags.len()));
    }
    Ok(deleted)
}

/// Explains why nothing is deleted, if it would be too much.
fn rejection(prune: Prune, missing_images: &MissingImages, folder_content: &FolderContent) -> Option<String> {
    let lost = missing_images.lost;
    let stayed = folder_content.stayed;
    let question = match folder_content.has_excluded {
        true => "Does --exclude leave out too much, or is a disk missing?",
        false => "Is a disk missing?",
    };
    // Without a record nobody knows how much `Prune::All` would delete.
    if folder_content.is_empty() && (prune == Prune::All || !missing_images.ids.is_empty()) {
        return Some(format!(
            "nothing was deleted: there is not a single picture. {question} If not, `omma delete` deletes images, and \
             `omma collection delete` all of them"
        ));
    }
    (prune == Prune::Few && lost > stayed).then(|| {
        let lost = count(lost as u64, "picture", "pictures");
        let left = count(stayed as u64, "picture", "pictures");
        format!(
            "nothing was deleted: {lost} of this folder would go, and only {left} would stay. {question} If not, use \
             --prune=most"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::picture_file::{Listing, PictureFile};

    fn refused(prune: Prune, lost: usize, stayed: usize, files: usize) -> Option<String> {
        let listing = Listing {
            files: vec![PictureFile::default(); files],
            ..Listing::default()
        };
        let mut content = FolderContent::of(&listing, "", &IndexRecord::default(), true);
        content.stayed = stayed;
        rejection(
            prune,
            &MissingImages {
                ids: vec!["b.jpg".into(); lost],
                lost,
                ..MissingImages::default()
            },
            &content,
        )
    }

    #[test]
    fn a_folder_that_lost_most_is_not_believed() {
        for (lost, stayed) in [(1, 1), (0, 0), (10, 1000)] {
            assert_eq!(refused(Prune::Few, lost, stayed, 1), None);
        }
        assert!(refused(Prune::Few, 1, 0, 1).is_some_and(|why| why.contains("--prune=most")));
        assert!(refused(Prune::Few, 4, 1, 1).is_some() && refused(Prune::Most, 4, 1, 1).is_none());
    }

    #[test]
    fn an_empty_folder_is_never_believed() {
        for prune in [Prune::Few, Prune::Most, Prune::All] {
            assert!(
                refused(prune, 1, 0, 0).is_some_and(|why| why.contains("not a single picture")),
                "{prune:?}"
            );
        }
        assert_eq!(
            (refused(Prune::Few, 0, 0, 0), refused(Prune::All, 1, 0, 1)),
            (None, None)
        );
    }
}
