//! The cluster map: an immutable snapshot of the cluster metadata, indexed for routing. An image ID hashes to a slot,
//! each slot is owned by one shard group, and each group has replicas on several nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use omma_cluster::metadata_records;
use omma_cluster::slot::{SLOT_COUNT, slot_of};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::v1::{Model, NodeState, VectorSpace};
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::{
    Group, GroupRequestHeader, JobEntry, Metadata, MetadataChanges, Node, SlotMove, SlotRange, SubscriptionEntry,
    SubscriptionKey,
};

use super::Collection;
use super::catalog::{Catalog, RetainedCollection};
use crate::node_client::{NodeRequest, RequestKind};

/// The nodes, shard groups and collections of the cluster at one metadata version.
#[derive(Debug, Clone)]
pub struct ClusterMap {
    /// The version of the cluster metadata as a whole.
    pub version: u64,
    /// The version of the routing information. Requests carry it, so that nodes can detect a stale map.
    pub epoch: u64,
    /// The cluster that this map describes.
    pub cluster_id: String,
    /// See `Metadata.feature_level`.
    feature_level: u32,
    /// The shard nodes, by ID, without the read replicas.
    pub nodes: BTreeMap<NodeId, Node>,
    /// The nodes that serve searches, but never vote. `Group.read_replicas` lists those that have caught up.
    pub read_replicas: BTreeMap<NodeId, Node>,
    /// The desired number of replicas of each shard group.
    pub replication_factor: u32,
    /// The Raft groups, by ID.
    pub groups: BTreeMap<GroupId, Group>,
    /// The collections, by name.
    pub collections: Arc<BTreeMap<String, Arc<Collection>>>,
    /// The collections that can be undeleted, ordered by UID.
    pub deleted_collections: Arc<[RetainedCollection]>,
    /// Maps each alias to a collection name. Aliases and collections share one namespace.
    pub aliases: Arc<BTreeMap<String, String>>,
    /// The vector space (the ID and dimension of the embeddings) of the model that the shard nodes were started with.
    pub encoder_space: Option<VectorSpace>,
    /// The saved queries that new images are matched against, sorted by collection UID and subscription ID. Their
    /// embeddings are only included if the map was read for a backup.
    subscriptions: SharedList<SubscriptionEntry>,
    /// Ordered by name.
    pub models: Vec<Model>,
    /// Ordered by ID.
    pub jobs: SharedList<JobEntry>,
    /// Whether an admin has paused moving replicas between nodes, and slots between shard groups.
    pub moves_paused: bool,
    /// The transfers of slots between shard groups for resharding.
    pub slot_moves: Vec<SlotMove>,
    /// The ID of the latest slot move.
    pub last_move_id: u64,
    /// The ID of the latest request of a client to erase deleted data from the disks.
    pub last_manual_erasure_id: u64,
    /// The desired number of shard groups.
    pub target_groups: u32,
    /// Has the metadata that this map was built from.
    catalog: Catalog,
    /// The shard group that owns each slot.
    slot_owners: Box<[GroupId]>,
    all_nodes: Vec<NodeId>,
}

