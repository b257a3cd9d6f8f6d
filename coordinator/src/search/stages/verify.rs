//! Geometric verification: locates the query image in the thumbnails of the top hits.
//!
//! An image has one embedding as a whole, and may have more for parts of it, which are called regions. A small object
//! has little effect on any of these embeddings, so an image that contains the object often ranks high, but not first.
//! Comparing pixels confirms the match, and yields its exact position.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use bytes::Bytes;
use omma_cluster::plan::fusion;
use omma_cluster::schema::built_in::THUMBNAIL;
use omma_common::error::ApiError;
use omma_common::topk::compare_by_rank;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{GroupHit, GroupQuery, LocateImageRequest, Signal, SignalInput};

use crate::reads::{any_node, get};
use crate::router::GroupReader;
use crate::search::encode::EncodedQuery;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome, StageRun};
use crate::search::retrievers::add_knn;

/// The maximum number of images to verify.
const MAX_CANDIDATES: usize = 24;
/// The maximum number of candidates that are selected by region score. Score fusion discounts region scores, so these
/// candidates may rank low among the hits.
const MAX_REGION_CANDIDATES: usize = 20;
/// The number of candidates that are reserved for the top hits, whatever their region scores are.
const TOP_HIT_CANDIDATES: usize = MAX_CANDIDATES - MAX_REGION_CANDIDATES;
/// An image is a candidate if its best region scores within this margin of the top hit. If the query matches a whole
/// image, usually no region scores that close to the top hit, so verification is skipped.
const REGION_SCORE_MARGIN: f32 = 0.03;
/// A hit with at least this score is the query image itself, and is ignored when determining the top score.
const SELF_MATCH_SCORE: f32 = 0.99;
/// A match that covers at least this fraction of an image is reported without a box.
const WHOLE_IMAGE_AREA: f32 = 0.95;

/// The post-processing step of a search that moves the hits that contain the query image to the top.
#[derive(Debug, Clone, Default)]
pub(in crate::search) struct Verify {
    /// The thumbnail of the query image.
    thumbnail: Bytes,
    /// Defines the score by which candidates are selected. Its two inputs are the k-NN retrievers for whole images and
    /// for regions, in this order. `None` if no regions are searched.
    signal: Option<Signal>,
    /// Whether the query is a crop of an image.
    is_crop: bool,
    /// Whether an image that is not among the hits, but has a high region score, becomes a hit if it is verified. This
    /// is disabled when hits are collapsed by an attribute, because the image could exceed the limit per value.
    can_promote_candidates: bool,
}

impl Verify {
    /// The maximum number of hits that one run of the stage can verify.
    pub(in crate::search) const MAX_HITS: usize = MAX_CANDIDATES;

    /// Creates the stage, and adds the retrievers that it needs to `query`. `with_regions` says whether the search
    /// also compares the query image with regions. Returns `None` if the query contains no image, or if it neither is a
    /// crop nor searches regions.
    pub(in crate::search) fn new(
        query: &mut GroupQuery,
        encodings: &[EncodedQuery],
        with_regions: bool,
        is_crop: bool,
    ) -> Option<Self> {
        let images = || {
            encodings
                .iter()
                .filter_map(|encoding| Some((encoding, encoding.image.as_ref()?)))
        };
        let (_, first_image) = images().next()?;

        let signal = images().filter(|_| with_regions).find_map(|(encoding, image)| {
            let base = encoding.field.base_field();
            let regions_field = base.regions_field()?;
            let whole_image_retriever = add_knn(query, base, &image.embedding);
            let region_retriever = add_knn(query, regions_field, &image.embedding);
            query.retrievers[region_retriever].extra_hits = MAX_REGION_CANDIDATES as u32;
            // The searched field may be a projection: a learned transform of the embeddings in `base`. Candidates are
            // selected by their scores in `base`. The top hits in `base` may differ from those in the projection, so
            // request the top hits in `base` too.
            let is_projection = base.id != encoding.field.id;
            if is_projection {
                query.retrievers[whole_image_retriever].extra_hits = TOP_HIT_CANDIDATES as u32;
            }
            // The baseline is the typical score of unrelated images. `encoding.scale` gives this score for the searched
            // field. If that field is a projection, the score is not valid for `base`, so 0 is used.
            let baseline = match encoding.scale {
                Some(scale) if !is_projection => scale.unrelated_score,
                _ => 0.0,
            };
            Some(Signal {
                weight: 1.0,
                baseline,
                inputs: vec![
                    fusion::whole_image_input(whole_image_retriever),
                    fusion::region_input(region_retriever),
                ],
            })
        });

        if signal.is_none() && !is_crop {
            return None;
        }
        Some(Self {
            thumbnail: first_image.thumbnail.clone(),
            signal,
            is_crop,
            can_promote_candidates: query.collapse.is_none(),
        })
    }

