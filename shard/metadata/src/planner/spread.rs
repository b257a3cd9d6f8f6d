//! Chooses which replica moves to start. Evicting replicas from draining, replaced and lost nodes takes priority over
//! adding replicas for a higher replication factor, and both over balancing them across zones and nodes.
//!
//! A node is *replaced* if a new node has taken over its address, *lost* if it has been unreachable for a long time,
//! and *usable* if it is active and responds. A group's *preferred leader* is the first node in its list of replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, NodeId};
use omma_proto::v1::MoveReason;
use omma_proto_internal::v1::{Group, Node};

use super::{ClusterView, GroupView, Health, MAX_CONCURRENT_MOVES, Step};
use crate::moves::NO_NODE;
use crate::nodes::is_active;
use crate::replication::replication_factor;

/// Two nodes are rebalanced only if their numbers of replicas or leaders differ by at least this much. With a
/// difference of one, a move would just reverse the imbalance.
const MIN_IMBALANCE: usize = 2;

/// The load of a node, ordered by replicas and then by images.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    replicas: usize,
    images: u64,
}

/// A move of a group's replica from one node to another. One of the two may be [`NO_NODE`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) group: GroupId,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
}

impl Move {
    fn into_start_step(self, reason: MoveReason) -> Step {
        let Self { group, from, to } = self;
        Step::StartMove {
            group,
            from,
            to,
            reason,
        }
    }
}

/// How much a move improves the placement. Greater is better, and the fields are in order of priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Benefit {
    /// How many pairs of replicas no longer share a zone.
    pairs_separated: i64,
    /// How many more replicas the source has than the target.
    imbalance: i64,
    /// The number of images on the target. Fewer is better.
    target_images: Reverse<u64>,
}

/// Where the replicas will be once all moves in progress have completed.
pub(super) struct Placement<'a> {
    zones: BTreeMap<NodeId, &'a str>,
    groups: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// Contains only the nodes that can receive replicas.
    loads: BTreeMap<NodeId, Load>,
}

impl<'a> Placement<'a> {
    /// Creates a placement without groups.
    pub(super) fn new(nodes: &'a [Node], is_usable: impl Fn(NodeId) -> bool) -> Self {
        Self {
            zones: nodes.iter().map(|node| (node.node_id, node.zone.as_str())).collect(),
            groups: BTreeMap::new(),
            loads: nodes
                .iter()
                .filter(|node| is_usable(node.node_id))
                .map(|node| (node.node_id, Load::default()))
                .collect(),
        }
    }

