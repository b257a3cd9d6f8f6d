//! Tests ingest streams.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use omma_proto::v1::new_image::Data;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use crate::clients::{Clients, embedding_image, file_image, start_with_collection};
use crate::support::Cluster;

fn ingest_request(collection: &str, sequence: u64, image: pb::NewImage) -> pb::IngestImagesRequest {
    pb::IngestImagesRequest {
        collection: collection.into(),
        sequence,
        images: vec![image],
        request_id: String::new(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_image_gets_a_response_despite_invalid_images_and_half_close() {
    let (cluster, mut clients) = start_with_collection().await;
    let mut requests = vec![ingest_request("c", 0, embedding_image("v0", [1.0; 4]))];
    requests.extend((1..100).map(|i| match i % 10 {
        3 => ingest_request("", i, embedding_image("", [1.0; 4])),
        5 => ingest_request("", i, file_image("broken", b"x")),
        7 => ingest_request("", i, embedding_image("nan", [f32::NAN; 4])),
        9 => ingest_request("", i, pb::NewImage::default()),
        _ => ingest_request("", i, embedding_image(&format!("v{i}"), [1.0, i as f32, 0.0, 0.0])),
    }));

    // The client half-closes the stream immediately, and must still receive all responses.
    let mut responses = clients
        .images
        .ingest_images(tokio_stream::iter(requests))
        .await
        .unwrap()
        .into_inner();
    let mut sequences = BTreeSet::new();
    while let Some(response) = responses.message().await.unwrap() {
        let is_invalid = matches!(response.sequence % 10, 3 | 5 | 7 | 9);
        let result = &response.results[0];
        let code = result.error.as_ref().map_or(0, |e| e.code);
        assert_eq!(
            code,
            if is_invalid { Code::InvalidArgument as i32 } else { 0 },
            "{} {result:?}",
            response.sequence
        );
        assert_eq!(
            response.session_token.is_some(),
            code == 0 || response.sequence % 10 == 5
        );
        assert!(sequences.insert(response.sequence), "duplicate response");
    }
    assert_eq!(sequences, (0..100).collect());
    assert_eq!(
        cluster.state.lock().records.values().map(|r| r.len()).sum::<usize>(),
        60
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_one_write_per_group_and_its_invalid_images_fail_alone() {
    let (cluster, mut clients) = start_with_collection().await;
    let mut images: Vec<_> = (0..20)
        .map(|i| embedding_image(&cluster.id_in_group(1, i), [1.0; 4]))
        .collect();
    images[3] = embedding_image("", [1.0; 4]);
    images[7] = embedding_image("nan", [f32::NAN; 4]);
    let requests = [images.clone(), Vec::new()].map(|images| pb::IngestImagesRequest {
        collection: "c".into(),
        images,
        ..Default::default()
    });

    let responses = clients.images.ingest_images(tokio_stream::iter(requests)).await;
    let mut responses = responses.unwrap().into_inner();
    let results = responses.message().await.unwrap().unwrap().results;
    assert_eq!(results.len(), images.len());
    for (i, result) in results.iter().enumerate() {
        assert_eq!(result.id, images[i].id);
        assert_eq!(result.error.is_some(), matches!(i, 3 | 7), "{result:?}");
    }
    assert_eq!(cluster.control(1).upserts.load(Ordering::SeqCst), 1);

    // A message without images ends the stream.
    assert_eq!(responses.message().await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_flight_images_are_limited_by_the_window() {
    let cluster = Cluster::start_with(|config| config.limits.ingest_window = 4).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    for control in &cluster.controls {
        *control.delay.lock() = Duration::from_millis(30);
    }

    let requests: Vec<_> = (0..40)
        .map(|i| ingest_request("c", i, embedding_image(&cluster.id_in_group(1, i as usize), [1.0; 4])))
        .collect();
    let mut responses = clients
        .images
        .ingest_images(tokio_stream::iter(requests))
        .await
        .unwrap()
        .into_inner();
    let mut count = 0;
    while responses.message().await.unwrap().is_some() {
        count += 1;
    }
    assert_eq!(count, 40);
    let max_in_flight = cluster.control(1).max_in_flight.load(Ordering::SeqCst);
    assert!((2..=4).contains(&max_in_flight), "{max_in_flight} concurrent upserts");
}

#[tokio::test(flavor = "multi_thread")]
async fn images_with_the_same_id_are_written_in_order() {
    let (cluster, mut clients) = start_with_collection().await;
    let repeated_id = cluster.id_in_group(1, 0);
    let other_id = cluster.id_in_group(2, 0);
    for control in &cluster.controls {
        *control.delay.lock() = Duration::from_millis(20);
    }
    let mut requests: Vec<_> = (0..10)
        .map(|i| ingest_request("c", i, embedding_image(&repeated_id, [1.0, i as f32, 0.0, 0.0])))
        .collect();
    requests.push(ingest_request("c", 10, embedding_image(&other_id, [1.0; 4])));
    // An invalid image does not delay the next one.
    requests.insert(5, ingest_request("c", 11, embedding_image(&repeated_id, [f32::NAN; 4])));

    let mut responses = clients
        .images
        .ingest_images(tokio_stream::iter(requests))
        .await
        .unwrap()
        .into_inner();
    let mut order = vec![];
    while let Some(response) = responses.message().await.unwrap() {
        assert_eq!(response.results[0].error.is_some(), response.sequence == 11);
        order.push(response.sequence);
    }

    assert_eq!(
        order.iter().copied().filter(|i| *i < 10).collect::<Vec<_>>(),
        (0..10).collect::<Vec<_>>()
    );
    assert_ne!(order.last(), Some(&10), "images with other IDs should not wait");
    assert_eq!(cluster.control(1).max_in_flight.load(Ordering::SeqCst), 1);
    let records = &cluster.state.lock().records[&1];
    assert_eq!(
        records.values().next().unwrap().0[1] / records.values().next().unwrap().0[0],
        9.0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn in_flight_images_are_limited_by_size() {
    let cluster = Cluster::start_with(|config| config.limits.ingest_bytes = 250 << 10).await;
    let mut clients = Clients::connect(&cluster);
    clients.create_collection("c").await;
    *cluster.control(1).delay.lock() = Duration::from_millis(30);
    let large_file = Bytes::from(vec![200; 100 << 10]);
    let requests: Vec<_> = (0..20)
        .map(|i| {
            let content = Some(Data::Content(large_file.clone()));
            ingest_request(
                "c",
                i,
                pb::NewImage {
                    id: cluster.id_in_group(1, i as usize),
                    data: content,
                    ..Default::default()
                },
            )
        })
        .collect();

    let mut responses = clients
        .images
        .ingest_images(tokio_stream::iter(requests))
        .await
        .unwrap()
        .into_inner();
    let mut count = 0;
    while let Some(response) = responses.message().await.unwrap() {
        assert!(response.results[0].error.is_none());
        count += 1;
    }
    assert_eq!(count, 20);
    let max_in_flight = cluster.control(1).max_in_flight.load(Ordering::SeqCst);
    assert!((2..=3).contains(&max_in_flight), "{max_in_flight} concurrent upserts");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_without_a_collection_or_with_an_unknown_one_ends() {
    let (_cluster, mut clients) = start_with_collection().await;
    for (name, code) in [
        ("", Code::InvalidArgument),
        ("Bad Name", Code::InvalidArgument),
        ("nosuch", Code::NotFound),
    ] {
        // The client keeps its side open, so the server must end the stream.
        let (sender, requests) = mpsc::channel(4);
        sender
            .send(ingest_request(name, 1, embedding_image("a", [1.0; 4])))
            .await
            .unwrap();
        let mut responses = clients
            .images
            .ingest_images(ReceiverStream::new(requests))
            .await
            .unwrap()
            .into_inner();
        let error = loop {
            match responses.message().await {
                Ok(Some(response)) => assert!(response.results[0].error.is_some()),
                Ok(None) => panic!("ended without an error: {name:?}"),
                Err(error) => break error,
            }
        };
        assert_eq!(error.code(), code, "{name:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_disconnect_cancels_pending_writes() {
    let (cluster, mut clients) = start_with_collection().await;
    *cluster.control(1).delay.lock() = Duration::from_secs(3);
    let (sender, requests) = mpsc::channel(64);
    // A new stream runs up to eight writes concurrently.
    for i in 0..8 {
        sender
            .send(ingest_request(
                "c",
                i,
                embedding_image(&cluster.id_in_group(1, i as usize), [1.0; 4]),
            ))
            .await
            .unwrap();
    }
    let responses = clients
        .images
        .ingest_images(ReceiverStream::new(requests))
        .await
        .unwrap();
    while cluster.control(1).upserts.load(Ordering::SeqCst) < 8 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    drop((responses, sender));
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!(
        cluster.state.lock().request_ids.is_empty(),
        "the writes continued after the client disconnected"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_finishes_all_images_that_were_read() {
    let (mut cluster, mut clients) = start_with_collection().await;
    *cluster.control(1).delay.lock() = Duration::from_millis(500);
    let (sender, requests) = mpsc::channel(64);
    for i in 0..5 {
        sender
            .send(ingest_request(
                "c",
                i,
                embedding_image(&cluster.id_in_group(1, i as usize), [1.0; 4]),
            ))
            .await
            .unwrap();
    }
    let mut responses = clients
        .images
        .ingest_images(ReceiverStream::new(requests))
        .await
        .unwrap()
        .into_inner();
    while cluster.control(1).upserts.load(Ordering::SeqCst) < 5 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    cluster.trigger.take().unwrap().fire();
    for _ in 0..5 {
        let response = responses.message().await.unwrap().unwrap();
        assert!(response.results[0].error.is_none());
    }
    assert_eq!(
        reason_of(&responses.message().await.unwrap_err()),
        Some(Reason::ShuttingDown)
    );
    drop((sender, responses, clients));
    tokio::time::timeout(Duration::from_secs(12), &mut cluster.coordinator)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
}
