//! Recognises renamed pictures: a new or changed file has the bytes that another file had before. They keep their
//! attributes, even if all files have moved on by a number.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;

use super::folder_content::FolderContent;
use crate::ids::file_of;
use crate::record::index_record::IndexRecord;
use crate::record::indexed_file::IndexedFile;
use crate::sources::picture_file::PictureFile;
use crate::sources::stamp::Stamp;

/// Most files that are read to find out whether one picture has moved.
const MAX_SUSPECTS: usize = 8;

/// Ids whose files are gone or have another picture now.
#[derive(Debug, Default)]
pub(crate) struct FormerIds {
    /// By the digest of the picture that they had.
    ids: HashMap<blake3::Hash, Vec<String>>,
    /// Ids whose picture is now in another file: what has their file name now is another picture, not a new version.
    moved: HashSet<String>,
    /// For those of `moved` that are only known by size and time: some files that have these now.
    suspects: HashMap<String, Vec<PictureFile>>,
    changes: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    /// Ids whose files may still have the same picture, with its digest.
    unsure: HashMap<String, blake3::Hash>,
    /// New places of pictures that other ids had before, by their digest.
    copies: HashMap<blake3::Hash, String>,
}

impl FormerIds {
    /// `files`: all pictures and videos of the folder. `record`: what earlier runs have indexed.
    pub(crate) fn of(record: &IndexRecord, folder_content: &FolderContent, files: &[PictureFile]) -> Self {
        let is_there_since = |file: &&PictureFile| record.stamp(&file.id) != Some(file.stamp);
        let mut by_stamp = HashMap::<_, Vec<&PictureFile>>::new();
        for file in files
            .iter()
            .filter(is_there_since)
            .filter(|file| file.stamp.modified != 0)
        {
            by_stamp
                .entry((file.stamp.bytes, file.stamp.modified))
                .or_default()
                .push(file);
        }
        // Programs that edit a picture may leave the old version beside it, as a.jpg_original or a.jpg~.
        let elsewhere = |id: &str| {
            let same = record
                .stamp(id)
                .and_then(|old| by_stamp.get(&(old.bytes, old.modified)));
            let others = same.into_iter().flatten().filter(|other| !other.id.starts_with(id));
            others.take(MAX_SUSPECTS).copied().collect::<Vec<_>>()
        };
        let is_elsewhere = |id: &str| !elsewhere(id).is_empty();
        let changed = files
            .iter()
            .filter(|file| record.digest(file).is_none() && !record.has_container(file));
        let changed: HashMap<&str, Stamp> = changed.map(|file| (file.id.as_str(), file.stamp)).collect();
        let mut former = Self::default();
        for (id, indexed) in &record.indexed {
            let file = file_of(id);
            let now = changed.get(id.as_str());
            let is_replaced = changed.get(file).is_some_and(|now| *now != indexed.stamp);
            let has_moved = indexed.is_leftover || (is_replaced && is_elsewhere(file));
            if has_moved {
                former.moved.extend([id.clone(), file.to_owned()]);
                if !indexed.is_leftover && id == file {
                    former
                        .suspects
                        .insert(id.clone(), elsewhere(id).into_iter().cloned().collect());
                }
            } else if now.is_some_and(|now| now.modified == 0 || now.bytes == indexed.stamp.bytes) {
                // Only another size would show another picture. Web servers tell it later.
                former.changes.get_mut().unsure.insert(id.clone(), indexed.digest);
            }
            let is_gone = folder_content.lacks(id) || (!folder_content.has(id) && is_elsewhere(file));
            if has_moved || is_gone || now.is_some() {
                former.ids.entry(indexed.digest).or_default().push(id.clone());
            }
        }
        former
    }

    /// Whether the picture that had this id is now in another file. A file that was moved keeps its size and time.
    pub(crate) fn has_moved(&self, id: &str) -> bool {
        self.moved.contains(id)
    }

    /// The files to which a picture that [`FormerIds::has_moved`] may have gone; `None` if it certainly has moved.
    pub(crate) fn suspects(&self, id: &str) -> Option<&[PictureFile]> {
        self.suspects.get(id).map(Vec::as_slice)
    }

    /// The ids whose pictures have moved, and are among those that a run has `stored`.
    pub(crate) fn passed_on(&self, stored: &[(String, IndexedFile)]) -> impl Iterator<Item = &String> {
        let digests: HashSet<_> = stored.iter().map(|(_, file)| file.digest).collect();
        digests
            .into_iter()
            .filter_map(|digest| self.ids.get(&digest))
            .flatten()
            .filter(|id| self.has_moved(id))
    }

    /// Whether the picture that had this id, with this digest, was seen in a new file. It was moved or copied: in a
    /// bucket, both change its time. Programs that edit a picture may leave the old version beside it, as
    /// a.jpg_original.
    pub(crate) fn has_copy(&self, id: &str, before: &[u8]) -> bool {
        let digest = blake3::Hash::from_slice(before).ok();
        digest.is_some_and(|digest| {
            self.changes
                .lock()
                .copies
                .get(&digest)
                .is_some_and(|copy| !copy.starts_with(id))
        })
    }