    pub(super) fn from_view(view: &ClusterView<'a>) -> Self {
        let mut placement = Self::new(&view.metadata.nodes, |id| view.is_usable(id));
        for group in &view.metadata.groups {
            let mut replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
            if let Some(replica_move) = &group.r#move {
                replicas.remove(&replica_move.from_node_id);
                replicas.insert(replica_move.to_node_id);
                replicas.remove(&NO_NODE);
            }
            placement.add_group(group.group_id, replicas, image_count(view, group.group_id));
        }
        placement
    }

    pub(super) fn add_group(&mut self, group: GroupId, replicas: BTreeSet<NodeId>, images: u64) {
        for replica in &replicas {
            if let Some(load) = self.loads.get_mut(replica) {
                load.replicas += 1;
                load.images += images;
            }
        }
        self.groups.insert(group, replicas);
    }

    /// Counts the pairs of `nodes` that share a zone. The fewer there are, the more evenly the nodes are spread. The
    /// number of zones would not tell five replicas in the zones a, a, b, b, c from those in a, a, a, b, c.
    fn same_zone_pairs(&self, nodes: impl Iterator<Item = NodeId>) -> usize {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for node in nodes {
            *counts
                .entry(self.zones.get(&node).copied().unwrap_or_default())
                .or_default() += 1;
        }
        counts.values().map(|count| count * (count - 1) / 2).sum()
    }

    /// Counts the pairs of a group's replicas that would share a zone after a move.
    fn same_zone_pairs_after(&self, candidate: Move) -> usize {
        let replicas = self.groups.get(&candidate.group).into_iter().flatten().copied();
        let replicas = replicas.chain([candidate.to]);
        self.same_zone_pairs(replicas.filter(|replica| *replica != candidate.from && *replica != NO_NODE))
    }

    /// Returns the usable nodes that have no replica of `group`.
    fn possible_targets(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        let replicas = self.groups.get(&group);
        self.loads
            .keys()
            .copied()
            .filter(move |node| replicas.is_none_or(|replicas| !replicas.contains(node)))
    }

    /// Returns the best move for a replica that must leave `from`, or for a new one if that is [`NO_NODE`]: the one
    /// that spreads the group most evenly over zones, and then the one whose target has the lowest load.
    fn best_target(&self, group: GroupId, from: NodeId) -> Option<Move> {
        self.possible_targets(group)
            .map(|to| Move { group, from, to })
            .min_by_key(|candidate| {
                let load = self.loads.get(&candidate.to).copied();
                (self.same_zone_pairs_after(*candidate), load, candidate.to)
            })
    }

    /// Chooses the replica that a group with too many loses. One that does not count toward a quorum goes first, then
    /// one that must leave its node anyway. After that, the zones decide, and then the highest load.
    fn best_removal(&self, view: &ClusterView, group: GroupId) -> Option<Move> {
        let group_view = view.groups.get(&group)?;
        let to = NO_NODE;
        let candidates = self.groups.get(&group)?.iter().map(|&from| Move { group, from, to });
        // `false` sorts first.
        candidates.min_by_key(|candidate| {
            let node = candidate.from;
            let load = self.loads.get(&node).map(|load| load.replicas);
            (
                group_view.voters.contains(&node),
                view.is_available(group_view, node),
                view.eviction_reason(node).is_none(),
                self.same_zone_pairs_after(*candidate),
                Reverse(load),
                node == group_view.leader,
            )
        })
    }

    /// Returns the move that improves the placement most, if any does. A move is an improvement if it spreads a group
    /// more evenly over zones, or if it balances the replicas of two nodes at no cost to the zones.
    pub(super) fn best_move(&self, is_movable: impl Fn(GroupId) -> bool) -> Option<Move> {
        let mut best: Option<(Benefit, Move)> = None;
        for (&group, replicas) in self.groups.iter().filter(|(group, _)| is_movable(**group)) {
            let pair_count = self.same_zone_pairs(replicas.iter().copied());
            for &from in replicas {
                let Some(source) = self.loads.get(&from) else { continue };
                for to in self.possible_targets(group) {
                    let candidate = Move { group, from, to };
                    let target = self.loads.get(&to).copied().unwrap_or_default();
                    let benefit = Benefit {
                        pairs_separated: pair_count as i64 - self.same_zone_pairs_after(candidate) as i64,
                        imbalance: source.replicas as i64 - target.replicas as i64,
                        target_images: Reverse(target.images),
                    };

                    let balances_nodes = benefit.pairs_separated == 0 && benefit.imbalance >= MIN_IMBALANCE as i64;
                    let is_improvement = benefit.pairs_separated > 0 || balances_nodes;
                    if is_improvement && best.is_none_or(|(best_benefit, _)| benefit > best_benefit) {
                        best = Some((benefit, candidate));
                    }
                }
            }
        }
        best.map(|(_, best_move)| best_move)
    }

    /// Chooses the nodes for a new group: spread evenly over as many zones as possible, and then by lowest load. The
    /// first node is the preferred leader. Returns `None` if there are too few usable nodes.
    pub(super) fn place_new_group(&self, existing_groups: &[Group], replication: usize) -> Option<Vec<NodeId>> {
        let mut chosen_nodes: Vec<NodeId> = Vec::new();
        while chosen_nodes.len() < replication {
            let candidates = self.loads.keys().copied().filter(|id| !chosen_nodes.contains(id));
            let chosen_in_zone = |id: &NodeId| {
                chosen_nodes
                    .iter()
                    .filter(|other| self.zones.get(*other) == self.zones.get(id))
                    .count()
            };
            let best = candidates.min_by_key(|id| (chosen_in_zone(id), self.loads.get(id).copied(), *id))?;
            chosen_nodes.push(best);
        }

        let led_group_count = |id: NodeId| {
            existing_groups
                .iter()
                .filter(|group| group.replicas.first() == Some(&id))
                .count()
        };
        chosen_nodes.sort_by_key(|id| (led_group_count(*id), *id));
        Some(chosen_nodes)
    }

    /// Updates the placement and the node loads for a move. `images` is the number of images in the moved replica.
    pub(super) fn apply(&mut self, replica_move: Move, images: u64) {
        if let Some(replicas) = self.groups.get_mut(&replica_move.group) {
            replicas.remove(&replica_move.from);
            replicas.insert(replica_move.to);
            replicas.remove(&NO_NODE);
        }
        if let Some(source) = self.loads.get_mut(&replica_move.from) {
            source.replicas -= 1;
            source.images = source.images.saturating_sub(images);
        }
        if let Some(target) = self.loads.get_mut(&replica_move.to) {
            target.replicas += 1;
            target.images += images;
        }
    }
}

/// A change that the replicas of a group must undergo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    FewerReplicas,
    Eviction(NodeId, MoveReason),
    MoreReplicas,
}

/// Returns what a group needs next. Dropping a surplus replica comes first, because it may make an eviction needless.
fn next_need(view: &ClusterView, group: &Group) -> Option<Need> {
    let factor = replication_factor(view.metadata);
    if group.replicas.len() > factor {
        return Some(Need::FewerReplicas);
    }

    let eviction = |node: &NodeId| Some(Need::Eviction(*node, view.eviction_reason(*node)?));
    // A recovery from quorum loss can leave a group short even in a cluster of the first release, which cannot add one.
    let can_grow = view.metadata.target_replication != 0 && group.replicas.len() < factor;
    let growth = can_grow.then_some(Need::MoreReplicas);
    group.replicas.iter().find_map(eviction).or(growth)
}

