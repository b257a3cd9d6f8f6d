//! Determines from a folder's listings whether the file for an image ID still exists.
//!
//! An image ID is normally an optional prefix followed by the file's path in the folder. A file is *absent* if the
//! listings prove that it is not there, and *missing* once it has been absent long enough to count as deleted. A file
//! in a place that was not listed, such as an unreadable subfolder, is neither.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed. A *container* is a
//! video, an archive or a multi-page file. The images in a container have IDs such as `a.mp4#t=2.0`, and
//! `source_file_id` returns the part that identifies the file, here `a.mp4`.

use std::collections::HashSet;

use crate::ids::{shortened_id_prefix, source_file_id};
use crate::sources::file_stat::FileStat;
use crate::sources::listing::Listing;
use crate::sources::skipped::SkipReason;
use crate::state::sync_state::SyncState;

/// The current content of a folder, combined from one or more listings.
#[derive(Debug, Default)]
pub(crate) struct FolderContent {
    /// The IDs of all image files and containers.
    ids: HashSet<String>,
    /// The IDs, sizes and modification times of all image files, containers and files of unknown kind.
    file_stats: Vec<(String, FileStat)>,
    /// The IDs of files and folders that exist but are not indexed, such as hidden files.
    ignored: HashSet<String>,
    /// The IDs of files that have only just disappeared, and do not count as deleted yet.
    recently_removed: HashSet<String>,
    /// The ID prefixes of unreadable folders and broken links. Files below them may or may not exist.
    unknown_prefixes: Vec<String>,
    /// The ID prefix of the listed subfolder, or empty if the whole folder was listed.
    subfolder_prefix: String,
    /// The prefix of all IDs.
    prefix: String,
    /// The prefix of shortened IDs. A path that is too long or invalid gets an ID like `~DIGEST/cat.jpg`, which does
    /// not reveal the file's folder.
    shortened_id_prefix: String,
    /// Whether renaming a file preserves its modification time, which is not the case in a bucket.
    preserves_mtime: bool,
    /// The number of files in the sync state that still exist.
    pub(crate) remaining_file_count: usize,
    /// Whether `--exclude` matched anything.
    pub(crate) has_excluded_files: bool,
}

impl FolderContent {
    pub(crate) fn new(listing: &Listing, prefix: &str, sync_state: &SyncState, preserves_mtime: bool) -> Self {
        let mut content = Self {
            subfolder_prefix: listing.subfolder_prefix.clone(),
            prefix: prefix.to_owned(),
            shortened_id_prefix: shortened_id_prefix(prefix),
            preserves_mtime,
            has_excluded_files: listing.skipped.count(SkipReason::Excluded) > 0,
            ..Self::default()
        };
        content.add_listing(listing);
        let indexed_file_ids: HashSet<&str> = sync_state.indexed.keys().map(|id| source_file_id(id)).collect();
        content.remaining_file_count = indexed_file_ids
            .into_iter()
            .filter(|file| content.ids.contains(*file))
            .count();
        content
    }

    /// Adds another listing. A file only counts as missing if it is absent from all listings.
    pub(crate) fn add_listing(&mut self, listing: &Listing) {
        for file in listing.files.iter().chain(&listing.containers) {
            self.ids.insert(file.id.clone());
            self.file_stats.push((file.id.clone(), file.stat));
        }
        self.file_stats.extend(
            listing
                .unclassified_files
                .iter()
                .map(|file| (file.id.clone(), file.stat)),
        );
        self.ignored.extend(listing.ignored.iter().cloned());
        self.recently_removed.extend(listing.recently_removed.iter().cloned());
        self.unknown_prefixes.extend(listing.unknown_prefixes.iter().cloned());
    }

    /// Returns whether the folder contains no images or containers.
    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns whether files have just disappeared. If so, a rename may be in progress, and the listing may contain
    /// neither the old nor the new name of the file.
    pub(crate) fn is_changing(&self) -> bool {
        !self.recently_removed.is_empty()
    }

