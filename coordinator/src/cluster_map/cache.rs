//! Keeps the cluster map and the leaders fresh. It polls about every second, and at once when a request meets something
//! that the map does not explain.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::models::own_space_id;
use omma_common::retry::Backoff;
use omma_common::schema::FieldView;
use omma_proto::internal::v1::{Calibration, GetMetadataRequest, GetMetadataResponse, ModelTraits, ScoreScale};
use parking_lot::Mutex;
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::sync::watch;

use super::Collection;
use super::leaders::Leaders;
use super::map::ClusterMap;
use crate::node_client::{NodeClient, Nodes};
use crate::router::call_leader;

/// Longest wait for one node's metadata in a poll.
const POLL_DEADLINE: Duration = Duration::from_millis(800);
/// After the first answer, how much longer the other nodes are waited for.
const GRACE: Duration = Duration::from_millis(100);
/// Interval of polls while there is no map yet.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(200);
/// After this long without an answer from any shard node, the coordinator reports that it is not ready. This is many
/// polls, so that overloaded shard nodes do not take coordinators out of service.
const DISCONNECTED_AFTER: Duration = Duration::from_secs(10);

/// Scores are divided by the span of their scale. A projection with a narrower one counts as not calibrated.
const MIN_SCALE_SPAN: f32 = 1e-4;

/// The newest known cluster map and leaders.
#[derive(Debug)]
pub(crate) struct ClusterCache {
    seeds: Vec<String>,
    pub(crate) nodes: Nodes,
    map: watch::Sender<Option<Arc<ClusterMap>>>,
    pub(crate) leaders: watch::Sender<Leaders>,
    /// The traits of the cluster's models by their vector spaces, as nodes last reported them.
    traits: Mutex<BTreeMap<String, ModelTraits>>,
    /// When a node last answered a poll.
    last_contact: Mutex<Option<Instant>>,
    refreshes: SingleFlight,
    linearizable_refreshes: SingleFlight,
}

impl ClusterCache {
    pub(crate) fn new(seeds: Vec<String>, nodes: Nodes) -> Self {
        Self {
            seeds,
            nodes,
            map: watch::Sender::default(),
            leaders: watch::Sender::default(),
            traits: Mutex::default(),
            last_contact: Mutex::default(),
            refreshes: SingleFlight::default(),
            linearizable_refreshes: SingleFlight::default(),
        }
    }

    /// Polls without end.
    pub(crate) async fn poll(&self, interval: Duration) {
        loop {
            self.refresh().await;
            let wait = if self.known_map().is_some() {
                interval
            } else {
                DISCOVERY_INTERVAL.min(interval)
            };
            let spread = rand::rng().random_range(0.8..=1.2);
            tokio::time::sleep(wait.mul_f64(spread)).await;
        }
    }

