//! Caches the cluster map and the group leaders. The cache polls the shard nodes about once a second, and immediately
//! when a request finds it stale.
//!
//! The cluster map is a snapshot of the cluster metadata: the nodes, the Raft groups and the collections. Polls also
//! return the score calibration of each model, which converts its raw similarity scores to relevances from 0 to 1.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use omma_cluster::generation::{descends_from, generation_of, origin_of};
use omma_cluster::schema::FieldView;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::models::strip_uncropped_suffix;
use omma_common::retry::Backoff;
use omma_proto_internal::v1::{Calibration, GetMetadataRequest, GetMetadataResponse, ModelTraits, ScoreScale};
use omma_server::single_flight::SingleFlight;
use parking_lot::Mutex;
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::sync::watch;

use super::leaders::Leaders;
use super::map::ClusterMap;
use super::recoveries::{Recoveries, preferred_id};
use super::{Collection, send_to_leader};
use crate::node_client::{NodeClient, NodePool};

/// How long a poll waits for a node's metadata.
const POLL_TIMEOUT: Duration = Duration::from_millis(800);
/// How long a poll waits for the other nodes after the first one has responded.
const POLL_GRACE_PERIOD: Duration = Duration::from_millis(100);
/// The poll interval until the first cluster map has arrived.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(200);
/// The coordinator reports that it is not ready if no shard node has responded for this long. This spans many polls, so
/// that overloaded shard nodes do not take coordinators out of service.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The smallest score range for which a projection (a learned linear transformation of embeddings) counts as
/// calibrated. The range extends from the typical score of unrelated images (`unrelated_score`) to the lowest score of
/// matching images (`match_threshold`). Converting a score to a relevance divides by this range.
const MIN_CALIBRATION_RANGE: f32 = 1e-4;

/// The newest known cluster map and leaders.
#[derive(Debug)]
pub struct ClusterCache {
    /// The addresses from `--shard-nodes`, through which the other nodes are discovered.
    seeds: Vec<String>,
    /// The value of `--cluster-id`.
    pinned_id: Option<String>,
    recoveries: Recoveries,
    /// The connections to the shard nodes.
    pub nodes: NodePool,
    map: watch::Sender<Option<Arc<ClusterMap>>>,
    /// The last known leader of each group.
    pub leaders: watch::Sender<Leaders>,
    /// The properties of each model (score calibration and text support) by vector space ID, as the nodes report them.
    traits: Mutex<BTreeMap<String, ModelTraits>>,
    /// When a node last responded to a poll.
    last_contact: Mutex<Option<Instant>>,
    refreshes: SingleFlight,
    linearizable_refreshes: SingleFlight,
}

impl ClusterCache {
    /// Creates an empty cache, which first asks the nodes at the addresses `seeds` for the map.
    pub fn new(seeds: Vec<String>, nodes: NodePool) -> Self {
        Self {
            seeds,
            pinned_id: None,
            recoveries: Recoveries::default(),
            nodes,
            map: watch::Sender::default(),
            leaders: watch::Sender::default(),
            traits: Mutex::default(),
            last_contact: Mutex::default(),
            refreshes: SingleFlight::default(),
            linearizable_refreshes: SingleFlight::default(),
        }
    }

    /// Restricts the cache to the cluster with this ID, and to its later recoveries.
    pub fn with_pinned_id(self, pinned_id: Option<String>) -> Self {
        Self { pinned_id, ..self }
    }

    /// Makes the cache ignore the nodes that `recoveries` left behind, and add new recoveries to them.
    pub fn with_recoveries(self, recoveries: Recoveries) -> Self {
        Self { recoveries, ..self }
    }

    fn may_use(&self, cluster_id: &str) -> bool {
        let matches_pin = self.pinned_id.as_ref().is_none_or(|id| descends_from(cluster_id, id));
        matches_pin && !self.recoveries.excludes(cluster_id)
    }

    /// Says in a message about missing shard nodes which nodes are ignored, because that may be the cause.
    fn add_ignored_nodes_hint(&self, message: String) -> String {
        match (&self.pinned_id, self.recoveries.path_in_use()) {
            (Some(id), _) => format!("{message} (nodes that do not match --cluster-id {id} are ignored)"),
            (None, Some(path)) => format!(
                "{message} (nodes that were lost in the recoveries that the coordinator lists in {} are ignored)",
                path.display()
            ),
            (None, None) => message,
        }
    }