impl ClusterMap {
    /// Returns a copy of `request` for one attempt, with this map's epoch and schema and the current time in its
    /// header.
    pub fn prepare_request<R: NodeRequest>(&self, request: &R) -> R {
        let mut request = request.clone();
        if let Some(header) = request.header() {
            header.epoch = self.epoch;

            // The request may have been built before a field was added, so update the schema in its header. Otherwise,
            // a group that has just received slots could store new images without that field. If the field's backfill
            // job has already finished, nothing would compute the missing values later.
            let collection = self
                .collection_by_uid(header.uid())
                .filter(|collection| collection.cluster_id == header.cluster_id);
            // A read within a namespace has had some fields masked. It keeps the schema that was used for the masking,
            // so that the replica can check that schema.
            let is_masked = R::KIND != RequestKind::Write && !header.namespace_prefix.is_empty();
            if let Some(collection) = collection.filter(|collection| !is_masked && !collection.has_same_fields(header))
            {
                let GroupRequestHeader {
                    fields,
                    last_field_id,
                    default_field,
                    embedding_field,
                    ..
                } = collection.request_header(header.group_id);
                *header = GroupRequestHeader {
                    fields,
                    last_field_id,
                    default_field,
                    embedding_field,
                    ..std::mem::take(header)
                };
            }

            header.live_at_version = if collection.is_some() { self.version } else { 0 };
            // Only collections whose images can expire need the current time.
            header.now = (!header.expiry_attribute.is_empty()).then(|| SystemTime::now().into());
            // A replica may only serve the request once it has applied the log entry that gave the group its slots.
            header.slot_assignment_log_index = self
                .groups
                .get(&header.group_id)
                .map_or(0, |group| group.slot_assignment_log_index);
        }
        request
    }

    /// Builds a map from the cluster metadata.
    ///
    /// # Errors
    /// Fails if a slot does not have exactly one owner, or if a group has no replicas or one on an unknown node.
    pub fn from_metadata(metadata: Metadata) -> Result<Self, String> {
        Self::new(metadata, &Catalog::default())
    }

    /// Returns this map with `changes`, or `None` if they do not continue its version. Unchanged parts are shared.
    ///
    /// # Errors
    /// Fails if the changes cannot be decoded, or for the reasons of [`Self::from_metadata`].
    pub fn with_changes(&self, changes: &MetadataChanges) -> Result<Option<Self>, String> {
        let metadata = metadata_records::with_changes(&self.catalog.metadata, changes);
        let metadata = metadata.map_err(|error| error.to_string())?;
        metadata.map(|metadata| Self::new(metadata, &self.catalog)).transpose()
    }

    fn new(metadata: Metadata, previous_catalog: &Catalog) -> Result<Self, String> {
        let catalog = previous_catalog.updated(&metadata);
        let by_id = |node: Node| (node.node_id, node);
        let mut nodes: BTreeMap<_, _> = metadata.nodes.into_iter().map(by_id).collect();
        let mut read_replicas: BTreeMap<_, _> = metadata.read_replicas.into_iter().map(by_id).collect();
        for node in nodes.values_mut().chain(read_replicas.values_mut()) {
            if node.state() == NodeState::Unspecified {
                node.set_state(NodeState::Active);
            }
        }

        // The metadata group owns no slots, so its ID can serve as the marker for unassigned slots.
        let mut slot_owners = vec![METADATA_GROUP; SLOT_COUNT as usize].into_boxed_slice();
        let mut groups = BTreeMap::new();
        for group in metadata
            .groups
            .into_iter()
            .filter(|group| group.group_id != METADATA_GROUP)
        {
            let id = group.group_id;
            if group.replicas.is_empty() {
                return Err(format!("group {id} has no replicas"));
            }
            if let Some(node) = group.replicas.iter().find(|node| !nodes.contains_key(node)) {
                return Err(format!("group {id} has a replica on node {node}, which is not known"));
            }
            for slot in group.slots.iter().flat_map(|range| range.first..=range.last) {
                match slot_owners.get_mut(slot as usize) {
                    Some(owner) if *owner == METADATA_GROUP => *owner = id,
                    Some(owner) => return Err(format!("slot {slot} belongs to the groups {owner} and {id}")),
                    None => return Err(format!("group {id} owns slot {slot}, but there are only {SLOT_COUNT}")),
                }
            }
            groups.insert(id, group);
        }
        if let Some(slot) = slot_owners.iter().position(|group| *group == METADATA_GROUP) {
            return Err(format!("slot {slot} belongs to no group"));
        }

        Ok(Self {
            version: metadata.version,
            epoch: metadata.epoch,
            feature_level: metadata.feature_level,
            cluster_id: metadata.cluster_id,
            all_nodes: nodes.keys().copied().collect(),
            nodes,
            collections: Arc::clone(&catalog.collections),
            deleted_collections: Arc::clone(&catalog.deleted_collections),
            models: metadata.models,
            jobs: metadata.jobs,
            aliases: Arc::clone(&catalog.aliases),
            catalog,
            encoder_space: metadata.encoder_space.filter(|space| !space.id.is_empty()),
            subscriptions: metadata.subscriptions,
            moves_paused: metadata.moves_paused,
            slot_moves: metadata.slot_moves,
            last_move_id: metadata.last_move_id,
            last_manual_erasure_id: metadata.last_manual_erasure_id,
            read_replicas,
            replication_factor: match metadata.target_replication {
                0 => groups
                    .values()
                    .map(|group| group.replicas.len() as u32)
                    .max()
                    .unwrap_or(0),
                target => target,
            },
            target_groups: match metadata.target_groups {
                // No number has been requested, so the current number stays.
                0 => groups.len() as u32,
                target => target,
            },
            groups,
            slot_owners,
        })
    }

