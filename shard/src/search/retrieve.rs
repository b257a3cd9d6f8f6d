//! Runs the retrievers of a query, and fuses their scores.
//!
//! Each signal brings candidates. If there are several, all of them score each candidate: a hit must be near by at least one.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::plan::fusion::{self, Score};
use omma_common::plan::shown::ShownIds;
use omma_common::topk::rank;
use omma_common::vector;
use omma_index::AllowList;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{Fusion, GroupQuery, Signal};

use super::select::Selected;
use crate::group::state_machine::StateError;
use crate::images::{DocId, Nearest, Scope, Snapshot};

/// Candidates that each of several signals brings besides twice the number of hits.
const SPARE_CANDIDATES: usize = 64;
/// The score of an image that satisfies a condition.
const SATISFIED: Score = Score { value: 1.0, place: None };

/// An image that a retriever has found.
pub(super) struct Candidate {
    pub(super) doc: DocId,
    pub(super) id: String,
    /// By the positions of the retrievers.
    pub(super) scores: Vec<Option<Score>>,
    pub(super) fused: Score,
    /// See `GroupHit.collapsed_by`.
    pub(super) collapsed_by: Bytes,
}

/// One query on one snapshot.
pub(super) struct Search<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) selected: &'a Selected,
    pub(super) shown: ShownIds,
    /// How many of the best images are needed: the hits, and those that were shown.
    pub(super) limit: usize,
    pub(super) query: &'a GroupQuery,
    fusion: Cow<'a, Fusion>,
    /// The field and the embedding of each retriever of nearest images.
    knn: Vec<Option<(FieldId, Vec<f32>)>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, query: &'a GroupQuery, selected: &'a Selected) -> Self {
        let knn = query.retrievers.iter().map(|retriever| match &retriever.kind {
            Some(Kind::Knn(knn)) => Some((knn.field_id, vector::from_bytes(&knn.embedding).unwrap_or_default())),
            _ => None,
        });
        let fusion = query.fusion.as_ref().map(Cow::Borrowed).unwrap_or_default();
        let shown = ShownIds::of(query.shown.as_ref());
        Self {
            snapshot,
            selected,
            limit: query.limit as usize + shown.count(),
            shown,
            query,
            fusion,
            knn: knn.collect(),
        }
    }

    /// The first `most` candidates that no earlier page had.
    pub(super) fn unshown(&self, candidates: Vec<Candidate>, most: u32) -> Vec<Candidate> {
        candidates.into_iter().filter(|one| !self.shown.contains(&one.id)).take(most as usize).collect()
    }

    /// The `limit` best images of `scope` by the fusion, the best first.
    pub(super) fn best(&self, scope: &Scope, limit: usize) -> Result<Vec<Candidate>, StateError> {
        let (signals, boost) = (&self.fusion.signals, self.fusion.boost.map(|boost| boost as usize));
        let depth = if signals.len() > 1 { 2 * limit + SPARE_CANDIDATES } else { limit };
        // So boosted images are found even if many others are equally near, and the others still follow.
        let (boosted, mut found) = (boost.and_then(|boost| self.selected.within(scope, boost)), BTreeMap::new());
        for scope in std::iter::once(scope).chain(&boosted) {
            signals.iter().try_for_each(|signal| self.gather(signal, scope, depth, &mut found))?;
        }
        let inputs = signals.iter().flat_map(|signal| &signal.inputs).map(|input| input.retriever as usize);
        let lacking = Vec::from_iter(inputs.filter(|_| signals.len() > 1).chain(boost));
        let mut best = found.into_values().map(|one| self.fused(one, &lacking)).collect::<Result<Vec<_>, _>>()?;
        sort(&mut best);
        best.truncate(limit);
        Ok(best)
    }

    /// Adds the `depth` best images by one signal to those that were `found`.
    fn gather(
        &self,
        signal: &Signal,
        scope: &Scope,
        depth: usize,
        found: &mut BTreeMap<DocId, Candidate>,
    ) -> Result<(), StateError> {
        let mut floor = None;
        for input in &signal.inputs {
            // Most of what a later input finds cannot be among the best, and need not be read.
            let (at, least) =
                (input.retriever as usize, floor.map_or(f32::MIN, |floor| fusion::needed(signal, input, floor)));
            let own = self.retrieve(at, scope, depth, least)?;
            floor = floor.or(own.get(depth.max(1) - 1).map(|worst| fusion::counted(signal, input, worst.fused.value)));
            own.into_iter().for_each(|candidate| add(found, candidate));
        }
        Ok(())
    }

    /// The best images of the retrievers that ask for that, unless they are `hits`. Those get the scores.
    pub(super) fn own_hits(&self, hits: &mut [Candidate]) -> Result<Vec<Candidate>, StateError> {
        let mut found = BTreeMap::new();
        for (at, retriever) in self.query.retrievers.iter().enumerate().filter(|(_, retriever)| retriever.own_hits > 0)
        {
            let own =
                self.retrieve(at, &self.selected.scope, retriever.own_hits as usize + self.shown.count(), f32::MIN)?;
            self.unshown(own, retriever.own_hits).into_iter().for_each(|candidate| add(&mut found, candidate));
        }
        for hit in hits {
            found.remove(&hit.doc).into_iter().for_each(|own| take_scores(hit, own));
        }
        let all = Vec::from_iter(0..self.query.retrievers.len());
        found.into_values().map(|one| self.fused(one, &all)).collect()
    }

    /// The `k` best images of one retriever, the best first. Its score stands for the fused one.
    fn retrieve(&self, at: usize, scope: &Scope, k: usize, least: f32) -> Result<Vec<Candidate>, StateError> {
        let candidate = |doc, id, score| {
            let scores = (0..self.knn.len()).map(|other| (other == at).then_some(score)).collect();
            Candidate { doc, id, scores, fused: score, collapsed_by: Bytes::new() }
        };
        if let Some(Some((field, embedding))) = self.knn.get(at) {
            let query = Nearest { field: *field, embedding, k, least, accuracy: self.query.accuracy.unwrap_or(1.0) };
            let nearest = self.snapshot.nearest(query, scope)?.into_iter();
            return Ok(nearest.map(|one| candidate(one.doc, one.record.id.clone(), one.score)).collect());
        }
        let satisfying = self.selected.within(scope, at).and_then(|scope| scope.allowed);
        let docs = satisfying.iter().flat_map(|all| all.keys()).filter(|doc| !scope.skipped.contains(doc));
        let of = |doc| Ok(self.snapshot.id_of(doc)?.map(|id| candidate(doc, id, SATISFIED)));
        docs.map(of).filter_map(Result::transpose).take(k).collect()
    }

    /// Lets these `retrievers` score a candidate unless they have, and fuses its scores.
    fn fused(&self, mut candidate: Candidate, retrievers: &[usize]) -> Result<Candidate, StateError> {
        for &at in retrievers {
            let Some(own @ None) = candidate.scores.get_mut(at) else { continue };
            *own = match &self.knn[at] {
                Some((field, embedding)) => self.snapshot.score(*field, embedding, candidate.doc)?,
                None => self.selected.conditions.get(&at).filter(|all| all.contains(candidate.doc)).map(|_| SATISFIED),
            };
        }
        Ok(Candidate { fused: fusion::fuse(&self.fusion, &candidate.scores), ..candidate })
    }
}

fn add(found: &mut BTreeMap<DocId, Candidate>, new: Candidate) {
    match found.get_mut(&new.doc) {
        Some(known) => take_scores(known, new),
        None => drop(found.insert(new.doc, new)),
    }
}

fn take_scores(known: &mut Candidate, new: Candidate) {
    known.scores.iter_mut().zip(new.scores).for_each(|(known, new)| *known = known.or(new));
}

/// By score, then by id.
pub(super) fn sort(candidates: &mut [Candidate]) {
    candidates.sort_by(|a, b| rank(a.fused.value, &a.id, b.fused.value, &b.id));
}