    /// Returns the IDs of the images to verify.
    fn candidates(&self, ranking: &Ranking) -> Vec<String> {
        let hits = &ranking.hits;
        let all_hits = || hits.iter().chain(&ranking.extra_candidates);
        let mut region_matches = Vec::new();
        if let Some(signal @ Signal { inputs, .. }) = &self.signal {
            let score = |hit: &GroupHit, input: &SignalInput| hit.scores.get(&input.retriever).copied();
            let fused_score = |hit: &GroupHit| {
                inputs
                    .iter()
                    .filter_map(|input| Some(fusion::to_signal_score(signal, input, score(hit, input)?)))
                    .reduce(f32::max)
            };
            let min_region_score = if self.is_crop {
                // For a crop, the best regions are verified however low they score.
                f32::MIN
            } else {
                let top_score = all_hits()
                    .filter_map(fused_score)
                    .filter(|score| *score < SELF_MATCH_SCORE)
                    .fold(f32::MIN, f32::max);
                top_score - REGION_SCORE_MARGIN
            };

            let eligible_count = if self.can_promote_candidates {
                usize::MAX
            } else {
                hits.len()
            };
            // The last input of the signal is the region retriever.
            region_matches = all_hits()
                .take(eligible_count)
                .filter_map(|hit| Some((score(hit, inputs.last()?)?, hit)))
                .filter(|(region_score, _)| *region_score > min_region_score)
                .collect();
            region_matches.sort_by(|(score_a, hit_a), (score_b, hit_b)| {
                compare_by_rank(*score_a, &hit_a.id, *score_b, &hit_b.id)
            });
        }

        // For a crop, the top hits are verified too. A few of them come before the region matches, and more are added
        // afterwards, up to `MAX_CANDIDATES`.
        let top_hits = if self.is_crop { &hits[..] } else { &[] };
        let mut seen_ids = HashSet::new();
        let region_matches = region_matches
            .into_iter()
            .take(MAX_REGION_CANDIDATES)
            .map(|(_, hit)| hit);
        let ids = top_hits
            .iter()
            .take(TOP_HIT_CANDIDATES)
            .chain(region_matches)
            .chain(top_hits)
            .map(|hit| &hit.id);
        ids.filter(|id| seen_ids.insert(*id))
            .take(MAX_CANDIDATES)
            .cloned()
            .collect()
    }

    /// Returns the position of the query image in each of the images that contain it.
    async fn locate(
        &self,
        reader: GroupReader<'_>,
        ids: &[String],
    ) -> Result<HashMap<String, pb::BoundingBox>, ApiError> {
        let images = get::images(reader, ids, &[THUMBNAIL]).await?.into_iter();
        let (ids, thumbnails): (Vec<_>, Vec<_>) = images
            .filter_map(|mut image| Some((image.id, image.values.remove(&THUMBNAIL)?)))
            .unzip();
        let request = LocateImageRequest {
            query_thumbnail: self.thumbnail.clone(),
            thumbnails,
            client: reader.context.client.0,
        };
        let boxes = any_node::send(reader.context, "verify the hits", request, |_, response| {
            Ok(response.boxes)
        })
        .await?;
        Ok((0..)
            .zip(ids)
            .filter_map(|(position, id)| Some((id, *boxes.get(&position)?)))
            .collect())
    }
}

impl Stage for Verify {
    fn name(&self) -> &'static str {
        "verify"
    }

    fn candidate_count(&self, output_count: usize) -> usize {
        output_count.max(MAX_CANDIDATES)
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a> {
        Box::pin(async move {
            let reader = context.reader;
            let started = Instant::now();
            let ids = self.candidates(ranking);
            if ids.is_empty() {
                return Ok(StageOutcome::Done);
            }
            let locations = self.locate(reader, &ids).await?;

            let Ranking {
                hits,
                extra_candidates,
                verified_ids,
                rerank_time,
                ..
            } = ranking;
            hits.extend(
                extra_candidates.extract_if(.., |hit| self.can_promote_candidates && locations.contains_key(&hit.id)),
            );
            for hit in hits.iter_mut() {
                if let Some(location) = locations.get(&hit.id) {
                    let is_part_of_image = location.width * location.height < WHOLE_IMAGE_AREA;
                    hit.r#box = is_part_of_image.then_some(*location);
                }
            }
            *verified_ids = locations.into_keys().collect();
            *rerank_time = Some(started.elapsed());
            ranking.sort_verified_first();
            Ok(StageOutcome::Done)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_crop_only_high_scoring_regions_are_verified() {
        let hit = |id: &str, whole, region| GroupHit {
            id: id.to_owned(),
            scores: [(0, whole), (1, region)].into(),
            ..Default::default()
        };
        let hits = vec![hit("query", 1.0, 0.1), hit("a", 0.7, 0.5), hit("b", 0.6, 0.69)];
        let ranking = Ranking {
            hits,
            extra_candidates: vec![hit("x", 0.1, 0.75)],
            ..Ranking::default()
        };
        let signal = || {
            Some(Signal {
                weight: 1.0,
                baseline: 0.0,
                inputs: vec![fusion::whole_image_input(0), fusion::region_input(1)],
            })
        };
        let candidate_ids = |signal, is_crop, can_promote_candidates| {
            Verify {
                signal,
                is_crop,
                can_promote_candidates,
                ..Verify::default()
            }
            .candidates(&ranking)
            .join(" ")
        };
        assert_eq!(candidate_ids(signal(), false, true), "x b");
        assert_eq!(candidate_ids(signal(), true, true), "query a b x");
        assert_eq!(candidate_ids(signal(), false, false), "b");
        assert_eq!(candidate_ids(None, true, true), "query a b");
    }
}