    /// Whether no shard node can still run the first release, which drops the metadata that it does not know.
    pub fn is_upgraded(&self) -> bool {
        const FIRST_RELEASE_LEVEL: u32 = 15;
        self.feature_level > FIRST_RELEASE_LEVEL
    }

    /// Checks [`Self::is_upgraded`]. `feature` is the subject of the error message.
    ///
    /// # Errors
    /// Fails with a retryable error during an upgrade.
    pub fn check_upgraded(&self, feature: &str) -> Result<(), ApiError> {
        if self.is_upgraded() {
            return Ok(());
        }
        let message = format!("{feature} is not available until all shard nodes have been upgraded");
        Err(ApiError::new(Reason::ClusterForming, message))
    }

    /// Returns the model that the shard nodes were started with.
    pub fn default_model(&self) -> Option<&Model> {
        self.models
            .iter()
            .find(|model| model.vector_space == self.encoder_space)
    }

    /// Returns the subscriptions of a collection, oldest first.
    pub fn subscriptions(&self, uid: CollectionUid) -> impl Iterator<Item = &SubscriptionEntry> {
        let first = self.subscriptions.partition_point(|entry| entry.uid() < uid);
        self.subscriptions[first..]
            .iter()
            .map(|entry| &**entry)
            .take_while(move |entry| entry.uid() == uid)
    }

    /// Whether a subscription and its collection exist.
    pub(crate) fn has_subscription(&self, key: SubscriptionKey) -> bool {
        let SubscriptionKey {
            collection_uid,
            subscription_id,
        } = key;
        let position = self
            .subscriptions
            .binary_search_by_key(&(collection_uid, subscription_id), |entry| {
                (entry.collection_uid, entry.id)
            });
        position.is_ok() && self.collection_by_uid(CollectionUid(collection_uid)).is_some()
    }

    /// Returns the shard group that owns an image ID.
    pub fn group_for_image(&self, image_id: &str) -> GroupId {
        self.slot_owners[slot_of(image_id) as usize]
    }

    /// Returns the nodes that hold replicas of `group`, which is empty for a removed group. Every node holds a replica
    /// of the metadata group.
    pub fn replicas(&self, group: GroupId) -> &[NodeId] {
        match group {
            METADATA_GROUP => &self.all_nodes,
            _ => self.groups.get(&group).map_or(&[], |group| group.replicas.as_slice()),
        }
    }

    /// Returns the read replicas that have caught up with `group`. A read replica of any shard group also has the
    /// metadata and the models, so those of the first one stand in for the metadata group.
    pub fn serving_read_replicas(&self, group: GroupId) -> &[NodeId] {
        let group = match group {
            METADATA_GROUP => self.groups.values().next(),
            _ => self.groups.get(&group),
        };
        group.map_or(&[], |group| &group.read_replicas)
    }

