//! Selects diverse hits from a larger set of candidates, by maximal marginal relevance (MMR).

use omma_cluster::schema::FieldView;
use omma_common::limits::MAX_K;
use omma_proto_internal::v1::GroupHit;

use crate::reads::get;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome, StageRun};

const CANDIDATES_PER_HIT: usize = 4;
const MIN_CANDIDATES: usize = 40;

/// The post-processing step of a search that selects `k` hits which score high, but differ from each other.
#[derive(Debug, Clone)]
pub(in crate::search) struct Diversify {
    /// The name of the vector field whose embeddings are used to compare the hits with each other.
    field: String,
    k: usize,
    /// The trade-off between score and diversity, from 0 (score only) to 1. See `Query.diversity`.
    diversity: f32,
}

impl Diversify {
    /// Returns `None` if `diversity` is zero.
    pub(in crate::search) fn new(field: FieldView, k: usize, diversity: f32) -> Option<Self> {
        (diversity > 0.0).then(|| Self {
            field: field.name.clone(),
            k,
            diversity,
        })
    }
}

impl Stage for Diversify {
    fn name(&self) -> &'static str {
        "diversify"
    }

    fn candidate_count(&self, output_count: usize) -> usize {
        (CANDIDATES_PER_HIT * output_count)
            .clamp(MIN_CANDIDATES, MAX_K as usize)
            .max(output_count)
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a> {
        Box::pin(async move {
            let reader = context.reader;
            let field = reader.collection.vector_field("fields", &self.field)?;
            let ids = ranking.top_ids(self.candidate_count(self.k));
            let mut embeddings_by_id = get::embeddings(reader, field, &ids).await?;
            // A hit may lack the field, or have been deleted. A zero vector makes it dissimilar to all others.
            let embeddings: Vec<_> = ids
                .iter()
                .map(|id| {
                    embeddings_by_id
                        .remove(id)
                        .unwrap_or_else(|| vec![0.0; field.dimension()])
                })
                .collect();
            // A hit is verified if a comparison of pixels has found the query image in it. It counts as a perfect match.
            let effective_score = |hit: &GroupHit| {
                if ranking.verified_ids.contains(&hit.id) {
                    1.0 + hit.boost
                } else {
                    hit.score
                }
            };
            let scores: Vec<_> = ranking.hits.iter().take(ids.len()).map(effective_score).collect();

            let k = self.k;
            let diversity = self.diversity;
            let selection = reader
                .context
                .run_blocking(move || omma_learn::select_by_mmr(&scores, &embeddings, k, diversity))
                .await?;
            ranking.hits = selection
                .into_iter()
                .map(|index| std::mem::take(&mut ranking.hits[index]))
                .collect();
            Ok(StageOutcome::Done)
        })
    }
}
