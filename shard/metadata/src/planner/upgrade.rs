//! Raises the cluster's feature level once all nodes support a higher one. The feature level is a cluster-wide version
//! number that enables new behavior after a rolling upgrade.

use omma_proto::v1::NodeState;
use omma_proto_internal::v1::Node;

use super::{ClusterView, Health, Step};

/// Raises the level to the highest one that every node supports. An unreachable node blocks this, because it may come
/// back with an older version.
pub(super) fn plan_upgrade(view: &ClusterView) -> Option<Step> {
    let supported_level = |node: &Node| match view.nodes.get(&node.node_id) {
        Some(node_view) if node_view.health == Health::Up => node_view.feature_level,
        // Assume the lowest level, which prevents any upgrade.
        _ => 0,
    };
    // A replaced node has lost its data and rejoined under a new ID, so its old entry is ignored.
    let members = view
        .metadata
        .nodes
        .iter()
        .filter(|node| node.state() != NodeState::Replaced);

    let feature_level = members.map(supported_level).min()?;
    (feature_level > view.metadata.feature_level).then_some(Step::RaiseFeatureLevel { feature_level })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use omma_proto_internal::v1::{DiskSpaceLevel, Metadata};

    use super::*;
    use crate::planner::NodeView;

    #[test]
    fn the_level_is_raised_to_the_highest_that_every_node_supports() {
        let node = |node_id, state: NodeState| Node {
            node_id,
            state: state.into(),
            ..Node::default()
        };
        let active = NodeState::Active;
        let nodes = vec![
            node(1, active),
            node(2, active),
            node(3, NodeState::Drained),
            node(4, NodeState::Replaced),
        ];
        let metadata = Metadata {
            nodes,
            feature_level: 3,
            ..Metadata::default()
        };
        let next_step = |node_reports: [(Health, u32); 3]| {
            let view = |(health, feature_level)| NodeView {
                health,
                groups_on_disk: BTreeSet::new(),
                disk_space: DiskSpaceLevel::Ample,
                feature_level,
            };
            let nodes: BTreeMap<_, _> = (1..).zip(node_reports.map(view)).collect();
            plan_upgrade(&ClusterView {
                metadata: &metadata,
                nodes: &nodes,
                groups: &BTreeMap::new(),
                may_transfer_leadership: true,
            })
        };

        let up = |feature_level| (Health::Up, feature_level);
        assert_eq!(
            next_step([up(5), up(4), up(5)]),
            Some(Step::RaiseFeatureLevel { feature_level: 4 })
        );
        assert_eq!(next_step([up(5), up(3), up(5)]), None);
        assert_eq!(next_step([up(5), up(5), up(0)]), None, "an older version");
        assert_eq!(next_step([up(5), up(5), (Health::Offline, 5)]), None);
    }
}
