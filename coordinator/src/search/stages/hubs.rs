//! Puts those of the best hits last that are near to all of them: see [`omma_learn::demote_hubs`].

use omma_common::error::ApiError;

use crate::reads::get;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome};

#[derive(Debug)]
pub(in crate::search) struct HubsLast {
    /// The name of the field by which hits are compared.
    pub(in crate::search) field: String,
}

impl HubsLast {
    /// So many of the best hits are compared with each other.
    pub(in crate::search) const NEIGHBORHOOD: usize = 40;
}

#[tonic::async_trait]
impl Stage for HubsLast {
    fn depth(&self, wanted: usize) -> usize {
        wanted.max(Self::NEIGHBORHOOD)
    }

    async fn run(&self, context: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let reader = context.reader;
        let field = reader.collection.vector("field", &self.field)?;
        let ids = ranking.ids(Self::NEIGHBORHOOD);
        let known = get::embeddings(reader, field, &ids).await?;
        // The others were deleted meanwhile.
        let mut best: Vec<_> = ranking
            .hits
            .drain(..ids.len())
            .filter(|hit| known.contains_key(&hit.id))
            .collect();
        let reordered = reader.context.compute(move || {
            let (scores, embeddings): (Vec<_>, Vec<_>) =
                best.iter().map(|hit| (hit.score, &known[&hit.id][..])).unzip();
            omma_learn::demote_hubs(&scores, &embeddings)
                .into_iter()
                .map(|at| std::mem::take(&mut best[at]))
                .collect::<Vec<_>>()
        });
        ranking.hits.splice(..0, reordered.await?);
        Ok(StageOutcome::Done)
    }
}
