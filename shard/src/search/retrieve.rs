//! Runs the retrievers of a query, and fuses their scores.
//!
//! Each signal brings candidates. If there are several, all of them score each candidate: a hit must be near by at least one.
//! Images whose texts match get a bonus, so the best of them are looked for separately, for each size of it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::plan::fusion::{self, Score};
use omma_common::plan::shown::ShownIds;
use omma_common::topk::rank;
use omma_common::vector;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{Bonus, Fusion, GroupQuery, Signal};

use super::select::Selected;
use crate::group::state_machine::StateError;
use crate::images::{DocId, Nearest, Scope, Snapshot};

/// Candidates that each of several signals brings besides twice the number of hits.
const SPARE_CANDIDATES: usize = 64;
/// More than a sum of scores is rounded by.
const ROUNDING: f32 = 1e-4;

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
        candidates
            .into_iter()
            .filter(|one| !self.shown.contains(&one.id))
            .take(most as usize)
            .collect()
    }

    /// The `limit` best images of `scope` by the fusion, the best first.
    pub(super) fn best(&self, scope: &Scope, limit: usize) -> Result<Vec<Candidate>, StateError> {
        self.best_above(scope, limit, None)
    }

    /// The same without those that score less than the `floor`.
    pub(super) fn best_above(
        &self,
        scope: &Scope,
        limit: usize,
        floor: Option<f32>,
    ) -> Result<Vec<Candidate>, StateError> {
        let mut best = match self.fusion.bonus {
            Some(bonus) => self.with_bonus(bonus, scope, limit, floor)?,
            // A boost only lowers scores.
            None => self.near(scope, limit, floor.map(|floor| floor - ROUNDING))?,
        };
        best.truncate(limit);
        best.retain(|one| floor.is_none_or(|floor| one.fused.value >= floor));
        Ok(best)
    }

    fn with_bonus(
        &self,
        bonus: Bonus,
        scope: &Scope,
        limit: usize,
        floor: Option<f32>,
    ) -> Result<Vec<Candidate>, StateError> {
        let at = bonus.retriever as usize;
        let worst = |best: &[Candidate]| {
            best.get(limit.max(1) - 1)
                .map(|worst| worst.fused.value)
                .into_iter()
                .chain(floor)
                .reduce(f32::max)
        };
        let mut tiers = self.selected.tiers(scope, at).peekable();
        let mut best = tiers.next().map_or(Ok(Vec::new()), |(matched, tier)| {
            self.of_tier(at, matched, &tier, limit)
        })?;
        // If enough images match best, few others can be among the hits, and the rest need not be read.
        let next = tiers.peek().map_or(0.0, |(matched, _)| *matched);
        let least = worst(&best).map(|worst| worst - bonus.weight * next - ROUNDING);
        let least =
            least.filter(|least| *least > self.fusion.signals.iter().map(|own| own.weight * own.baseline).sum());
        let near = self.near(scope, limit, least)?;
        let seen = near
            .iter()
            .map(|one| fusion::without_bonus(&self.fusion, &one.scores).value);
        let nearest = seen.fold(fusion::without_bonus(&self.fusion, &[]).value, f32::max);
        merge(&mut best, near);
        for (matched, tier) in tiers {
            if worst(&best).is_some_and(|worst| worst > fusion::with_bonus(&self.fusion, nearest, matched)) {
                break;
            }
            merge(&mut best, self.of_tier(at, matched, &tier, limit)?);
        }
        Ok(best)
    }

    /// At least the `limit` best of the images to which the retriever of the bonus gives the score `matched`, the best first.
    fn of_tier(&self, at: usize, matched: f32, tier: &Scope, limit: usize) -> Result<Vec<Candidate>, StateError> {
        let mut own = self.near(tier, limit, None)?;
        if own.len() < limit {
            // The others lack the embedding. A name must find them all the same.
            let others = self.first_by_id(at, matched, tier, limit, |doc| own.iter().all(|one| one.doc != doc))?;
            let fused = |one: Candidate| Candidate {
                fused: fusion::fuse(&self.fusion, &one.scores),
                ..one
            };
            merge(&mut own, others.into_iter().map(fused).collect());
        }
        Ok(own)
    }

    /// At least the `limit` best images of `scope` by the signals, in the order of the whole fusion. Those that these give less than
    /// `least` may be left out.
    fn near(&self, scope: &Scope, limit: usize, least: Option<f32>) -> Result<Vec<Candidate>, StateError> {
        let signals = &self.fusion.signals;
        let boost = self.fusion.boost.map(|boost| boost as usize);
        // With several signals, one can make up for another.
        let floor = |signal: &Signal| least.filter(|_| signals.len() == 1).map(|least| least / signal.weight);
        let depth = if signals.len() > 1 {
            2 * limit + SPARE_CANDIDATES
        } else {
            limit
        };
        // So boosted images are found even if many others are equally near, and the others still follow.
        let boosted = boost
            .and_then(|boost| self.selected.tiers(scope, boost).next())
            .map(|(_, boosted)| boosted);
        let mut found = BTreeMap::new();
        for scope in std::iter::once(scope).chain(&boosted) {
            signals
                .iter()
                .try_for_each(|signal| self.gather(signal, scope, depth, floor(signal), &mut found))?;
        }
        let inputs = signals
            .iter()
            .flat_map(|signal| &signal.inputs)
            .map(|input| input.retriever as usize);
        let bonus = self.fusion.bonus.map(|bonus| bonus.retriever as usize);
        let lacking = Vec::from_iter(inputs.filter(|_| signals.len() > 1).chain(boost).chain(bonus));
        let mut best = found
            .into_values()
            .map(|one| self.fused(one, &lacking))
            .collect::<Result<Vec<_>, _>>()?;
        sort(&mut best);
        Ok(best)
    }

    /// Adds the `depth` best images by one signal to those that were `found`, as far as they reach the `floor`.
    fn gather(
        &self,
        signal: &Signal,
        scope: &Scope,
        depth: usize,
        mut floor: Option<f32>,
        found: &mut BTreeMap<DocId, Candidate>,
    ) -> Result<(), StateError> {
        for input in &signal.inputs {
            // Most of what a later input finds cannot be among the best, and need not be read.
            let at = input.retriever as usize;
            let least = floor.map_or(f32::MIN, |floor| fusion::needed(signal, input, floor));
            let own = self.retrieve(at, scope, depth, least)?;
            floor = floor.or(own
                .get(depth.max(1) - 1)
                .map(|worst| fusion::counted(signal, input, worst.fused.value)));
            own.into_iter().for_each(|candidate| add(found, candidate));
        }
        Ok(())
    }

    /// The best images of the retrievers that ask for that, unless they are `hits`. Those get the scores.
    pub(super) fn own_hits(&self, hits: &mut [Candidate]) -> Result<Vec<Candidate>, StateError> {
        let mut found = BTreeMap::new();
        for (at, retriever) in self
            .query
            .retrievers
            .iter()
            .enumerate()
            .filter(|(_, retriever)| retriever.own_hits > 0)
        {
            let own = self.retrieve(
                at,
                &self.selected.scope,
                retriever.own_hits as usize + self.shown.count(),
                f32::MIN,
            )?;
            self.unshown(own, retriever.own_hits)
                .into_iter()
                .for_each(|candidate| add(&mut found, candidate));
        }
        for hit in hits {
            found.remove(&hit.doc).into_iter().for_each(|own| take_scores(hit, own));
        }
        let all = Vec::from_iter(0..self.query.retrievers.len());
        found.into_values().map(|one| self.fused(one, &all)).collect()
    }

    /// The `k` best images of one retriever, the best first. Its score stands for the fused one.
    fn retrieve(&self, at: usize, scope: &Scope, k: usize, least: f32) -> Result<Vec<Candidate>, StateError> {
        if let Some(Some((field, embedding))) = self.knn.get(at) {
            let query = Nearest {
                field: *field,
                embedding,
                k,
                least,
                accuracy: self.query.accuracy.unwrap_or(1.0),
            };
            let nearest = self.snapshot.nearest(query, scope)?.into_iter();
            return Ok(nearest
                .map(|one| self.candidate(at, one.doc, one.record.id.clone(), one.score))
                .collect());
        }
        let mut found = Vec::new();
        let mut tiers = self.selected.tiers(scope, at);
        while found.len() < k
            && let Some((score, tier)) = tiers.next()
        {
            found.extend(self.first_by_id(at, score, &tier, k - found.len(), |_| true)?);
        }
        Ok(found)
    }

    /// The best `k` wanted images of a tier, to which the retriever `at` gives one score: so their ids decide.
    fn first_by_id(
        &self,
        at: usize,
        value: f32,
        tier: &Scope,
        k: usize,
        is_wanted: impl Fn(DocId) -> bool,
    ) -> Result<Vec<Candidate>, StateError> {
        let is_wanted = |doc| is_wanted(doc) && !tier.skipped.contains(&doc);
        let docs = tier
            .allowed
            .iter()
            .flat_map(|all| self.snapshot.first_by_id(all, k, is_wanted));
        let of = |doc| {
            Ok(self
                .snapshot
                .id_of(doc)?
                .map(|id| self.candidate(at, doc, id, Score { value, place: None })))
        };
        docs.map(of).filter_map(Result::transpose).collect()
    }

    fn candidate(&self, at: usize, doc: DocId, id: String, score: Score) -> Candidate {
        let scores = (0..self.knn.len())
            .map(|other| (other == at).then_some(score))
            .collect();
        Candidate {
            doc,
            id,
            scores,
            fused: score,
            collapsed_by: Bytes::new(),
        }
    }

    /// Lets these `retrievers` score a candidate unless they have, and fuses its scores.
    fn fused(&self, mut candidate: Candidate, retrievers: &[usize]) -> Result<Candidate, StateError> {
        for &at in retrievers {
            let Some(own @ None) = candidate.scores.get_mut(at) else {
                continue;
            };
            *own = match &self.knn[at] {
                Some((field, embedding)) => self.snapshot.score(*field, embedding, candidate.doc)?,
                None => self
                    .selected
                    .score(at, candidate.doc)
                    .map(|value| Score { value, place: None }),
            };
        }
        Ok(Candidate {
            fused: fusion::fuse(&self.fusion, &candidate.scores),
            ..candidate
        })
    }
}

fn add(found: &mut BTreeMap<DocId, Candidate>, new: Candidate) {
    match found.get_mut(&new.doc) {
        Some(known) => take_scores(known, new),
        None => drop(found.insert(new.doc, new)),
    }
}

fn take_scores(known: &mut Candidate, new: Candidate) {
    known
        .scores
        .iter_mut()
        .zip(new.scores)
        .for_each(|(known, new)| *known = known.or(new));
}

/// Adds `more` to `best`, which then has each image once, the best first.
fn merge(best: &mut Vec<Candidate>, more: Vec<Candidate>) {
    best.extend(more);
    sort(best);
    let mut known = BTreeSet::new();
    best.retain(|one| known.insert(one.doc));
}

/// By score, then by id.
pub(super) fn sort(candidates: &mut [Candidate]) {
    candidates.sort_by(|a, b| rank(a.fused.value, &a.id, b.fused.value, &b.id));
}
