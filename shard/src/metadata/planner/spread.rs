//! Chooses which moves to begin: first away from nodes that replicas must leave, then to nodes with fewer replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1::{Group, Node};
use omma_proto::v1::MoveReason;

use super::{ClusterView, Health, MAX_MOVES, Step};
use crate::metadata::nodes::is_active;

/// The placement after all current moves.
pub(super) struct Placement<'a> {
    zones: BTreeMap<NodeId, &'a str>,
    groups: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// Replicas and images of each node that can take more.
    load: BTreeMap<NodeId, (usize, u64)>,
}

impl<'a> Placement<'a> {
    pub(super) fn of(view: &ClusterView<'a>) -> Self {
        let mut placement = Self::new(&view.metadata.nodes, |id| view.usable(id));
        for group in &view.metadata.groups {
            let mut replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
            if let Some(m) = &group.r#move {
                replicas.remove(&m.from_node_id);
                replicas.insert(m.to_node_id);
            }
            placement.add(group.group_id, replicas, images(view, group.group_id));
        }
        placement
    }

    /// Without groups.
    pub(super) fn new(nodes: &'a [Node], usable: impl Fn(NodeId) -> bool) -> Self {
        Self {
            zones: nodes.iter().map(|n| (n.node_id, n.zone.as_str())).collect(),
            groups: BTreeMap::new(),
            load: nodes
                .iter()
                .filter(|n| usable(n.node_id))
                .map(|n| (n.node_id, (0, 0)))
                .collect(),
        }
    }

    pub(super) fn add(&mut self, group: GroupId, replicas: BTreeSet<NodeId>, images: u64) {
        for replica in &replicas {
            if let Some((count, sum)) = self.load.get_mut(replica) {
                *count += 1;
                *sum += images;
            }
        }
        self.groups.insert(group, replicas);
    }

    fn zones_of(&self, replicas: impl Iterator<Item = NodeId>) -> usize {
        replicas
            .map(|r| self.zones.get(&r).copied().unwrap_or_default())
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// In how many zones a group is after its replica moves from `from` to `to`.
    fn zones_after(&self, group: GroupId, from: NodeId, to: NodeId) -> usize {
        let replicas = self.groups.get(&group).into_iter().flatten().copied();
        self.zones_of(replicas.filter(|r| *r != from).chain([to]))
    }

    /// Nodes that could take a replica of `group`.
    fn possible_targets(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        let replicas = self.groups.get(&group);
        self.load
            .keys()
            .copied()
            .filter(move |n| replicas.is_none_or(|r| !r.contains(n)))
    }

    /// The best node for a replica of `group` that must leave `from`: most zones, then fewest replicas, then fewest images.
    fn best_target(&self, group: GroupId, from: NodeId) -> Option<NodeId> {
        let rank = |to: &NodeId| {
            (
                Reverse(self.zones_after(group, from, *to)),
                self.load.get(to).copied(),
                *to,
            )
        };
        self.possible_targets(group).min_by_key(rank)
    }

    /// The move that improves the placement most, if any does. It puts a group into more zones; or it takes a replica from a
    /// node that has at least two more than the target, without losing a zone.
    pub(super) fn best_move(&self, movable: impl Fn(GroupId) -> bool) -> Option<(GroupId, NodeId, NodeId)> {
        let mut best = None;
        for (&group, replicas) in self.groups.iter().filter(|(g, _)| movable(**g)) {
            let zones = self.zones_of(replicas.iter().copied());
            for &from in replicas {
                let Some(&(have, _)) = self.load.get(&from) else {
                    continue;
                };
                for to in self.possible_targets(group) {
                    let (get, images) = self.load.get(&to).copied().unwrap_or_default();
                    let gained = self.zones_after(group, from, to) as i64 - zones as i64;
                    let evened = have as i64 - get as i64;
                    if gained > 0 || (gained == 0 && evened >= 2) {
                        let worth = (gained, evened, Reverse(images));
                        if best.as_ref().is_none_or(|(w, _)| worth > *w) {
                            best = Some((worth, (group, from, to)));
                        }
                    }
                }
            }
        }
        best.map(|(_, found)| found)
    }

    /// Nodes for the replicas of a group beside `groups`: spread evenly over as many zones as possible, then with fewest
    /// replicas. `None` if too few nodes can be used.
    pub(super) fn place_new(&self, groups: &[Group], replication: usize) -> Option<Vec<NodeId>> {
        let firsts = |id: NodeId| groups.iter().filter(|g| g.replicas.first() == Some(&id)).count();
        let mut chosen: Vec<NodeId> = Vec::new();
        while chosen.len() < replication {
            let left = self.load.keys().copied().filter(|id| !chosen.contains(id));
            let in_zone = |id: &NodeId| {
                chosen
                    .iter()
                    .filter(|c| self.zones.get(*c) == self.zones.get(id))
                    .count()
            };
            let best = left.min_by_key(|id| (in_zone(id), self.load.get(id).copied(), *id))?;
            chosen.push(best);
        }
        // The first one will lead.
        chosen.sort_by_key(|id| (firsts(*id), *id));
        Some(chosen)
    }

    pub(super) fn apply(&mut self, group: GroupId, from: NodeId, to: NodeId, images: u64) {
        if let Some(replicas) = self.groups.get_mut(&group) {
            replicas.remove(&from);
            replicas.insert(to);
        }
        if let Some((count, sum)) = self.load.get_mut(&from) {
            *count -= 1;
            *sum = sum.saturating_sub(images);
        }
        if let Some((count, sum)) = self.load.get_mut(&to) {
            *count += 1;
            *sum += images;
        }
    }
}