    /// Returns the number of shard group replicas that are on `node` or are moving to it. For a read replica, this is
    /// the number of groups that it serves.
    pub fn replica_count(&self, node: NodeId) -> u32 {
        let is_incoming = |group: &Group| {
            group
                .r#move
                .as_ref()
                .is_some_and(|replica_move| replica_move.to_node_id == node)
        };
        self.groups
            .values()
            .filter(|group| group.replicas.contains(&node) || group.read_replicas.contains(&node) || is_incoming(group))
            .count() as u32
    }

    /// Finds a node by its decimal ID or its address.
    pub fn find_node(&self, node: &str) -> Option<NodeId> {
        let by_id = node.parse().ok().filter(|id| self.nodes.contains_key(id));
        by_id.or_else(|| {
            let has_address = |candidate: &Node| candidate.address == node && candidate.state() != NodeState::Replaced;
            self.nodes
                .iter()
                .find(|(_, candidate)| has_address(candidate))
                .map(|(id, _)| *id)
        })
    }

    /// Returns the shard nodes, followed by the read replicas.
    pub fn nodes_and_read_replicas(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().chain(self.read_replicas.values())
    }

    /// Returns the `host:port` of a shard node or read replica.
    pub fn address(&self, node: NodeId) -> Option<&str> {
        let entry = self.nodes.get(&node).or_else(|| self.read_replicas.get(&node));
        entry.map(|node| node.address.as_str())
    }

    /// Resolves an alias to its collection name. Other names are returned unchanged.
    pub fn resolve_alias<'a>(&'a self, name: &'a str) -> &'a str {
        self.aliases.get(name).map_or(name, String::as_str)
    }

    /// Looks up a collection by name or alias.
    pub fn collection(&self, name: &str) -> Option<&Arc<Collection>> {
        self.collections.get(self.resolve_alias(name))
    }

    /// Looks up a collection by UID.
    pub fn collection_by_uid(&self, uid: CollectionUid) -> Option<&Arc<Collection>> {
        self.catalog.collections_by_uid.get(&uid.0)
    }
}

