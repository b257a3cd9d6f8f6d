use omma_proto::v1::{EncoderStatus, ModelStatus, NodeStatus, ReplicaStatus, VectorSpace};
use omma_proto_internal::v1::{GetNodeStatusResponse, Group, Metadata, ReplicaState, SlotRange};

use super::*;

fn space(id: &str) -> Option<VectorSpace> {
    Some(VectorSpace {
        id: id.into(),
        dimension: 2,
    })
}

/// Returns a healthy cluster with a node in each of `zones`. Nodes 1 to 3 vote in both groups, and node 1 leads them.
fn cluster(zones: &[&str]) -> (ClusterMap, NodeStatuses) {
    let nodes = (1..).zip(zones).map(|(node_id, zone)| Node {
        node_id,
        address: format!("n{node_id}"),
        zone: (*zone).to_owned(),
        ..Default::default()
    });
    let group = Group {
        group_id: 1,
        slots: vec![SlotRange { first: 0, last: 4095 }],
        replicas: vec![1, 2, 3],
        ..Default::default()
    };
    let metadata = Metadata {
        nodes: nodes.collect(),
        groups: vec![group],
        encoder_space: space("ours"),
        ..Default::default()
    };
    let map = ClusterMap::from_metadata(metadata).unwrap();
    let responses = map.nodes.keys().map(|id| (*id, response(*id == 1))).collect();
    (map, responses)
}

fn response(is_active_leader: bool) -> GetNodeStatusResponse {
    let replica = |group_id| ReplicaState {
        group_id,
        leader_node_id: 1,
        is_active_leader,
        voter_node_ids: vec![1, 2, 3],
        status: Some(ReplicaStatus {
            reachable: true,
            applied_index: 5000,
            ..Default::default()
        }),
        ..Default::default()
    };
    GetNodeStatusResponse {
        replicas: vec![replica(0), replica(1)],
        ..Default::default()
    }
}

/// Checks the state, and the beginning of each problem.
#[track_caller]
fn assert_health(health: &ClusterHealth, state: HealthState, problems: &[&str]) {
    assert_eq!(
        (health.state(), health.problems.len()),
        (state, problems.len()),
        "{health:?}"
    );
    for (problem, expected) in health.problems.iter().zip(problems) {
        assert!(problem.starts_with(expected), "{health:?}");
    }
}

#[test]
fn only_voters_count_toward_a_quorum() {
    let (map, mut responses) = cluster(&["a", "b", "c", "a", "a", "a"]);
    responses.remove(&6);
    let health = assess(&map, &responses);
    assert_health(&health, HealthState::Healthy, &[]);
    assert!(health.warnings[0].starts_with("Node n6 is unreachable"));

    responses.remove(&3);
    let lost_zone = "All nodes in zone c are unreachable: n3.";
    assert_health(
        &assess(&map, &responses),
        HealthState::Degraded,
        &["Reduced redundancy", lost_zone],
    );

    responses.remove(&1);
    let no_quorum = "No quorum in the metadata group and shard group 1: 1 of 3 voters online.";
    assert_health(
        &assess(&map, &responses),
        HealthState::Unavailable,
        &[no_quorum, "Node n1 is", lost_zone],
    );
}

