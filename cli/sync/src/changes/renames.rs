//! Detects renames: a new or changed file has the content that another file had before. A renamed file keeps its
//! attributes, even if it takes the name of another renamed file, as when a sequence is renumbered.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;

use super::folder_content::FolderContent;
use crate::ids::file_id;
use crate::record::index_record::IndexRecord;
use crate::record::indexed_file::IndexedFile;
use crate::sources::listing::SourceFile;
use crate::sources::stamp::Stamp;

/// The maximum number of files that are read to confirm one rename.
const MAX_DESTINATIONS: usize = 8;

/// Tracks the IDs whose files are missing or have changed, and may thus have been renamed.
#[derive(Debug, Default)]
pub(crate) struct RenameDetector {
    /// The tracked IDs, by the digest of their previous content.
    ids: HashMap<blake3::Hash, Vec<String>>,
    /// IDs whose content is now in another file. A file with such an ID is a different image, not an edited version.
    moved: HashSet<String>,
    /// For moves that were inferred from size and modification time alone, the possible destinations.
    possible_destinations: HashMap<String, Vec<SourceFile>>,
    changes: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    /// The recorded digests of files whose content may be unchanged, by ID.
    maybe_unchanged: HashMap<String, blake3::Hash>,
    /// The new ID of each content digest that previously had another ID.
    copies: HashMap<blake3::Hash, String>,
}

impl RenameDetector {
    /// Compares `files`, which are all image files and containers in the folder, with the `record` of earlier runs.
    pub(crate) fn new(record: &IndexRecord, folder_content: &FolderContent, files: &[SourceFile]) -> Self {
        let is_new_or_changed = |file: &&SourceFile| record.stamp(&file.id) != Some(file.stamp);
        let mut by_stamp = HashMap::<_, Vec<&SourceFile>>::new();
        for file in files
            .iter()
            .filter(is_new_or_changed)
            .filter(|file| file.stamp.modified != 0)
        {
            by_stamp
                .entry((file.stamp.bytes, file.stamp.modified))
                .or_default()
                .push(file);
        }

        // Ignore backups that image editors leave next to a file, such as a.jpg_original or a.jpg~.
        let find_destinations = |id: &str| {
            let same_stamp = record
                .stamp(id)
                .and_then(|old| by_stamp.get(&(old.bytes, old.modified)));
            let others = same_stamp
                .into_iter()
                .flatten()
                .filter(|other| !other.id.starts_with(id));
            others.take(MAX_DESTINATIONS).copied().collect::<Vec<_>>()
        };
        let has_destination = |id: &str| !find_destinations(id).is_empty();

        let changed = files
            .iter()
            .filter(|file| record.digest(file).is_none() && !record.has_container(file));
        let changed: HashMap<&str, Stamp> = changed.map(|file| (file.id.as_str(), file.stamp)).collect();

        let mut detector = Self::default();
        for (id, indexed) in &record.indexed {
            let file = file_id(id);
            let current = changed.get(id.as_str());
            let is_replaced = changed.get(file).is_some_and(|current| *current != indexed.stamp);
            let has_moved = indexed.is_renamed || (is_replaced && has_destination(file));
            if has_moved {
                detector.moved.extend([id.clone(), file.to_owned()]);
                if !indexed.is_renamed && id == file {
                    detector
                        .possible_destinations
                        .insert(id.clone(), find_destinations(id).into_iter().cloned().collect());
                }
            } else if current.is_some_and(|current| current.modified == 0 || current.bytes == indexed.stamp.bytes) {
                // Only a different size proves different content. The size of a download is not known yet.
                detector
                    .changes
                    .get_mut()
                    .maybe_unchanged
                    .insert(id.clone(), indexed.digest);
            }
            let is_gone = folder_content.is_absent(id) || (!folder_content.contains(id) && has_destination(file));
            if has_moved || is_gone || current.is_some() {
                detector.ids.entry(indexed.digest).or_default().push(id.clone());
            }
        }
        detector
    }

    /// Returns whether the file that had `id` seems to have moved, judging by size and modification time.
    pub(crate) fn has_moved(&self, id: &str) -> bool {
        self.moved.contains(id)
    }

    /// Returns the possible destinations of a file that [`Self::has_moved`], or `None` if the move is certain.
    pub(crate) fn possible_destinations(&self, id: &str) -> Option<&[SourceFile]> {
        self.possible_destinations.get(id).map(Vec::as_slice)
    }

    /// Returns the old IDs of the moved files whose content is among the newly `stored` files.
    pub(crate) fn completed_moves(&self, stored: &[(String, IndexedFile)]) -> impl Iterator<Item = &String> {
        let digests: HashSet<_> = stored.iter().map(|(_, file)| file.digest).collect();
        digests
            .into_iter()
            .filter_map(|digest| self.ids.get(&digest))
            .flatten()
            .filter(|id| self.has_moved(id))
    }

    /// Returns whether the previous content of `id` was seen in a new file other than a backup such as a.jpg_original.
    /// It may have been moved or copied: in a bucket, both change the modification time.
    pub(crate) fn has_copy(&self, id: &str, old_digest: &[u8]) -> bool {
        let digest = blake3::Hash::from_slice(old_digest).ok();
        digest.is_some_and(|digest| {
            self.changes
                .lock()
                .copies
                .get(&digest)
                .is_some_and(|copy| !copy.starts_with(id))
        })
    }

