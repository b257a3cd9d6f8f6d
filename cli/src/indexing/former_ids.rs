//! Recognises renamed pictures: a new or changed file has the bytes that another file had before. They keep their
//! attributes, even if all files have moved on by a number.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;

use super::folder_content::FolderContent;
use super::ids::frame_of;
use super::index_record::IndexRecord;
use super::picture_file::{PictureFile, Stamp};

/// Ids whose files are gone or have another picture now.
#[derive(Debug, Default)]
pub(crate) struct FormerIds {
    /// With the stamps that their files had, by the digest of the picture that they had.
    ids: HashMap<blake3::Hash, Vec<(String, Stamp)>>,
    /// Ids whose picture is now in another file: what has their file name now is another picture, not a new version.
    moved: HashSet<String>,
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
    /// `files`: all pictures and films of the folder. `record`: what earlier runs have indexed.
    pub(crate) fn of(record: &IndexRecord, folder_content: &FolderContent, files: &[PictureFile]) -> Self {
        let (mut ids, mut changes) = (HashMap::<_, Vec<_>>::new(), Changes::default());
        for (id, indexed) in record.indexed.iter().filter(|(id, _)| folder_content.lacks(id)) {
            ids.entry(indexed.digest).or_default().push((id.clone(), indexed.stamp));
        }
        let changed = || files.iter().filter(|file| record.digest(file).is_none());
        let mut by_stamp = HashMap::<_, Vec<&str>>::new();
        let is_there_since = |file: &PictureFile| record.stamp(&file.id) != Some(file.stamp);
        for file in changed().filter(|file| file.stamp.modified != 0 && is_there_since(file)) {
            by_stamp.entry((file.stamp.bytes, file.stamp.modified)).or_default().push(&file.id);
        }
        let has_moved = |file: &&PictureFile| {
            let same = record.stamp(&file.id).and_then(|old| by_stamp.get(&(old.bytes, old.modified)));
            // Programs that edit a picture may leave the old version beside it, as a.jpg_original or a.jpg~.
            same.into_iter().flatten().any(|other| !other.starts_with(&file.id))
        };
        let is_changed = |file: &&PictureFile| record.indexed.contains_key(&file.id) || is_there_since(file);
        let mut moved: HashSet<_> =
            changed().filter(is_changed).filter(has_moved).map(|file| file.id.clone()).collect();
        for (id, indexed) in &record.indexed {
            if frame_of(id).is_some_and(|(film, _)| moved.contains(film)) {
                moved.insert(id.clone());
                ids.entry(indexed.digest).or_default().push((id.clone(), indexed.stamp));
            }
        }
        for (file, indexed) in changed().filter_map(|file| Some((file, record.indexed.get(&file.id)?))) {
            ids.entry(indexed.digest).or_default().push((file.id.clone(), indexed.stamp));
            // Another size shows another picture. Web servers tell it later.
            if !moved.contains(&file.id) && (file.stamp.modified == 0 || file.stamp.bytes == indexed.stamp.bytes) {
                changes.unsure.insert(file.id.clone(), indexed.digest);
            }
        }
        Self { ids, moved, changes: Mutex::new(changes) }
    }

    /// Whether the picture that had this id is now in another file. A file that was moved keeps its size and time.
    pub(super) fn has_moved(&self, id: &str) -> bool {
        self.moved.contains(id)
    }

    /// Whether the picture that had this id, with this digest, was seen in a new file. It was moved or copied: in a
    /// bucket, both change its time. Programs that edit a picture may leave the old version beside it, as
    /// a.jpg_original.
    pub(super) fn has_copy(&self, id: &str, before: &[u8]) -> bool {
        let digest = blake3::Hash::from_slice(before).ok();
        digest.is_some_and(|digest| self.changes.lock().copies.get(&digest).is_some_and(|copy| !copy.starts_with(id)))
    }

    /// Notes which picture a file has now. `is_new`: it had no picture before, or another one.
    pub(super) fn see(&self, id: &str, digest: &blake3::Hash, is_new: bool) {
        let mut changes = self.changes.lock();
        if is_new && self.ids.contains_key(digest) {
            changes.copies.entry(*digest).or_insert_with(|| id.to_owned());
        }
        if changes.unsure.get(id).is_some_and(|before| before != digest) {
            changes.unsure.remove(id);
        }
    }

    /// The ids that the picture of `file` most likely had before.
    pub(super) fn find(&self, digest: &blake3::Hash, file: &PictureFile) -> Vec<String> {
        let ids = self.ids.get(digest).filter(|ids| ids.iter().all(|(old, _)| *old != file.id));
        let changes = self.changes.lock();
        let ids = ids.into_iter().flatten().filter(|(old, _)| !changes.unsure.contains_key(old));
        most_alike(file, ids, |(old, stamp)| (old, *stamp)).into_iter().map(|(old, _)| old.clone()).collect()
    }
}

