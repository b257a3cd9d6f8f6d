use omma_proto_internal::v1::Fence;

use super::*;

fn node(node_id: NodeId) -> Node {
    Node {
        node_id,
        ..Node::default()
    }
}

fn replica(group_id: GroupId, term: u64, index: u64, voter_sets: &[&[NodeId]]) -> InspectedReplica {
    let configs = voter_sets
        .iter()
        .map(|ids| NodeSet { node_ids: ids.to_vec() })
        .collect();
    InspectedReplica {
        group_id,
        term,
        last_log_id: Some(RaftLogId {
            term,
            node_id: 1,
            index,
        }),
        membership: Some(RaftMembership {
            configs,
            nodes: Vec::new(),
        }),
        ..InspectedReplica::default()
    }
}

/// Returns a report from a cluster of five nodes, whose only shard group is on the first three.
fn report(node_id: NodeId, replicas: Vec<InspectedReplica>) -> InspectNodeResponse {
    let metadata = Metadata {
        cluster_id: "c".into(),
        nodes: (1..=5).map(node).collect(),
        groups: vec![Group {
            group_id: 1,
            replicas: vec![1, 2, 3],
            ..Group::default()
        }],
        ..Metadata::default()
    };
    InspectNodeResponse {
        node: Some(node(node_id)),
        fence: None,
        metadata: Some(metadata),
        replicas,
    }
}

fn action(replicas: [(NodeId, InspectedReplica); 2]) -> RecoveryAction {
    let reports = replicas.map(|(node_id, replica)| report(node_id, vec![replica]));
    Survey::new("c", reports.into()).plan_group(1).action()
}

#[test]
fn a_quorum_needs_a_majority_of_each_voter_set_that_is_able_to_vote() {
    let member = replica(1, 2, 9, &[&[1, 2, 3]]);
    assert_eq!(action([(1, member.clone()), (3, member.clone())]), RecoveryAction::Keep);
    assert_eq!(
        action([(1, member.clone()), (4, member.clone())]),
        RecoveryAction::ForceQuorum
    );

    let joint = replica(1, 2, 10, &[&[1, 2, 3], &[1, 2, 4]]);
    assert_eq!(
        action([(1, joint.clone()), (3, member.clone())]),
        RecoveryAction::ForceQuorum
    );

    let erased = InspectedReplica {
        group_id: 1,
        erased_log_id: joint.last_log_id,
        ..InspectedReplica::default()
    };
    assert_eq!(action([(1, member), (3, erased.clone())]), RecoveryAction::ForceQuorum);
    assert_eq!(action([(1, erased.clone()), (3, erased)]), RecoveryAction::Recreate);
}

#[test]
fn the_most_up_to_date_log_wins_even_on_a_learner() {
    let metadata_replica = |term, index| vec![replica(METADATA_GROUP, term, index, &[&[1, 2, 3]])];
    let reports = vec![
        report(3, metadata_replica(2, 50)),
        report(4, metadata_replica(3, 40)),
        report(5, metadata_replica(3, 39)),
    ];
    let survey = Survey::new("c", reports);

    let request = survey.force_request(&survey.plan_group(METADATA_GROUP), 1);
    let expected = RaftLogId {
        term: 4,
        node_id: 4,
        index: 50 + INDEX_GAP,
    };
    assert_eq!(request.log_id, Some(expected));
    let membership = request.membership.unwrap();
    assert_eq!(membership.configs[0].node_ids, [3, 4]);
    assert_eq!(membership.nodes.len(), 3);
}

#[test]
fn fenced_foreign_and_unjoined_nodes_do_not_survive() {
    let mut reports = [1, 2, 3, 4, 9].map(|node_id| report(node_id, Vec::new()));
    reports[0].fence = Some(Fence {
        generation: 7,
        survivor_ids: vec![1, 2, 4, 9],
    });
    reports[2].metadata.as_mut().unwrap().version = 99;
    reports[3].metadata.as_mut().unwrap().cluster_id = "other".into();

    let survey = Survey::new("c", reports.into());
    assert_eq!(survey.survivors.len(), 2);
    assert_eq!(survey.lost_nodes(), [node(3), node(4), node(5)]);
    assert_eq!(survey.metadata.version, 0);
    assert_eq!(survey.state(), RecoveryState::Interrupted);
}

#[test]
fn the_map_keeps_its_replication_factor() {
    let survey = Survey::new("c", vec![report(5, vec![replica(1, 2, 9, &[&[5]])])]);
    assert_eq!(survey.placement(&survey.lost_nodes())[0].replicas, [5, 1, 2]);
}

#[test]
fn lost_nodes_do_not_survive_through_a_recovery_of_their_own() {
    let recovered = |node_id, cluster_id: &str, generation| {
        let mut report = report(node_id, Vec::new());
        report.metadata.as_mut().unwrap().cluster_id = cluster_id.into();
        report.fence = Some(Fence {
            generation,
            survivor_ids: vec![node_id],
        });
        report
    };
    for fork in ["c", "c.9", "c.7.9"] {
        let survey = Survey::new("c.5", vec![recovered(1, "c.5", 5), recovered(2, fork, 9)]);
        assert_eq!(survey.survivors, BTreeMap::from([(1, node(1))]), "{fork}");
        assert_eq!(survey.generation, 5);
        assert!(survey.belongs_to("c.5"));
        assert!(!Survey::new("c.5", vec![recovered(2, fork, 9)]).belongs_to("c.5"));
    }
}

#[test]
fn a_recovery_continues_those_whose_completion_the_survivors_missed() {
    let latest_id = |entered_generation, coordinator_id| {
        let mut survivor = report(1, Vec::new());
        survivor.fence = Some(Fence {
            generation: entered_generation,
            survivor_ids: vec![1, 2],
        });
        Survey::new(coordinator_id, vec![survivor]).latest_cluster_id(coordinator_id)
    };
    assert_eq!(latest_id(0, "c"), "c");
    assert_eq!(latest_id(5, "c"), "c.5");
    assert_eq!(latest_id(5, "c.5"), "c.5");
    assert_eq!(latest_id(5, "c.3.5"), "c.3.5");
}
