//! The replication factor: the number of voting replicas that each shard group should have.

use omma_proto_internal::v1::{Metadata, MetadataRejection, SetReplication};

use crate::effect::ChangeResult;

/// Returns the cluster's replication factor. Until one is requested, it is the largest number of replicas of any group.
pub fn replication_factor(metadata: &Metadata) -> usize {
    match metadata.target_replication {
        0 => {
            let replica_counts = metadata.groups.iter().map(|group| group.replicas.len());
            replica_counts.max().unwrap_or(0)
        }
        factor => factor as usize,
    }
}

/// Sets the replication factor. The metadata leader then adds or removes replicas until every group has that many.
///
/// # Errors
/// `Invalid` for 0. `TooFewNodes` if the factor is raised above `active_node_count`.
pub(crate) fn set_factor(metadata: &mut Metadata, set: &SetReplication, active_node_count: usize) -> ChangeResult {
    let factor = set.replication_factor as usize;
    if factor == 0 {
        return Err(MetadataRejection::Invalid);
    }
    if factor > replication_factor(metadata) && factor > active_node_count {
        return Err(MetadataRejection::TooFewNodes);
    }

    let changed = metadata.target_replication != set.replication_factor;
    metadata.target_replication = set.replication_factor;
    Ok(changed)
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::Group;

    use super::*;

    #[test]
    fn only_raising_the_factor_needs_enough_nodes() {
        let mut metadata = Metadata::default();
        metadata.groups.push(Group {
            replicas: vec![1, 2, 3],
            ..Group::default()
        });
        assert_eq!(replication_factor(&metadata), 3);

        let mut set = |replication_factor, active_node_count| {
            set_factor(&mut metadata, &SetReplication { replication_factor }, active_node_count)
        };
        assert_eq!(set(0, 4), Err(MetadataRejection::Invalid));
        assert_eq!(set(5, 4), Err(MetadataRejection::TooFewNodes));
        assert_eq!(set(5, 5), Ok(true));
        assert_eq!(set(5, 2), Ok(false));
        assert_eq!(set(4, 2), Ok(true));
        assert_eq!(replication_factor(&metadata), 4);
    }
}
