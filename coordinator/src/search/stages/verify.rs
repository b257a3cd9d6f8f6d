//! Looks for a query's picture in the thumbnails of its best hits.
//!
//! A small thing changes even the embedding of its region only a little, so its scene is often near the top, but not
//! first. Its pixels tell for certain, and also where exactly it is.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::plan::{by_rank, fusion};
use omma_common::schema::built_in::THUMBNAIL;
use omma_common::topk::rank;
use omma_proto::internal::v1::{GroupHit, GroupQuery, LocateImageRequest, Signal, SignalInput};
use omma_proto::v1 as pb;

use crate::reads::{any_node, get};
use crate::router::GroupReader;
use crate::search::encode::Encoded;
use crate::search::plan::{Ranking, Stage, StageContext, StageOutcome};
use crate::search::retrievers::add_knn;

/// Most images that are looked at.
const CANDIDATES: usize = 24;
/// Most of them that are chosen by their best regions. As these are discounted, they may be far down among the hits.
const BY_REGION: usize = 20;
/// An image is looked at if a region of it scores at most this much less than the best whole picture. So a query that
/// is a whole picture itself is mostly spared the time.
const LEEWAY: f32 = 0.03;
/// A hit with a higher score is the query itself, and says nothing about what else there is.
const ITSELF: f32 = 0.99;
/// A box with a larger area is the whole picture.
const NEARLY_ALL: f32 = 0.95;

/// Geometric verification: puts the hits first that have the query's picture.
#[derive(Debug, Default)]
pub(in crate::search) struct Verify {
    thumbnail: Bytes,
    /// What the whole images and their regions score by the field that names the candidates, if it has regions.
    signal: Option<Signal>,
    /// The query is a part of a picture.
    has_box: bool,
    /// Another image cannot join hits that are collapsed.
    takes_reserves: bool,
}

impl Verify {
    /// `None` unless the query is one picture, and has a box or is compared with regions. Adds what it needs to
    /// `query`.
    pub(in crate::search) fn new(
        query: &mut GroupQuery,
        encoded: &[Encoded],
        with_regions: bool,
        has_box: bool,
    ) -> Option<Self> {
        let pictures = || encoded.iter().filter_map(|one| Some((one, one.picture.as_ref()?)));
        let (_, (thumbnail, _)) = pictures().next()?;
        let signal = pictures().filter(|_| with_regions).find_map(|(one, (_, embedding))| {
            let base = one.field.base();
            let regions = one.field.base().regions_field()?;
            let [whole, regions] = [base, regions].map(|field| add_knn(query, field, embedding));
            query.retrievers[regions].own_hits = BY_REGION as u32;
            // The hits of a projection need not be the best whole pictures of its input.
            if base.id != one.field.id {
                query.retrievers[whole].own_hits = (CANDIDATES - BY_REGION) as u32;
            }
            let baseline = one
                .scale
                .filter(|_| base.id == one.field.id)
                .map_or(0.0, |scale| scale.unrelated);
            Some(Signal {
                weight: 1.0,
                baseline,
                inputs: vec![fusion::whole(whole), fusion::of_regions(regions)],
            })
        });
        Some(Self {
            thumbnail: thumbnail.clone(),
            signal,
            has_box,
            takes_reserves: query.collapse.is_none(),
        })
    }

