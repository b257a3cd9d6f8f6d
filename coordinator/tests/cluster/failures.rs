//! Tests slow, dead and replaced nodes.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use tonic::{Code, Request, Response, Status};

use crate::clients::{Clients, embedding_image, embedding_target, ids, start_with_collection};
use crate::limits::wait_until;
use crate::support::Cluster;

/// A delay that outlasts every deadline, so a request only succeeds if it does not wait for the delayed node.
const INFINITE_DELAY: Duration = Duration::from_secs(3600);

/// Retries a request that runs until its deadline, until the response comes from the coordinator. On a busy machine,
/// tonic's timeout may fire first, with an error that has no reason.
async fn coordinator_response<T>(mut call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> Result<T, Status> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match call().await {
            Err(error) if reason_of(&error).is_none() && attempts < 10 => {}
            response => return response.map(Response::into_inner),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_response_is_retried_with_the_same_request_id() {
    let (cluster, mut clients) = start_with_collection().await;
    let id = cluster.id_in_group(2, 0);
    cluster.control(2).lose_next_response.store(true, Ordering::SeqCst);
    let response = clients.upsert(vec![embedding_image(&id, [1.0; 4])]).await.unwrap();

    // The effect is `Created` rather than `Updated`, because the retry got the saved response of the first attempt.
    assert_eq!(response.results[0].effect, pb::WriteEffect::Created as i32);
    let request_ids = cluster.state.lock().request_ids.clone();
    assert_eq!(request_ids.len(), 2);
    assert_eq!(request_ids[0], request_ids[1]);
    assert!(!request_ids[0].1.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_follow_a_new_leader() {
    let (cluster, mut clients) = start_with_collection().await;
    let id = cluster.id_in_group(2, 0);
    clients.upsert(vec![embedding_image(&id, [1.0; 4])]).await.unwrap();
    // The coordinator still considers node 2 the leader, and is redirected to node 3.
    cluster.elect(2, 3);
    clients.upsert(vec![embedding_image(&id, [1.0; 4])]).await.unwrap();
    assert_eq!(cluster.control(3).upserts.load(Ordering::SeqCst), 1);

    // The leader dies during a write, and another one is elected a moment later.
    *cluster.control(3).delay.lock() = INFINITE_DELAY;
    let write = {
        let mut clients = Clients::connect(&cluster);
        let image = embedding_image(&id, [0.5; 4]);
        tokio::spawn(async move { clients.upsert(vec![image]).await })
    };
    while cluster.control(3).in_flight.load(Ordering::SeqCst) == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.kill(3);
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.elect(2, 1);
    let response = write.await.unwrap().unwrap();
    assert!(response.results[0].error.is_none(), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_abandons_a_hung_leader_after_an_election() {
    let (cluster, mut clients) = start_with_collection().await;
    let id = cluster.id_in_group(2, 0);
    *cluster.control(2).delay.lock() = INFINITE_DELAY;
    let image = embedding_image(&id, [0.5; 4]);
    let write = tokio::spawn(async move { clients.upsert(vec![image]).await });
    wait_until("the frozen leader has received the write", async || {
        cluster.control(2).in_flight.load(Ordering::SeqCst) > 0
    })
    .await;
    cluster.elect(2, 1);
    assert!(write.await.unwrap().unwrap().results[0].error.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_without_a_leader_ends_at_the_deadline_with_a_typed_error() {
    let (cluster, mut clients) = start_with_collection().await;
    let unavailable_id = cluster.id_in_group(2, 0);
    let available_id = cluster.id_in_group(1, 0);
    cluster.state.lock().dead_groups.push(2);
    let upsert_request = |images| {
        let mut request = Request::new(pb::UpsertImagesRequest {
            collection: "c".into(),
            images,
            ..Default::default()
        });
        request.set_timeout(Duration::from_millis(1500));
        request
    };

    let single_group = || upsert_request(vec![embedding_image(&unavailable_id, [1.0; 4])]);
    let error = coordinator_response(async || clients.images.upsert_images(single_group()).await)
        .await
        .unwrap_err();
    assert!(matches!(reason_of(&error), Some(Reason::GroupUnavailable)), "{error:?}");

    // If the request also writes to a healthy group, it succeeds with a separate result for each image.
    let two_groups = || {
        upsert_request(vec![
            embedding_image(&unavailable_id, [1.0; 4]),
            embedding_image(&available_id, [1.0; 4]),
        ])
    };
    let response = coordinator_response(async || clients.images.upsert_images(two_groups()).await)
        .await
        .unwrap();
    assert_eq!(
        response.results[0].error.as_ref().unwrap().code,
        Code::Unavailable as i32
    );
    assert!(response.results[1].error.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_is_rejected_only_if_nothing_was_deleted() {
    let (cluster, mut clients) = start_with_collection().await;
    let ids = vec![cluster.id_in_group(1, 0), cluster.id_in_group(2, 0)];
    clients
        .upsert(ids.iter().map(|id| embedding_image(id, [1.0; 4])).collect())
        .await
        .unwrap();
    let delete = || {
        let request = pb::DeleteImagesRequest {
            collection: "c".into(),
            ids: ids.clone(),
            request_id: "same".into(),
            ..Default::default()
        };
        let mut request = Request::new(request);
        request.set_timeout(Duration::from_millis(1500));
        request
    };
    {
        let mut state = cluster.state.lock();
        state.dead_groups.push(1);
        // Keep the requests for group 1 away from node 2, which is about to hang.
        state.metadata.groups[0].replicas = vec![1];
        state.metadata.version += 1;
    }

    // Group 2 does not respond in time, so its deletion may or may not be applied.
    *cluster.control(2).delay.lock() = Duration::from_secs(20);
    let error = coordinator_response(async || clients.images.delete_images(delete()).await)
        .await
        .unwrap_err();
    let reason = reason_of(&error);
    assert!(
        matches!(reason, Some(Reason::OutcomeUnknown | Reason::DeadlineExceeded)),
        "{error:?}"
    );

    // Group 2 applies the deletion, but group 1 is still down.
    *cluster.control(2).delay.lock() = Duration::ZERO;
    let error = coordinator_response(async || clients.images.delete_images(delete()).await)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::OutcomeUnknown), "{error:?}");
    assert!(cluster.state.lock().records[&2].is_empty());

    // Once group 1 has recovered, the same request deletes the remaining image.
    cluster.state.lock().dead_groups.clear();
    clients.images.delete_images(delete()).await.unwrap();
    assert!(cluster.state.lock().records[&1].is_empty());
}

/// Returns the total number of search requests that the nodes have received.
fn searches_received(cluster: &Cluster) -> usize {
    let per_node = cluster.controls.iter().map(|node| node.searches.load(Ordering::SeqCst));
    per_node.sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_result_needs_allow_partial() {
    let (cluster, mut clients) = start_with_collection().await;
    let available_id = cluster.id_in_group(1, 0);
    clients
        .upsert(vec![embedding_image(&available_id, [1.0; 4])])
        .await
        .unwrap();
    cluster.state.lock().dead_groups.push(2);
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    let error = clients
        .search(embedding_target([1.0; 4]), any_replica)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::PartialResult));
    assert!(error.message().contains("group 2"), "{error}");

    for consistency in [pb::Consistency::Any, pb::Consistency::Linearizable] {
        let allow_partial = |request: &mut pb::SearchRequest| {
            request.consistency = consistency as i32;
            request.allow_partial = true;
        };
        let searches_before = searches_received(&cluster);
        let response = clients.search(embedding_target([1.0; 4]), allow_partial).await.unwrap();
        if consistency == pb::Consistency::Any {
            // The grace period allows about 10 rounds over the three replicas, the full retry budget about 80.
            let searches = searches_received(&cluster) - searches_before;
            assert!(
                searches < 3 * 35,
                "the dead group was retried for too long: {searches} searches"
            );
        }
        assert_eq!(ids(&response), [available_id.as_str()]);
        let coverage = response.coverage.unwrap();
        assert_eq!(
            (
                coverage.total_groups,
                coverage.successful_groups,
                coverage.failures[0].group_id
            ),
            (3, 2, 2)
        );
    }

    cluster.state.lock().dead_groups.extend([1, 3]);
    let allow_partial = |request: &mut pb::SearchRequest| {
        request.consistency = pb::Consistency::Any as i32;
        request.allow_partial = true;
    };
    let error = clients
        .search(embedding_target([1.0; 4]), allow_partial)
        .await
        .unwrap_err();
    assert_eq!(
        reason_of(&error),
        Some(Reason::PartialResult),
        "a search must fail if no group responds"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_and_dead_replicas_do_not_slow_a_search() {
    let (cluster, mut clients) = start_with_collection().await;
    clients.upsert(vec![embedding_image("a", [1.0; 4])]).await.unwrap();
    *cluster.control(1).delay.lock() = INFINITE_DELAY;
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    for _ in 0..10 {
        assert_eq!(
            ids(&clients.search(embedding_target([1.0; 4]), any_replica).await.unwrap()),
            ["a"]
        );
    }
    assert!(
        cluster.control(1).searches.load(Ordering::SeqCst) > 0,
        "the slow node was never chosen: nothing was hedged"
    );

    cluster.kill(3);
    for _ in 0..10 {
        assert_eq!(
            ids(&clients.search(embedding_target([1.0; 4]), any_replica).await.unwrap()),
            ["a"]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_refreshes_the_cluster_map_even_if_a_node_is_dead() {
    // Disable polling, so that only a rejected search refreshes the cluster map.
    let cluster = Cluster::start_with(|config| config.poll_interval = Duration::from_secs(600)).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    cluster.kill(3);
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    for first_slot in [700, 800, 900, 1000, 1100] {
        // After this search, the dead node is tried last, so its error is the last one received.
        clients.search(embedding_target([1.0; 4]), any_replica).await.unwrap();
        cluster.move_slots(first_slot);
        clients.search(embedding_target([1.0; 4]), any_replica).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn images_are_encoded_by_any_working_node() {
    let (cluster, mut clients) = start_with_collection().await;
    cluster.control(1).down.store(true, Ordering::SeqCst);
    cluster.control(2).down.store(true, Ordering::SeqCst);
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    for _ in 0..5 {
        clients
            .search(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any_replica)
            .await
            .unwrap();
    }
    assert_eq!(cluster.control(3).encodes.load(Ordering::SeqCst), 5);
    let error = clients
        .search(Target::Image(Bytes::from_static(b"x")), any_replica)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::InvalidImage));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_image_survives_repeated_connection_failures() {
    let (cluster, mut clients) = start_with_collection().await;
    let set_down = |down| {
        for node in 1..=3 {
            cluster.control(node).down.store(down, Ordering::SeqCst);
        }
    };
    set_down(true);
    let recover = async {
        wait_until("a node has received three requests", async || {
            cluster.control(1).encodes.load(Ordering::SeqCst) >= 3
        })
        .await;
        set_down(false);
    };
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    let search = clients.search(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any_replica);
    let (result, ()) = tokio::join!(search, recover);
    result.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_image_does_not_wait_for_a_frozen_node() {
    let (cluster, mut clients) = start_with_collection().await;
    *cluster.control(1).delay.lock() = INFINITE_DELAY;
    let any_replica = |request: &mut pb::SearchRequest| request.consistency = pb::Consistency::Any as i32;
    wait_until("the frozen node was asked to encode", async || {
        clients
            .search(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any_replica)
            .await
            .unwrap();
        cluster.control(1).encodes.load(Ordering::SeqCst) > 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missed_deadline_is_reported_as_deadline_exceeded() {
    let (cluster, mut clients) = start_with_collection().await;
    *cluster.control(1).delay.lock() = Duration::from_secs(20);
    let images = vec![embedding_image(&cluster.id_in_group(1, 0), [1.0; 4])];
    let upsert_request = || {
        let message = pb::UpsertImagesRequest {
            collection: "c".into(),
            images: images.clone(),
            ..Default::default()
        };
        let mut request = Request::new(message);
        request.set_timeout(Duration::from_secs(2));
        request
    };

    // The coordinator responds just before the deadline. After it, the client would get tonic's generic error.
    let error = coordinator_response(async || clients.images.upsert_images(upsert_request()).await)
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), reason_of(&error)),
        (Code::DeadlineExceeded, Some(Reason::DeadlineExceeded))
    );
}