    /// Returns clients for the nodes in `map`, and for the seeds, through which a node that has moved can be reached
    /// before it has registered its new address.
    pub fn nodes_and_seeds(&self, map: &ClusterMap) -> Vec<Arc<NodeClient>> {
        let registered = map.nodes.values().map(|node| &node.address);
        let addresses: BTreeSet<&String> = registered.chain(&self.seeds).collect();
        let clients = addresses.into_iter().map(|address| self.nodes.get(address));
        clients.flatten().collect()
    }

    /// Refreshes the cache periodically. Never returns.
    pub async fn poll(&self, interval: Duration) {
        loop {
            self.refresh().await;
            let wait = if self.cached_map().is_some() {
                interval
            } else {
                DISCOVERY_INTERVAL.min(interval)
            };
            let jitter = rand::rng().random_range(0.8..=1.2);
            tokio::time::sleep(wait.mul_f64(jitter)).await;
        }
    }

    /// Returns a channel that receives each new map.
    pub fn watch(&self) -> watch::Receiver<Option<Arc<ClusterMap>>> {
        self.map.subscribe()
    }

    /// Returns the time since a node last confirmed the map.
    pub fn time_since_last_contact(&self) -> Option<Duration> {
        self.last_contact.lock().map(|instant| instant.elapsed())
    }

    /// Returns why requests cannot be routed, or `None` if the map is known and any shard node is reachable.
    pub fn disconnected_reason(&self) -> Option<String> {
        disconnected_reason(self.map.borrow().is_some(), self.time_since_last_contact())
            .map(|reason| self.add_ignored_nodes_hint(reason))
    }

    /// Returns the cached map, without fetching one.
    pub fn cached_map(&self) -> Option<Arc<ClusterMap>> {
        self.map.borrow().clone()
    }

    /// Returns the score calibration and text support of a field's model or projection. Returns `None` if the field has
    /// neither a model nor a projection, or if no node has loaded the model.
    pub fn model_traits(&self, field: FieldView) -> Option<ModelTraits> {
        if let Some(projection) = &field.projection {
            let scale = ScoreScale {
                unrelated_score: projection.unrelated_score,
                match_threshold: projection.match_threshold,
            };
            let is_calibrated = scale.match_threshold - scale.unrelated_score >= MIN_CALIBRATION_RANGE;
            let image_scale = is_calibrated.then_some(scale);
            return Some(ModelTraits {
                calibration: Some(Calibration {
                    image_queries: image_scale,
                    text_queries: None,
                }),
                supports_text: false,
            });
        }
        if !field.has_model() {
            return None;
        }
        // A vector space ID identifies a model and its preprocessing. Each model has a base ID, and a variant of that
        // ID for uncropped images. `traits` is keyed by the base ID.
        self.traits
            .lock()
            .get(strip_uncropped_suffix(field.space_id()))
            .copied()
    }

    /// Returns the score calibration of a field, which is empty if it is unknown.
    pub fn calibration(&self, field: FieldView) -> Calibration {
        self.model_traits(field)
            .and_then(|traits| traits.calibration)
            .unwrap_or_default()
    }

    /// Reads the nodes, groups and field sources from the metadata leader. For a backup, also reads the collection
    /// `backup_collection_uid` and its subscriptions (stored queries), including their embeddings.
    ///
    /// # Errors
    /// Fails if the metadata leader does not respond in time.
    pub async fn read_metadata(
        &self,
        backup_collection_uid: Option<u64>,
        deadline: Deadline,
    ) -> Result<GetMetadataResponse, ApiError> {
        let request = GetMetadataRequest {
            linearizable: true,
            backup_collection_uid: backup_collection_uid.unwrap_or_default(),
            without_entries: true,
            ..Default::default()
        };
        send_to_leader(self, METADATA_GROUP, deadline, request).await
    }

