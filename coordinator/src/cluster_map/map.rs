//! The cluster map: slots → groups → replicas → addresses, and the collections. Pure, built from the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_common::slot::{SLOTS, slot_of};
use omma_proto::internal::v1::{
    Group, GroupRequestHeader, JobEntry, Metadata, Node, SlotMove, SlotRange, SubscriptionEntry, SubscriptionKey,
};
use omma_proto::v1::{Model, NodeState, VectorSpace};

use super::Collection;
use crate::node_client::NodeRequest;

/// The cluster, at one metadata version.
#[derive(Debug, Clone)]
pub(crate) struct ClusterMap {
    pub(crate) version: u64,
    pub(crate) epoch: u64,
    pub(crate) cluster_id: String,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    pub(crate) collections: BTreeMap<String, Arc<Collection>>,
    /// The collection of each alias. No collection has the name of an alias.
    pub(crate) aliases: BTreeMap<String, String>,
    pub(crate) encoder_space: Option<VectorSpace>,
    /// Without their embeddings, unless the map is for a backup.
    subscriptions: Vec<SubscriptionEntry>,
    /// Ordered by name.
    pub(crate) models: Vec<Model>,
    /// Ordered by id.
    pub(crate) jobs: Vec<JobEntry>,
    pub(crate) moves_paused: bool,
    pub(crate) slot_moves: Vec<SlotMove>,
    /// Id of the latest slot move.
    pub(crate) last_move_id: u64,
    /// The number of shard groups that the cluster is to have.
    pub(crate) target_groups: u32,
    by_uid: BTreeMap<u64, Arc<Collection>>,
    slots: Box<[GroupId]>,
    all_nodes: Vec<NodeId>,
}

impl ClusterMap {
    /// A copy of `request` for one attempt: its header says which map it was sent by, and when.
    pub(crate) fn for_attempt<R: NodeRequest>(&self, request: &R) -> R {
        let mut request = request.clone();
        if let Some(header) = request.header() {
            header.epoch = self.epoch;
            // A group that has got its slots since must not get images without the fields that a job has backfilled there.
            let now = self
                .by_uid
                .get(&header.collection_uid)
                .filter(|now| now.cluster_id == header.cluster_id);
            if let Some(now) = now.filter(|now| !now.has_fields_of(header)) {
                let GroupRequestHeader {
                    fields,
                    last_field_id,
                    default_field,
                    embedding_field,
                    ..
                } = now.header(header.group_id);
                *header = GroupRequestHeader {
                    fields,
                    last_field_id,
                    default_field,
                    embedding_field,
                    ..std::mem::take(header)
                };
            }
            header.now = (!header.expiry_attribute.is_empty()).then(|| SystemTime::now().into());
            header.slots_index = self.groups.get(&header.group_id).map_or(0, |group| group.slots_index);
        }
        request
    }

