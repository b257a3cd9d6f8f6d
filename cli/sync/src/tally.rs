//! Counts what happened to the files.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use omma_client::ClientError;
use omma_client::proto::WriteEffect;
use omma_common::error::Reason;

use crate::error::is_unavailable;
use crate::record::indexed_file::IndexedFile;
use crate::sources::container::ContainerKind;
use crate::sources::failure::{Failure, Unreadable};
use crate::sources::left_out::{Examples, LeftOut};
use crate::sources::stamp::Stamp;

/// A file with several pictures, which are in the collection or on their way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerOutcome {
    /// What its parts are.
    pub kind: ContainerKind,
    /// Number of its images; of a file with pages, without the first one.
    pub parts: u64,
    /// Size and time if it was decoded; `None` if that was not necessary.
    pub(crate) decoded: Option<Stamp>,
}

/// Why an image stays although its file is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReviewReason {
    /// Its folder is there, but has no pictures.
    EmptyFolder,
    /// A file that is not stored yet may have its picture, and will need its attributes.
    Renamed,
    /// It has attributes, and its file may have been moved to a part of the folder that was not listed.
    OutOfSight,
    /// It has attributes, and the images of its picture's other files have none.
    OnlyAttributes,
    /// Another folder has the same picture under the same id.
    OtherFolder,
}

/// Images of files that are gone, and that are still in the collection.
#[derive(Debug, Default)]
pub struct MissingImages {
    /// Images that `--prune` deletes.
    pub ids: Vec<String>,
    /// The etags of this folder's images whose files are gone, by id.
    pub(crate) etags: HashMap<String, String>,
    /// Images that stay.
    pub kept: BTreeMap<ReviewReason, Vec<String>>,
    /// Number of the files of `ids` whose picture is not in the folder under another name either.
    pub(crate) lost: usize,
    /// Ids of files that are gone, and whose images have expired. Only `--prune` forgets them: they may return.
    pub(crate) expired: Vec<String>,
    /// Ids of the images that do not say yet that their files are missing.
    pub(crate) unmarked: HashSet<String>,
}

impl MissingImages {
    /// Number of images that stay.
    pub fn kept_count(&self) -> usize {
        self.kept.values().map(Vec::len).sum()
    }
}

/// What one pass over the files has done.
#[derive(Debug, Default)]
pub struct Tally {
    /// Videos, archives and files with pages, by id.
    pub containers: BTreeMap<String, ContainerOutcome>,
    /// The number of pages of each file that was read and may have several, by id.
    pub(crate) page_counts: HashMap<String, Option<u32>>,
    /// Pictures that were not listed: parts of containers, and containers that cannot be read.
    pub(crate) unlisted: u64,
    /// New images.
    pub created: u64,
    /// Images that got another picture.
    pub replaced: Examples,
    /// Those of them that have lost their value of a field, such as a supplied embedding, by its name.
    pub dropped_fields: BTreeMap<String, Examples>,
    /// Images that only got other attributes.
    pub updated: Examples,
    /// Ids of images that were sent because of their attributes alone.
    pub(crate) same_image: HashSet<String>,
    /// Images whose picture was encoded again, with another result than before or for a new model.
    pub reencoded: u64,
    /// Ids of images that were sent only to be encoded again.
    pub(crate) to_reencode: HashSet<String>,
    /// Ids of images whose picture a model needs, as they have no thumbnail.
    pub(crate) needed: HashSet<String>,
    /// Parts that were deleted because their container has changed.
    pub old_parts: Vec<String>,
    /// Images that stay although their archives no longer have them, since the run does not prune.
    pub gone_members: Examples,
    /// Ids of pictures and videos that were not stored, because their images may be another folder's.
    pub conflicts: Vec<String>,
    /// Images that were stored already.
    pub unchanged: u64,
    /// Images that have expired, and were not stored again.
    pub expired: Examples,
    /// Bytes of pictures sent.
    pub bytes_sent: u64,
    /// Ids of pictures that were scaled down.
    pub scaled: BTreeSet<String>,
    /// Files that could not be read or stored.
    pub failures: Vec<Failure>,
    /// Ids of those failures that may pass without a change of the file's stamp.
    pub(crate) unavailable: Vec<String>,
    /// Pictures in formats that Omma cannot decode.
    pub unreadable: Vec<Unreadable>,
    /// Files whose images are stored or have expired, by id.
    pub(crate) indexed: Vec<(String, IndexedFile)>,
    /// Files that were sent, and that the server has not answered yet.
    pub(crate) unanswered: HashMap<String, IndexedFile>,
    /// Pictures that were refused as too large, or because another client has changed their image; with the error.
    pub(crate) to_repeat: Vec<(String, ClientError)>,
    /// Duration of the pass.
    pub took: Duration,
    /// The error that ended the run early.
    pub fatal_error: Option<ClientError>,
    /// The user has stopped the run.
    pub interrupted: bool,
    /// Pictures in the folder.
    pub total: u64,
    /// Files and folders that were not indexed on purpose.
    pub left_out: LeftOut,
    /// Images whose files are gone.
    pub missing_images: MissingImages,
    /// Images that were deleted because their files are gone; `None` without `--prune`.
    pub deleted: Option<u64>,
    /// Values of the file with attributes that were left out.
    pub odd_values: Examples,
    /// Names in the file with attributes, if not one of them names a picture.
    pub unmatched: Examples,
}

