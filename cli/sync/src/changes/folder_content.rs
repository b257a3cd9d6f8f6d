//! What the list of a folder says about an id: its file is there, or missing, or nobody knows.

use std::collections::HashSet;

use crate::ids::{digest_prefix, file_of};
use crate::record::index_record::IndexRecord;
use crate::sources::left_out::LeftOutReason;
use crate::sources::picture_file::Listing;
use crate::sources::stamp::Stamp;

/// Files that are in a folder now.
#[derive(Debug, Default)]
pub(crate) struct FolderContent {
    /// Ids of pictures and videos.
    ids: HashSet<String>,
    /// Stamps of all files that are or may be pictures or videos, with their ids.
    stamps: Vec<(String, Stamp)>,
    /// See [`Listing::others`].
    others: HashSet<String>,
    /// See [`Listing::just_gone`].
    just_gone: HashSet<String>,
    /// See [`Listing::unsure`].
    unsure: Vec<String>,
    /// See [`Listing::empty_folders`].
    empty_folders: HashSet<String>,
    /// See [`Listing::scope`].
    scope: String,
    /// Prefix of all ids.
    prefix: String,
    /// Prefix of ids with a digest. They do not show which folder they belong to.
    digest_prefix: String,
    /// Whether a file that is renamed keeps its time. In a bucket it does not.
    keeps_times: bool,
    /// Number of files that were there in the last run, too.
    pub(crate) stayed: usize,
    /// Whether `--exclude` leaves something out.
    pub(crate) has_excluded: bool,
    /// Whether a part of the folder was not listed: it cannot be read, or the run is over a subfolder.
    pub(crate) is_partial: bool,
}

impl FolderContent {
    pub(crate) fn of(listing: &Listing, prefix: &str, record: &IndexRecord, keeps_times: bool) -> Self {
        let mut content = Self {
            scope: listing.scope.clone(),
            prefix: prefix.to_owned(),
            digest_prefix: digest_prefix(prefix),
            keeps_times,
            has_excluded: listing.left_out.count(LeftOutReason::Excluded) > 0,
            ..Self::default()
        };
        content.add(listing);
        let recorded: HashSet<&str> = record.indexed.keys().map(|id| file_of(id)).collect();
        content.stayed = recorded.into_iter().filter(|file| content.ids.contains(*file)).count();
        content
    }

    /// Adds another list of the folder. A file is only missing if it is missing in all lists.
    pub(crate) fn add(&mut self, listing: &Listing) {
        for file in listing.files.iter().chain(&listing.containers) {
            self.ids.insert(file.id.clone());
            self.stamps.push((file.id.clone(), file.stamp));
        }
        self.stamps
            .extend(listing.unopened.iter().map(|file| (file.id.clone(), file.stamp)));
        self.is_partial |= listing.has_unreadable_folder || !listing.scope.is_empty();
        self.others.extend(listing.others.iter().cloned());
        self.just_gone.extend(listing.just_gone.iter().cloned());
        self.unsure.extend(listing.unsure.iter().cloned());
        self.empty_folders.extend(listing.empty_folders.iter().cloned());
    }

    /// Whether the folder has no picture and no video.
    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Whether files have just gone. A list may miss a file that is being renamed.
    pub(crate) fn is_changing(&self) -> bool {
        !self.just_gone.is_empty()
    }

    /// Whether the picture or video of this id is there.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.ids.contains(id) || self.ids.contains(file_of(id))
    }

    /// Whether the file of this id is certainly not where it was.
    pub(crate) fn lacks(&self, id: &str) -> bool {
        // The prefix of all ids stands for the folder itself.
        let is_within = |path: &String| {
            let rest = file_of(id).strip_prefix(path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || *path == self.prefix)
        };
        let is_unsure = !id.starts_with(&self.scope)
            || self.others.contains(file_of(id))
            || id.match_indices('/').any(|(at, _)| self.others.contains(&id[..at]))
            || self.unsure.iter().any(is_within)
            || (!self.unsure.is_empty() && id.starts_with(&self.digest_prefix));
        !self.has(id) && !is_unsure
    }

    /// Whether the file of this id is gone, and not only for a moment.
    pub(crate) fn is_missing(&self, id: &str) -> bool {
        self.lacks(id) && !self.just_gone.contains(file_of(id))
    }

    /// Whether the file of this id was in a folder that has no pictures now. The folder may be the mount point of a
    /// missing disk.
    pub(crate) fn was_in_empty_folder(&self, id: &str) -> bool {
        // An id with a digest does not name its folder.
        !self.empty_folders.is_empty()
            && (id.starts_with(&self.digest_prefix)
                || id
                    .match_indices('/')
                    .any(|(at, _)| self.empty_folders.contains(&id[..=at])))
    }

    /// Returns a function that says whether the file with a stamp may now be one of those that are not stored yet.
    pub(crate) fn unstored(&self, record: &IndexRecord) -> impl Fn(Stamp) -> bool + use<> {
        let keeps_times = self.keeps_times;
        let key = move |stamp: Stamp| (stamp.bytes, if keeps_times { stamp.modified } else { 0 });
        let unstored = self
            .stamps
            .iter()
            .filter(|(id, stamp)| record.stamp(id) != Some(*stamp));
        let keys: HashSet<_> = unstored.map(|(_, stamp)| key(*stamp)).collect();
        move |stamp| keys.contains(&key(stamp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::picture_file::PictureFile;

    fn listing(ids: &[&str]) -> Listing {
        let file = |id: &&str| PictureFile {
            id: (*id).to_owned(),
            ..PictureFile::default()
        };
        Listing {
            files: ids.iter().map(file).collect(),
            ..Listing::default()
        }
    }

    fn content(listing: &Listing) -> FolderContent {
        FolderContent::of(listing, "", &IndexRecord::default(), true)
    }

    #[test]
    fn only_what_is_certainly_gone_is_missing() {
        let unsure = vec!["disk".into()];
        let others = vec!["live.mov".into()];
        let just_gone = vec!["saved.jpg".into()];
        let mut all = content(&Listing {
            unsure,
            others,
            just_gone,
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
            assert!(!all.is_missing(id), "{id}");
        }
        assert!(
            all.is_missing("disk2/c.jpg"),
            "only its name begins like that of the unsure folder"
        );
        assert!(all.is_missing("b.jpg") && all.is_missing("b.mp4#t=2.0") && all.lacks("saved.jpg"));
        all.add(&listing(&["b.jpg"]));
        assert!(!all.is_missing("a.jpg") && !all.is_missing("b.jpg"));
        assert!(content(&listing(&["a.jpg"])).is_missing("~0123456789abcdef/d.jpg"));
        // Of a folder's record, a run over a subfolder only judges what is in it.
        let part = content(&Listing {
            scope: "2024/".into(),
            ..listing(&["2024/a.jpg"])
        });
        assert_eq!(
            ["2023/a.jpg", "2024/a.jpg", "2024/b.jpg"].map(|id| part.is_missing(id)),
            [false, false, true]
        );
    }

    #[test]
    fn an_empty_folder_may_be_a_missing_disk() {
        let content = content(&Listing {
            empty_folders: vec!["usb/".into(), "a/b/".into()],
            ..listing(&["a.jpg"])
        });
        let ids = [
            "usb/c.jpg",
            "usb/2024/c.jpg",
            "a/b/c.jpg",
            "~0123456789abcdef/d.jpg",
            "usb2/c.jpg",
            "a/c.jpg",
        ];
        assert_eq!(
            ids.map(|id| content.was_in_empty_folder(id)),
            [true, true, true, true, false, false]
        );
    }
}
