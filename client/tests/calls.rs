//! Tests unary RPCs against an in-process fake server.

// Test helpers may panic.
#![allow(clippy::unwrap_used)]

mod support;

use std::time::Duration;

use omma_client::proto::{Consistency, VectorSpace, WriteEffect};
use omma_client::{
    ModelFolder, Omma, ReadOptions, SearchOptions, Session, image_from_content, image_from_embedding, query,
};
use omma_common::error::Reason;
use support::{DIMENSION, FakeServer, Faults};

async fn start(faults: Faults) -> (FakeServer, Omma) {
    let server = FakeServer::start(faults).await;
    let omma = Omma::connect(server.endpoint()).await.unwrap();
    (server, omma)
}

#[tokio::test]
async fn images_can_be_upserted_searched_read_and_deleted() {
    let (_server, omma) = start(Faults::default()).await;
    omma.create_collection("photos", None).await.unwrap();
    let files = [("a", "aaaaaaaa"), ("b", "aaaabbbb"), ("z", "~~~~~~~~")];
    let new_images = files
        .map(|(id, bytes)| image_from_content(id, bytes.as_bytes().to_vec()))
        .to_vec();
    let outcomes = omma.upsert_images("photos", new_images.clone()).await.unwrap();
    assert!(
        outcomes
            .iter()
            .all(|outcome| matches!(outcome.result, Ok(WriteEffect::Created)))
    );

    let repeated_outcomes = omma.upsert_images("photos", new_images).await.unwrap();
    assert!(
        repeated_outcomes
            .iter()
            .all(|outcome| matches!(outcome.result, Ok(WriteEffect::Unchanged)))
    );

    let response = omma
        .search(
            "photos",
            query::image("aaaaaaaa".as_bytes(), 2),
            &SearchOptions::default(),
        )
        .await
        .unwrap();
    assert_eq!(
        response.hits.iter().map(|hit| hit.id.as_str()).collect::<Vec<_>>(),
        ["a", "b"]
    );

    let neighbors = omma
        .search("photos", query::image_id("a", 1), &SearchOptions::default())
        .await
        .unwrap();
    assert_eq!(neighbors.hits[0].id, "b");

    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };
    let image = omma.get_image("photos", "a", &options).await.unwrap();
    assert_eq!(image.content_digest.len(), 32);
    assert_eq!(image.embeddings["fake"].values.len(), DIMENSION);

    let missing = omma.get_image("photos", "none", &options).await.unwrap_err();
    assert_eq!(missing.reason(), Some(Reason::ImageNotFound));
    let images = omma
        .batch_get_images("photos", vec!["z".into(), "none".into(), "a".into()], &options)
        .await
        .unwrap();
    assert_eq!(
        images.iter().map(|image| image.id.as_str()).collect::<Vec<_>>(),
        ["z", "a"]
    );

    assert_eq!(
        omma.delete_images("photos", vec!["a".into(), "none".into()])
            .await
            .unwrap(),
        1
    );
    assert_eq!(omma.get_collection("photos").await.unwrap().image_count(), 2);
}

#[tokio::test]
async fn all_pages_are_listed() {
    let (_server, omma) = start(Faults::default()).await;
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        let space = VectorSpace {
            id: "mine".into(),
            dimension: 3,
        };
        omma.create_collection(name, Some(space)).await.unwrap();
    }

    let collections = omma.list_collections().await.unwrap();
    assert_eq!(
        collections
            .iter()
            .map(|collection| collection.name.as_str())
            .collect::<Vec<_>>(),
        names
    );

    let error = omma.create_collection("a", None).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::CollectionExists));
    omma.delete_collection("a").await.unwrap();
    assert_eq!(omma.list_collections().await.unwrap().len(), 4);
}

#[tokio::test]
async fn unavailable_errors_are_retried_a_limited_number_of_times() {
    let (server, omma) = start(Faults {
        unavailable_calls: 3,
        ..Faults::default()
    })
    .await;
    omma.create_collection("c", None).await.unwrap();
    assert_eq!(server.state.lock().faults.unavailable_calls, 0);

    server.state.lock().faults.unavailable_calls = 1000;
    let limited_client = Omma::builder(server.endpoint()).retries(2).connect().await.unwrap();
    let error = limited_client
        .search("c", query::image_id("x", 1), &SearchOptions::default())
        .await
        .unwrap_err();
    assert_eq!(error.reason(), Some(Reason::GroupUnavailable));
    assert_eq!(server.state.lock().faults.unavailable_calls, 997);

    server.state.lock().faults.unavailable_calls = 3;
    omma.delete_collection("c").await.unwrap();
}

