//! Detects renamed files, so that their images keep their attributes.
//!
//! A file counts as renamed if its previous content appears in a new or changed file. This also covers chains of
//! renames, such as `2.jpg` to `3.jpg` and `1.jpg` to `2.jpg`.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed. A *container* is a
//! video, an archive or a multi-page file.
//!
//! A modification time of 0 means that the time is unknown, as for a URL that has not been downloaded yet.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;

use super::folder_content::FolderContent;
use super::returns::ReturnDetector;
use crate::ids::source_file_id;
use crate::indexed_file::IndexedFile;
use crate::sources::file_stat::FileStat;
use crate::sources::listing::SourceFile;
use crate::state::sync_state::SyncState;

/// The maximum number of files that are read to confirm one rename.
const MAX_DESTINATIONS: usize = 8;

/// Tracks the IDs whose files are missing or have changed, and may thus have been renamed.
#[derive(Debug, Default)]
pub(crate) struct RenameDetector {
    /// The tracked IDs, by the digest of their previous content.
    ids_by_old_digest: HashMap<blake3::Hash, Vec<String>>,
    /// IDs whose content has moved to another file. If a file still exists under such an ID, it is a different image
    /// that took over the name, and not an edited version of the old image.
    moved_ids: HashSet<String>,
    /// For moves that were inferred from size and modification time alone, the possible destinations.
    possible_destinations: HashMap<String, Vec<SourceFile>>,
    returns: ReturnDetector,
    observations: Mutex<Observations>,
}

/// What has been learned from the files that were read in this pass.
#[derive(Debug, Default)]
struct Observations {
    /// Files that must be read again but may have unchanged content, by ID, with their recorded digests. Such a file
    /// cannot be the source of a rename until its digest turns out to differ.
    maybe_unchanged: HashMap<String, blake3::Hash>,
    /// The new ID of each content digest that previously had another ID.
    new_ids_by_digest: HashMap<blake3::Hash, String>,
}

impl RenameDetector {
    /// Compares `files`, which are all image files and containers in the folder, with the `sync_state` of earlier runs.
    pub(crate) fn new(sync_state: &SyncState, folder_content: &FolderContent, files: &[SourceFile]) -> Self {
        let is_new_or_changed = |file: &&SourceFile| sync_state.recorded_stat(&file.id) != Some(file.stat);
        let mut files_by_stat = HashMap::<_, Vec<&SourceFile>>::new();
        for file in files
            .iter()
            .filter(is_new_or_changed)
            .filter(|file| file.stat.mtime_nanos != 0)
        {
            files_by_stat
                .entry((file.stat.bytes, file.stat.mtime_nanos))
                .or_default()
                .push(file);
        }

        // A file may have moved to any new or changed file that has its old size and modification time.
        let find_destinations = |id: &str| {
            let same_stat = sync_state
                .recorded_stat(id)
                .and_then(|old| files_by_stat.get(&(old.bytes, old.mtime_nanos)));
            let destinations = same_stat
                .into_iter()
                .flatten()
                .filter(|other| !is_same_file_or_backup(&other.id, id));
            destinations.take(MAX_DESTINATIONS).copied().collect::<Vec<_>>()
        };
        let has_destination = |id: &str| !find_destinations(id).is_empty();

        let changed_files = files
            .iter()
            .filter(|file| sync_state.digest_if_unchanged(file).is_none() && !sync_state.is_container_unchanged(file));
        let changed_stats: HashMap<&str, FileStat> = changed_files.map(|file| (file.id.as_str(), file.stat)).collect();

        let mut detector = Self {
            returns: ReturnDetector::new(sync_state),
            ..Self::default()
        };
        for (id, indexed) in &sync_state.indexed {
            // For an image inside a container, `file_id` is the container's ID. Otherwise it equals `id`.
            let file_id = source_file_id(id);
            let new_stat = changed_stats.get(id.as_str());
            let is_replaced = changed_stats
                .get(file_id)
                .is_some_and(|new_stat| *new_stat != indexed.stat);
            let has_moved = indexed.is_renamed || (is_replaced && has_destination(file_id));
            if has_moved {
                detector.moved_ids.extend([id.clone(), file_id.to_owned()]);
                if !indexed.is_renamed && id == file_id {
                    detector
                        .possible_destinations
                        .insert(id.clone(), find_destinations(id).into_iter().cloned().collect());
                }
            } else if new_stat.is_some_and(|stat| stat.mtime_nanos == 0 || stat.bytes == indexed.stat.bytes) {
                // Without reading the file, only a different size proves that its content has changed. Here the size is
                // either the same or still unknown, because the file has not been downloaded yet.
                detector
                    .observations
                    .get_mut()
                    .maybe_unchanged
                    .insert(id.clone(), indexed.digest);
            }
            let is_gone = folder_content.is_absent(id) || (!folder_content.contains(id) && has_destination(file_id));
            if has_moved || is_gone || new_stat.is_some() {
                detector
                    .ids_by_old_digest
                    .entry(indexed.digest)
                    .or_default()
                    .push(id.clone());
            }
        }
        detector
    }

