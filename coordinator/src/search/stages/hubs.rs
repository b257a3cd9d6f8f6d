//! Demotes hubs, which are hits that are similar to most other top hits. See [`omma_learn::demote_hubs`].

use crate::reads::get;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome, StageRun};

/// A search stage that reranks the top hits. It penalizes each hit by its mean similarity to the top hits.
#[derive(Debug)]
pub(in crate::search) struct DemoteHubs {
    /// The name of the vector field whose embeddings are used to compare the hits with each other.
    pub(in crate::search) field: String,
}

impl DemoteHubs {
    /// The number of top hits that are compared with each other.
    pub(in crate::search) const NEIGHBORHOOD_SIZE: usize = 40;
}

impl Stage for DemoteHubs {
    fn name(&self) -> &'static str {
        "demote_hubs"
    }

    fn candidate_count(&self, output_count: usize) -> usize {
        output_count.max(Self::NEIGHBORHOOD_SIZE)
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a> {
        Box::pin(async move {
            let reader = context.reader;
            let field = reader.collection.vector_field("field", &self.field)?;
            let ids = ranking.top_ids(Self::NEIGHBORHOOD_SIZE);
            let embeddings_by_id = get::embeddings(reader, field, &ids).await?;

            // Drop the hits without an embedding: their images were deleted after the search had found them.
            let mut top_hits: Vec<_> = ranking
                .hits
                .drain(..ids.len())
                .filter(|hit| embeddings_by_id.contains_key(&hit.id))
                .collect();
            let reranked_hits = reader.context.run_blocking(move || {
                let (scores, embeddings): (Vec<_>, Vec<_>) = top_hits
                    .iter()
                    .map(|hit| (hit.score, &embeddings_by_id[&hit.id][..]))
                    .unzip();
                omma_learn::demote_hubs(&scores, &embeddings)
                    .into_iter()
                    .map(|index| std::mem::take(&mut top_hits[index]))
                    .collect::<Vec<_>>()
            });
            // Put the reranked hits back in front of the remaining hits.
            ranking.hits.splice(..0, reranked_hits.await?);
            Ok(StageOutcome::Done)
        })
    }
}