    /// Builds and checks the map: every slot must have one owner, every replica an address. The error says what is
    /// wrong.
    pub(crate) fn from_metadata(metadata: Metadata) -> Result<Self, String> {
        let mut nodes: BTreeMap<_, _> = metadata.nodes.into_iter().map(|node| (node.node_id, node)).collect();
        let without_state = nodes.values_mut().filter(|node| node.state() == NodeState::Unspecified);
        without_state.for_each(|node| node.set_state(NodeState::Active));
        let mut slots = vec![METADATA_GROUP; SLOTS as usize].into_boxed_slice();
        let mut groups = BTreeMap::new();
        for group in metadata.groups.into_iter().filter(|g| g.group_id != METADATA_GROUP) {
            let id = group.group_id;
            if group.replicas.is_empty() {
                return Err(format!("group {id} has no replicas"));
            }
            if let Some(node) = group.replicas.iter().find(|node| !nodes.contains_key(node)) {
                return Err(format!("group {id} has a replica on node {node}, which is not known"));
            }
            for slot in group.slots.iter().flat_map(|range| range.first..=range.last) {
                match slots.get_mut(slot as usize) {
                    Some(owner) if *owner == METADATA_GROUP => *owner = id,
                    Some(owner) => return Err(format!("slot {slot} belongs to the groups {owner} and {id}")),
                    None => return Err(format!("group {id} owns slot {slot}, of {SLOTS}")),
                }
            }
            groups.insert(id, group);
        }
        if let Some(slot) = slots.iter().position(|g| *g == METADATA_GROUP) {
            return Err(format!("slot {slot} belongs to no group"));
        }
        let collections: BTreeMap<_, _> = metadata
            .collections
            .into_iter()
            .filter_map(|c| {
                let entry = c.collection?;
                let cluster_id = metadata.cluster_id.clone();
                Some((
                    entry.name.clone(),
                    Arc::new(Collection {
                        entry,
                        deleting: c.deleting,
                        last_field_id: c.last_field_id,
                        cluster_id,
                    }),
                ))
            })
            .collect();
        Ok(Self {
            version: metadata.version,
            epoch: metadata.epoch,
            cluster_id: metadata.cluster_id,
            all_nodes: nodes.keys().copied().collect(),
            nodes,
            by_uid: collections
                .values()
                .map(|collection| (collection.entry.uid, Arc::clone(collection)))
                .collect(),
            collections,
            models: metadata.models,
            jobs: metadata.jobs,
            aliases: metadata
                .aliases
                .into_iter()
                .map(|alias| (alias.name, alias.collection))
                .collect(),
            encoder_space: metadata.encoder_space.filter(|s| !s.id.is_empty()),
            subscriptions: metadata.subscriptions,
            moves_paused: metadata.moves_paused,
            slot_moves: metadata.slot_moves,
            last_move_id: metadata.last_move_id,
            target_groups: match metadata.target_groups {
                0 => groups.len() as u32,
                wanted => wanted,
            },
            groups,
            slots,
        })
    }

    /// The model that the shard nodes were started with.
    pub(crate) fn default_model(&self) -> Option<&Model> {
        self.models
            .iter()
            .find(|model| model.vector_space == self.encoder_space)
    }

    /// The subscriptions of a collection, the oldest first.
    pub(crate) fn subscriptions(&self, uid: u64) -> impl Iterator<Item = &SubscriptionEntry> {
        let first = self.subscriptions.partition_point(|entry| entry.collection_uid < uid);
        self.subscriptions[first..]
            .iter()
            .take_while(move |entry| entry.collection_uid == uid)
    }

    /// Whether a subscription and its collection exist.
    pub(crate) fn has_subscription(
        &self,
        SubscriptionKey {
            collection_uid,
            subscription_id,
        }: SubscriptionKey,
    ) -> bool {
        let found = self
            .subscriptions
            .binary_search_by_key(&(collection_uid, subscription_id), |one| (one.collection_uid, one.id));
        found.is_ok() && self.pinned_collection(collection_uid).is_some()
    }

    /// The group that owns the slot of an image id.
    pub(crate) fn group_of(&self, image_id: &str) -> GroupId {
        self.slots[slot_of(image_id) as usize]
    }

    /// Node ids of a group's replicas; none if the group was removed. Every node has a replica of the metadata group.
    pub(crate) fn replicas(&self, group: GroupId) -> &[NodeId] {
        match group {
            METADATA_GROUP => &self.all_nodes,
            _ => self.groups.get(&group).map_or(&[], |g| g.replicas.as_slice()),
        }
    }

    /// Number of shard group replicas that are on a node or are moving to it.
    pub(crate) fn replica_count(&self, node: NodeId) -> u32 {
        let coming = |g: &Group| g.r#move.as_ref().is_some_and(|m| m.to_node_id == node);
        self.groups
            .values()
            .filter(|g| g.replicas.contains(&node) || coming(g))
            .count() as u32
    }

    /// Finds a node by its id in decimal, or by its address.
    pub(crate) fn find(&self, node: &str) -> Option<NodeId> {
        let by_id = node.parse().ok().filter(|id| self.nodes.contains_key(id));
        by_id.or_else(|| {
            let at = |n: &Node| n.address == node && n.state() != NodeState::Replaced;
            self.nodes.iter().find(|(_, n)| at(n)).map(|(id, _)| *id)
        })
    }

    /// The address of a node.
    pub(crate) fn address(&self, node: NodeId) -> Option<&str> {
        self.nodes.get(&node).map(|n| n.address.as_str())
    }