    /// Returns whether the file that had `id` seems to have moved, judging by size and modification time.
    pub(crate) fn has_moved(&self, id: &str) -> bool {
        self.moved_ids.contains(id)
    }

    /// Returns the files that `id` may have moved to, if the move was inferred from size and modification time alone.
    /// Otherwise returns `None`.
    pub(crate) fn possible_destinations(&self, id: &str) -> Option<&[SourceFile]> {
        self.possible_destinations.get(id).map(Vec::as_slice)
    }

    /// Returns the old IDs of the moved files whose content is among the `stored_files`, which were just uploaded.
    pub(crate) fn completed_moves(&self, stored_files: &[(String, IndexedFile)]) -> impl Iterator<Item = &String> {
        let digests: HashSet<_> = stored_files.iter().map(|(_, file)| file.digest).collect();
        digests
            .into_iter()
            .filter_map(|digest| self.ids_by_old_digest.get(&digest))
            .flatten()
            .filter(|id| self.has_moved(id))
    }

    /// Returns whether the previous content of `id` was seen in a new file other than a backup such as a.jpg_original.
    /// This does not say whether the file was moved or copied.
    pub(crate) fn has_copy(&self, id: &str, old_digest: &[u8]) -> bool {
        let digest = blake3::Hash::from_slice(old_digest).ok();
        digest.is_some_and(|digest| {
            self.observations
                .lock()
                .new_ids_by_digest
                .get(&digest)
                .is_some_and(|copy| !is_same_file_or_backup(copy, id))
        })
    }

    /// Records the current digest of a file. `is_new` means that the file is new or its content has changed.
    pub(crate) fn record_digest(&self, id: &str, digest: &blake3::Hash, is_new: bool) {
        let mut observations = self.observations.lock();
        if is_new && self.ids_by_old_digest.contains_key(digest) {
            observations
                .new_ids_by_digest
                .entry(*digest)
                .or_insert_with(|| id.to_owned());
        }
        if observations
            .maybe_unchanged
            .get(id)
            .is_some_and(|old_digest| old_digest != digest)
        {
            observations.maybe_unchanged.remove(id);
        }
    }

    /// Returns the most likely previous IDs of `file`.
    pub(crate) fn find_previous_ids(
        &self,
        sync_state: &SyncState,
        digest: &blake3::Hash,
        file: &SourceFile,
    ) -> Vec<String> {
        let is_unchanged = sync_state.has_digest(&file.id, digest.as_bytes()) && !sync_state.is_renamed(&file.id);
        if is_unchanged {
            return Vec::new();
        }

        let ids = self.ids_by_old_digest.get(digest);
        let observations = self.observations.lock();
        let ids = ids
            .into_iter()
            .flatten()
            .filter(|old| !observations.maybe_unchanged.contains_key(*old));
        let copies = best_rename_sources(sync_state, file, ids, |old| {
            (old, sync_state.recorded_stat(old).unwrap_or_default())
        });
        if copies.is_empty() {
            return self.returns.find_previous_ids(sync_state, digest, file);
        }
        copies.into_iter().cloned().collect()
    }
}

/// Returns whether `other` is `id` itself, or the name under which an editor keeps the previous version of that file.
fn is_same_file_or_backup(other: &str, id: &str) -> bool {
    matches!(other.strip_prefix(id), Some("" | "_original" | "~" | ".bak"))
}

