//! Searches of one collection: the index returns candidates, and their exact embeddings rank them. Searches,
//! lists and counts notice through [`OptimisticRead`] what changes meanwhile.
//!
//! Embeddings come from [`super::record_cache`], which may still have removed records. While nothing is removed, this is
//! harmless, because all candidates of the index exist. If something was removed during a search, the search checks in the
//! store that its hits exist.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::slot::{SLOTS, SlotSet, slot_of};
use omma_common::topk::{Ranked, TopK};
use omma_proto::internal::v1::GroupHit;
use omma_proto::v1::Filter;
use parking_lot::MutexGuard;
use prost::Message;

use super::record_cache::CachedRecord;
use crate::group::state_machine::StateError;
use crate::images::collection::Collection;
use crate::images::colours::without_colours;
use crate::images::persist::keys::{self, RecordKey};
use crate::images::persist::records::record;
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::images::transfer::slots::Slots;
use omma_index::attributes::Selection;
use omma_index::{AllowList, Candidate, SearchOptions, dot};

/// What to search for in a collection.
#[derive(Debug, Clone, Copy)]
pub struct ImageQuery<'a> {
    /// The hits are the images nearest to this embedding of unit length.
    pub embedding: &'a [f32],
    /// Number of hits.
    pub k: usize,
    /// Factor for the number of candidates that a search of the graph keeps. More candidates find more, and take longer.
    pub accuracy: f32,
    /// Only images that satisfy this filter.
    pub filter: Option<&'a Filter>,
    /// Only images in these slots, as a part of a search of all slots; `None`: all slots that the group serves.
    pub slots: Option<&'a SlotSet>,
    /// Whether hits contain their attributes.
    pub attributes: bool,
}

/// Most attempts at one read, if records change during it. The last attempt blocks changes.
const MAX_ATTEMPTS: usize = 4;

/// A read of a collection that takes no lock, and is repeated if records or slots change during it.
pub(in crate::images) struct OptimisticRead<'a> {
    state: &'a ImageState,
    uid: u64,
    slots: Option<&'a SlotSet>,
    attempts: usize,
    /// What the running attempt reads.
    data: Option<Arc<ReplicaData>>,
}

/// A collection as one attempt at a read sees it.
pub(in crate::images) struct CollectionView<'a> {
    pub(in crate::images) data: &'a ReplicaData,
    pub(in crate::images) collection: Arc<Collection>,
    /// The slots to return, if the index also holds others.
    pub(super) only: Option<SlotSet>,
    slots_version: u64,
    /// Held by the last attempt: changes wait for it, so it must be fast.
    apply_lock: Option<MutexGuard<'a, ()>>,
}

impl ImageState {
    /// The images that `query` finds in collection `uid`, the nearest first; none if nothing was ever put there. Their
    /// scores are computed from the f32 embeddings, so they are the same on every replica. Fails if the group does not
    /// serve all slots of `query`.
    pub fn search_in(&self, uid: u64, query: &ImageQuery) -> Result<Vec<GroupHit>, StateError> {
        let hits = self.search_with_colours(uid, query)?.into_iter();
        Ok(hits.map(|hit| GroupHit { attributes: without_colours(hit.attributes), ..hit }).collect())
    }

    /// As [`ImageState::search_in`], with the colours among the attributes.
    pub(super) fn search_with_colours(&self, uid: u64, query: &ImageQuery) -> Result<Vec<GroupHit>, StateError> {
        let mut read = self.read(uid, query.slots);
        while let Some(view) = read.attempt()? {
            let (hits, raced) = NearestSearch { view: &view, query }.find()?;
            if view.is_consistent(raced) {
                return Ok(hits);
            }
        }
        Ok(Vec::new())
    }

    /// Begins a read of the images in `slots`; `None`: in all slots that the group serves.
    pub(in crate::images) fn read<'a>(&'a self, uid: u64, slots: Option<&'a SlotSet>) -> OptimisticRead<'a> {
        OptimisticRead { state: self, uid, slots, attempts: 0, data: None }
    }
}

