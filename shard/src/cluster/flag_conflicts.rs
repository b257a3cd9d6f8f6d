//! Finds the flags of this node that disagree with the cluster.

use omma_common::ids::NodeId;
use omma_metadata::groups::target_group_count;
use omma_metadata::replication::replication_factor;
use omma_proto_internal::v1::Metadata;

use super::Cluster;
use super::read_replica::is_read_replica;
use crate::config::ShardArgs;

impl Cluster {
    /// Describes each flag of this node that has no effect, and says what to do about it.
    pub(crate) fn flag_conflicts(&self) -> Vec<String> {
        // The flags of a node inside `omma serve` are not the user's.
        if self.config.in_process.is_some() {
            return Vec::new();
        }
        find_conflicts(&self.config.flags, &self.metadata.current(), self.node_id)
    }
}

fn find_conflicts(flags: &ShardArgs, metadata: &Metadata, node_id: NodeId) -> Vec<String> {
    let mut members = metadata.nodes.iter().chain(&metadata.read_replicas);
    let Some(entry) = members.find(|node| node.node_id == node_id) else {
        return Vec::new();
    };

    let mut conflicts = Vec::new();
    let counts = [
        ("replication", flags.replication, replication_factor(metadata)),
        ("groups", flags.groups, target_group_count(metadata)),
    ];
    for (name, flag, actual) in counts {
        if let Some(flag) = flag.filter(|flag| *flag as usize != actual) {
            conflicts.push(format!(
                "--{name} is {flag}, but the cluster has {actual}. The flag is ignored, because it only applies to a \
                 new cluster. `omma cluster {name}` changes an existing one."
            ));
        }
    }

    let is_read_replica = is_read_replica(metadata, node_id, flags.read_replica);
    if flags.read_replica && !is_read_replica {
        let conflict = "--read-replica is set, but the data folder belongs to a voting node, which stays one. Drain \
                        and remove it, then start it with an empty folder.";
        conflicts.push(conflict.to_owned());
    } else if is_read_replica && !flags.read_replica {
        let conflict = "--read-replica is not set, but the data folder belongs to a read replica. Restart the node to \
                        make it a voting one.";
        conflicts.push(conflict.to_owned());
    }

    if entry.zone != flags.zone {
        conflicts.push(format!(
            "--zone is {:?}, but the cluster has {:?} until its metadata leader accepts the change.",
            flags.zone, entry.zone
        ));
    } else if !is_read_replica && flags.zone.is_empty() && metadata.nodes.iter().any(|node| !node.zone.is_empty()) {
        conflicts.push("--zone is not set, but other nodes have one. Set it, so that replicas are spread.".to_owned());
    }
    conflicts
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use omma_proto_internal::v1::{Group, Node};

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: ShardArgs,
    }

    #[test]
    fn only_flags_that_are_given_and_disagree_are_reported() {
        let node = |node_id, zone: &str| Node {
            node_id,
            zone: zone.into(),
            ..Node::default()
        };
        let mut metadata = Metadata {
            nodes: vec![node(1, "a"), node(2, "")],
            read_replicas: vec![node(3, "")],
            target_replication: 2,
            ..Metadata::default()
        };
        metadata.groups.push(Group::default());

        for (node_id, flags, expected) in [
            (1, "--zone a", &[][..]),
            (1, "--zone a --replication 2 --groups 1", &[]),
            (
                1,
                "--zone a --replication 5",
                &["--replication is 5, but the cluster has 2"],
            ),
            (1, "--zone b --groups 4", &["--groups is 4", "--zone is \"b\""]),
            (1, "--zone a --read-replica", &["--read-replica is set"]),
            (2, "", &["--zone is not set"]),
            (3, "--read-replica", &[]),
            (3, "", &["--read-replica is not set"]),
            (4, "--replication 5", &[]),
        ] {
            let command = format!("omma --data d --peers p:1 {flags}");
            let conflicts = find_conflicts(&Cli::parse_from(command.split_whitespace()).args, &metadata, node_id);
            assert_eq!(conflicts.len(), expected.len(), "{flags}: {conflicts:?}");
            for (conflict, start) in conflicts.iter().zip(expected) {
                assert!(conflict.starts_with(start), "{conflict}");
            }
        }
    }
}
