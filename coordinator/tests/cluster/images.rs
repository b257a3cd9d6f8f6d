//! Tests upserting, searching, getting and deleting images, and the errors for invalid requests.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::query::Target;
use tonic::Code;

use crate::clients::{Clients, embedding_image, embedding_target, file_image, ids, start_with_collection};
use crate::support::group_for_id;

#[tokio::test(flavor = "multi_thread")]
async fn stored_images_can_be_searched_read_and_deleted() {
    let (cluster, mut clients) = start_with_collection().await;
    let mut images: Vec<_> = (0..40u8)
        .map(|i| embedding_image(&format!("v{i}"), [1.0, f32::from(i), 0.0, 0.0]))
        .collect();
    images.push(file_image("pic", &[150, 100, 100, 200]));
    images[3].attributes.insert(
        "color".into(),
        pb::AttributeValue {
            kind: Some(pb::attribute_value::Kind::StringValue("red".into())),
        },
    );
    let upsert_response = clients.upsert(images).await.unwrap();
    assert_eq!(upsert_response.results.len(), 41);
    assert!(
        upsert_response
            .results
            .iter()
            .enumerate()
            .all(|(i, r)| i == 40 || r.id == format!("v{i}"))
    );
    assert!(
        upsert_response
            .results
            .iter()
            .all(|r| r.error.is_none() && r.effect == pb::WriteEffect::Created as i32)
    );
    let groups: BTreeSet<u32> = upsert_response.results.iter().map(|r| group_for_id(&r.id)).collect();
    assert_eq!(groups.len(), 3, "the images should cover all groups");

    let response = clients
        .search(embedding_target([1.0, 3.0, 0.0, 0.0]), |request| {
            request.include_attributes = true
        })
        .await
        .unwrap();
    assert_eq!(ids(&response)[0], "v3");
    assert!(response.hits[0].attributes.contains_key("color"));
    assert!(response.hits.windows(2).all(|h| h[0].score >= h[1].score));
    let coverage = response.coverage.unwrap();
    assert_eq!((coverage.total_groups, coverage.successful_groups), (3, 3));

    // A query image is encoded once, and its stored copy is the best hit.
    let response = clients
        .search(Target::Image(Bytes::from_static(&[150, 100, 100, 200])), |_| {})
        .await
        .unwrap();
    assert_eq!(ids(&response)[0], "pic");
    assert_eq!(response.timings.unwrap().inference.unwrap().nanos, 7000);
    assert_eq!(
        cluster
            .controls
            .iter()
            .map(|s| s.encodes.load(Ordering::SeqCst))
            .sum::<usize>(),
        1
    );

    // A search by ID excludes the image itself. A minimum score reduces the number of hits.
    let response = clients.search(Target::ImageId("v3".into()), |_| {}).await.unwrap();
    assert_eq!(response.hits.len(), 3);
    assert!(!ids(&response).contains(&"v3"));
    let strict = |request: &mut pb::SearchRequest| request.query.as_mut().unwrap().min_score = Some(0.99999);
    let response = clients
        .search(embedding_target([1.0, 3.0, 0.0, 0.0]), strict)
        .await
        .unwrap();
    assert_eq!(ids(&response), ["v3"]);

    // A session read sends the upsert's log index, which the fake node checks.
    let token = upsert_response.session_token.unwrap();
    let session = |request: &mut pb::SearchRequest| {
        request.consistency = pb::Consistency::Session as i32;
        request.session_tokens = vec![token];
    };
    assert_eq!(
        ids(&clients
            .search(embedding_target([1.0, 3.0, 0.0, 0.0]), session)
            .await
            .unwrap())[0],
        "v3"
    );
    get_and_delete_images(&mut clients).await;
}