    /// Records the current digest of a file. `is_new` means that the file is new or its content has changed.
    pub(crate) fn observe(&self, id: &str, digest: &blake3::Hash, is_new: bool) {
        let mut changes = self.changes.lock();
        if is_new && self.ids.contains_key(digest) {
            changes.copies.entry(*digest).or_insert_with(|| id.to_owned());
        }
        if changes
            .maybe_unchanged
            .get(id)
            .is_some_and(|old_digest| old_digest != digest)
        {
            changes.maybe_unchanged.remove(id);
        }
    }

    /// Returns the most likely previous IDs of `file`.
    pub(crate) fn find(&self, record: &IndexRecord, digest: &blake3::Hash, file: &SourceFile) -> Vec<String> {
        let is_unchanged = record.has_digest(&file.id, digest.as_bytes()) && !record.is_renamed(&file.id);
        if is_unchanged {
            return Vec::new();
        }

        let ids = self.ids.get(digest);
        let changes = self.changes.lock();
        let ids = ids
            .into_iter()
            .flatten()
            .filter(|old| !changes.maybe_unchanged.contains_key(*old));
        let copies = best_rename_sources(record, file, ids, |old| (old, record.stamp(old).unwrap_or_default()));
        copies.into_iter().cloned().collect()
    }
}

/// Selects, among copies with the same content, the ones that `file` was most likely renamed from. A renamed file keeps
/// its modification time, and often the end of its path. `describe` returns a copy's ID and stamp.
pub(crate) fn best_rename_sources<T>(
    record: &IndexRecord,
    file: &SourceFile,
    copies: impl Iterator<Item = T>,
    describe: impl Fn(&T) -> (&str, Stamp),
) -> Vec<T> {
    let rank = |copy: &T| {
        let (id, stamp) = describe(copy);
        let parts = id.rsplit(['/', '#']).zip(file.id.rsplit(['/', '#']));
        (
            stamp == file.stamp,
            !record.is_renamed(id),
            parts.take_while(|(old, new)| old == new).count(),
        )
    };

    let mut copies: Vec<T> = copies.collect();
    let best = copies.iter().map(rank).max();
    copies.retain(|copy| Some(rank(copy)) == best);
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(id: &str, modified: u64) -> SourceFile {
        SourceFile {
            id: id.into(),
            stamp: Stamp { bytes: 5, modified },
            ..SourceFile::default()
        }
    }

    /// Returns a record in which all files have the content "1".
    fn record(files: &[SourceFile]) -> IndexRecord {
        let mut record = IndexRecord::default();
        record.indexed.extend(
            files
                .iter()
                .map(|file| (file.id.clone(), IndexedFile::new(file.stamp, blake3::hash(b"1")))),
        );
        record
    }

    #[test]
    fn copies_are_distinguished_by_time_and_path() {
        let record = record(&[file("cats/a.jpg", 7), file("dog/a.jpg", 8)]);
        let digest = blake3::hash(b"1");
        let ids = RenameDetector::new(&record, &FolderContent::default(), &[]);
        let find = |id, modified| ids.find(&record, &digest, &file(id, modified));
        assert_eq!(find("archive/dog/a.jpg", 9), ["dog/a.jpg"]);
        assert_eq!(find("archive/dog/a.jpg", 7), ["cats/a.jpg"]);
        assert_eq!(find("dogs/a.jpg", 9).len(), 2);
        assert!(find("cats/a.jpg", 9).is_empty(), "it has not moved");
        assert!(ids.find(&record, &blake3::hash(b"2"), &file("b.png", 7)).is_empty());
    }

    #[test]
    fn detects_moves_by_size_and_time() {
        let has_moved = |current: &[(&str, u64)]| {
            let record = record(&[file("a.jpg", 7)]);
            let files: Vec<_> = current.iter().map(|(id, modified)| file(id, *modified)).collect();
            RenameDetector::new(&record, &FolderContent::default(), &files).has_moved("a.jpg")
        };
        assert!(has_moved(&[("a.jpg", 9), ("b.jpg", 7)]));
        assert!(!has_moved(&[("a.jpg", 9), ("b.jpg", 8)]) && !has_moved(&[("a.jpg", 9), ("a.jpg_original", 7)]));
        assert!(!has_moved(&[("a.jpg", 7), ("b.jpg", 7)]), "it is still there");
        // Files that were written together may have the same size and modification time.
        let [old, edited] = [7, 9].map(|modified| file("a.jpg", modified));
        let other = file("b.jpg", 7);
        let mut record = IndexRecord::default();
        for file in [&old, &other] {
            let indexed = IndexedFile {
                must_reread: true,
                ..IndexedFile::new(file.stamp, blake3::hash(file.id.as_bytes()))
            };
            record.indexed.insert(file.id.clone(), indexed);
        }
        assert!(!RenameDetector::new(&record, &FolderContent::default(), &[edited, other]).has_moved("a.jpg"));
    }

    #[test]
    fn possibly_unchanged_file_is_not_a_rename_source() {
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let record = record(&[file("a.jpg", 7)]);
        let ids = RenameDetector::new(&record, &FolderContent::default(), &[file("a.jpg", 8)]);
        ids.observe("a.jpg", &old, false);
        assert!(ids.find(&record, &old, &file("copy.jpg", 7)).is_empty());
        ids.observe("a.jpg", &new, true);
        assert_eq!(ids.find(&record, &old, &file("b.jpg", 7)), ["a.jpg"]);

        assert!(!ids.has_copy("a.jpg", old.as_bytes()));
        ids.observe("old/a.jpg", &old, true);
        assert!(ids.has_copy("a.jpg", old.as_bytes()) && !ids.has_copy("old/a.jpg", old.as_bytes()));
    }
}
