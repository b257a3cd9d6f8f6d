//! What a search does, and the hits on their way through it.

use std::collections::HashSet;
use std::time::Duration;

use omma_common::error::ApiError;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{GroupHit, GroupQuery, Knn, ScoreScale, Signal};
use omma_proto::v1::{Filter, Reading, SearchTimings};

use crate::router::GroupReader;

/// All that is to be done for one query.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// What each group evaluates. The executor sets its limit, and what it excludes.
    pub(crate) query: GroupQuery,
    /// They get the merged hits, one after the other.
    pub(super) stages: Vec<Box<dyn Stage>>,
    /// Most hits in the end. With 0, no group is asked.
    pub(super) k: usize,
    pub(super) include_hidden: bool,
    /// What its scores mean, if that is known.
    pub(crate) scale: Option<ScoreScale>,
    pub(crate) unknown_words: Vec<String>,
    pub(super) reading: Option<Reading>,
    /// Why no model has taken its words. That is the answer unless the texts of some image match them.
    pub(super) refusal: Option<ApiError>,
    /// Those of the term that took longest to encode.
    pub(super) timings: SearchTimings,
}

impl Plan {
    /// How many hits the first stage needs.
    pub(super) fn depth(&self) -> usize {
        self.stages
            .iter()
            .rev()
            .fold(self.k, |wanted, stage| stage.depth(wanted))
    }

    /// The retriever at a position, if it is one of nearest images.
    pub(super) fn knn(&self, at: u32) -> Option<&Knn> {
        match &self.query.retrievers.get(at as usize)?.kind {
            Some(Kind::Knn(knn)) => Some(knn),
            _ => None,
        }
    }

    /// The fields that the query compares: the first input of each signal.
    pub(crate) fn compared(&self) -> impl Iterator<Item = (&Signal, &Knn)> {
        let signals = self.query.fusion.iter().flat_map(|fusion| &fusion.signals);
        signals.filter_map(|signal| Some((signal, self.knn(signal.inputs.first()?.retriever)?)))
    }

    /// The condition of the images that rank higher than others.
    pub(crate) fn boost(&self) -> Option<&Filter> {
        match &self
            .query
            .retrievers
            .get(self.query.fusion.as_ref()?.boost? as usize)?
            .kind
        {
            Some(Kind::Condition(filter)) => Some(filter),
            _ => None,
        }
    }
}

/// Reorders or drops hits. It leaves their scores alone.
#[tonic::async_trait]
pub(super) trait Stage: std::fmt::Debug + Send + Sync {
    /// How many hits it needs in order to pass on `wanted`.
    fn depth(&self, wanted: usize) -> usize {
        wanted
    }

    async fn run(&self, reader: GroupReader<'_>, ranking: &mut Ranking) -> Result<(), ApiError>;
}

/// The hits of one query, on their way through the stages.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    /// The best first.
    pub(super) hits: Vec<GroupHit>,
    /// Images that are no hits, unless a stage makes them so: see `Retriever.own_hits`.
    pub(super) reserves: Vec<GroupHit>,
    /// The ids of the hits that are certain: see `Hit.verified`.
    pub(super) verified: HashSet<String>,
    /// See `SearchTimings.rerank`.
    pub(super) rerank_time: Option<Duration>,
}

impl Ranking {
    /// The ids of its first `most` hits.
    pub(super) fn ids(&self, most: usize) -> Vec<String> {
        self.hits.iter().take(most).map(|hit| hit.id.clone()).collect()
    }
}