/// Of copies of one picture, those that `file` most likely was: a renamed file keeps its time, and often the end of its
/// path. `describe` returns the id and the stamp of a copy.
pub(super) fn most_alike<T>(
    file: &PictureFile,
    copies: impl Iterator<Item = T>,
    describe: impl Fn(&T) -> (&str, Stamp),
) -> Vec<T> {
    let likeness = |copy: &T| {
        let (id, stamp) = describe(copy);
        let parts = id.rsplit(['/', '#']).zip(file.id.rsplit(['/', '#']));
        (stamp == file.stamp, parts.take_while(|(old, new)| old == new).count())
    };
    let mut copies: Vec<T> = copies.collect();
    let best = copies.iter().map(likeness).max();
    copies.retain(|copy| Some(likeness(copy)) == best);
    copies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::indexing::indexed_file::IndexedFile;

    fn file(id: &str, modified: u64) -> PictureFile {
        PictureFile { id: id.into(), stamp: Stamp { bytes: 5, modified }, ..PictureFile::default() }
    }

    #[test]
    fn copies_are_told_apart_by_their_times_and_paths() {
        let digest = blake3::hash(b"1");
        let copies = [file("cats/a.jpg", 7), file("dog/a.jpg", 8)].map(|file| (file.id, file.stamp));
        let ids = FormerIds { ids: [(digest, copies.into())].into(), ..FormerIds::default() };
        assert_eq!(ids.find(&digest, &file("archive/dog/a.jpg", 9)), ["dog/a.jpg"]);
        assert_eq!(ids.find(&digest, &file("archive/dog/a.jpg", 7)), ["cats/a.jpg"]);
        assert_eq!(ids.find(&digest, &file("dogs/a.jpg", 9)), ["cats/a.jpg", "dog/a.jpg"]);
        assert!(ids.find(&blake3::hash(b"2"), &file("b.png", 7)).is_empty());
        assert!(ids.find(&digest, &file("cats/a.jpg", 9)).is_empty(), "it has not moved");
    }

    #[test]
    fn a_picture_that_has_moved_leaves_nothing_behind() {
        let has_moved = |now: &[(&str, u64)]| {
            let mut record = IndexRecord::default();
            record.indexed.insert("a.jpg".into(), IndexedFile::new(file("a.jpg", 7).stamp, blake3::hash(b"1")));
            let files: Vec<_> = now.iter().map(|(id, modified)| file(id, *modified)).collect();
            FormerIds::of(&record, &FolderContent::default(), &files).has_moved("a.jpg")
        };
        assert!(has_moved(&[("a.jpg", 9), ("b.jpg", 7)]));
        assert!(!has_moved(&[("a.jpg", 9), ("b.jpg", 8)]) && !has_moved(&[("a.jpg", 9), ("a.jpg_original", 7)]));
        assert!(!has_moved(&[("a.jpg", 7), ("b.jpg", 7)]), "it is still there");
        // Pictures that were written at once may have the same size and time.
        let [old, edited] = [7, 9].map(|modified| file("a.jpg", modified));
        let (other, mut record) = (file("b.jpg", 7), IndexRecord::default());
        for file in [&old, &other] {
            let indexed =
                IndexedFile { is_recent: true, ..IndexedFile::new(file.stamp, blake3::hash(file.id.as_bytes())) };
            record.indexed.insert(file.id.clone(), indexed);
        }
        assert!(!FormerIds::of(&record, &FolderContent::default(), &[edited, other]).has_moved("a.jpg"));
    }

    #[test]
    fn a_file_that_may_still_have_its_picture_was_not_renamed() {
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let changes = Changes { unsure: [("a.jpg".to_owned(), old)].into(), ..Changes::default() };
        let ids = [(old, vec![("a.jpg".to_owned(), Stamp::default())])].into();
        let ids = FormerIds { ids, changes: Mutex::new(changes), ..FormerIds::default() };
        ids.see("a.jpg", &old, false);
        assert!(ids.find(&old, &file("copy.jpg", 7)).is_empty());
        ids.see("a.jpg", &new, true);
        assert_eq!(ids.find(&old, &file("b.jpg", 7)), ["a.jpg"]);

        assert!(!ids.has_copy("a.jpg", old.as_bytes()));
        ids.see("old/a.jpg", &old, true);
        assert!(ids.has_copy("a.jpg", old.as_bytes()) && !ids.has_copy("old/a.jpg", old.as_bytes()));
    }
}