/// Moves to begin now. Moves that only balance the load wait until no node is away and nothing else moves.
pub(super) fn begin(view: &ClusterView) -> Vec<Step> {
    let mut placement = Placement::of(view);
    let under_way = view.metadata.groups.iter().filter_map(|g| g.r#move.as_ref());
    let mut receiving: BTreeSet<NodeId> = under_way.clone().map(|m| m.to_node_id).collect();
    let mut moves = under_way.count();
    let mut steps = Vec::new();
    let mut any_must_leave = false;
    for group in view.metadata.groups.iter().filter(|g| can_begin(view, g)) {
        let leaving = group.replicas.iter().find_map(|r| Some((*r, view.must_leave(*r)?)));
        let Some((from, reason)) = leaving else { continue };
        any_must_leave = true;
        // If the best node is receiving another replica, the move waits for it.
        let Some(to) = placement.best_target(group.group_id, from) else {
            continue;
        };
        if moves < MAX_MOVES && receiving.insert(to) {
            placement.apply(group.group_id, from, to, images(view, group.group_id));
            steps.push(Step::StartMove {
                group: group.group_id,
                from,
                to,
                reason,
            });
            moves += 1;
        }
    }
    let none_away = view
        .metadata
        .nodes
        .iter()
        .all(|n| view.health(n.node_id) != Health::Away || !is_active(n));
    if any_must_leave || moves > 0 || !none_away {
        return steps;
    }
    let movable = view
        .metadata
        .groups
        .iter()
        .filter(|g| can_begin(view, g))
        .map(|g| g.group_id);
    let mut movable: BTreeSet<GroupId> = movable.collect();
    while moves < MAX_MOVES
        && let Some((group, from, to)) = placement.best_move(|id| movable.contains(&id))
        && receiving.insert(to)
    {
        placement.apply(group, from, to, images(view, group));
        steps.push(Step::StartMove {
            group,
            from,
            to,
            reason: MoveReason::Spread,
        });
        movable.remove(&group);
        moves += 1;
    }
    steps
}

fn images(view: &ClusterView, group: GroupId) -> u64 {
    view.groups.get(&group).map_or(0, |g| g.images)
}

/// Whether the group's members match the map, and none of them moves.
fn can_begin(view: &ClusterView, group: &Group) -> bool {
    let replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
    let in_order = |m: &super::GroupView| m.committed && !m.joint && m.learners.is_empty() && m.voters == replicas;
    group.r#move.is_none() && view.groups.get(&group.group_id).is_some_and(in_order)
}

/// Spreads preferred leaders over as many nodes as possible.
pub(super) fn prefer(view: &ClusterView) -> Option<Step> {
    let quiet = view.metadata.groups.iter().all(|g| can_begin(view, g));
    let (group, node) = better_first_replica(&view.metadata.groups, |id| view.usable(id)).filter(|_| quiet)?;
    Some(Step::Prefer { group, node })
}

/// A group that should have another first replica, and the node of that replica. The node of the current one has at least two
/// first replicas more.
pub(super) fn better_first_replica(groups: &[Group], usable: impl Fn(NodeId) -> bool) -> Option<(GroupId, NodeId)> {
    let mut firsts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for first in groups.iter().filter_map(|g| g.replicas.first()) {
        *firsts.entry(*first).or_default() += 1;
    }
    let count = |id: &NodeId| firsts.get(id).copied().unwrap_or(0);
    groups.iter().find_map(|group| {
        let (first, others) = group.replicas.split_first()?;
        let to = others.iter().filter(|id| usable(**id)).min_by_key(|id| count(id))?;
        (count(first) >= count(to) + 2).then_some((group.group_id, *to))
    })
}
