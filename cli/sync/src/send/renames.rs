//! Transfers an image's data from a renamed file's old ID to its new one, or back to a file that has returned.
//!
//! Attributes are copied directly. User-supplied embeddings and decisions about duplicates are copied through an opaque
//! rename token from the server.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use std::collections::{BTreeMap, HashMap};

use omma_client::proto::Image;
use omma_common::file_attributes::Attributes;

use super::uploader::{HashedFile, Uploader};
use crate::changes::renames::best_rename_sources;
use crate::lookup::FoundImages;
use crate::sources::listing::SourceFile;

/// A file may have been renamed from either of two IDs.
#[derive(Debug, thiserror::Error)]
#[error(
    "ambiguous rename: the file matches both {0} and {1}, whose attributes differ; set its attributes with \
     --attributes, or delete the wrong image with `omma delete`; then start `omma index` again"
)]
pub(super) struct AmbiguousRename(String, String);

impl Uploader<'_> {
    /// Returns the attributes that a file inherits. They replace any attributes that are stored under the file's ID.
    ///
    /// - A file that was renamed or has returned inherits the attributes of one of its `sources`.
    /// - A new file that reuses the old name of a renamed file gets an empty set of attributes.
    /// - A new frame inherits the attributes of its video.
    ///
    /// Returns `None` if the stored attributes stay in place, because the file is unchanged or was only edited.
    pub(super) async fn inherited_attributes(
        &self,
        hashed_file: &HashedFile,
        sources: &[Image],
        stored_images: &HashMap<String, Image>,
    ) -> Result<Option<Attributes>, AmbiguousRename> {
        let id = &hashed_file.file.id;
        let is_stored = stored_images
            .get(id)
            .is_some_and(|image| image.content_digest == hashed_file.digest.as_bytes());
        if self.replaces_attributes(id) {
            return Ok(None);
        }

        Ok(match self.previous_attributes(hashed_file, sources)? {
            Some(attributes) => Some(self.apply_include_expired(attributes)),
            None if is_stored => None,
            // The ID is new. A frame or page inherits the attributes of its container, the video or document. For any
            // other image, `container_attributes` is empty.
            None if !stored_images.contains_key(id) => Some(hashed_file.container_attributes.clone()),
            // The ID has different content now. Clear its attributes if they belong to a file that has moved away.
            None => self.has_moved(hashed_file, stored_images).await.then(Attributes::new),
        })
    }

    /// Returns the rename token of the image that a file was renamed from, or an empty token.
    pub(super) fn rename_token(
        &self,
        hashed_file: &HashedFile,
        sources: &[Image],
        stored_images: &HashMap<String, Image>,
    ) -> Vec<u8> {
        if stored_images
            .get(&hashed_file.file.id)
            .is_some_and(|image| image.content_digest == hashed_file.digest.as_bytes())
        {
            return Vec::new();
        }

        let candidates = sources.iter().map(|image| image.rename_token.clone());
        // If several old images are equally likely, choose the longest token, which carries the most data.
        candidates.max_by_key(Vec::len).unwrap_or_default()
    }

    /// Returns the images from which a file inherits: the one that it had before it went missing, or those that it was
    /// most likely renamed from.
    pub(super) fn rename_sources(
        &self,
        hashed_file: &HashedFile,
        previous_ids: &[String],
        found: &FoundImages,
    ) -> Vec<Image> {
        let id = &hashed_file.file.id;
        let has_same_content = |image: &&Image| image.content_digest == hashed_file.digest.as_bytes();
        let entry = self.settings.sync_state.last_entry(id);
        let was_renamed = entry.is_some_and(|entry| entry.is_renamed);
        if found.stored.get(id).filter(has_same_content).is_some() && !was_renamed {
            return Vec::new();
        }

        let others = self.images_under_previous_ids(hashed_file, previous_ids, found);
        match found.absent.get(id).filter(has_same_content) {
            Some(own) if others.is_empty() || !(was_renamed || own.attributes.is_empty()) => vec![own.clone()],
            _ => others,
        }
    }

    fn images_under_previous_ids(
        &self,
        hashed_file: &HashedFile,
        previous_ids: &[String],
        found: &FoundImages,
    ) -> Vec<Image> {
        let sync_state = self.settings.sync_state;
        // The old image may already have been overwritten, in which case the sync state's journal has a copy of it.
        let replaced_images = sync_state.journal.replaced_images(&hashed_file.digest);
        let images = previous_ids
            .iter()
            .filter_map(|id| Some((sync_state.last_entry(id)?.stat, found.get(id)?)));
        let images = images.filter(|(_, image)| image.content_digest == hashed_file.digest.as_bytes());
        let candidates = replaced_images.iter().map(|(stat, image)| (*stat, image)).chain(images);
        // If an ID occurs twice, the image from the collection comes later and overrides the journal's copy.
        let candidates_by_id: BTreeMap<_, _> = candidates.map(|(stat, image)| (&image.id, (stat, image))).collect();
        let old_images = best_rename_sources(
            sync_state,
            &hashed_file.file,
            candidates_by_id.into_values(),
            |(stat, image)| (&image.id, *stat),
        );
        old_images.into_iter().map(|(_, image)| image.clone()).collect()
    }

    /// Returns the attributes that a file had before it was renamed, or `None` if it was not renamed.
    fn previous_attributes(
        &self,
        hashed_file: &HashedFile,
        old_images: &[Image],
    ) -> Result<Option<Attributes>, AmbiguousRename> {
        // The rename is ambiguous if the possible old images have different attributes. Ignore those that have none.
        let mut images = old_images.iter().filter(|image| !image.attributes.is_empty());
        let Some(first_image) = images.next() else {
            return Ok((!old_images.is_empty()).then(Attributes::new));
        };

        let final_attributes = |image: &Image| self.merge_attributes(hashed_file, image.attributes.clone());
        match images.find(|other| final_attributes(other) != final_attributes(first_image)) {
            Some(other) => Err(AmbiguousRename(first_image.id.clone(), other.id.clone())),
            None => Ok(Some(first_image.attributes.clone())),
        }
    }

    /// Returns whether the previous content of a changed file has moved to another file, as opposed to being edited.
    async fn has_moved(&self, hashed_file: &HashedFile, stored_images: &HashMap<String, Image>) -> bool {
        let id = &hashed_file.file.id;
        let renames = self.settings.renames;
        let Some(old_digest) = stored_images.get(id).map(|image| &image.content_digest) else {
            return false;
        };

        // Some renames are only guesses, because another file has the old size and modification time. For those,
        // `possible_destinations` lists the matching files, which are read below to confirm the guess. It is `None` if
        // the rename needs no confirmation.
        let possible_destinations = renames.possible_destinations(id);
        (renames.has_moved(id) && possible_destinations.is_none())
            || renames.has_copy(id, old_digest)
            || self
                .may_contain_digest(possible_destinations.unwrap_or_default(), old_digest)
                .await
    }

    /// Returns whether any of `files` has this digest or is unreadable.
    async fn may_contain_digest(&self, files: &[SourceFile], digest: &[u8]) -> bool {
        for file in files {
            match self.settings.reader.read(file, self.limits, None).await {
                Ok(Some((image, _))) if image.digest.as_slice() != digest => {}
                _ => return true,
            }
        }
        false
    }
}
