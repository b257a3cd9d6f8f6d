//! The nearest images by one field: its index returns candidates, and their stored embeddings rank them. So the scores are the
//! same on every replica.

use std::sync::Arc;

use omma_common::ids::FieldId;
use omma_common::plan::fusion::Score;
use omma_common::topk::TopK;
use omma_index::SearchOptions;

use super::batch::read_all;
use super::neighbours::{Nearest, Neighbour, Scope, best_part};
use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::DocId;
use crate::images::indexes::cache::CachedRecord;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::keys::Version;

impl Snapshot {
    /// The nearest images, the best first. Fails if the field is dropped.
    pub(crate) fn nearest(&self, query: Nearest, scope: &Scope) -> Result<Vec<Neighbour>, StateError> {
        let Nearest {
            field,
            embedding,
            k,
            least,
            accuracy,
        } = query;
        self.check_field(field)?;
        let Some(vector) = self.moment.vectors.get(&field) else {
            return Ok(Vec::new());
        };
        let (reader, shared) = (self.reader(field), Arc::<[f32]>::from(embedding));
        // Without codes, nearly all candidates are hits, whose records are needed anyway.
        let needs_record = self.only.is_some() || !vector.index.has_codes();
        let is_wanted = |version: &Version| {
            vector.is_visible(*version, self.moment.applied)
                && (scope.skipped.is_empty() || !scope.skipped.contains(&vector.doc_of(*version)))
        };
        let record = |versions: &[Version]| {
            let (reader, vector) = (reader.clone(), vector.clone());
            read_all(versions, move |version| reader.record(vector.doc_of(version), version))
        };
        let exact = |versions: &[Version]| {
            let wanted = Vec::from_iter(versions.iter().copied().filter(is_wanted));
            let scores: Result<Vec<Option<Score>>, StateError> = if needs_record {
                let score = |found: Option<Arc<CachedRecord>>| {
                    best_part(embedding, &found.filter(|own| self.wants(&own.id))?.embeddings)
                };
                record(&wanted).into_iter().map(|found| found.map(score)).collect()
            } else {
                let (reader, vector, query) = (reader.clone(), vector.clone(), shared.clone());
                read_all(&wanted, move |version| {
                    reader.score(vector.doc_of(version), version, &query)
                })
                .into_iter()
                .collect()
            };
            let mut scores = wanted.iter().zip(scores?).peekable();
            Ok(versions
                .iter()
                .map(|own| Some(scores.next_if(|(version, _)| *version == own)?.1?.value))
                .collect())
        };
        let usual = SearchOptions::new(k);
        let max_ties = scope
            .max_ties
            .map_or(usual.max_ties, |most| usual.max_ties.min(most as usize));
        let left_out = scope.left_out.and_then(|doc| self.version_of(vector, doc));
        let options = SearchOptions {
            accuracy,
            share: self.share,
            least,
            max_ties,
            left_out,
            ..usual
        };
        let hits = vector.search(embedding, options, scope.allowed.as_ref(), exact)?;
        let (versions, mut top) = (
            Vec::from_iter(hits.iter().filter(|hit| hit.score >= least).map(|hit| hit.key)),
            TopK::new(k),
        );
        for (version, found) in versions.iter().zip(record(&versions)) {
            if let Some((score, record)) =
                found?.and_then(|record| Some((best_part(embedding, &record.embeddings)?, record)))
            {
                top.push(Neighbour {
                    doc: vector.doc_of(*version),
                    score,
                    record,
                });
            }
        }
        Ok(top.into_sorted())
    }

    /// The score of a document by a field; `None` if it has no value.
    pub(crate) fn score(&self, field: FieldId, embedding: &[f32], doc: DocId) -> Result<Option<Score>, StateError> {
        let Some(vector) = self.moment.vectors.get(&field) else {
            return Ok(None);
        };
        let Some(version) = self.version_of(vector, doc) else {
            return Ok(None);
        };
        Ok(self
            .reader(field)
            .record(doc, version)?
            .and_then(|record| best_part(embedding, &record.embeddings)))
    }

    fn version_of(&self, vector: &VectorIndex, doc: DocId) -> Option<Version> {
        let mut versions = Vec::new();
        vector.versions_of(doc, |version| versions.push(version));
        versions
            .into_iter()
            .rfind(|version| vector.is_visible(*version, self.moment.applied))
    }
}
