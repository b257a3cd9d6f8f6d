//! Attributes, supplied embeddings and decisions follow a picture that is renamed, and do not stay with its old name.

use std::collections::{BTreeMap, HashMap};

use omma_client::ClientError;
use omma_client::proto::Image;

use super::feed::{Feed, HashedFile};
use super::near_duplicate::is_near_duplicate;
use crate::attributes::Attributes;
use crate::changes::former_ids::most_alike;
use crate::sources::picture_file::PictureFile;

/// Two ids that a renamed file may have had. While it is not stored, `--prune` keeps their images.
#[derive(Debug, thiserror::Error)]
#[error(
    "it may be the renamed {0} or {1}, which had the same picture and different attributes: set its attributes with \
     --attributes, or delete the wrong image with `omma delete`; then start `omma index` again"
)]
pub(super) struct AmbiguousRename(String, String);

impl Feed<'_> {
    /// The attributes with which a file begins, instead of those of the image that has its id: those that its picture
    /// had under one of the ids `former`, or none if the image's picture has gone elsewhere and taken them along.
    /// A new frame begins with those of its video. `None` if the file is that image's picture, or a new version of it.
    pub(super) async fn inherited(
        &self,
        hashed: &HashedFile,
        former: &[String],
        stored: &HashMap<String, Image>,
    ) -> Result<Result<Option<Attributes>, AmbiguousRename>, ClientError> {
        let id = &hashed.file.id;
        let is_stored = stored
            .get(id)
            .is_some_and(|image| image.content_digest == hashed.digest.as_bytes());
        if self.replaces(id) || (is_stored && !self.settings.record.is_leftover(id)) {
            return Ok(Ok(None));
        }
        Ok(match self.former_attributes(hashed, former, stored) {
            Ok(None) if is_stored => Ok(None),
            Ok(None) if !stored.contains_key(id) => Ok(Some(hashed.of_container.clone())),
            Ok(None) => Ok(self.has_moved(hashed, stored).await?.then(Attributes::new)),
            found => found,
        })
    }

    /// What a file's picture passes on from the id that it had before, if it had one.
    pub(super) fn rename_token(
        &self,
        hashed: &HashedFile,
        former: &[String],
        stored: &HashMap<String, Image>,
    ) -> Vec<u8> {
        if stored
            .get(&hashed.file.id)
            .is_some_and(|image| image.content_digest == hashed.digest.as_bytes())
        {
            return Vec::new();
        }
        let all = self
            .predecessors(hashed, former, stored)
            .into_iter()
            .map(|image| image.rename_token);
        // Of copies that are equally likely, that with the most to lose.
        all.max_by_key(Vec::len).unwrap_or_default()
    }

    /// The images that most likely had a file's picture before it was renamed.
    fn predecessors(&self, hashed: &HashedFile, former: &[String], stored: &HashMap<String, Image>) -> Vec<Image> {
        let record = self.settings.record;
        let replaced = record.journal.replaced(&hashed.digest);
        let images = former.iter().filter_map(|id| record.stamp(id).zip(stored.get(id)));
        let images = images.filter(|(_, image)| image.content_digest == hashed.digest.as_bytes());
        let all = replaced.iter().map(|(stamp, image)| (*stamp, image)).chain(images);
        let latest: BTreeMap<_, _> = all.map(|(stamp, image)| (&image.id, (stamp, image))).collect();
        let copies = most_alike(record, &hashed.file, latest.into_values(), |(stamp, image)| {
            (&image.id, *stamp)
        });
        copies.into_iter().map(|(_, image)| image.clone()).collect()
    }

    /// The attributes that a picture had under another id, if it had one.
    fn former_attributes(
        &self,
        hashed: &HashedFile,
        former: &[String],
        stored: &HashMap<String, Image>,
    ) -> Result<Option<Attributes>, AmbiguousRename> {
        let copies = self.predecessors(hashed, former, stored);
        // A copy without attributes has nothing to lose.
        let mut images = copies.iter().filter(|image| !image.attributes.is_empty());
        let Some(first) = images.next() else {
            return Ok((!copies.is_empty()).then(Attributes::new));
        };
        let result = |image: &Image| self.with_given(hashed, image.attributes.clone());
        match images.find(|other| result(other) != result(first)) {
            Some(other) => Err(AmbiguousRename(first.id.clone(), other.id.clone())),
            None => Ok(Some(first.attributes.clone())),
        }
    }

    /// Whether the picture that had the id of a changed file is in another file now, so that this is not a new version
    /// of it.
    async fn has_moved(&self, hashed: &HashedFile, stored: &HashMap<String, Image>) -> Result<bool, ClientError> {
        let id = &hashed.file.id;
        let former = self.settings.former;
        let Some(before) = stored.get(id).map(|image| &image.content_digest) else {
            return Ok(false);
        };
        let suspects = former.suspects(id);
        if former.has_moved(id) && suspects.is_none() {
            return Ok(true);
        }
        if !former.has_copy(id, before) && !self.any_may_have(suspects.unwrap_or_default(), before).await {
            return Ok(false);
        }
        // The other file may be a copy that was made before this one was edited.
        match &hashed.bytes {
            Some(bytes) => Ok(!is_near_duplicate(self.omma, self.collection, id, bytes.clone()).await?),
            None => Ok(former.has_moved(id)),
        }
    }

    /// Whether one of `files` has the picture with this digest, or cannot be read. Size and time do not tell.
    async fn any_may_have(&self, files: &[PictureFile], digest: &[u8]) -> bool {
        for file in files {
            match self.settings.origin.read(file, self.limits, None).await {
                Ok(Some((picture, _))) if picture.digest.as_slice() != digest => {}
                _ => return true,
            }
        }
        false
    }
}
