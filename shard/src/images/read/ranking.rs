//! Searches of one collection: the index returns candidates, and their exact embeddings rank them.
//!
//! A search has three steps: candidates, their ranking, and the hits. The first two are repeated with more candidates if
//! these do not suffice. All three are repeated if records changed meanwhile: see [`super::optimistic`].
//!
//! Embeddings come from [`super::record_cache`], which may still have removed records. While nothing is removed, this is
//! harmless, because all candidates of the index exist. If something was removed during a search, the search checks in the
//! store that its hits exist.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use omma_common::ids::VectorId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::slot::{SLOTS, SlotSet};
use omma_common::topk::Ranked;
use omma_proto::internal::v1::GroupHit;
use omma_proto::v1::{BoundingBox, Filter};
use prost::Message;

use super::optimistic::CollectionView;
use super::record_cache::CachedRecord;
use crate::group::state_machine::StateError;
use crate::images::colours::without_colours;
use crate::images::persist::keys::{self, RecordKey};
use crate::images::persist::records::record;
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::images::vector_index::VectorIndex;
use omma_index::attributes::Selection;
use omma_index::{Candidate, SearchOptions};

/// What a query compares with one named vector.
#[derive(Debug, Clone)]
pub struct VectorTerm {
    /// The named vector.
    pub id: VectorId,
    /// Of unit length.
    pub embedding: Vec<f32>,
    /// Its part in the score of a query of several vectors, 0 to 1.
    pub weight: f32,
    /// The usual score of unrelated images. In such a query, it is that of an image that lacks the vector.
    pub missing_score: f32,
    /// The named vector with its regions, if these are compared too.
    pub regions: Option<VectorId>,
}

impl VectorTerm {
    /// The only term of a query.
    pub fn alone(id: VectorId, embedding: &[f32]) -> [Self; 1] {
        [Self { id, embedding: embedding.to_vec(), weight: 1.0, missing_score: 0.0, regions: None }]
    }
}

/// What to search for in a collection.
#[derive(Debug, Clone, Copy)]
pub struct ImageQuery<'a> {
    /// The hits are the images nearest to these embeddings.
    pub vectors: &'a [VectorTerm],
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

impl ImageState {
    /// The images that `query` finds in collection `uid`, the nearest first; none if nothing was ever put there. Their
    /// scores are computed from the stored embeddings, so they are the same on every replica. Fails if the group does not
    /// serve all slots of `query`, or if one of its vectors is dropped.
    pub fn search_in(&self, uid: u64, query: &ImageQuery) -> Result<Vec<GroupHit>, StateError> {
        let hits = self.search_with_colours(uid, query)?.into_iter();
        Ok(hits.map(|hit| GroupHit { attributes: without_colours(hit.attributes), ..hit }).collect())
    }

    /// As [`ImageState::search_in`], with the colours among the attributes.
    pub(super) fn search_with_colours(&self, uid: u64, query: &ImageQuery) -> Result<Vec<GroupHit>, StateError> {
        let mut read = self.read(uid, query.slots);
        while let Some(view) = read.attempt()? {
            let mut search = NearestSearch { view: &view, query, removals: 0, raced: false };
            let best = match query.vectors {
                [term] => search.best(term, query.k)?,
                several => search.fused(several)?,
            };
            let hits = search.hits(best)?;
            if view.is_consistent(search.raced) {
                return Ok(hits);
            }
        }
        Ok(Vec::new())
    }
}

/// A candidate with its exact score.
pub(super) struct ScoredRecord {
    pub(super) key: RecordKey,
    pub(super) score: f32,
    /// The part that has this score; `None`: the whole image.
    pub(super) place: Option<BoundingBox>,
    pub(super) record: Arc<CachedRecord>,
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

/// Most candidates that a search reads because their scores are equal, or too close for the index to tell apart. Among
/// more, the index chooses by age, and not by id.
pub(super) const MAX_TIED_CANDIDATES: usize = 10_000;

/// What the index found.
pub(super) struct Candidates {
    pub(super) found: Vec<Candidate>,
    /// How many the index was asked for.
    pub(super) asked: usize,
    /// The records that satisfied the filter, if the search has one.
    pub(super) selection: Option<Selection>,
}

/// One attempt at a search for the nearest images.
pub(super) struct NearestSearch<'a> {
    pub(super) view: &'a CollectionView<'a>,
    pub(super) query: &'a ImageQuery<'a>,
    /// The version of the replica's removals before the latest candidates were found.
    pub(super) removals: u64,
    /// Whether a record was removed since, so that the record that replaced it may be missing.
    pub(super) raced: bool,
}