impl Tally {
    /// Records the result of one image. Returns an error if all other images would meet it, too.
    pub(crate) fn answered(&mut self, id: String, result: Result<WriteEffect, ClientError>) -> Result<(), ClientError> {
        // An image whose answer is late may have been stored.
        if !result.as_ref().is_err_and(is_unavailable) {
            self.indexed
                .extend(self.unanswered.remove_entry(&id).filter(|_| result.is_ok()));
        }
        match result {
            Ok(WriteEffect::Unchanged) if self.needed.contains(&id) => self.reencoded += 1,
            Ok(WriteEffect::Unchanged) => self.unchanged += 1,
            Ok(WriteEffect::Updated) if self.to_reencode.contains(&id) => self.reencoded += 1,
            Ok(WriteEffect::Updated) if self.same_image.contains(&id) => self.updated.add(&id),
            Ok(WriteEffect::Updated) => self.replaced.add(&id),
            Ok(WriteEffect::Created | WriteEffect::Unspecified) => self.created += 1,
            Err(error) if holds_for_all(&error) => return Err(error),
            Err(error) if matches!(error.reason(), Some(Reason::ImageTooLarge | Reason::ImageChanged)) => {
                self.same_image.remove(&id);
                self.to_reencode.remove(&id);
                self.to_repeat.push((id, error));
            }
            Err(error) => self.failures.push(Failure {
                id,
                reason: error.to_string(),
            }),
        }
        Ok(())
    }

    /// Images that this pass has created or changed.
    pub fn stored(&self) -> u64 {
        self.created + self.replaced.count + self.updated.count + self.reencoded
    }

    /// Whether the collection has none of the pictures, and the run has not changed it either.
    pub fn is_in_vain(&self) -> bool {
        self.stored() + self.unchanged + self.expired.count + self.deleted.unwrap_or(0) == 0
            && self.old_parts.is_empty()
    }

    /// Pictures and attributes that should be in the collection but are not.
    pub fn failed(&self) -> usize {
        let files = self.failures.len() + self.unreadable.len() + self.conflicts.len();
        files + (self.odd_values.count + self.unmatched.count) as usize
    }
}

/// Whether other images would be refused, too, so that sending them is useless.
fn holds_for_all(error: &ClientError) -> bool {
    matches!(
        error.reason(),
        Some(
            Reason::DiskFull
                | Reason::MemoryFull
                | Reason::Unauthenticated
                | Reason::PermissionDenied
                | Reason::CollectionNotFound
                | Reason::CollectionDeleting
                | Reason::VectorSpaceMismatch
                | Reason::NoEncoder
        )
    )
}

#[cfg(test)]
mod tests {
    use omma_common::error::ApiError;

    use super::*;

    #[test]
    fn an_error_that_all_images_would_have_ends_the_run() {
        let mut tally = Tally::default();
        let error = |reason| Err(ClientError::from(ApiError::new(reason, "x").to_status()));
        assert!(tally.answered("a".into(), error(Reason::DiskFull)).is_err());
        assert!(tally.answered("b".into(), error(Reason::InvalidImage)).is_ok());
        assert!(tally.answered("c".into(), error(Reason::ImageTooLarge)).is_ok());
        assert!(tally.answered("d".into(), Ok(WriteEffect::Updated)).is_ok());
        tally.same_image.insert("e".into());
        assert!(tally.answered("e".into(), Ok(WriteEffect::Updated)).is_ok());
        tally.to_reencode.insert("f".into());
        assert!(tally.answered("f".into(), Ok(WriteEffect::Updated)).is_ok());
        assert!(tally.answered("g".into(), error(Reason::ImageChanged)).is_ok());
        assert_eq!((tally.failures.len(), tally.to_repeat.len(), tally.stored()), (1, 2, 3));
        assert_eq!(
            (tally.replaced.example.as_str(), tally.updated.example.as_str()),
            ("d", "e")
        );
    }
}
