//! The nearest images by one field: its index returns candidates, and their stored embeddings rank them. So the scores are the
//! same on every replica.

use omma_common::ids::FieldId;
use omma_common::plan::fusion::Score;
use omma_index::{Candidate, SearchOptions};

use super::neighbours::{Nearest, Neighbour, Scope, best_part};
use super::rescoring::{MAX_TIED_CANDIDATES, Ranking};
use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::indexes::vector::VectorIndex;
use crate::images::{DocId, image_count_of};

impl Snapshot {
    /// The nearest images, the best first. Asks the index for more and more candidates until they suffice. Fails if the field is
    /// dropped.
    pub(crate) fn nearest(&self, query: Nearest, scope: &Scope) -> Result<Vec<Neighbour>, StateError> {
        self.check_field(query.field)?;
        let Some(vector) = self.moment.vectors.get(&query.field) else { return Ok(Vec::new()) };
        let (ranking, mut count) = (Ranking { snapshot: self, vector, query, scope }, query.k + scope.skipped.len());
        loop {
            if let Some(best) = ranking.rank(self.candidates(vector, query, scope, count)?, count)? {
                return Ok(best);
            }
            // Codes bring a hundred candidates more than they are asked for anyway.
            let more = count.saturating_mul(4).max(if vector.index.has_codes() { 160 } else { 16 });
            count = if count < MAX_TIED_CANDIDATES { more.min(MAX_TIED_CANDIDATES) } else { more };
        }
    }

    fn candidates(
        &self,
        vector: &VectorIndex,
        query: Nearest,
        scope: &Scope,
        k: usize,
    ) -> Result<Vec<Candidate>, StateError> {
        let options = SearchOptions { k, accuracy: query.accuracy, corpus_share: self.share, allowed: None };
        let found = vector.search(query.embedding, options, scope.allowed.as_ref())?;
        let stored = image_count_of(self.collection(), query.field);
        // Then the graph is not connected.
        let are_too_few = scope.allowed.is_none() && (found.len() as u64) < stored.min(k as u64);
        Ok(if are_too_few { vector.index.scan(query.embedding, k)? } else { found })
    }

    /// The score of a document by a field; `None` if it has no value.
    pub(crate) fn score(&self, field: FieldId, embedding: &[f32], doc: DocId) -> Result<Option<Score>, StateError> {
        let Some(vector) = self.moment.vectors.get(&field) else { return Ok(None) };
        let mut versions = Vec::new();
        vector.versions_of(doc, |version| versions.push(version));
        let Some(version) = versions.into_iter().rfind(|version| vector.is_visible(*version, self.moment.applied))
        else {
            return Ok(None);
        };
        Ok(self.reader(field).record(doc, version)?.and_then(|record| best_part(embedding, &record.embeddings)))
    }
}
