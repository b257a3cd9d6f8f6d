//! The reference model. It implements the rules in the manual, and uses none of Omma's code.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::feed::Cache;
use super::jobs::UnfinishedJobs;
use super::step::{
    Change, FRAME_SECONDS, FRAMES, Id, Job, KEYWORD, Outcome, PHOTO_FILES, User, Values, Write, namespace_of,
    parse_frame,
};

/// The expected state of the cluster and the backup repository. All collections have the same name.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) live: Option<Collection>,
    /// The deleted collections with their UIDs, newest first.
    pub(super) deleted: VecDeque<(u64, Collection)>,
    /// The backups, newest first.
    pub(super) backups: VecDeque<Backup>,
    /// The jobs that `live` already reflects, but the cluster's reads may not.
    pub(super) jobs: UnfinishedJobs,
    /// The position of the backup whose restore is unfinished. `live` is `None` meanwhile.
    pub(super) interrupted_restore: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Backup {
    pub(super) id: String,
    /// Whether the backup has stored some images, and shares others with an earlier backup.
    pub(super) is_incremental: bool,
    pub(super) collection: Collection,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Image {
    pub(super) values: Values,
    is_grouped: bool,
    /// Whether the image is marked as hidden. The mark only takes effect while the image has a kept copy.
    is_marked: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Collection {
    pub(super) images: BTreeMap<Id, Image>,
    /// The external versions of images and tombstones.
    pub(super) versions: BTreeMap<Id, u64>,
    /// The expired images that the cluster may not have deleted yet.
    pub(super) expired: BTreeSet<Id>,
    /// The subscription's events after `cursor`.
    pub(super) unread_events: Vec<Id>,
    pub(super) cursor: String,
    /// The state of a client that follows the change feed.
    pub(super) cache: Cache,
}

/// Consecutive frames of one video that have the same embedding.
#[derive(Debug)]
pub(super) struct Moment {
    pub(super) video: &'static str,
    pub(super) start_second: f64,
    pub(super) end_second: f64,
    pub(super) frame_count: u32,
    pub(super) is_near: bool,
}

impl Collection {
    /// Applies a write, and returns the response that the cluster must give.
    pub(super) fn write(&mut self, write: Write) -> Outcome {
        if !write.user.can_access(write.id) {
            return Outcome::Denied;
        }
        if write.external_version.is_some() && write.external_version <= self.versions.get(write.id).copied() {
            return Outcome::Stale;
        }

        let outcome = self.change(write.id, write.change);
        // Deleting a missing image is not an error, and leaves a tombstone.
        let has_failed = outcome == Outcome::NotFound && write.change != Change::Delete;
        if !has_failed && let Some(version) = write.external_version {
            self.versions.insert(write.id, version);
        }
        outcome
    }

    /// Returns the images that match the filter of `job`.
    pub(super) fn select(&self, job: Job) -> BTreeSet<Id> {
        let mut images = self.list(User::Operator);
        images.retain(|_, values| values.is_public == job.selects_public);
        images.into_keys().collect()
    }

    /// Applies a job's change to the images that it has selected, and returns how many it has changed or deleted.
    pub(super) fn change_all(&mut self, ids: &BTreeSet<Id>, change: Change) -> u64 {
        let mut changed_count = 0;
        for id in ids {
            changed_count += u64::from(self.change(id, change) != Outcome::Unchanged);
        }
        changed_count
    }

    fn change(&mut self, id: Id, change: Change) -> Outcome {
        let mut image = match (self.images.get(id), change) {
            (Some(old), Change::Upsert(values)) if old.values.file != values.file => Image::default(),
            (Some(old), _) => *old,
            (None, Change::Upsert(_)) => Image::default(),
            (None, _) => return Outcome::NotFound,
        };
        match change {
            Change::Upsert(values) => {
                let is_near = values.is_near.or(image.values.is_near);
                image.values = Values { is_near, ..values };
            }
            Change::SetEmbedding { is_near } => image.values.is_near = Some(is_near),
            Change::SetPublic(is_public) => image.values.is_public = is_public,
            Change::SetTitle(title) => image.values.title = title,
            Change::Expire => {
                self.images.remove(id);
                self.expired.insert(id);
                return Outcome::Updated;
            }
            Change::Delete => {
                self.images.remove(id);
                return Outcome::Deleted;
            }
        }
        self.insert(id, image)
    }

    fn insert(&mut self, id: Id, image: Image) -> Outcome {
        self.expired.remove(id);
        let outcome = match self.images.insert(id, image) {
            Some(old) if old == image => return Outcome::Unchanged,
            Some(_) => Outcome::Updated,
            None => Outcome::Created,
        };
        if image.values.is_public && image.values.is_near == Some(true) {
            self.unread_events.push(id);
        }
        outcome
    }

    /// Moves an image to a free ID. External versions stay with their IDs.
    pub(super) fn rename(&mut self, user: User, from: Id, to: Id) {
        let mut image = self.images[from];
        if user == User::Seller {
            image.is_grouped = false;
            image.is_marked = false;
        }
        self.images.remove(from);
        self.insert(to, image);
    }

    /// Applies the duplicates job. If all copies of a file are marked, the job may unmark any one of them.
    /// `shown_ids`, the hits of a search after the job, tell which one it has chosen.
    pub(super) fn group_duplicates(&mut self, shown_ids: &BTreeSet<String>) {
        let photos = self.images.iter().filter(|(_, image)| image.values.file < PHOTO_FILES);
        let groups: BTreeSet<_> = photos
            .map(|(id, image)| (namespace_of(id), image.values.file))
            .collect();
        for group in groups {
            let copies: Vec<_> = self
                .images
                .iter_mut()
                .filter(|(id, image)| (namespace_of(id), image.values.file) == group)
                .collect();
            let is_grouped = copies.len() > 1;
            let mut are_all_marked = copies.iter().all(|(_, image)| image.is_marked);
            for (id, image) in copies {
                image.is_grouped = is_grouped;
                if are_all_marked && shown_ids.contains(*id) {
                    image.is_marked = false;
                    are_all_marked = false;
                }
            }
        }
    }

    pub(super) fn mark_as_hidden(&mut self, id: Id) {
        self.images.entry(id).and_modify(|image| image.is_marked = true);
    }

    /// Whether another image that `matches` can be shown in place of the image `id`.
    pub(super) fn has_kept_copy(&self, id: Id, matches: fn(&Values) -> bool) -> bool {
        self.images.iter().any(|(other_id, other)| {
            let is_copy = *other_id != id && other.values.file == self.images[id].values.file;
            let has_same_owner = namespace_of(other_id) == namespace_of(id);
            is_copy && has_same_owner && other.is_grouped && !other.is_marked && matches(&other.values)
        })
    }

    /// Returns the images that `user` can list.
    pub(super) fn list(&self, user: User) -> BTreeMap<Id, Values> {
        let accessible = self.images.iter().filter(|(id, _)| user.can_access(id));
        accessible.map(|(id, image)| (*id, image.values)).collect()
    }

    /// Returns the images that a search finds: those that match, except for hidden ones whose kept copy matches too.
    pub(super) fn search(&self, user: User, matches: fn(&Values) -> bool) -> BTreeMap<Id, Values> {
        let is_hidden = |id: Id| user == User::Operator && self.images[id].is_marked && self.has_kept_copy(id, matches);
        let mut hits = self.list(user);
        hits.retain(|id, values| matches(values) && !is_hidden(id));
        hits
    }

    /// Returns the BM25+ score of [`KEYWORD`] in `title`, as defined in `docs/internals/algorithms.md#keyword-search`.
    pub(super) fn bm25(&self, user: User, title: &str) -> f32 {
        const K1: f32 = 1.2;
        const B: f32 = 0.75;
        const DELTA: f32 = 2.0;
        let length = |title: &str| title.split(' ').count() as f32;

        let titles: Vec<&str> = self.list(user).values().map(|values| values.title).collect();
        let image_count = titles.len() as f32;
        let average_length = titles.iter().copied().map(length).sum::<f32>() / image_count;
        let document_frequency = titles.iter().filter(|title| title.contains(KEYWORD)).count() as f32;

        let idf = ((image_count + 1.0) / (document_frequency + 0.5)).ln();
        let tf = title.matches(KEYWORD).count() as f32 / (1.0 - B + B * length(title) / average_length);
        idf * (tf * (K1 + 1.0) / (tf + K1) + DELTA) / (1.0 + DELTA)
    }

    /// Returns the moments of a search in the supplied embeddings.
    pub(super) fn moments(&self, user: User) -> Vec<Moment> {
        let images = self.list(user);
        let frames = FRAMES
            .into_iter()
            .filter_map(|id| parse_frame(id).zip(images.get(id)?.is_near));

        let mut moments: Vec<Moment> = Vec::new();
        for ((video, second), is_near) in frames {
            match moments.last_mut() {
                Some(last) if last.video == video && last.end_second == second && last.is_near == is_near => {
                    last.end_second += FRAME_SECONDS;
                    last.frame_count += 1;
                }
                _ => moments.push(Moment {
                    video,
                    start_second: second,
                    end_second: second + FRAME_SECONDS,
                    frame_count: 1,
                    is_near,
                }),
            }
        }
        moments
    }
}
