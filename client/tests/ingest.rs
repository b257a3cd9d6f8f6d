//! Tests streaming ingestion against an in-process fake server that injects faults.

// Test helpers may panic.
#![allow(clippy::unwrap_used)]

mod support;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use omma_client::proto::{NewImage, WriteEffect};
use omma_client::{IngestOptions, IngestOutcome, Omma, image_from_content, image_from_embedding};
use omma_common::error::Reason;
use support::{DIMENSION, FakeServer, Faults};

fn images(count: u32) -> Vec<NewImage> {
    (0..count)
        .map(|n| image_from_content(format!("image {n}"), format!("picture number {n}").into_bytes()))
        .collect()
}

async fn ingest(omma: &Omma, images: Vec<NewImage>, options: IngestOptions) -> (Vec<IngestOutcome>, Option<String>) {
    let stream = omma.ingest("c", futures::stream::iter(images), options);
    let items: Vec<_> = stream.collect().await;
    let mut error = None;
    let mut outcomes = Vec::new();
    for item in items {
        match item {
            Ok(outcome) => outcomes.push(outcome),
            Err(stream_error) => error = Some(stream_error.to_string()),
        }
    }
    (outcomes, error)
}

async fn start(faults: Faults) -> (FakeServer, Omma) {
    let server = FakeServer::start(faults).await;
    let omma = Omma::connect(server.endpoint()).await.unwrap();
    omma.create_collection("c", None).await.unwrap();
    (server, omma)
}

#[tokio::test]
async fn every_image_has_one_outcome() {
    let (server, omma) = start(Faults::default()).await;
    let mut source = images(300);
    source[7] = image_from_content("image 7", b"broken".to_vec());
    let (outcomes, error) = ingest(&omma, source, IngestOptions::default()).await;
    assert_eq!((outcomes.len(), error), (300, None));

    let positions: BTreeSet<u64> = outcomes.iter().map(|outcome| outcome.position).collect();
    assert_eq!(positions, (0..300).collect());
    for outcome in outcomes {
        assert_eq!(outcome.id, format!("image {}", outcome.position));
        match outcome.position {
            7 => assert_eq!(outcome.result.unwrap_err().reason(), Some(Reason::InvalidImage)),
            _ => assert_eq!(outcome.result.unwrap(), WriteEffect::Created),
        }
    }

    assert_eq!(server.state.lock().store.count(), 299);
    assert_eq!(
        server.state.lock().streams_finished,
        1,
        "the client must close the stream gracefully"
    );
}

#[tokio::test]
async fn a_broken_stream_loses_nothing_and_keeps_request_ids() {
    let (server, omma) = start(Faults {
        break_stream_after: vec![5, 0, 17],
        ..Faults::default()
    })
    .await;
    let options = IngestOptions {
        window_images: 8,
        ..IngestOptions::default()
    };
    let (outcomes, error) = ingest(&omma, images(100), options).await;
    assert_eq!((outcomes.len(), error), (100, None));

    // An image whose response was lost still reports `Created`, because its retry has the same request ID.
    assert!(
        outcomes
            .iter()
            .all(|outcome| matches!(outcome.result, Ok(WriteEffect::Created)))
    );

    let state = server.state.lock();
    assert_eq!((state.store.count(), state.streams_opened), (100, 4));
    let mut ids: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (image, request) in &state.arrivals {
        ids.entry(image).or_default().insert(request);
    }

    assert!(state.arrivals.len() > 100, "something was sent twice");
    assert!(
        ids.values().all(|requests| requests.len() == 1),
        "each image has one request id"
    );
    assert_eq!(
        ids.values().flatten().collect::<BTreeSet<_>>().len(),
        100,
        "and no two images share one"
    );
}

#[tokio::test]
async fn embeddings_are_batched_and_reported_once_despite_retries() {
    let (server, omma) = start(Faults {
        overloaded: 1,
        break_stream_after: vec![2],
        ..Faults::default()
    })
    .await;
    // Every second image succeeds at its first attempt, so that batches are only partly rejected.
    for n in (0..600).step_by(2) {
        server.state.lock().attempts.insert(n.to_string(), 1);
    }
    let source = (0..600).map(|n| image_from_embedding(n.to_string(), vec![1.0; DIMENSION]));
    let (mut outcomes, error) = ingest(&omma, source.collect(), IngestOptions::default()).await;
    assert_eq!((outcomes.len(), error), (600, None));

    outcomes.sort_by_key(|outcome| outcome.position);
    for (position, outcome) in outcomes.into_iter().enumerate() {
        assert_eq!(outcome.id, position.to_string());
        assert_eq!(outcome.result.unwrap(), WriteEffect::Created);
    }
    let state = server.state.lock();
    let request_ids: BTreeSet<_> = state.arrivals.iter().map(|(_, request_id)| request_id).collect();
    assert!(request_ids.len() <= 5, "{} messages", request_ids.len());
}

#[tokio::test]
async fn rejected_images_are_retried() {
    let (server, omma) = start(Faults {
        overloaded: 2,
        ..Faults::default()
    })
    .await;
    let (outcomes, error) = ingest(&omma, images(20), IngestOptions::default()).await;
    assert_eq!((outcomes.len(), error), (20, None));
    assert!(outcomes.iter().all(|outcome| outcome.result.is_ok()));
    let state = server.state.lock();
    assert_eq!((state.arrivals.len(), state.streams_opened), (60, 1));
}

#[tokio::test]
async fn ingest_fails_if_the_server_stops_responding() {
    let (_server, omma) = start(Faults {
        silent: true,
        ..Faults::default()
    })
    .await;
    let options = IngestOptions {
        window_images: 4,
        reconnects: 1,
        response_timeout: Duration::from_millis(200),
        ..IngestOptions::default()
    };
    let work = ingest(&omma, images(10), options);
    let (outcomes, error) = tokio::time::timeout(Duration::from_secs(10), work).await.unwrap();
    assert!(error.unwrap().contains("no response"));
    assert_eq!(
        outcomes.len(),
        4,
        "only one window of images must be read from the source"
    );
    assert!(outcomes.iter().all(|outcome| outcome.result.is_err()));
}

#[tokio::test]
async fn an_unknown_collection_ends_the_ingest_at_once() {
    let server = FakeServer::start(Faults::default()).await;
    let omma = Omma::connect(server.endpoint()).await.unwrap();
    let (outcomes, error) = ingest(&omma, images(3), IngestOptions::default()).await;
    assert!(error.unwrap().contains("COLLECTION_NOT_FOUND"));
    assert!(outcomes.iter().all(|outcome| outcome.result.is_err()));
}

#[tokio::test]
async fn the_image_timeout_reaches_the_server() {
    let (server, omma) = start(Faults::default()).await;
    let options = IngestOptions {
        image_timeout: Duration::from_secs(200),
        ..IngestOptions::default()
    };
    ingest(&omma, images(1), options).await;
    assert_eq!(server.state.lock().last_timeout.as_deref(), Some("200000"));
}

#[tokio::test]
async fn an_empty_source_has_no_outcomes() {
    let (server, omma) = start(Faults::default()).await;
    let (outcomes, error) = ingest(&omma, vec![], IngestOptions::default()).await;
    assert_eq!(
        (outcomes.len(), error, server.state.lock().streams_opened),
        (0, None, 0)
    );
}