impl OptimisticRead<'_> {
    /// Begins the next attempt. `None` if this group never had an image of the collection.
    pub(super) fn attempt(&mut self) -> Result<Option<CollectionView<'_>>, StateError> {
        self.attempts += 1;
        let data = &**self.data.insert(self.state.data());
        let apply_lock = (self.attempts >= MAX_ATTEMPTS).then(|| data.apply_lock.lock());
        let slots_version = data.slots_version.now();
        let only = slots_to_read(&data.slots(), self.slots)?;
        let collection = data.collections.to_read(self.uid)?;
        Ok(collection.map(|collection| CollectionView { data, collection, only, slots_version, apply_lock }))
    }
}

impl CollectionView<'_> {
    /// Whether the result of this attempt is valid. `raced`: whether records that it needed have changed meanwhile.
    pub(super) fn is_consistent(&self, raced: bool) -> bool {
        self.apply_lock.is_some() || (!raced && self.data.slots_version.is_unchanged_since(self.slots_version))
    }
}

/// The slots to which a read must be limited; `None` if the group has no records of other slots.
fn slots_to_read(slots: &Slots, asked: Option<&SlotSet>) -> Result<Option<SlotSet>, StateError> {
    match asked {
        Some(asked) if !slots.are_readable(asked) => Err(StateError::SlotsMoved),
        Some(asked) => Ok(slots.holds_records_outside(asked).then(|| asked.clone())),
        None => Ok(Some(slots.readable_slots()).filter(|readable_slots| slots.holds_records_outside(readable_slots))),
    }
}

/// A candidate with its exact score.
struct ScoredRecord {
    key: RecordKey,
    score: f32,
    record: Arc<CachedRecord>,
}

impl Ranked for ScoredRecord {
    type Id = str;
    fn score(&self) -> f32 {
        self.score
    }
    fn id(&self) -> &str {
        &self.record.id
    }
}

/// Largest difference between two sums of the same products in different order.
const SUM_TOLERANCE: f32 = 1e-5;

/// Most candidates that a search reads because their scores are equal, or too close for the index to tell apart. Among
/// more, the index chooses by age, and not by id.
const MAX_TIED_CANDIDATES: usize = 10_000;

/// One search for the nearest images.
struct NearestSearch<'a> {
    view: &'a CollectionView<'a>,
    query: &'a ImageQuery<'a>,
}