impl NearestSearch<'_> {
    /// The `k` best records by one vector, the nearest first; those that score less than `least` may be missing. Asks the
    /// index for more and more candidates until they suffice.
    pub(super) fn nearest(
        &mut self,
        id: VectorId,
        embedding: &[f32],
        k: usize,
        least: f32,
    ) -> Result<Vec<ScoredRecord>, StateError> {
        let Some(vector) = self.view.vector(id)? else { return Ok(Vec::new()) };
        let mut count = k;
        loop {
            (self.removals, self.raced) = (self.view.data.removals.now(), false);
            let candidates = self.candidates(&vector, embedding, count)?;
            if let Some(best) = self.rank((id, &vector), embedding, candidates, k, least)? {
                return Ok(best);
            }
            // Codes bring a hundred candidates more than they are asked for anyway.
            let more = count.saturating_mul(4).max(if vector.index.has_codes() { 160 } else { 16 });
            count = if count < MAX_TIED_CANDIDATES { more.min(MAX_TIED_CANDIDATES) } else { more };
        }
    }

    /// Up to `k` candidates from the index.
    fn candidates(&self, vector: &VectorIndex, embedding: &[f32], k: usize) -> Result<Candidates, StateError> {
        let (collection, ImageQuery { accuracy, filter, slots, .. }) = (&self.view.collection, *self.query);
        // The coordinator merges the best hits of all groups, and this group has only a part of the images: a hash
        // spreads them evenly over slots. While its index also has images of other slots, the size of that part is
        // unknown.
        let slots = slots.filter(|_| self.view.only.is_none());
        let part = slots.map_or(1.0, |slots| slots.len() as f64 / f64::from(SLOTS));
        let options = SearchOptions { k, accuracy, corpus_share: part, allowed: None };
        let search = |selection: Option<&Selection>| vector.search(embedding, options, selection);
        if let Some(filter) = filter {
            let selection = collection.attributes.read().select(filter);
            return Ok(Candidates { found: search(Some(&selection))?, asked: k, selection: Some(selection) });
        }
        let found = search(None)?;
        let living = |stats: omma_index::IndexStats| (stats.graph + stats.unindexed).saturating_sub(stats.removed);
        if found.len() >= k || found.len() >= living(vector.index.stats()) || self.view.blocks_changes() {
            return Ok(Candidates { found, asked: k, selection: None });
        }
        // If very many embeddings are nearly equal, the graph may not be connected, and a search finds only one component.
        // So compare all images.
        let all = collection.attributes.read().select(&Filter::default());
        let mut found = search(Some(&all))?;
        // Images that were replaced meanwhile have new records, which `all` lacks.
        let seen: HashSet<RecordKey> = found.iter().map(|candidate| candidate.key).collect();
        found.extend(search(None)?.into_iter().filter(|candidate| !seen.contains(&candidate.key)));
        Ok(Candidates { found, asked: k, selection: None })
    }

    /// The hits for the best records, with their attributes if the query asks for them.
    fn hits(&mut self, best: Vec<ScoredRecord>) -> Result<Vec<GroupHit>, StateError> {
        let (data, collection) = (self.view.data, &self.view.collection);
        let (mut hits, mut bytes) = (Vec::with_capacity(best.len()), 0);
        let unchanged = data.removals.is_unchanged_since(self.removals);
        for ScoredRecord { key, score, place, record: cached } in best {
            let mut attributes = BTreeMap::new();
            if self.query.attributes || !unchanged {
                let Some(stored) = record(&data.table, collection.uid, key)? else {
                    self.raced |= was_removed(data, key);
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
            hits.push(GroupHit { id: cached.id.clone(), score, attributes, r#box: place });
        }
        Ok(hits)
    }
}

/// Whether a record that the store lacks was replaced or deleted just now. Otherwise it is not applied yet, and the search
/// may ignore it.
pub(super) fn was_removed(data: &ReplicaData, key: RecordKey) -> bool {
    keys::index_of(key) <= data.applied()
}