#[tokio::test]
async fn an_image_with_a_temporary_error_is_retried_with_its_request_id() {
    let (server, omma) = start(Faults {
        unknown_outcomes: 2,
        ..Faults::default()
    })
    .await;
    omma.create_collection("c", None).await.unwrap();

    let images = |ids: [&str; 2]| ids.map(|id| image_from_embedding(id, vec![1.0; DIMENSION])).to_vec();
    let outcomes = omma.upsert_images("c", images(["a", "b"])).await.unwrap();
    assert!(
        outcomes
            .iter()
            .all(|outcome| matches!(outcome.result, Ok(WriteEffect::Created))),
        "{outcomes:?}"
    );

    server.state.lock().faults.unknown_outcomes = 10;
    let limited_client = Omma::builder(server.endpoint()).retries(2).connect().await.unwrap();
    let outcomes = limited_client.upsert_images("c", images(["c", "d"])).await.unwrap();
    assert!(matches!(outcomes[0].result, Ok(WriteEffect::Created)), "{outcomes:?}");
    assert_eq!(
        outcomes[1].result.as_ref().unwrap_err().reason(),
        Some(Reason::OutcomeUnknown)
    );
    assert_eq!(server.state.lock().faults.unknown_outcomes, 7);
}

#[tokio::test]
async fn timeout_is_sent_to_the_server() {
    let (server, omma) = start(Faults::default()).await;
    omma.create_collection("c", None).await.unwrap();
    let client = omma.with_timeout(Duration::from_secs(2));
    client
        .search("c", query::image("abc".as_bytes(), 1), &SearchOptions::default())
        .await
        .unwrap();
    let header = server.state.lock().last_timeout.clone().unwrap();
    let micros: u64 = header
        .trim_end_matches('u')
        .parse()
        .unwrap_or_else(|_| panic!("{header}"));
    assert!((1_000_000..=2_000_000).contains(&micros), "{header}");
}

#[tokio::test]
async fn batch_queries_fail_independently() {
    let (_server, omma) = start(Faults::default()).await;
    omma.create_collection("c", None).await.unwrap();
    omma.upsert_images("c", vec![image_from_embedding("e", vec![1.0; DIMENSION])])
        .await
        .unwrap();

    let queries = vec![
        query::embedding(vec![2.0; DIMENSION], 1),
        query::embedding(vec![0.0; DIMENSION], 1),
    ];
    let results = omma
        .batch_search("c", queries, &SearchOptions::default())
        .await
        .unwrap();
    let hits = &results[0].as_ref().unwrap().hits;
    assert!((hits[0].score - 1.0).abs() < 1e-5);
    assert_eq!(
        results[1].as_ref().unwrap_err().reason(),
        Some(Reason::InvalidEmbedding)
    );
}

#[tokio::test]
async fn a_session_remembers_writes() {
    let (_server, omma) = start(Faults::default()).await;
    omma.create_collection("c", None).await.unwrap();
    let session = Session::new();
    let client = omma.with_session(session.clone());
    client
        .upsert_images("c", vec![image_from_embedding("e", vec![1.0; DIMENSION])])
        .await
        .unwrap();
    assert_eq!(session.tokens().len(), 1);

    let options = ReadOptions {
        consistency: Consistency::Session,
        ..ReadOptions::default()
    };
    assert!(client.get_image("c", "e", &options).await.is_ok());
    assert!(client.status().await.unwrap().groups.len() == 4);
}

#[tokio::test]
async fn model_upload_resumes_and_detects_a_changed_file() {
    let (server, omma) = start(Faults::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let weights: Vec<u8> = (0..1_000_000u32).map(|n| (n % 251) as u8).collect();
    std::fs::write(folder.path().join("weights"), &weights).unwrap();
    std::fs::write(folder.path().join("config"), "{}").unwrap();

    let model = ModelFolder::read(folder.path(), ["weights".into(), "config".into()]).unwrap();
    let digest = blake3::hash(&weights).as_bytes().to_vec();
    assert_eq!(model.files()[1].digest, digest);

    server
        .state
        .lock()
        .model_files
        .insert(digest.clone(), weights[..300_000].to_vec());

    let mut progress = Vec::new();
    omma.upload_model(&model, |bytes| progress.push(bytes)).await.unwrap();
    assert!(server.state.lock().model_files[&digest] == weights);
    assert_eq!(server.state.lock().uploaded_bytes, 700_002);
    assert!(
        progress.is_sorted() && progress.last() == Some(&model.size_bytes()),
        "{progress:?}"
    );

    server.state.lock().model_files.clear();
    std::fs::write(folder.path().join("config"), "[]").unwrap();
    let error = omma.upload_model(&model, |_| {}).await.unwrap_err();
    assert!(error.message().contains("config: has the file changed"), "{error}");
}