/// Returns the moves to start now. Balancing waits until no group needs a move or has one, and no active node is
/// temporarily offline.
pub(super) fn start_moves(view: &ClusterView) -> Vec<Step> {
    let mut placement = Placement::from_view(view);
    let active_moves = view.metadata.groups.iter().filter_map(|group| group.r#move.as_ref());
    let mut busy_targets: BTreeSet<NodeId> = active_moves
        .clone()
        .map(|replica_move| replica_move.to_node_id)
        .collect();
    let mut move_count = active_moves.count();

    let stable_groups = view.metadata.groups.iter().filter(|group| is_stable(view, group));
    let mut needs: Vec<(GroupId, Need)> = stable_groups
        .filter_map(|group| Some((group.group_id, next_need(view, group)?)))
        .collect();
    needs.sort_by_key(|(_, need)| *need == Need::MoreReplicas);

    let mut steps = Vec::new();
    for &(group, need) in &needs {
        let (best, reason) = match need {
            Need::FewerReplicas => (placement.best_removal(view, group), MoveReason::Replication),
            Need::Eviction(from, reason) => (placement.best_target(group, from), reason),
            Need::MoreReplicas => (placement.best_target(group, NO_NODE), MoveReason::Replication),
        };
        let Some(best) = best else { continue };
        // If the best target is receiving another replica, postpone this move instead of choosing a worse target.
        if move_count < MAX_CONCURRENT_MOVES && (best.to == NO_NODE || busy_targets.insert(best.to)) {
            placement.apply(best, image_count(view, group));
            steps.push(best.into_start_step(reason));
            move_count += 1;
        }
    }

    let is_any_node_offline = view
        .metadata
        .nodes
        .iter()
        .any(|node| is_active(node) && view.health(node.node_id) == Health::Offline);
    if !needs.is_empty() || move_count > 0 || is_any_node_offline {
        return steps;
    }
    balancing_moves(view, placement)
}

/// Returns the moves that improve the placement most. No other move may be in progress.
fn balancing_moves(view: &ClusterView, mut placement: Placement) -> Vec<Step> {
    let mut movable_groups: BTreeSet<GroupId> = view
        .metadata
        .groups
        .iter()
        .filter(|group| is_stable(view, group))
        .map(|group| group.group_id)
        .collect();
    let mut busy_targets = BTreeSet::new();

    let mut steps = Vec::new();
    while steps.len() < MAX_CONCURRENT_MOVES
        && let Some(best) = placement.best_move(|id| movable_groups.contains(&id))
        && busy_targets.insert(best.to)
    {
        placement.apply(best, image_count(view, best.group));
        steps.push(best.into_start_step(MoveReason::Rebalance));
        movable_groups.remove(&best.group);
    }
    steps
}

fn image_count(view: &ClusterView, group: GroupId) -> u64 {
    view.groups.get(&group).map_or(0, |group_view| group_view.image_count)
}

/// Whether the group has no move, and its committed Raft membership matches its replicas in the cluster metadata.
/// Replaced nodes may be missing from the voters, because a recovery from quorum loss removes them at once.
fn is_stable(view: &ClusterView, group: &Group) -> bool {
    let replicas: BTreeSet<NodeId> = group.replicas.iter().copied().collect();
    let is_replaced = |id: &NodeId| view.eviction_reason(*id) == Some(MoveReason::Replaced);
    let matches_metadata = |group_view: &GroupView| {
        group_view.is_membership_committed
            && !group_view.is_joint_consensus
            && view.other_learners(group_view).next().is_none()
            && group_view.voters.is_subset(&replicas)
            && replicas.difference(&group_view.voters).all(is_replaced)
    };
    group.r#move.is_none() && view.groups.get(&group.group_id).is_some_and(matches_metadata)
}

/// Returns a step that spreads the preferred leaders more evenly over the nodes, provided that all groups are stable.
pub(super) fn balance_preferred_leaders(view: &ClusterView) -> Option<Step> {
    if !view.metadata.groups.iter().all(|group| is_stable(view, group)) {
        return None;
    }
    let (group, node) = better_preferred_leader(&view.metadata.groups, |id| view.is_usable(id))?;
    Some(Step::PreferLeader { group, node })
}

/// Finds a group that should get a different preferred leader, and returns the group and the new node. The new node
/// has a replica of the group, and leads at least [`MIN_IMBALANCE`] fewer groups than the current one.
pub(super) fn better_preferred_leader(
    groups: &[Group],
    is_usable: impl Fn(NodeId) -> bool,
) -> Option<(GroupId, NodeId)> {
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for leader in groups.iter().filter_map(|group| group.replicas.first()) {
        *counts.entry(*leader).or_default() += 1;
    }

    let led_group_count = |id: &NodeId| counts.get(id).copied().unwrap_or(0);
    groups.iter().find_map(|group| {
        let (leader, followers) = group.replicas.split_first()?;
        let candidate = followers
            .iter()
            .filter(|id| is_usable(**id))
            .min_by_key(|id| led_group_count(id))?;
        let is_better = led_group_count(leader) >= led_group_count(candidate) + MIN_IMBALANCE;
        is_better.then_some((group.group_id, *candidate))
    })
}