    /// Returns the cached map, and fetches it first if there is none.
    ///
    /// # Errors
    /// Fails if no node has sent a map yet.
    pub async fn map(&self) -> Result<Arc<ClusterMap>, ApiError> {
        if let Some(map) = self.cached_map() {
            return Ok(map);
        }
        Box::pin(self.refresh()).await;
        self.cached_map().ok_or_else(|| {
            let message = format!(
                "none of the shard nodes {} has sent a cluster map yet",
                self.seeds.join(", ")
            );
            ApiError::new(Reason::ClusterForming, self.add_ignored_nodes_hint(message))
        })
    }

    /// Reads the map from the metadata leader, so that it reflects all changes that were committed before this call.
    ///
    /// # Errors
    /// Fails if the metadata leader does not respond in time.
    pub async fn fresh_map(&self, deadline: Deadline) -> Result<Arc<ClusterMap>, ApiError> {
        let refresh = async {
            let request = GetMetadataRequest {
                linearizable: true,
                ..self.metadata_request()
            };
            let response = send_to_leader(self, METADATA_GROUP, deadline, request).await?;
            self.apply_metadata(response);
            Ok::<_, ApiError>(())
        };
        deadline
            .run("reading the metadata", self.linearizable_refreshes.run(refresh))
            .await??;
        self.map().await
    }

    /// Looks up a collection with `find`. On a cache miss, reads the map from the metadata leader, because another
    /// coordinator may have just created the collection. `name` is only used in the error.
    ///
    /// # Errors
    /// Fails if there is no such collection, or if the metadata leader does not respond in time.
    pub async fn collection(
        &self,
        name: &str,
        find: impl Fn(&ClusterMap) -> Option<&Arc<Collection>>,
        deadline: Deadline,
    ) -> Result<Arc<Collection>, ApiError> {
        if let Some(collection) = find(&*self.map().await?) {
            return Ok(Arc::clone(collection));
        }
        find(&*Box::pin(self.fresh_map(deadline)).await?)
            .cloned()
            .ok_or_else(|| unknown_collection(name))
    }

    /// Returns clients for the replicas of `group`, including its read replicas.
    pub(crate) fn readable_replicas(&self, map: &ClusterMap, group: GroupId) -> impl Iterator<Item = Arc<NodeClient>> {
        let nodes = map.replicas(group).iter().chain(map.serving_read_replicas(group));
        let addresses = nodes.filter_map(|id| map.address(*id));
        addresses.filter_map(|address| self.nodes.get(address).ok())
    }

    /// Returns clients for the replicas of `group`: healthy nodes first, and then by ascending load. Ties are broken
    /// randomly, so that coordinators do not all choose the same node.
    pub fn preferred_replicas(&self, map: &ClusterMap, group: GroupId) -> Vec<Arc<NodeClient>> {
        let mut nodes: Vec<_> = self.readable_replicas(map, group).collect();
        nodes.shuffle(&mut rand::rng());
        nodes.sort_by_cached_key(|node| (node.is_in_cooldown(), node.in_flight()));
        nodes
    }

    /// Polls all nodes, and ignores those that cannot be reached. Concurrent callers share one poll.
    pub async fn refresh(&self) {
        let run = async {
            self.poll_all().await;
            if let Some(map) = self.cached_map() {
                self.recoveries.record(&map.cluster_id).await;
            }
            Ok::<_, Infallible>(())
        };
        let Ok(()) = self.refreshes.run(run).await;
    }

    /// Returns a map whose epoch, the version of its routing information, is at least `epoch`.
    ///
    /// # Errors
    /// Fails if the metadata leader does not respond in time.
    pub async fn map_with_min_epoch(&self, epoch: u64, deadline: Deadline) -> Result<Arc<ClusterMap>, ApiError> {
        if self.map().await?.epoch < epoch {
            self.refresh().await;
        }
        match self.map().await? {
            map if map.epoch >= epoch => Ok(map),
            _ => self.fresh_map(deadline).await,
        }
    }

    /// Refreshes the map and backs off before a retry. Returns `false` if there is no time left to retry.
    pub async fn wait_for_new_map(&self, backoff: &mut Backoff, deadline: Deadline) -> bool {
        let pause = async {
            self.refresh().await;
            backoff.sleep(deadline).await
        };
        deadline.run("a newer cluster map", pause).await.unwrap_or(false)
    }