    /// A channel that receives each new map.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<Arc<ClusterMap>>> {
        self.map.subscribe()
    }

    /// Time since a node last confirmed the map.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.last_contact.lock().map(|at| at.elapsed())
    }

    /// Why requests cannot be forwarded; `None` if they can. One shard node that answers is enough.
    pub(crate) fn disconnected_reason(&self) -> Option<String> {
        disconnected_reason(self.map.borrow().is_some(), self.age())
    }

    /// The map, if there is one yet.
    pub(crate) fn known_map(&self) -> Option<Arc<ClusterMap>> {
        self.map.borrow().clone()
    }

    /// The traits of a field's model or projection; `None` if it has neither, or no node has loaded the model yet.
    pub(crate) fn traits(&self, field: FieldView) -> Option<ModelTraits> {
        if let Some(projection) = &field.projection {
            let scale = ScoreScale {
                unrelated: projection.unrelated_score,
                match_threshold: projection.match_threshold,
            };
            let pictures = Some(scale).filter(|scale| scale.match_threshold - scale.unrelated >= MIN_SCALE_SPAN);
            return Some(ModelTraits {
                calibration: Some(Calibration {
                    images: pictures,
                    texts: None,
                }),
                supports_text: false,
            });
        }
        self.traits
            .lock()
            .get(own_space_id(field.space_id()))
            .copied()
            .filter(|_| field.has_model())
    }

    /// What the scores of a field mean, as far as that is known.
    pub(crate) fn calibration(&self, field: FieldView) -> Calibration {
        self.traits(field)
            .and_then(|traits| traits.calibration)
            .unwrap_or_default()
    }

    /// The whole metadata from their leader, with the embeddings of the subscriptions of the collection `backup_of`.
    pub(crate) async fn read_metadata(
        &self,
        backup_of: u64,
        deadline: Deadline,
    ) -> Result<GetMetadataResponse, ApiError> {
        let request = GetMetadataRequest {
            linearizable: true,
            backup_of,
            ..Default::default()
        };
        call_leader(self, METADATA_GROUP, deadline, request).await
    }

    /// The map. Polls for it if there is none yet.
    pub(crate) async fn map(&self) -> Result<Arc<ClusterMap>, ApiError> {
        if let Some(map) = self.known_map() {
            return Ok(map);
        }
        self.refresh().await;
        self.known_map().ok_or_else(|| {
            let text = format!(
                "none of the shard nodes {} has sent a cluster map yet",
                self.seeds.join(", ")
            );
            ApiError::new(Reason::ClusterForming, text)
        })
    }

    /// The map, at least as new as when the call began: it is read from the metadata leader.
    pub(crate) async fn fresh_map(&self, deadline: Deadline) -> Result<Arc<ClusterMap>, ApiError> {
        let run = async {
            let answer = call_leader(self, METADATA_GROUP, deadline, self.metadata_request(true));
            self.apply_metadata(answer.await?);
            Ok::<_, ApiError>(())
        };
        deadline
            .run("reading the metadata", self.linearizable_refreshes.run(run))
            .await??;
        self.map().await
    }

    /// Finds a collection in the map; `name` is for the error. If the cache does not know it, the metadata leader is asked
    /// first, because another coordinator may have created it.
    pub(crate) async fn collection(
        &self,
        name: &str,
        find: impl Fn(&ClusterMap) -> Option<&Arc<Collection>>,
        deadline: Deadline,
    ) -> Result<Arc<Collection>, ApiError> {
        if let Some(found) = find(&*self.map().await?) {
            return Ok(Arc::clone(found));
        }
        find(&*self.fresh_map(deadline).await?)
            .cloned()
            .ok_or_else(|| unknown_collection(name))
    }

    /// Clients of those replicas of `group` whose addresses are known: working ones first, the least busy before
    /// others. Ties are in random order, so that coordinators do not all choose the same node.
    pub(crate) fn by_preference(&self, map: &ClusterMap, group: GroupId) -> Vec<Arc<NodeClient>> {
        let addresses = map.replicas(group).iter().filter_map(|id| map.address(*id));
        let mut nodes: Vec<_> = addresses.filter_map(|address| self.nodes.get(address).ok()).collect();
        nodes.shuffle(&mut rand::rng());
        nodes.sort_by_cached_key(|node| (node.is_avoided(), node.in_flight()));
        nodes
    }

    /// Polls all nodes, and ignores those that cannot be reached. Concurrent callers share one poll.
    pub(crate) async fn refresh(&self) {
        let run = async {
            self.poll_all().await;
            Ok::<_, Infallible>(())
        };
        let Ok(()) = self.refreshes.run(run).await;
    }

    /// Returns the map of this epoch or a later one.
    pub(crate) async fn map_since(&self, epoch: u64, deadline: Deadline) -> Result<Arc<ClusterMap>, ApiError> {
        if self.map().await?.epoch < epoch {
            self.refresh().await;
        }
        match self.map().await? {
            map if map.epoch >= epoch => Ok(map),
            _ => self.fresh_map(deadline).await,
        }
    }

    /// Polls for a newer map and waits briefly, before a call is repeated. Returns false if there is no time left.
    pub(crate) async fn wait_for_new_map(&self, backoff: &mut Backoff, deadline: Deadline) -> bool {
        let pause = async {
            self.refresh().await;
            backoff.sleep(deadline).await
        };
        deadline.run("a newer cluster map", pause).await.unwrap_or(false)
    }

    fn metadata_request(&self, linearizable: bool) -> GetMetadataRequest {
        let (known_version, known_cluster_id) = self
            .known_map()
            .map_or_else(Default::default, |map| (map.version, map.cluster_id.clone()));
        GetMetadataRequest {
            linearizable,
            known_version,
            known_cluster_id,
            ..Default::default()
        }
    }

    async fn poll_all(&self) {
        let map = self.known_map();
        let known = map
            .iter()
            .flat_map(|map| map.nodes.values())
            .map(|node| node.address.as_str());
        if self.poll_nodes(known.collect()).await {
            return;
        }
        // There is no map yet, or all of its nodes have moved.
        if !self.poll_nodes(self.seeds.iter().map(String::as_str).collect()).await {
            tracing::debug!(seeds = ?self.seeds, "no shard node answered");
        }
    }

    /// Polls the nodes. Returns whether any of them answered.
    async fn poll_nodes(&self, addresses: BTreeSet<&str>) -> bool {
        let deadline = Deadline::after(POLL_DEADLINE);
        let clients = addresses.into_iter().filter_map(|address| self.nodes.get(address).ok());
        let ask = |client: Arc<NodeClient>| async move { client.call(deadline, self.metadata_request(false)).await };
        let mut answers: FuturesUnordered<_> = clients.map(ask).collect();
        let mut until = deadline;
        let mut any = false;
        while let Ok(Some(answer)) = tokio::time::timeout_at(until.instant(), answers.next()).await {
            if let Ok(answer) = answer {
                any |= self.apply_metadata(answer);
                until = until.within(GRACE);
            }
        }
        any
    }

    /// Takes over newer metadata. Returns `false` if the node belongs to another cluster, and this one may still exist.
    fn apply_metadata(&self, answer: GetMetadataResponse) -> bool {
        if !self.is_same_cluster(&answer) {
            return false;
        }
        *self.last_contact.lock() = Some(Instant::now());
        self.traits.lock().extend(answer.traits);
        self.leaders.send_if_modified(|leaders| {
            // `count()` and not `any()`, because every hint must be processed.
            answer
                .leaders
                .iter()
                .filter(|h| leaders.observe_term(h.group_id, h.leader_node_id, h.term))
                .count()
                > 0
        });
        // There is no id before the cluster is formed.
        let formed = answer.metadata.filter(|metadata| !metadata.cluster_id.is_empty());
        match formed.map(ClusterMap::from_metadata) {
            Some(Ok(map)) => self.take_over(Arc::new(map)),
            Some(Err(error)) => tracing::warn!(%error, "ignored an invalid cluster map"),
            None => {}
        }
        true
    }

    fn take_over(&self, map: Arc<ClusterMap>) {
        let is_newer = self.map.send_if_modified(|known| {
            if known
                .as_ref()
                .is_some_and(|k| k.version >= map.version || k.cluster_id != map.cluster_id)
            {
                return false;
            }
            if known.is_none() {
                let nodes = map.nodes.len();
                let groups = map.groups.len();
                tracing::info!(cluster = map.cluster_id, nodes, groups, "found the cluster");
            }
            *known = Some(Arc::clone(&map));
            true
        });
        if is_newer {
            let is_used = |id: &String| {
                map.models
                    .iter()
                    .flat_map(|model| &model.vector_space)
                    .any(|space| space.id == *id)
            };
            self.traits.lock().retain(|id, _| is_used(id));
            let seeds = self.seeds.iter().map(String::as_str);
            self.nodes
                .retain(&map.nodes.values().map(|n| n.address.as_str()).chain(seeds).collect());
        }
    }

    /// Whether to accept a node's answer. It must belong to the known cluster. If that cluster has not answered for so
    /// long that all its nodes must have been replaced, everything known of it is dropped, and the new one is accepted.
    fn is_same_cluster(&self, answer: &GetMetadataResponse) -> bool {
        let (known, Some(metadata)) = (self.map.borrow().clone(), &answer.metadata) else {
            return true;
        };
        let Some(known) = known.filter(|known| known.cluster_id != metadata.cluster_id) else {
            return true;
        };
        if metadata.cluster_id.is_empty()
            || self
                .last_contact
                .lock()
                .is_some_and(|at| at.elapsed() <= DISCONNECTED_AFTER)
        {
            return false;
        }
        tracing::warn!(
            before = known.cluster_id,
            now = metadata.cluster_id,
            "the shard nodes form another cluster"
        );
        self.leaders.send_replace(Leaders::default());
        self.map.send_replace(None);
        self.traits.lock().clear();
        true
    }
}

fn disconnected_reason(map_is_known: bool, heard: Option<Duration>) -> Option<String> {
    match heard.filter(|_| map_is_known) {
        None => Some("no shard node has sent a cluster map yet".to_owned()),
        Some(age) => (age > DISCONNECTED_AFTER).then(|| format!("no shard node has answered for {} s", age.as_secs())),
    }
}

/// The error for an unknown collection.
pub(crate) fn unknown_collection(name: &str) -> ApiError {
    ApiError::new(Reason::CollectionNotFound, format!("there is no collection {name:?}")).with("collection", name)
}

/// When the latest run that succeeded began. Callers that arrive during a run share the next one.
#[derive(Debug, Default)]
struct SingleFlight(tokio::sync::Mutex<Option<Instant>>);

impl SingleFlight {
    /// Returns once a run that began after this call has succeeded: `work`, or that of another caller.
    async fn run<E>(&self, work: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        let asked = Instant::now();
        let mut latest = self.0.lock().await;
        if latest.is_none_or(|began| began <= asked) {
            let began = Instant::now();
            work.await?;
            *latest = Some(began);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