/// Selects the most likely previous names of `file` among several `copies` of its content.
///
/// Prefers a copy with the same size and modification time, then one that is not known to be renamed already, and then
/// the one whose path has the longest suffix in common with `file`. Returns all copies that tie for first place.
pub(crate) fn best_rename_sources<T>(
    sync_state: &SyncState,
    file: &SourceFile,
    copies: impl Iterator<Item = T>,
    id_and_stat: impl Fn(&T) -> (&str, FileStat),
) -> Vec<T> {
    let rank = |copy: &T| {
        let (id, stat) = id_and_stat(copy);
        // In an ID, '#' separates a container's path from the name of an image inside it.
        let parts = id.rsplit(['/', '#']).zip(file.id.rsplit(['/', '#']));
        (
            stat == file.stat,
            !sync_state.last_entry(id).is_some_and(|entry| entry.is_renamed),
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

    fn file(id: &str, mtime_nanos: u64) -> SourceFile {
        SourceFile {
            id: id.into(),
            stat: FileStat { bytes: 5, mtime_nanos },
            ..SourceFile::default()
        }
    }

    /// Returns a sync state in which all files have the content "1".
    fn sync_state(files: &[SourceFile]) -> SyncState {
        let mut sync_state = SyncState::default();
        sync_state.indexed.extend(
            files
                .iter()
                .map(|file| (file.id.clone(), IndexedFile::new(file.stat, blake3::hash(b"1")))),
        );
        sync_state
    }

    #[test]
    fn copies_are_distinguished_by_time_and_path() {
        let sync_state = sync_state(&[file("cats/a.jpg", 7), file("dog/a.jpg", 8)]);
        let digest = blake3::hash(b"1");
        let detector = RenameDetector::new(&sync_state, &FolderContent::default(), &[]);
        let find = |id, mtime_nanos| detector.find_previous_ids(&sync_state, &digest, &file(id, mtime_nanos));
        assert_eq!(find("archive/dog/a.jpg", 9), ["dog/a.jpg"]);
        assert_eq!(find("archive/dog/a.jpg", 7), ["cats/a.jpg"]);
        assert_eq!(find("dogs/a.jpg", 9).len(), 2);
        assert!(find("cats/a.jpg", 9).is_empty(), "it has not moved");
        assert!(
            detector
                .find_previous_ids(&sync_state, &blake3::hash(b"2"), &file("b.png", 7))
                .is_empty()
        );
    }

    #[test]
    fn detects_moves_by_size_and_time() {
        let has_moved = |current: &[(&str, u64)]| {
            let sync_state = sync_state(&[file("a.jpg", 7)]);
            let files: Vec<_> = current.iter().map(|(id, mtime_nanos)| file(id, *mtime_nanos)).collect();
            RenameDetector::new(&sync_state, &FolderContent::default(), &files).has_moved("a.jpg")
        };
        assert!(has_moved(&[("a.jpg", 9), ("b.jpg", 7)]));
        assert!(!has_moved(&[("a.jpg", 9), ("b.jpg", 8)]) && !has_moved(&[("a.jpg", 9), ("a.jpg_original", 7)]));
        assert!(!has_moved(&[("a.jpg", 7), ("b.jpg", 7)]), "it is still there");
        // Files that were written together may have the same size and modification time.
        let [old, edited] = [7, 9].map(|mtime_nanos| file("a.jpg", mtime_nanos));
        let other = file("b.jpg", 7);
        let mut sync_state = SyncState::default();
        for file in [&old, &other] {
            let indexed = IndexedFile {
                must_reread: true,
                ..IndexedFile::new(file.stat, blake3::hash(file.id.as_bytes()))
            };
            sync_state.indexed.insert(file.id.clone(), indexed);
        }
        assert!(!RenameDetector::new(&sync_state, &FolderContent::default(), &[edited, other]).has_moved("a.jpg"));
    }

    #[test]
    fn possibly_unchanged_file_is_not_a_rename_source() {
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let sync_state = sync_state(&[file("a.jpg", 7)]);
        let detector = RenameDetector::new(&sync_state, &FolderContent::default(), &[file("a.jpg", 8)]);
        detector.record_digest("a.jpg", &old, false);
        assert!(
            detector
                .find_previous_ids(&sync_state, &old, &file("copy.jpg", 7))
                .is_empty()
        );
        detector.record_digest("a.jpg", &new, true);
        assert_eq!(
            detector.find_previous_ids(&sync_state, &old, &file("b.jpg", 7)),
            ["a.jpg"]
        );

        assert!(!detector.has_copy("a.jpg", old.as_bytes()));
        detector.record_digest("old/a.jpg", &old, true);
        assert!(detector.has_copy("a.jpg", old.as_bytes()) && !detector.has_copy("old/a.jpg", old.as_bytes()));
    }
}