    /// Notes which picture a file has now. `is_new`: it had no picture before, or another one.
    pub(crate) fn see(&self, id: &str, digest: &blake3::Hash, is_new: bool) {
        let mut changes = self.changes.lock();
        if is_new && self.ids.contains_key(digest) {
            changes.copies.entry(*digest).or_insert_with(|| id.to_owned());
        }
        if changes.unsure.get(id).is_some_and(|before| before != digest) {
            changes.unsure.remove(id);
        }
    }

    /// The ids that the picture of `file` most likely had before.
    pub(crate) fn find(&self, record: &IndexRecord, digest: &blake3::Hash, file: &PictureFile) -> Vec<String> {
        let has_stayed = record.has_digest(&file.id, digest.as_bytes()) && !record.is_leftover(&file.id);
        let (ids, changes) = (self.ids.get(digest).filter(|_| !has_stayed), self.changes.lock());
        let ids = ids
            .into_iter()
            .flatten()
            .filter(|old| !changes.unsure.contains_key(*old));
        let copies = most_alike(record, file, ids, |old| (old, record.stamp(old).unwrap_or_default()));
        copies.into_iter().cloned().collect()
    }
}

/// Of copies of one picture, those that `file` most likely was: a renamed file keeps its time, and often the end of its
/// path. `describe` returns the id and the stamp of a copy.
pub(crate) fn most_alike<T>(
    record: &IndexRecord,
    file: &PictureFile,
    copies: impl Iterator<Item = T>,
    describe: impl Fn(&T) -> (&str, Stamp),
) -> Vec<T> {
    let likeness = |copy: &T| {
        let (id, stamp) = describe(copy);
        let parts = id.rsplit(['/', '#']).zip(file.id.rsplit(['/', '#']));
        (
            stamp == file.stamp,
            !record.is_leftover(id),
            parts.take_while(|(old, new)| old == new).count(),
        )
    };
    let mut copies: Vec<T> = copies.collect();
    let best = copies.iter().map(likeness).max();
    copies.retain(|copy| Some(likeness(copy)) == best);
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(id: &str, modified: u64) -> PictureFile {
        PictureFile {
            id: id.into(),
            stamp: Stamp { bytes: 5, modified },
            ..PictureFile::default()
        }
    }

    /// A record whose files all have the picture "1".
    fn record(files: &[PictureFile]) -> IndexRecord {
        let mut record = IndexRecord::default();
        record.indexed.extend(
            files
                .iter()
                .map(|file| (file.id.clone(), IndexedFile::new(file.stamp, blake3::hash(b"1")))),
        );
        record
    }

    #[test]
    fn copies_are_told_apart_by_their_times_and_paths() {
        let record = record(&[file("cats/a.jpg", 7), file("dog/a.jpg", 8)]);
        let digest = blake3::hash(b"1");
        let ids = FormerIds::of(&record, &FolderContent::default(), &[]);
        let find = |id, modified| ids.find(&record, &digest, &file(id, modified));
        assert_eq!(find("archive/dog/a.jpg", 9), ["dog/a.jpg"]);
        assert_eq!(find("archive/dog/a.jpg", 7), ["cats/a.jpg"]);
        assert_eq!(find("dogs/a.jpg", 9).len(), 2);
        assert!(find("cats/a.jpg", 9).is_empty(), "it has not moved");
        assert!(ids.find(&record, &blake3::hash(b"2"), &file("b.png", 7)).is_empty());
    }

    #[test]
    fn a_picture_that_has_moved_leaves_nothing_behind() {
        let has_moved = |now: &[(&str, u64)]| {
            let record = record(&[file("a.jpg", 7)]);
            let files: Vec<_> = now.iter().map(|(id, modified)| file(id, *modified)).collect();
            FormerIds::of(&record, &FolderContent::default(), &files).has_moved("a.jpg")
        };
        assert!(has_moved(&[("a.jpg", 9), ("b.jpg", 7)]));
        assert!(!has_moved(&[("a.jpg", 9), ("b.jpg", 8)]) && !has_moved(&[("a.jpg", 9), ("a.jpg_original", 7)]));
        assert!(!has_moved(&[("a.jpg", 7), ("b.jpg", 7)]), "it is still there");
        // Pictures that were written at once may have the same size and time.
        let [old, edited] = [7, 9].map(|modified| file("a.jpg", modified));
        let other = file("b.jpg", 7);
        let mut record = IndexRecord::default();
        for file in [&old, &other] {
            let indexed = IndexedFile {
                is_recent: true,
                ..IndexedFile::new(file.stamp, blake3::hash(file.id.as_bytes()))
            };
            record.indexed.insert(file.id.clone(), indexed);
        }
        assert!(!FormerIds::of(&record, &FolderContent::default(), &[edited, other]).has_moved("a.jpg"));
    }

    #[test]
    fn a_file_that_may_still_have_its_picture_was_not_renamed() {
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let record = record(&[file("a.jpg", 7)]);
        let ids = FormerIds::of(&record, &FolderContent::default(), &[file("a.jpg", 8)]);
        ids.see("a.jpg", &old, false);
        assert!(ids.find(&record, &old, &file("copy.jpg", 7)).is_empty());
        ids.see("a.jpg", &new, true);
        assert_eq!(ids.find(&record, &old, &file("b.jpg", 7)), ["a.jpg"]);

        assert!(!ids.has_copy("a.jpg", old.as_bytes()));
        ids.see("old/a.jpg", &old, true);
        assert!(ids.has_copy("a.jpg", old.as_bytes()) && !ids.has_copy("old/a.jpg", old.as_bytes()));
    }
}