    pub(crate) fn metadata_request(&self) -> GetMetadataRequest {
        let (known_version, known_cluster_id) = self
            .cached_map()
            .map_or_else(Default::default, |map| (map.version, map.cluster_id.clone()));
        GetMetadataRequest {
            known_version,
            known_cluster_id,
            accepts_changes: true,
            ..Default::default()
        }
    }

    async fn poll_all(&self) {
        let Some(map) = self.cached_map() else {
            return self.discover().await;
        };
        let addresses = map.nodes.values().map(|node| node.address.as_str());
        if self.poll_nodes(addresses.collect()).await {
            return;
        }
        // All addresses in the map are outdated.
        if !self.poll_nodes(self.seeds.iter().map(String::as_str).collect()).await {
            tracing::debug!(seeds = ?self.seeds, "no shard node responded");
        }
    }

    /// Fetches the first map. The fastest response could come from a node that a recovery from quorum loss has fenced
    /// off, so this waits for the seeds and for the nodes that they know, and chooses among their cluster IDs.
    async fn discover(&self) {
        let mut responses = self.fetch_maps(self.seeds.iter().cloned().collect()).await;
        let mut addresses = BTreeSet::new();
        for metadata in responses.iter().filter_map(|response| response.metadata.as_ref()) {
            addresses.extend(metadata.nodes.iter().map(|node| node.address.clone()));
        }
        addresses.retain(|address| !self.seeds.contains(address));
        responses.extend(self.fetch_maps(addresses).await);

        responses.retain(|response| cluster_id_of(response).is_some_and(|id| self.may_use(id)));
        let chosen_id = preferred_id(responses.iter().filter_map(cluster_id_of).collect()).map(str::to_owned);
        responses.retain(|response| cluster_id_of(response) == chosen_id.as_deref());
        for response in responses {
            self.apply_metadata(response);
        }
    }

    /// Returns the responses of the nodes at `addresses` that respond within [`POLL_TIMEOUT`].
    async fn fetch_maps(&self, addresses: BTreeSet<String>) -> Vec<GetMetadataResponse> {
        let deadline = Deadline::after(POLL_TIMEOUT);
        let fetch = |address: String| async move {
            let client = self.nodes.get(&address).ok()?;
            client.send(deadline, GetMetadataRequest::default()).await.ok()
        };
        let responses = join_all(addresses.into_iter().map(fetch)).await;
        responses.into_iter().flatten().collect()
    }

    /// Polls the nodes at `addresses`, and returns whether any node of this cluster responded.
    async fn poll_nodes(&self, addresses: BTreeSet<&str>) -> bool {
        let deadline = Deadline::after(POLL_TIMEOUT);
        let clients = addresses.into_iter().filter_map(|address| self.nodes.get(address).ok());
        let poll_node = |client: Arc<NodeClient>| async move { client.send(deadline, self.metadata_request()).await };
        let mut responses: FuturesUnordered<_> = clients.map(poll_node).collect();

        let generation = self.nodes.generation().get();
        let mut wait_until = deadline;
        let mut has_response = false;
        while let Ok(Some(response)) = tokio::time::timeout_at(wait_until.instant(), responses.next()).await {
            if let Ok(response) = response {
                has_response |= self.apply_metadata(response);
                wait_until = wait_until.capped_at(POLL_GRACE_PERIOD);
            }
            // The remaining responses may name leaders of the previous generation, possibly with higher terms.
            if self.nodes.generation().get() != generation {
                break;
            }
        }
        has_response
    }

    /// Updates the cache from a node's response. Returns `false` if it was ignored because it is from another cluster.
    fn apply_metadata(&self, response: GetMetadataResponse) -> bool {
        if !self.accept_cluster(&response) {
            return false;
        }

        *self.last_contact.lock() = Some(Instant::now());
        self.traits.lock().extend(response.model_traits);
        self.leaders.send_if_modified(|leaders| {
            let mut is_modified = false;
            for hint in &response.leaders {
                is_modified |= leaders.observe_term(hint.group_id, hint.leader_node_id, hint.term);
            }
            is_modified
        });

        // The cluster ID is empty until the cluster has formed.
        let metadata = response.metadata.filter(|metadata| !metadata.cluster_id.is_empty());
        let map = match response.changes {
            Some(changes) => self.cached_map().and_then(|map| map.with_changes(&changes).transpose()),
            None => metadata.map(ClusterMap::from_metadata),
        };
        match map {
            Some(Ok(map)) => self.install_map(Arc::new(map)),
            Some(Err(error)) => tracing::warn!(%error, "ignored an invalid cluster map"),
            None => {}
        }
        true
    }

