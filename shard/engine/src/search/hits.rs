//! Converts candidates to the hits of a response.

use bytes::{Bytes, BytesMut};
use omma_cluster::plan::{self, fusion, summary};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_index::attributes::DocValue;
use omma_proto::v1::{AttributeValue, Explanation, TermScore};
use omma_proto_internal::v1::GroupHit;
use omma_text::{ImageScore, Scorer};
use prost::Message;

use super::retrieve::{Candidate, Search};
use crate::error::StateError;
use crate::images::DocId;

/// The number of summaries whose attributes are read before the size of the response is checked.
const SUMMARY_BATCH_SIZE: usize = 64;

/// Builds the hits of one response, and fails as soon as they exceed the maximum message size.
pub(super) struct HitBuilder<'a> {
    search: &'a Search<'a>,
    /// The fields whose values are returned with each full hit.
    fields: &'a [FieldId],
    /// `None` if no image matches a keyword.
    keyword_scorer: Option<Scorer<'a>>,
    response_bytes: usize,
}

impl<'a> HitBuilder<'a> {
    pub(super) fn new(search: &'a Search<'a>, fields: &'a [FieldId]) -> Self {
        let keywords = plan::find_keyword_retriever(search.query).filter(|_| search.filters.keywords.is_some());
        Self {
            search,
            fields,
            keyword_scorer: keywords.map(|(_, keywords)| Scorer::new(keywords)),
            response_bytes: 0,
        }
    }

    /// Builds summaries: hits that have only an ID, a score and the values of `attributes`.
    pub(super) fn build_summaries(
        &mut self,
        candidates: Vec<Candidate>,
        attributes: &[String],
    ) -> Result<Vec<GroupHit>, StateError> {
        let docs: Vec<DocId> = candidates.iter().map(|candidate| candidate.doc).collect();
        let mut candidates = candidates.into_iter();
        let mut summaries = Vec::with_capacity(docs.len());
        for batch in docs.chunks(SUMMARY_BATCH_SIZE) {
            let values = self.search.encode_attributes(batch, attributes)?;
            for (attributes, candidate) in values.into_iter().zip(&mut candidates) {
                let summary = GroupHit {
                    attributes,
                    ..minimal_hit(candidate)
                };
                self.add_to_response_size(&summary)?;
                summaries.push(summary);
            }
        }
        Ok(summaries)
    }

    /// Builds full hits.
    pub(super) fn build_hits(&mut self, candidates: Vec<Candidate>) -> Result<Vec<GroupHit>, StateError> {
        let candidates = candidates.into_iter();
        candidates.map(|candidate| self.build_hit(candidate)).collect()
    }

    fn build_hit(&mut self, candidate: Candidate) -> Result<GroupHit, StateError> {
        let query = self.search.query;
        let keywords = self.match_keywords(&candidate)?;
        let (matches, terms) = keywords.map(|score| (score.matches, score.terms)).unwrap_or_default();
        // The individual scores, keyed by the retriever's position, are reported only if there are several retrievers.
        let scores = (0..)
            .zip(&candidate.scores)
            .filter(|_| query.retrievers.len() > 1)
            .filter_map(|(position, score)| Some((position, score.as_ref()?.value)))
            .collect();
        let hit = GroupHit {
            r#box: candidate.unboosted.region,
            scores,
            values: self.search.snapshot.values(candidate.doc, self.fields)?,
            matches,
            explanation: query.explain.then(|| self.explain(&candidate, terms)),
            ..minimal_hit(candidate)
        };
        self.add_to_response_size(&hit)?;
        Ok(hit)
    }

    /// Scores the stored text of a keyword match again, to find out which words matched.
    fn match_keywords(&self, candidate: &Candidate) -> Result<Option<ImageScore>, StateError> {
        match &self.keyword_scorer {
            Some(scorer) if self.search.filters.keyword_score(candidate.doc).is_some() => {
                Ok(scorer.score_image(&candidate.id, &self.search.snapshot.attributes(candidate.doc)?))
            }
            _ => Ok(None),
        }
    }

    fn explain(&self, candidate: &Candidate, terms: Vec<TermScore>) -> Explanation {
        let filters = self.search.filters;
        let mut scores_without_keywords = candidate.scores.clone();
        if let Some(keywords) = &filters.keywords {
            scores_without_keywords[keywords.retriever] = None;
        }
        let semantic = fusion::fuse(&self.search.fusion, &scores_without_keywords).value;
        let boosts = filters.boosts.iter();
        Explanation {
            semantic,
            keywords: candidate.unboosted.value - semantic,
            boosts: boosts.flat_map(|boosts| boosts.contributions(candidate.doc)).collect(),
            terms,
        }
    }

    fn add_to_response_size(&mut self, hit: &GroupHit) -> Result<(), StateError> {
        self.response_bytes += hit.encoded_len();
        if self.response_bytes > MAX_MESSAGE_BYTES {
            return Err(StateError::ResponseTooLarge);
        }
        Ok(())
    }
}

fn minimal_hit(candidate: Candidate) -> GroupHit {
    GroupHit {
        score: candidate.score(),
        boost: candidate.boost,
        id: candidate.id,
        collapse_fingerprints: candidate.collapse_fingerprints,
        ..GroupHit::default()
    }
}

impl Search<'_> {
    /// For each document, returns its values for `names` in the format of [`summary`]. Reads them from memory if
    /// possible.
    fn encode_attributes(&self, docs: &[DocId], names: &[String]) -> Result<Vec<Bytes>, StateError> {
        let mut columns = vec![vec![None; docs.len()]; names.len()];
        if let Some(doc_values) = &self.filters.doc_values {
            let batch = doc_values.batch(docs);
            for (column, name) in columns.iter_mut().zip(names) {
                *column = doc_values.encoded_values(&batch, name);
            }
        }

        // All documents share one allocation.
        let known_values = columns.iter().flatten().flatten();
        let mut buffer = BytesMut::with_capacity(known_values.map(|value| value.len() + 2).sum());
        let mut encoded = Vec::with_capacity(docs.len());
        for (position, doc) in docs.iter().enumerate() {
            if columns.iter().all(|column| column[position].is_some()) {
                for value in columns.iter().filter_map(|column| column[position]) {
                    summary::append_value(&mut buffer, value);
                }
                encoded.push(buffer.split().freeze());
            } else {
                let stored = self.snapshot.attributes(*doc)?;
                let absent = AttributeValue::default();
                let values = names.iter().map(|name| stored.get(name).unwrap_or(&absent));
                encoded.push(summary::encode_values(values).into());
            }
        }
        Ok(encoded)
    }

    /// Returns a document's value of an attribute, from memory if possible. A missing value has no kind.
    pub(super) fn attribute_value(&self, doc: DocId, name: &str) -> Result<AttributeValue, StateError> {
        match self.filters.doc_values.as_ref().map(|values| values.value(doc, name)) {
            Some(DocValue::Known(value)) => Ok(value),
            _ => Ok(self.snapshot.attributes(doc)?.remove(name).unwrap_or_default()),
        }
    }
}