    /// The name of the collection that has this alias; any other name as it is.
    pub(crate) fn resolve<'a>(&'a self, name: &'a str) -> &'a str {
        self.aliases.get(name).map_or(name, String::as_str)
    }

    /// The collection of this name or alias, unless it is being deleted.
    pub(crate) fn collection(&self, name: &str) -> Option<&Arc<Collection>> {
        self.collections.get(self.resolve(name)).filter(|c| !c.deleting)
    }

    /// The collection with this uid, unless it is being deleted.
    pub(crate) fn pinned_collection(&self, uid: u64) -> Option<&Arc<Collection>> {
        self.by_uid.get(&uid).filter(|collection| !collection.deleting)
    }
}

/// Number of slots in all ranges together.
pub(crate) fn slot_count(slots: &[SlotRange]) -> u32 {
    slots.iter().flat_map(|range| range.first..=range.last).count() as u32
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1 as node;
    use proptest::prelude::*;

    use super::*;

    /// Metadata with groups 1.. that own the ranges between `cuts`, on nodes 1 to 3.
    fn metadata(cuts: &[u32]) -> Metadata {
        let mut edges: Vec<u32> = cuts.to_vec();
        edges.extend([0, u32::from(SLOTS)]);
        edges.sort_unstable();
        edges.dedup();
        let groups = edges.windows(2).zip(1..).map(|(w, id)| node::Group {
            group_id: id,
            slots: vec![node::SlotRange {
                first: w[0],
                last: w[1] - 1,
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
        fn every_id_belongs_to_the_group_that_owns_its_slot(cuts in prop::collection::vec(1u32..4096, 0..8), id in ".{1,40}") {
            let metadata = metadata(&cuts);
            let map = ClusterMap::from_metadata(metadata.clone()).unwrap();
            let slot = u32::from(slot_of(&id));
            let owner = metadata.groups.iter().find(|g| g.slots.iter().any(|r| r.first <= slot && slot <= r.last)).unwrap();
            prop_assert_eq!(map.group_of(&id), owner.group_id);
            prop_assert_eq!(map.groups.values().map(|g| slot_count(&g.slots)).sum::<u32>(), u32::from(SLOTS));
        }
    }

    #[test]
    fn broken_maps_are_refused() {
        let broken = |change: fn(&mut Metadata)| {
            let mut m = metadata(&[2000]);
            change(&mut m);
            ClusterMap::from_metadata(m).unwrap_err()
        };
        for (problem, told) in [
            (
                broken(|m| m.groups[0].slots[0].last = 1998),
                "slot 1999 belongs to no group",
            ),
            (
                broken(|m| m.groups[0].slots[0].last = 2000),
                "slot 2000 belongs to the groups 1 and 2",
            ),
            (
                broken(|m| m.groups[1].slots[0].last = 4096),
                "group 2 owns slot 4096, of 4096",
            ),
            (
                broken(|m| m.groups[1].replicas[2] = 9),
                "group 2 has a replica on node 9, which is not known",
            ),
            (broken(|m| m.groups[1].replicas.clear()), "group 2 has no replicas"),
            (broken(|m| m.groups.clear()), "slot 0 belongs to no group"),
        ] {
            assert_eq!(problem, told);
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
    fn collections_being_deleted_are_not_shown() {
        let mut m = metadata(&[]);
        for (name, deleting) in [("a", false), ("b", true)] {
            let collection = omma_proto::v1::Collection {
                name: name.into(),
                uid: 1,
                ..Default::default()
            };
            m.collections.push(node::CollectionEntry {
                collection: Some(collection),
                deleting,
                ..Default::default()
            });
        }
        m.aliases = vec![omma_proto::v1::Alias {
            name: "x".into(),
            collection: "a".into(),
        }];
        let map = ClusterMap::from_metadata(m).unwrap();
        assert!(map.collection("a").is_some());
        assert_eq!(map.collection("x").map(|c| c.entry.name.as_str()), Some("a"));
        assert!(map.collection("b").is_none() && map.collection("y").is_none());
        assert!(map.collections.contains_key("b"));
    }
}