    /// Stores `map` if it is newer than the cached one, and drops the state of models and nodes that were removed.
    fn install_map(&self, map: Arc<ClusterMap>) {
        let is_newer = self.map.send_if_modified(|cached_map| {
            if cached_map
                .as_ref()
                .is_some_and(|cached_map| !supersedes(&map, cached_map))
            {
                return false;
            }
            if cached_map.is_none() {
                let nodes = map.nodes.len();
                let groups = map.groups.len();
                tracing::info!(cluster = map.cluster_id, nodes, groups, "found the cluster");
            }
            self.nodes.generation().set(generation_of(&map.cluster_id));
            *cached_map = Some(Arc::clone(&map));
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
            self.nodes.retain(
                &map.nodes_and_read_replicas()
                    .map(|node| node.address.as_str())
                    .chain(seeds)
                    .collect(),
            );
        }
    }

    /// Returns whether to accept a response, based on its cluster ID. A different cluster is only accepted if the
    /// cached one has been unreachable for [`DISCONNECT_TIMEOUT`], in which case the cache is cleared.
    ///
    /// A recovery from quorum loss also changes the ID. A recovery of the cached cluster is accepted at once. The nodes
    /// that the recovery declared lost are never accepted, even if they were recovered separately.
    fn accept_cluster(&self, response: &GetMetadataResponse) -> bool {
        if let Some(changes) = &response.changes {
            return self
                .cached_map()
                .is_some_and(|map| map.cluster_id == changes.cluster_id);
        }
        let Some(metadata) = &response.metadata else {
            return true;
        };
        if !self.may_use(&metadata.cluster_id) {
            return false;
        }
        let Some(cached_map) = self
            .cached_map()
            .filter(|cached_map| cached_map.cluster_id != metadata.cluster_id)
        else {
            return true;
        };
        let is_same_origin = origin_of(&metadata.cluster_id) == origin_of(&cached_map.cluster_id);
        let replaces_cached_cluster = if is_same_origin {
            descends_from(&metadata.cluster_id, &cached_map.cluster_id)
        } else {
            !metadata.cluster_id.is_empty()
                && self
                    .time_since_last_contact()
                    .is_none_or(|age| age > DISCONNECT_TIMEOUT)
        };
        if !replaces_cached_cluster {
            return false;
        }

        tracing::warn!(
            before = cached_map.cluster_id,
            now = metadata.cluster_id,
            "the shard nodes now belong to a different cluster"
        );
        self.leaders.send_replace(Leaders::default());
        if !is_same_origin {
            self.map.send_replace(None);
            self.traits.lock().clear();
        }
        true
    }
}

/// Returns the cluster ID in a response, or `None` if it has no map of a formed cluster.
fn cluster_id_of(response: &GetMetadataResponse) -> Option<&str> {
    let cluster_id = response.metadata.as_ref()?.cluster_id.as_str();
    (!cluster_id.is_empty()).then_some(cluster_id)
}

/// Returns whether `map` is a newer map of the same cluster as `other`.
fn supersedes(map: &ClusterMap, other: &ClusterMap) -> bool {
    let order = |map: &ClusterMap| (generation_of(&map.cluster_id), map.version);
    descends_from(&map.cluster_id, &other.cluster_id) && order(map) > order(other)
}

fn disconnected_reason(has_map: bool, time_since_last_contact: Option<Duration>) -> Option<String> {
    match time_since_last_contact {
        Some(age) if has_map => {
            (age > DISCONNECT_TIMEOUT).then(|| format!("no shard node has responded for {} s", age.as_secs()))
        }
        _ => Some("no shard node has sent a cluster map yet".to_owned()),
    }
}

/// Returns the error for a collection that does not exist.
pub fn unknown_collection(name: &str) -> ApiError {
    ApiError::new(Reason::CollectionNotFound, format!("there is no collection {name:?}"))
        .with_metadata("collection", name)
}

#[cfg(test)]
mod tests;
