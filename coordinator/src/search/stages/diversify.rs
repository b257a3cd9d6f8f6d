//! Chooses hits that differ from each other, among more candidates (maximal marginal relevance).

use omma_common::error::ApiError;
use omma_common::limits::MAX_K;
use omma_common::schema::FieldView;
use omma_proto::internal::v1::GroupHit;

use crate::reads::get;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome};

/// Candidates for each hit, and the fewest of all.
const CANDIDATES_PER_HIT: usize = 4;
const MIN_CANDIDATES: usize = 40;

#[derive(Debug)]
pub(in crate::search) struct Diversify {
    /// The name of the field by which hits are compared.
    field: String,
    k: usize,
    /// See `Query.diversity`.
    diversity: f32,
}

impl Diversify {
    /// `None` without a `diversity`.
    pub(in crate::search) fn new(field: FieldView, k: usize, diversity: f32) -> Option<Self> {
        (diversity > 0.0).then(|| Self {
            field: field.name.clone(),
            k,
            diversity,
        })
    }
}

#[tonic::async_trait]
impl Stage for Diversify {
    fn depth(&self, wanted: usize) -> usize {
        (CANDIDATES_PER_HIT * wanted)
            .clamp(MIN_CANDIDATES, MAX_K as usize)
            .max(wanted)
    }

    async fn run(&self, context: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let reader = context.reader;
        let field = reader.collection.vector("fields", &self.field)?;
        let ids = ranking.ids(self.depth(self.k));
        let mut known = get::embeddings(reader, field, &ids).await?;
        // A hit may lack this field, or be gone by now. It is then like no other.
        let embeddings: Vec<_> = ids
            .iter()
            .map(|id| known.remove(id).unwrap_or_else(|| vec![0.0; field.dimension()]))
            .collect();
        let worth = |hit: &GroupHit| {
            if ranking.verified.contains(&hit.id) {
                1.0
            } else {
                hit.score
            }
        };
        let worths: Vec<_> = ranking.hits.iter().take(ids.len()).map(worth).collect();
        let k = self.k;
        let diversity = self.diversity;
        let chosen = reader
            .context
            .compute(move || omma_learn::select_by_mmr(&worths, &embeddings, k, diversity))
            .await?;
        ranking.hits = chosen
            .into_iter()
            .map(|at| std::mem::take(&mut ranking.hits[at]))
            .collect();
        Ok(StageOutcome::Done)
    }
}
