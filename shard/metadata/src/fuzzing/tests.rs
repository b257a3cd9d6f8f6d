//! Runs every corpus file through its fuzz target, and creates the seed files of the corpora.

use omma_proto::v1 as pb;
use omma_proto_internal::v1 as internal;
use omma_proto_internal::v1::metadata_command::Command;
use omma_test_support::fuzzing::{replay_corpus, run_seeds};

use super::*;

#[test]
fn every_corpus_file_runs_within_the_time_limit() {
    replay_corpus("metadata", metadata).unwrap();
}

#[test]
fn every_seed_runs_without_panicking() {
    let commands = sample_metadata_commands();
    let seed = commands
        .iter()
        .flat_map(Message::encode_length_delimited_to_vec)
        .collect();
    run_seeds("metadata", [seed], metadata).unwrap();
}

fn space() -> Option<pb::VectorSpace> {
    Some(pb::VectorSpace {
        id: "s".into(),
        dimension: 2,
    })
}

fn sample_metadata_commands() -> Vec<internal::MetadataCommand> {
    let node = |n: u64| internal::Node {
        node_id: n,
        address: format!("n{n}:7701"),
        ..Default::default()
    };
    let group = internal::Group {
        group_id: 1,
        slots: vec![internal::SlotRange { first: 0, last: 4095 }],
        replicas: vec![1, 2],
        ..Default::default()
    };
    let nodes = vec![node(1), node(2)];
    let groups = vec![group];
    let replica_move = internal::ReplicaMove {
        from_node_id: 1,
        to_node_id: 3,
        ..Default::default()
    };

    let commands = [
        Command::FormCluster(internal::FormCluster {
            cluster_id: "c".into(),
            nodes,
            groups,
            encoder_space: space(),
            feature_level: 0,
            default_model: "m".into(),
        }),
        Command::PutNode(internal::PutNode { node: Some(node(3)) }),
        Command::CreateCollection(internal::CreateCollection {
            collection: Some(crate::testing::collection("photos")),
        }),
        Command::BeginMove(internal::BeginMove {
            group_id: 1,
            r#move: Some(replica_move),
            epoch: 2,
        }),
        Command::EndMove(internal::EndMove {
            group_id: 1,
            to_node_id: 3,
            done: true,
            epoch: 3,
        }),
        Command::PreferLeader(internal::PreferLeader {
            group_id: 1,
            node_id: 2,
            epoch: 4,
        }),
        Command::SetNodeState(internal::SetNodeState { node_id: 1, state: 2 }),
        Command::RemoveNode(internal::RemoveNode { node_id: 1 }),
        Command::SetMovesPaused(internal::SetMovesPaused { paused: true }),
        Command::DeleteCollection(internal::DeleteCollection {
            name: "photos".into(),
            ..Default::default()
        }),
        Command::RaiseFeatureLevel(internal::RaiseFeatureLevel {
            feature_level: crate::feature_level::MAX_FEATURE_LEVEL,
        }),
        Command::RemoveCollection(internal::RemoveCollection {
            collection_uid: 1,
            last_group_id: 1,
        }),
    ];
    commands
        .into_iter()
        .map(|command| internal::MetadataCommand {
            command: Some(command),
            request: None,
        })
        .collect()
}