/// Gets some of the 41 images that the calling test stored, and deletes two of them.
async fn get_and_delete_images(clients: &mut Clients) {
    let get = |id: &str| pb::GetImageRequest {
        collection: "c".into(),
        id: id.into(),
        include_embeddings: true,
        ..Default::default()
    };
    let image = clients
        .images
        .get_image(get("v0"))
        .await
        .unwrap()
        .into_inner()
        .image
        .unwrap();
    assert_eq!(image.embeddings["test"].values[0], 1.0);

    let batch = pb::BatchGetImagesRequest {
        collection: "c".into(),
        ids: vec!["v5".into(), "no".into(), "v1".into()],
        ..Default::default()
    };
    let images = clients
        .images
        .batch_get_images(batch)
        .await
        .unwrap()
        .into_inner()
        .images;
    assert_eq!(images.iter().map(|i| i.id.as_str()).collect::<Vec<_>>(), ["v5", "v1"]);

    let delete = pb::DeleteImagesRequest {
        collection: "c".into(),
        ids: vec!["v3".into(), "no".into(), "v4".into(), "v3".into()],
        ..Default::default()
    };
    assert_eq!(
        clients
            .images
            .delete_images(delete)
            .await
            .unwrap()
            .into_inner()
            .deleted_count,
        2
    );
    let error = clients.images.get_image(get("v3")).await.unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::ImageNotFound));
    let get = pb::GetCollectionRequest { collection: "c".into() };
    assert_eq!(
        clients
            .collections
            .get_collection(get)
            .await
            .unwrap()
            .into_inner()
            .collection
            .unwrap()
            .image_count(),
        39
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_in_a_batch_fail_independently() {
    let (_cluster, mut clients) = start_with_collection().await;
    clients
        .upsert(vec![
            embedding_image("a", [1.0, 0.0, 0.0, 0.0]),
            embedding_image("b", [0.0, 1.0, 0.0, 0.0]),
        ])
        .await
        .unwrap();
    let query = |target| pb::Query {
        target: Some(target),
        k: 1,
        ..Default::default()
    };
    let queries = vec![
        query(embedding_target([1.0, 0.1, 0.0, 0.0])),
        query(embedding_target([0.0; 4])),
        query(Target::ImageId("nobody".into())),
        query(embedding_target([0.1, 1.0, 0.0, 0.0])),
        query(Target::Image(Bytes::from_static(b"x"))),
    ];
    let request = pb::BatchSearchRequest {
        collection: "c".into(),
        queries,
        ..Default::default()
    };

    let results = clients.search.batch_search(request).await.unwrap().into_inner().results;
    let codes: Vec<_> = results.iter().map(|r| r.error.as_ref().map_or(0, |e| e.code)).collect();
    assert_eq!(
        codes,
        [
            0,
            Code::InvalidArgument as i32,
            Code::NotFound as i32,
            0,
            Code::InvalidArgument as i32
        ]
    );
    assert!(
        results[1]
            .error
            .as_ref()
            .unwrap()
            .message
            .contains("queries[1].embedding")
    );
    let field = |i: usize| {
        let details = tonic_types::RpcStatusExt::get_details_bad_request(results[i].error.as_ref().unwrap());
        details.unwrap().field_violations[0].field.clone()
    };
    assert_eq!(
        (field(1), field(4)),
        ("queries[1].embedding".into(), "queries[4].image".into())
    );
    assert_eq!(ids(results[0].response.as_ref().unwrap()), ["a"]);
    assert_eq!(ids(results[3].response.as_ref().unwrap()), ["b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_and_store_nothing() {
    let (cluster, mut clients) = start_with_collection().await;
    let invalid_argument = |images| (images, Reason::InvalidArgument);
    let valid_image = || embedding_image("a", [1.0; 4]);
    let cases = [
        invalid_argument(vec![]),
        invalid_argument(vec![valid_image(), embedding_image("", [1.0; 4])]),
        invalid_argument(vec![embedding_image("a\n", [1.0; 4])]),
        invalid_argument(vec![pb::NewImage {
            id: "a".into(),
            ..Default::default()
        }]),
        (
            vec![valid_image(), embedding_image("b", [f32::NAN; 4])],
            Reason::InvalidEmbedding,
        ),
        (vec![embedding_image("b", [0.0; 4])], Reason::InvalidEmbedding),
        (vec![file_image("b", &[])], Reason::InvalidImage),
    ];

    for (images, reason) in cases {
        let error = clients.upsert(images.clone()).await.unwrap_err();
        assert_eq!(
            (error.code(), reason_of(&error)),
            (Code::InvalidArgument, Some(reason)),
            "{images:?}"
        );
    }
    assert!(cluster.state.lock().request_ids.is_empty());

    let error = clients
        .search(embedding_target([1.0; 4]), |request| {
            request.query.as_mut().unwrap().k = 1001
        })
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
    let error = clients
        .search(embedding_target([1.0; 4]), |request| {
            request.collection = "nosuch".into()
        })
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::CollectionNotFound));
    let error = clients
        .search(embedding_target([1.0; 4]), |request| {
            request.collection = "No such".into()
        })
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);
    let error = clients
        .search(embedding_target([1.0; 4]), |request| request.query = None)
        .await
        .unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument);

    // Exceeds the message size limit.
    let huge = pb::NewImage {
        data: Some(Data::Content(Bytes::from(vec![1; 33 << 20]))),
        ..valid_image()
    };
    let error = clients.upsert(vec![huge]).await.unwrap_err();
    assert!(
        matches!(error.code(), Code::OutOfRange | Code::InvalidArgument),
        "{error}"
    );

    // Exceeds the image file size limit.
    let large = pb::NewImage {
        data: Some(Data::Content(Bytes::from(vec![1; 17 << 20]))),
        ..valid_image()
    };
    assert_eq!(
        reason_of(&clients.upsert(vec![large]).await.unwrap_err()),
        Some(Reason::ImageTooLarge)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn image_files_require_the_vector_space_of_a_model() {
    let (_cluster, mut clients) = start_with_collection().await;
    let space = pb::VectorSpace {
        id: "mine".into(),
        dimension: 4,
    };
    let create = pb::CreateCollectionRequest {
        collection: "own".into(),
        vector_space: Some(space),
        ..Default::default()
    };
    clients.collections.create_collection(create).await.unwrap();

    let request = pb::UpsertImagesRequest {
        collection: "own".into(),
        images: vec![file_image("a", &[1, 2, 3, 4])],
        ..Default::default()
    };
    let error = clients.images.upsert_images(request).await.unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::VectorSpaceMismatch));
    let error = clients
        .search(Target::Image(Bytes::from_static(&[1, 2, 3, 4])), |request| {
            request.collection = "own".into()
        })
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::VectorSpaceMismatch));

    let request = pb::UpsertImagesRequest {
        collection: "own".into(),
        images: vec![embedding_image("a", [1.0; 4])],
        ..Default::default()
    };
    clients.images.upsert_images(request).await.unwrap();
}
