//! Finds the stored images that are pasted into an image file, as in a collage.
//!
//! The embedding of such a file mixes all that it shows, so many stored images can be closer to it than the pasted one.
//! Each of its regions therefore gets a search of its own. The hits are verified against the whole file.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::vector::to_bytes;
use omma_encoder::Flow;
use omma_proto::v1::Duplicate;
use omma_proto_internal::v1::{EncodeImageRequest, ImageParts};

use super::dedup_image::{DedupImage, directed_relation};
use super::file_search::FileDuplicates;
use super::finder::DuplicateFinder;
use crate::inference::decode_embeddings;

/// The number of candidates for each region. Each costs one comparison, unless another region has it too.
const HITS_PER_REGION: usize = 2;

impl DuplicateFinder<'_> {
    /// Adds the related images that only a region of `file` resembles. Of an animation, it searches the first frame.
    pub(crate) async fn add_pasted_copies(&self, file: &mut FileDuplicates, flow: Flow) -> Result<(), ApiError> {
        let mut scores = self.search_regions(file.content.clone(), flow).await?;
        let found = &mut file.found;
        scores.retain(|id, _| found.duplicates.iter().all(|known| known.id != *id));
        if scores.is_empty() {
            return Ok(());
        }

        let query = DedupImage::from_frame(file.thumbnail.clone());
        let include_embeddings = false;
        let ids = scores.keys().cloned().collect();
        let images = self.load_images(ids, include_embeddings).await?;
        let candidates: Vec<_> = scores.keys().filter_map(|id| images.get(id)).collect();
        let results = self.compare(&query, &candidates).await?;

        for (candidate, result) in candidates.into_iter().zip(results) {
            found.incomplete |= result.is_err() || candidate.thumbnail.is_empty();
            if let Ok(Some(comparison)) = result {
                let relation = directed_relation(candidate.content_hash, query.content_hash, &comparison.relation);
                found.duplicates.push(Duplicate {
                    id: candidate.id.clone(),
                    score: scores[&candidate.id],
                    relation: Some(relation),
                });
            }
        }
        Ok(())
    }

    /// Returns the hits of all regions of the file `content`, with the best score of each ID. The regions of its
    /// thumbnail would be too blurry to resemble the stored images.
    async fn search_regions(&self, content: Bytes, flow: Flow) -> Result<BTreeMap<String, f32>, ApiError> {
        let mut scores = BTreeMap::new();
        let Some(space_id) = self.vector_space_id() else {
            return Ok(scores);
        };

        let request = EncodeImageRequest {
            content,
            vector_space_id: space_id.to_owned(),
            client: flow.tenant,
            parts: ImageParts::Regions.into(),
            is_write: true,
            ..EncodeImageRequest::default()
        };
        let response = self.node.inference.encode_anywhere(request, self.collection.deadline);
        let regions = decode_embeddings(response.await?)?.parts;
        // Featureless regions are not embedded.
        if regions.is_empty() {
            return Ok(scores);
        }

        let embeddings: Vec<_> = regions.iter().map(|(_, embedding)| to_bytes(embedding)).collect();
        let search = self
            .collection
            .search(self.vector_field_id(), &embeddings, HITS_PER_REGION, None);
        for hit in search.await?.into_iter().flatten() {
            let best = scores.entry(hit.id).or_insert(hit.score);
            *best = best.max(hit.score);
        }
        Ok(scores)
    }
}
