// *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use omma_server::rpc::PeerDialer;

use super::*;
use omma_proto_internal::v1 as node;

fn response(version: u64, cluster: &str) -> GetMetadataResponse {
    let metadata = node::Metadata {
        version,
        cluster_id: cluster.into(),
        nodes: vec![node::Node {
            node_id: 1,
            address: "n:1".into(),
            ..Default::default()
        }],
        groups: vec![node::Group {
            group_id: 1,
            slots: vec![node::SlotRange { first: 0, last: 4095 }],
            replicas: vec![1],
            ..Default::default()
        }],
        ..Default::default()
    };
    GetMetadataResponse {
        metadata: Some(metadata),
        ..Default::default()
    }
}

#[tokio::test]
async fn older_maps_and_maps_of_other_clusters_are_ignored() {
    let cache = ClusterCache::new(vec![], NodePool::new(PeerDialer::default()));
    for (version, cluster, expected) in [(0, "", 0), (5, "a", 5), (4, "a", 5), (9, "b", 5), (6, "a", 6)] {
        cache.apply_metadata(response(version, cluster));
        assert_eq!(
            cache.cached_map().map_or(0, |map| map.version),
            expected,
            "{version} {cluster}"
        );
    }
}

#[tokio::test]
async fn changes_apply_only_to_the_versions_that_they_continue() {
    let changes = |base_version, version, cluster: &str| {
        let metadata = |version| response(version, cluster).metadata.unwrap();
        GetMetadataResponse {
            changes: Some(node::MetadataChanges {
                cluster_id: cluster.into(),
                base_version,
                version,
                records: omma_cluster::metadata_records::diff(&metadata(base_version), &metadata(version)),
            }),
            ..Default::default()
        }
    };
    let cache = ClusterCache::new(vec![], NodePool::new(PeerDialer::default()));
    assert!(!cache.apply_metadata(changes(0, 5, "a")));
    cache.apply_metadata(response(5, "a"));
    assert!(cache.metadata_request().accepts_changes);
    assert!(!cache.apply_metadata(changes(5, 9, "b")));

    for (base_version, version, expected) in [(5, 7, 7), (5, 6, 7), (8, 9, 7), (5, 8, 8)] {
        assert!(cache.apply_metadata(changes(base_version, version, "a")));
        let map = cache.cached_map().unwrap();
        assert_eq!((map.version, map.address(1)), (expected, Some("n:1")));
    }
}

#[tokio::test]
async fn a_new_cluster_replaces_an_unreachable_one() {
    let cache = ClusterCache::new(vec![], NodePool::new(PeerDialer::default()));
    let hint = node::LeaderHint {
        group_id: 1,
        leader_node_id: 1,
        term: 7,
    };
    assert!(cache.apply_metadata(GetMetadataResponse {
        leaders: vec![hint],
        ..response(5, "a")
    }));
    assert!(!cache.apply_metadata(response(2, "b")));
    *cache.last_contact.lock() = Instant::now().checked_sub(DISCONNECT_TIMEOUT * 2);
    assert!(
        !cache.apply_metadata(response(9, "")),
        "a cluster that has not formed yet must not replace the cached one"
    );
    assert!(cache.apply_metadata(response(2, "b")));
    assert_eq!(cache.metadata_request().known_cluster_id, "b");
    assert_eq!(cache.leaders.borrow().get(1).term, 0, "terms restart");
}

#[test]
fn a_coordinator_without_shard_nodes_is_not_ready() {
    let ago = |millis| Some(Duration::from_millis(millis));
    for (has_map, map_age, is_ready) in [
        (false, None, false),
        (false, ago(1), false),
        (true, ago(1), true),
        (true, ago(10_000), true),
    ] {
        assert_eq!(
            disconnected_reason(has_map, map_age).is_none(),
            is_ready,
            "{has_map} {map_age:?}"
        );
    }
    assert_eq!(
        disconnected_reason(true, ago(12_345)).as_deref(),
        Some("no shard node has responded for 12 s")
    );
}

#[tokio::test]
async fn without_a_map_the_cluster_is_forming() {
    let cache = ClusterCache::new(vec!["127.0.0.1:1".into()], NodePool::new(PeerDialer::default()));
    assert_eq!(cache.map().await.unwrap_err().reason, Reason::ClusterForming);
}

#[tokio::test]
async fn a_recovery_is_accepted_at_once_and_its_lost_nodes_never() {
    let cache = ClusterCache::new(vec![], NodePool::new(PeerDialer::default()));
    assert!(cache.apply_metadata(response(50, "a")));
    assert!(cache.apply_metadata(response(2, "a.7")));
    assert_eq!(cache.nodes.generation().get(), 7);

    *cache.last_contact.lock() = Instant::now().checked_sub(DISCONNECT_TIMEOUT * 2);
    for cluster_id in ["a", "a.6", "a.8", "a.77", "a.8.9"] {
        assert!(!cache.apply_metadata(response(99, cluster_id)), "{cluster_id}");
    }
    assert_eq!(cache.metadata_request().known_cluster_id, "a.7");
}

#[tokio::test]
async fn a_pin_allows_only_its_cluster_and_later_recoveries_of_it() {
    let cache = ClusterCache::new(vec![], NodePool::new(PeerDialer::default())).with_pinned_id(Some("a.7".into()));
    for cluster_id in ["a", "a.8", "a.77", "b.7"] {
        assert!(!cache.apply_metadata(response(99, cluster_id)), "{cluster_id}");
    }
    assert!(cache.disconnected_reason().unwrap().contains("--cluster-id a.7"));

    for cluster_id in ["a.7", "a.7.9"] {
        assert!(cache.apply_metadata(response(2, cluster_id)));
        assert_eq!(cache.metadata_request().known_cluster_id, cluster_id);
    }
    *cache.last_contact.lock() = Instant::now().checked_sub(DISCONNECT_TIMEOUT * 2);
    assert!(!cache.apply_metadata(response(99, "b")));
}