    /// The ids of the images that are worth a look.
    fn candidates(&self, Ranking { hits, reserves, .. }: &Ranking) -> Vec<String> {
        let all = || hits.iter().chain(reserves);
        let mut promising = Vec::new();
        if let Some(signal @ Signal { inputs, .. }) = &self.signal {
            let score = |hit: &GroupHit, input: &SignalInput| hit.scores.get(&input.retriever).copied();
            let counted = |hit: &GroupHit| {
                inputs
                    .iter()
                    .filter_map(|input| Some(fusion::counted(signal, input, score(hit, input)?)))
                    .reduce(f32::max)
            };
            let best = all()
                .filter_map(counted)
                .filter(|score| *score < ITSELF && !self.has_box)
                .fold(f32::MIN, f32::max);
            let eligible = all().take(if self.takes_reserves { usize::MAX } else { hits.len() });
            promising.extend(
                eligible
                    .filter_map(|hit| Some((score(hit, inputs.last()?)?, hit)))
                    .filter(|(own, _)| *own > best - LEEWAY),
            );
            promising.sort_by(|(a, of_a), (b, of_b)| rank(*a, &of_a.id, *b, &of_b.id));
        }
        let others = if self.has_box { &hits[..] } else { &[] };
        let mut seen = HashSet::new();
        let promising = promising.into_iter().take(BY_REGION).map(|(_, hit)| hit);
        let ids = others
            .iter()
            .take(CANDIDATES - BY_REGION)
            .chain(promising)
            .chain(others)
            .map(|hit| &hit.id);
        ids.filter(|id| seen.insert(*id)).take(CANDIDATES).cloned().collect()
    }

    /// Where the query's picture is in those of the images that have it.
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
            part: self.thumbnail.clone(),
            thumbnails,
            client: reader.context.client.0,
        };
        let found = any_node::ask(reader.context, "verify the hits", request, |_, response| {
            Ok(response.boxes)
        })
        .await?;
        Ok((0..)
            .zip(ids)
            .filter_map(|(position, id)| Some((id, *found.get(&position)?)))
            .collect())
    }
}

#[tonic::async_trait]
impl Stage for Verify {
    fn depth(&self, wanted: usize) -> usize {
        wanted.max(CANDIDATES)
    }

    async fn run(&self, context: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let reader = context.reader;
        let begun = Instant::now();
        let ids = self.candidates(ranking);
        if ids.is_empty() {
            return Ok(StageOutcome::Done);
        }
        let places = self.locate(reader, &ids).await?;
        let Ranking {
            hits,
            reserves,
            verified,
            rerank_time,
            ..
        } = ranking;
        hits.extend(reserves.extract_if(.., |hit| self.takes_reserves && places.contains_key(&hit.id)));
        for hit in hits.iter_mut() {
            if let Some(place) = places.get(&hit.id) {
                hit.r#box = Some(*place).filter(|part| part.width * part.height < NEARLY_ALL);
            }
        }
        hits.sort_by(|a, b| {
            places
                .contains_key(&b.id)
                .cmp(&places.contains_key(&a.id))
                .then_with(|| by_rank(a, b))
        });
        (*verified, *rerank_time) = (places.into_keys().collect(), Some(begun.elapsed()));
        Ok(StageOutcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regions_that_rival_the_whole_pictures_are_looked_at_unless_a_box_asks() {
        let hit = |id: &str, whole, region| GroupHit {
            id: id.to_owned(),
            scores: [(0, whole), (1, region)].into(),
            ..Default::default()
        };
        let hits = vec![hit("own", 1.0, 0.1), hit("a", 0.7, 0.5), hit("b", 0.6, 0.69)];
        let ranking = Ranking {
            hits,
            reserves: vec![hit("x", 0.1, 0.75)],
            ..Ranking::default()
        };
        let signal = || {
            Some(Signal {
                weight: 1.0,
                baseline: 0.0,
                inputs: vec![fusion::whole(0), fusion::of_regions(1)],
            })
        };
        let chosen = |signal, has_box, takes_reserves| {
            Verify {
                signal,
                has_box,
                takes_reserves,
                ..Verify::default()
            }
            .candidates(&ranking)
            .join(" ")
        };
        assert_eq!(chosen(signal(), false, true), "x b");
        assert_eq!(chosen(signal(), true, true), "own a b x");
        assert_eq!(chosen(signal(), false, false), "b");
        assert_eq!(chosen(None, true, true), "own a b");
    }
}