    /// Returns whether the file for `id` was listed.
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.ids.contains(id) || self.ids.contains(source_file_id(id))
    }

    /// Returns whether the file for `id` was definitely absent when the folder was listed.
    pub(crate) fn is_absent(&self, id: &str) -> bool {
        // Tests whether the file is at or below `path`. A path that equals the ID prefix denotes the indexed folder
        // itself, which contains every file.
        let is_within = |path: &String| {
            let rest = source_file_id(id).strip_prefix(path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || *path == self.prefix)
        };
        // The listings say nothing about a file that is outside the listed subfolder, is ignored, or is below an
        // ignored or unreadable folder. A shortened ID could belong to any unreadable folder.
        let is_unknown = !id.starts_with(&self.subfolder_prefix)
            || self.ignored.contains(source_file_id(id))
            || id
                .match_indices('/')
                .any(|(index, _)| self.ignored.contains(&id[..index]))
            || self.unknown_prefixes.iter().any(is_within)
            || (!self.unknown_prefixes.is_empty() && id.starts_with(&self.shortened_id_prefix));
        !self.contains(id) && !is_unknown
    }

    /// Returns whether the file for `id` has been absent long enough to count as deleted.
    pub(crate) fn is_missing(&self, id: &str) -> bool {
        self.is_absent(id) && !self.recently_removed.contains(source_file_id(id))
    }

    /// Returns a predicate that takes the size and modification time of a missing file, and tests whether a listed file
    /// that is not stored yet has the same values. If so, the missing file may have been renamed.
    pub(crate) fn pending_rename_matcher(&self, sync_state: &SyncState) -> impl Fn(FileStat) -> bool + use<> {
        let preserves_mtime = self.preserves_mtime;
        // If a rename changes the modification time, only sizes are compared.
        let key = move |stat: FileStat| (stat.bytes, if preserves_mtime { stat.mtime_nanos } else { 0 });
        let unstored_files = self
            .file_stats
            .iter()
            .filter(|(id, stat)| sync_state.recorded_stat(id) != Some(*stat));
        let keys: HashSet<_> = unstored_files.map(|(_, stat)| key(*stat)).collect();
        move |stat| keys.contains(&key(stat))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::listing::SourceFile;

    fn listing(ids: &[&str]) -> Listing {
        let file = |id: &&str| SourceFile {
            id: (*id).to_owned(),
            ..SourceFile::default()
        };
        Listing {
            files: ids.iter().map(file).collect(),
            ..Listing::default()
        }
    }

    fn content(listing: &Listing) -> FolderContent {
        let preserves_mtime = true;
        FolderContent::new(listing, "", &SyncState::default(), preserves_mtime)
    }

    #[test]
    fn files_in_an_unknown_state_are_not_missing() {
        let unknown_prefixes = vec!["disk".into()];
        let ignored = vec!["live.mov".into()];
        let recently_removed = vec!["saved.jpg".into()];
        let mut folder = content(&Listing {
            unknown_prefixes,
            ignored,
            recently_removed,
            ..listing(&["a.jpg", "a.mp4"])
        });
        for id in [
            "a.jpg",
            "a.mp4#t=2.0",
            "disk/c.jpg",
            "~0123456789abcdef/d.jpg",
            "live.mov#t=0.0",
            "saved.jpg",
        ] {
            assert!(!folder.is_missing(id), "{id}");
        }
        assert!(
            folder.is_missing("disk2/c.jpg"),
            "disk2 is not inside the unreadable folder"
        );
        assert!(folder.is_missing("b.jpg") && folder.is_missing("b.mp4#t=2.0") && folder.is_absent("saved.jpg"));
        folder.add_listing(&listing(&["b.jpg"]));
        assert!(!folder.is_missing("a.jpg") && !folder.is_missing("b.jpg"));
        assert!(content(&listing(&["a.jpg"])).is_missing("~0123456789abcdef/d.jpg"));
        // A run over a subfolder does not consider files outside it missing.
        let subfolder = content(&Listing {
            subfolder_prefix: "2024/".into(),
            ..listing(&["2024/a.jpg"])
        });
        assert_eq!(
            ["2023/a.jpg", "2024/a.jpg", "2024/b.jpg"].map(|id| subfolder.is_missing(id)),
            [false, false, true]
        );
    }
}