impl NearestSearch<'_> {
    /// The hits, and whether a record was removed meanwhile.
    fn find(&self) -> Result<(Vec<GroupHit>, bool), StateError> {
        let mut count = self.query.k;
        loop {
            let removals = self.view.data.removals.now();
            if let Some((best, raced)) = self.rank(count)? {
                return self.hits(best, raced, removals);
            }
            let more = count.saturating_mul(4).max(16);
            count = if count < MAX_TIED_CANDIDATES { more.min(MAX_TIED_CANDIDATES) } else { more };
        }
    }

    /// Ranks `count` candidates by their stored embeddings. Also returns whether a record was removed meanwhile, so
    /// that the record that replaced it may be missing. `None` if the index has more candidates and they are needed: too
    /// many of these are in slots that are not requested, or even the last one may be as good as a hit.
    fn rank(&self, count: usize) -> Result<Option<(Vec<ScoredRecord>, bool)>, StateError> {
        let CollectionView { data, collection, only, .. } = self.view;
        let (mut raced, mut in_other_slots, mut errors_are_bounded) = (false, false, true);
        let mut top = TopK::new(self.query.k);
        let (candidates, selection) = self.candidates(count)?;
        let is_all = candidates.len() < count;
        let last = candidates.iter().map(|candidate| candidate.score + candidate.error).reduce(f32::min);
        for candidate in candidates {
            // Skips candidates that cannot be among the best. One whose score equals the worst can be, by its id.
            if errors_are_bounded && top.floor().is_some_and(|worst| candidate.score + candidate.error < worst) {
                continue;
            }
            let key = candidate.key;
            let Some(record) = data.record_reader.get(collection.uid, key)? else {
                raced |= was_removed(data, key);
                continue;
            };
            if only.as_ref().is_some_and(|only| !only.contains(slot_of(&record.id))) {
                in_other_slots = true;
                continue;
            }
            let score = dot(self.query.embedding, &record.embedding);
            // The errors of 8-bit quantization have no strict bound. If one candidate exceeds its stated error, others of
            // this query may, too, and none is skipped any more.
            errors_are_bounded &= (score - candidate.score).abs() <= candidate.error + SUM_TOLERANCE;
            top.push(ScoredRecord { key, score, record });
        }
        raced |= selection.is_some_and(|selection| collection.attributes.read().has_lost_of(&selection));
        let needs_more = match top.floor() {
            Some(worst) => count < MAX_TIED_CANDIDATES && last.is_some_and(|last| last >= worst),
            None => in_other_slots,
        };
        Ok((is_all || !needs_more).then(|| (top.into_sorted(), raced)))
    }

    /// Up to `k` candidates from the index. If the search has a filter, also returns the records that satisfy it.
    fn candidates(&self, k: usize) -> Result<(Vec<Candidate>, Option<Selection>), StateError> {
        let (collection, ImageQuery { accuracy, filter, slots, .. }) = (&self.view.collection, *self.query);
        // The coordinator merges the best hits of all groups, and this group has only a part of the images: a hash
        // spreads them evenly over slots. While its index also has images of other slots, the size of that part is
        // unknown.
        let slots = slots.filter(|_| self.view.only.is_none());
        let part = slots.map_or(1.0, |slots| slots.len() as f64 / f64::from(SLOTS));
        let search = |selection: Option<&Selection>| {
            let allowed = selection.map(|selection| selection as &dyn AllowList);
            collection.index.search_with(self.query.embedding, &SearchOptions { k, accuracy, part, allowed })
        };
        if let Some(filter) = filter {
            let selection = collection.attributes.read().select(filter);
            return Ok((search(Some(&selection))?, Some(selection)));
        }
        let image_count = collection.attributes.read().len();
        let found = search(None)?;
        if found.len() >= k.min(image_count) || self.view.apply_lock.is_some() {
            return Ok((found, None));
        }
        // If very many embeddings are nearly equal, the graph may not be connected, and a search finds only one component.
        // So compare all images.
        let all = collection.attributes.read().select(&Filter::default());
        let mut found = search(Some(&all))?;
        // Images that were replaced meanwhile have new records, which `all` lacks.
        let seen: HashSet<RecordKey> = found.iter().map(|candidate| candidate.key).collect();
        found.extend(search(None)?.into_iter().filter(|candidate| !seen.contains(&candidate.key)));
        Ok((found, None))
    }

    /// The hits of a ranking that began at version `removals`.
    fn hits(
        &self,
        best: Vec<ScoredRecord>,
        mut raced: bool,
        removals: u64,
    ) -> Result<(Vec<GroupHit>, bool), StateError> {
        let (data, collection) = (self.view.data, &self.view.collection);
        let (mut hits, mut bytes) = (Vec::with_capacity(best.len()), 0);
        let unchanged = data.removals.is_unchanged_since(removals);
        for ScoredRecord { key, score, record: cached } in best {
            let mut attributes = BTreeMap::new();
            if self.query.attributes || !unchanged {
                let Some(stored) = record(&data.table, collection.uid, key)? else {
                    raced |= was_removed(data, key);
                    continue;
                };
                if self.query.attributes {
                    // Checked before the next record is read: there may be a thousand.
                    bytes += stored.encoded_len();
                    if bytes > MAX_MESSAGE_BYTES {
                        return Err(StateError::TooLarge);
                    }
                    attributes = stored.attributes;
                }
            }
            hits.push(GroupHit { id: cached.id.clone(), score, attributes });
        }
        Ok((hits, raced))
    }
}

/// Whether a record that the store lacks was replaced or deleted just now. Otherwise it is not applied yet, and the search
/// may ignore it.
fn was_removed(data: &ReplicaData, key: RecordKey) -> bool {
    keys::index_of(key) <= data.applied()
}