/// Returns the total number of slots in the ranges.
pub fn slot_count(slots: &[SlotRange]) -> u32 {
    slots.iter().flat_map(|range| range.first..=range.last).count() as u32
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1 as node;
    use proptest::prelude::*;

    use super::*;

    /// Returns metadata for three nodes, with the slots split into groups at `split_points`.
    fn metadata(split_points: &[u32]) -> Metadata {
        let mut boundaries: Vec<u32> = split_points.to_vec();
        boundaries.extend([0, u32::from(SLOT_COUNT)]);
        boundaries.sort_unstable();
        boundaries.dedup();
        let groups = boundaries.windows(2).zip(1..).map(|(range, id)| node::Group {
            group_id: id,
            slots: vec![node::SlotRange {
                first: range[0],
                last: range[1] - 1,
            }],
            replicas: vec![1, 2, 3],
            ..Default::default()
        });
        let nodes = (1..=3).map(|id| node::Node {
            node_id: id,
            address: format!("n{id}:1"),
            ..Default::default()
        });
        Metadata {
            version: 7,
            cluster_id: "c".into(),
            epoch: 3,
            nodes: nodes.collect(),
            groups: groups.collect(),
            ..Default::default()
        }
    }

    proptest! {
        #[test]
        fn every_id_belongs_to_the_group_that_owns_its_slot(
            split_points in prop::collection::vec(1u32..4096, 0..8), id in ".{1,40}",
        ) {
            let metadata = metadata(&split_points);
            let map = ClusterMap::from_metadata(metadata.clone()).unwrap();
            let slot = u32::from(slot_of(&id));
            let has_slot = |range: &SlotRange| range.first <= slot && slot <= range.last;
            let owner = metadata.groups.iter().find(|group| group.slots.iter().any(has_slot)).unwrap();
            prop_assert_eq!(map.group_for_image(&id), owner.group_id);
            prop_assert_eq!(map.groups.values().map(|group| slot_count(&group.slots)).sum::<u32>(), u32::from(SLOT_COUNT));
        }
    }

    #[test]
    fn invalid_maps_are_rejected() {
        let error_after = |change: fn(&mut Metadata)| {
            let mut metadata = metadata(&[2000]);
            change(&mut metadata);
            ClusterMap::from_metadata(metadata).unwrap_err()
        };
        for (problem, expected) in [
            (
                error_after(|metadata| metadata.groups[0].slots[0].last = 1998),
                "slot 1999 belongs to no group",
            ),
            (
                error_after(|metadata| metadata.groups[0].slots[0].last = 2000),
                "slot 2000 belongs to the groups 1 and 2",
            ),
            (
                error_after(|metadata| metadata.groups[1].slots[0].last = 4096),
                "group 2 owns slot 4096, but there are only 4096",
            ),
            (
                error_after(|metadata| metadata.groups[1].replicas[2] = 9),
                "group 2 has a replica on node 9, which is not known",
            ),
            (
                error_after(|metadata| metadata.groups[1].replicas.clear()),
                "group 2 has no replicas",
            ),
            (
                error_after(|metadata| metadata.groups.clear()),
                "slot 0 belongs to no group",
            ),
        ] {
            assert_eq!(problem, expected);
        }
    }

    #[test]
    fn only_a_read_within_a_namespace_keeps_its_schema() {
        let mut metadata = metadata(&[]);
        metadata.collections.push(node::CollectionEntry {
            collection: Some(Default::default()),
            last_field_id: 17,
            ..Default::default()
        });
        let map = ClusterMap::from_metadata(metadata).unwrap();

        for (prefix, expected) in [("", 17), ("seller1/", 16)] {
            let request = node::CountGroupRequest {
                header: Some(GroupRequestHeader {
                    cluster_id: "c".into(),
                    last_field_id: 16,
                    namespace_prefix: prefix.into(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            assert_eq!(map.prepare_request(&request).header.unwrap().last_field_id, expected);

            let write = node::UpsertImagesRequest {
                header: request.header,
                ..Default::default()
            };
            assert_eq!(map.prepare_request(&write).header.unwrap().last_field_id, 17);
        }
    }

    #[test]
    fn the_metadata_group_lives_on_every_node() {
        let map = ClusterMap::from_metadata(metadata(&[])).unwrap();
        assert_eq!(map.replicas(METADATA_GROUP), [1, 2, 3]);
        assert_eq!(map.replicas(1), [1, 2, 3]);
        assert!(map.replicas(8).is_empty());
        assert_eq!((map.address(2), map.address(8)), (Some("n2:1"), None));
    }

    #[test]
    fn only_live_collections_are_resolved_and_only_retained_ones_are_listed() {
        let entry = |name: &str| node::CollectionEntry {
            collection: Some(omma_proto::v1::Collection {
                name: name.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut metadata = metadata(&[]);
        metadata.collections.push(entry("a"));
        for (name, purging) in [("b", false), ("c", true)] {
            metadata.deleted_collections.push(node::DeletedCollectionEntry {
                entry: Some(entry(name)),
                deletion: Some(Default::default()),
                purging,
                ..Default::default()
            });
        }
        metadata.aliases.push(omma_proto::v1::Alias {
            name: "x".into(),
            collection: "a".into(),
        });
        let map = ClusterMap::from_metadata(metadata).unwrap();
        assert!(map.collection("a").is_some());
        assert_eq!(
            map.collection("x").map(|collection| collection.entry.name.as_str()),
            Some("a")
        );
        assert!(map.collection("b").is_none() && map.collection("y").is_none());
        assert!(matches!(&map.deleted_collections[..], [deleted] if deleted.description.name == "b"));
    }
}