#[test]
fn a_partition_is_not_reported_as_a_lost_quorum() {
    let (map, mut responses) = cluster(&[""; 3]);
    responses.insert(1, response(false));
    assert_health(
        &assess(&map, &responses),
        HealthState::Unavailable,
        &["No reachable leader"],
    );

    let only_the_leader = NodeStatuses::from([(1, response(true))]);
    assert_health(
        &assess(&map, &only_the_leader),
        HealthState::Degraded,
        &["Reduced", "Nodes n2, n3 are"],
    );
    assert_eq!(assess(&map, &NodeStatuses::new()).state(), HealthState::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn only_a_lasting_lack_of_a_leader_is_an_outage() {
    let (map, healthy) = cluster(&[""; 3]);
    let mut leaderless = healthy.clone();
    leaderless.insert(1, response(false));
    let no_quorum = NodeStatuses::from([(2, response(false))]);

    for (faulty, lasts, state, waited) in [
        (&leaderless, LEADER_WAIT / 2, HealthState::Healthy, LEADER_WAIT / 2),
        (&leaderless, LEADER_WAIT * 2, HealthState::Unavailable, LEADER_WAIT),
        (&no_quorum, LEADER_WAIT / 2, HealthState::Unavailable, Duration::ZERO),
    ] {
        let start = Instant::now();
        let fetch = || std::future::ready(if start.elapsed() < lasts { faulty } else { &healthy }.clone());
        let responses = settled_statuses(&map, Duration::MAX, fetch).await;
        assert_eq!((assess(&map, &responses).state(), start.elapsed()), (state, waited));
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_leader_ends_before_the_callers_deadline() {
    let (map, mut leaderless) = cluster(&[""; 3]);
    leaderless.insert(1, response(false));
    for time_left in [50, 100, 500, 1000].map(Duration::from_millis) {
        let start = Instant::now();
        settled_statuses(&map, time_left, || std::future::ready(leaderless.clone())).await;
        assert!(start.elapsed() <= time_left / 2, "{time_left:?}");
    }
}

#[test]
fn a_recovered_group_is_degraded_until_it_has_all_replicas() {
    let (map, _) = cluster(&[""; 3]);
    let mut survivor = response(true);
    for replica in &mut survivor.replicas {
        replica.voter_node_ids = vec![1];
    }
    let problems = ["Reduced redundancy in shard group 1: 1 of 3", "Nodes n2, n3"];
    assert_health(&assess(&map, &[(1, survivor)].into()), HealthState::Degraded, &problems);
}

#[test]
fn divergence_and_a_large_lag_degrade_the_cluster() {
    let with_other_digest_at = |applied_index| {
        let (map, mut responses) = cluster(&[""; 3]);
        let status = responses.get_mut(&2).unwrap().replicas[1].status.as_mut().unwrap();
        status.applied_index = applied_index;
        status.digest = vec![1];
        assess(&map, &responses)
    };
    assert_health(
        &with_other_digest_at(5000),
        HealthState::Degraded,
        &["Replicas have diverged in shard group 1."],
    );
    assert_health(&with_other_digest_at(4000), HealthState::Healthy, &[]);
    assert_health(
        &with_other_digest_at(3999),
        HealthState::Degraded,
        &["A replica is far behind"],
    );
}

#[test]
fn full_nodes_and_unusable_models_degrade_the_cluster() {
    let (map, mut responses) = cluster(&[""; 3]);
    let response = responses.get_mut(&2).unwrap();
    response.is_disk_full = true;
    response.is_memory_full = true;
    response.node = Some(NodeStatus {
        encoder: Some(EncoderStatus {
            vector_space: space("other"),
            ..Default::default()
        }),
        models: vec![ModelStatus {
            name: "big".into(),
            ..Default::default()
        }],
        ..Default::default()
    });
    let problems = [
        "Node n2 has too little disk",
        "Node n2 has too little memory",
        "Node n2 has the wrong model",
        "No node has loaded the model big",
    ];
    assert_health(&assess(&map, &responses), HealthState::Degraded, &problems);
}

#[test]
fn a_quorum_within_one_zone_is_a_warning() {
    let warnings = |zones: [&str; 3]| {
        let (map, responses) = cluster(&zones);
        assess(&map, &responses).warnings
    };
    assert_eq!(
        warnings(["a", "b", "a"]),
        ["The quorum of the metadata group and shard group 1 depends on zone a."]
    );
    assert!(warnings(["a", "b", "c"]).is_empty());
    assert!(warnings([""; 3]).is_empty());
}

#[test]
fn long_lists_are_shortened() {
    let ids: Vec<_> = (1..=100).collect();
    assert_eq!(format_groups(&ids), "shard groups 1, 2, 3, 4, 5, 6, 7, 8 and 92 more");
}
