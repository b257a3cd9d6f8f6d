//! Tests slow, dead and replaced nodes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use tonic::{Code, Request, Response, Status};

use crate::bounds::until;
use crate::clients::{Clients, direction, ids, ready, vector};
use crate::support::Cluster;

/// A delay that outlasts every deadline, so a request only succeeds if it does not wait for the delayed node.
const FROZEN: Duration = Duration::from_secs(3600);

/// Repeats a call that lasts until its deadline, until the coordinator answers it. On a busy machine, tonic may end
/// the call first, with an error that has no reason.
async fn answered<T>(mut call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> Result<T, Status> {
    let mut tries = 0;
    loop {
        tries += 1;
        match call().await {
            Err(error) if reason_of(&error).is_none() && tries < 10 => {}
            answer => return answer.map(Response::into_inner),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_answer_is_asked_for_again_with_the_same_request_id() {
    let (cluster, mut clients) = ready().await;
    let id = cluster.id_in(2, 0);
    cluster.control(2).lose_next_answer.store(true, Ordering::SeqCst);
    let put = clients.put(vec![vector(&id, [1.0; 4])]).await.unwrap();
    // Created, not replaced: the second try got the first answer.
    assert_eq!(put.results[0].effect, pb::WriteEffect::Created as i32);
    let tried = cluster.state.lock().request_ids.clone();
    assert_eq!(tried.len(), 2);
    assert_eq!(tried[0], tried[1]);
    assert!(!tried[0].1.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_follow_a_new_leader() {
    let (cluster, mut clients) = ready().await;
    let id = cluster.id_in(2, 0);
    clients.put(vec![vector(&id, [1.0; 4])]).await.unwrap();
    // The coordinator still believes that node 2 leads, and gets a hint to node 3.
    cluster.elect(2, 3);
    clients.put(vec![vector(&id, [1.0; 4])]).await.unwrap();
    assert_eq!(cluster.control(3).puts.load(Ordering::SeqCst), 1);

    // The leader dies during a write, and another one is elected a moment later.
    *cluster.control(3).delay.lock() = FROZEN;
    let write = {
        let mut clients = Clients::of(&cluster);
        let image = vector(&id, [0.5; 4]);
        tokio::spawn(async move { clients.put(vec![image]).await })
    };
    while cluster.control(3).in_flight.load(Ordering::SeqCst) == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.kill(3);
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.elect(2, 1);
    let put = write.await.unwrap().unwrap();
    assert!(put.results[0].error.is_none(), "{put:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hangs_is_left_when_another_is_elected() {
    let (cluster, mut clients) = ready().await;
    let id = cluster.id_in(2, 0);
    *cluster.control(2).delay.lock() = FROZEN;
    let image = vector(&id, [0.5; 4]);
    let write = tokio::spawn(async move { clients.put(vec![image]).await });
    until("the frozen leader has received the write", async || {
        cluster.control(2).in_flight.load(Ordering::SeqCst) > 0
    })
    .await;
    cluster.elect(2, 1);
    assert!(write.await.unwrap().unwrap().results[0].error.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_without_a_leader_ends_at_the_deadline_with_a_typed_error() {
    let (cluster, mut clients) = ready().await;
    let dead = cluster.id_in(2, 0);
    let alive = cluster.id_in(1, 0);
    cluster.state.lock().dead_groups.push(2);
    let put = |images| {
        let mut request = Request::new(pb::UpsertImagesRequest {
            collection: "c".into(),
            images,
            ..Default::default()
        });
        request.set_timeout(Duration::from_millis(1500));
        request
    };
    let alone = || put(vec![vector(&dead, [1.0; 4])]);
    let error = answered(async || clients.images.upsert_images(alone()).await)
        .await
        .unwrap_err();
    assert!(matches!(reason_of(&error), Some(Reason::GroupUnavailable)), "{error:?}");
    // With a working group in the same put, each image has its own outcome.
    let both = || put(vec![vector(&dead, [1.0; 4]), vector(&alive, [1.0; 4])]);
    let put = answered(async || clients.images.upsert_images(both()).await)
        .await
        .unwrap();
    assert_eq!(put.results[0].error.as_ref().unwrap().code, Code::Unavailable as i32);
    assert!(put.results[1].error.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_is_refused_only_if_nothing_was_deleted() {
    let (cluster, mut clients) = ready().await;
    let ids = vec![cluster.id_in(1, 0), cluster.id_in(2, 0)];
    clients
        .put(ids.iter().map(|id| vector(id, [1.0; 4])).collect())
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
        // Otherwise node 2, which hangs, would be asked about group 1 as well.
        state.metadata.groups[0].replicas = vec![1];
        state.metadata.version += 1;
    }
    // Group 2 does not answer in time, and may still delete.
    *cluster.control(2).delay.lock() = Duration::from_secs(20);
    let error = answered(async || clients.images.delete_images(delete()).await)
        .await
        .unwrap_err();
    let reason = reason_of(&error);
    assert!(
        matches!(reason, Some(Reason::OutcomeUnknown | Reason::DeadlineExceeded)),
        "{error:?}"
    );
    // Group 2 deletes.
    *cluster.control(2).delay.lock() = Duration::ZERO;
    let error = answered(async || clients.images.delete_images(delete()).await)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::OutcomeUnknown), "{error:?}");
    assert!(cluster.state.lock().records[&2].is_empty());
    // Group 1 is back: the same request deletes the rest.
    cluster.state.lock().dead_groups.clear();
    clients.images.delete_images(delete()).await.unwrap();
    assert!(cluster.state.lock().records[&1].is_empty());
}

/// The number of search requests that all nodes together have received.
fn searches_received(cluster: &Cluster) -> usize {
    let per_node = cluster.controls.iter().map(|node| node.searches.load(Ordering::SeqCst));
    per_node.sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_result_needs_allow_partial() {
    let (cluster, mut clients) = ready().await;
    let alive = cluster.id_in(1, 0);
    clients.put(vec![vector(&alive, [1.0; 4])]).await.unwrap();
    cluster.state.lock().dead_groups.push(2);
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    let error = clients.find(direction([1.0; 4]), any).await.unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::PartialResult));
    assert!(error.message().contains("group 2"), "{error}");
    for consistency in [pb::Consistency::Any, pb::Consistency::Linearizable] {
        let allow = |r: &mut pb::SearchRequest| {
            r.consistency = consistency as i32;
            r.allow_partial = true;
        };
        let searches_before = searches_received(&cluster);
        let found = clients.find(direction([1.0; 4]), allow).await.unwrap();
        if consistency == pb::Consistency::Any {
            // The grace period allows about 10 rounds over the three replicas, the full retry budget about 80.
            let searches = searches_received(&cluster) - searches_before;
            assert!(
                searches < 3 * 35,
                "the dead group was retried for too long: {searches} searches"
            );
        }
        assert_eq!(ids(&found), [alive.as_str()]);
        let coverage = found.coverage.unwrap();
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
    let allow = |r: &mut pb::SearchRequest| {
        r.consistency = pb::Consistency::Any as i32;
        r.allow_partial = true;
    };
    let error = clients.find(direction([1.0; 4]), allow).await.unwrap_err();
    assert_eq!(
        reason_of(&error),
        Some(Reason::PartialResult),
        "nothing at all is no answer"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_and_dead_replicas_do_not_slow_a_search() {
    let (cluster, mut clients) = ready().await;
    clients.put(vec![vector("a", [1.0; 4])]).await.unwrap();
    *cluster.control(1).delay.lock() = FROZEN;
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    for _ in 0..10 {
        assert_eq!(ids(&clients.find(direction([1.0; 4]), any).await.unwrap()), ["a"]);
    }
    assert!(
        cluster.control(1).searches.load(Ordering::SeqCst) > 0,
        "the slow node was never chosen: nothing was hedged"
    );
    cluster.kill(3);
    for _ in 0..10 {
        assert_eq!(ids(&clients.find(direction([1.0; 4]), any).await.unwrap()), ["a"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_goes_by_a_newer_map_also_if_a_node_is_dead() {
    // No poll updates the map.
    let cluster = Cluster::start_with(|config| config.poll_interval = Duration::from_secs(600)).await;
    let mut clients = Clients::of(&cluster);
    clients.create("c").await;
    cluster.kill(3);
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    for first in [700, 800, 900, 1000, 1100] {
        // The dead node is called last from now on, so that its error arrives last.
        clients.find(direction([1.0; 4]), any).await.unwrap();
        cluster.move_slots(first);
        clients.find(direction([1.0; 4]), any).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pictures_are_encoded_by_any_working_node() {
    let (cluster, mut clients) = ready().await;
    cluster.control(1).down.store(true, Ordering::SeqCst);
    cluster.control(2).down.store(true, Ordering::SeqCst);
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    for _ in 0..5 {
        clients
            .find(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any)
            .await
            .unwrap();
    }
    assert_eq!(cluster.control(3).encodes.load(Ordering::SeqCst), 5);
    let error = clients
        .find(Target::Image(Bytes::from_static(b"x")), any)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::InvalidImage));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_picture_outlasts_connections_that_fail_several_times() {
    let (cluster, mut clients) = ready().await;
    let set_down = |down| (1..=3).for_each(|node| cluster.control(node).down.store(down, Ordering::SeqCst));
    set_down(true);
    let recover = async {
        until("a node was asked three times", async || {
            cluster.control(1).encodes.load(Ordering::SeqCst) >= 3
        })
        .await;
        set_down(false);
    };
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    tokio::join!(
        clients.find(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any),
        recover
    )
    .0
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_picture_does_not_wait_for_a_frozen_node() {
    let (cluster, mut clients) = ready().await;
    *cluster.control(1).delay.lock() = FROZEN;
    let any = |r: &mut pb::SearchRequest| r.consistency = pb::Consistency::Any as i32;
    until("the frozen node was asked to encode", async || {
        clients
            .find(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), any)
            .await
            .unwrap();
        cluster.control(1).encodes.load(Ordering::SeqCst) > 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missed_deadline_has_its_own_reason() {
    let (cluster, mut clients) = ready().await;
    *cluster.control(1).delay.lock() = Duration::from_secs(20);
    let images = vec![vector(&cluster.id_in(1, 0), [1.0; 4])];
    let put = || {
        let message = pb::UpsertImagesRequest {
            collection: "c".into(),
            images: images.clone(),
            ..Default::default()
        };
        let mut request = Request::new(message);
        request.set_timeout(Duration::from_secs(2));
        request
    };
    // It comes in time: after the deadline, the error would be tonic's.
    let error = answered(async || clients.images.upsert_images(put()).await)
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), reason_of(&error)),
        (Code::DeadlineExceeded, Some(Reason::DeadlineExceeded))
    );
}
