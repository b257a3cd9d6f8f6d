//! Tests requests for missing collections, and requests with too many or invalid names and IDs.

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{by_vector, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::*;
use tokio_stream::StreamExt;
use tonic::Status;

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_reports_unknown_collection() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let name = "no-such-collection".to_owned();
    let vector = || vector_image("a", vec![1.0, 0.0]);
    let get = GetImageRequest {
        collection: name.clone(),
        id: "a".to_owned(),
        ..Default::default()
    };
    let batch = BatchGetImagesRequest {
        collection: name.clone(),
        ids: vec!["a".to_owned()],
        ..Default::default()
    };
    let query = Query {
        target: Some(by_vector(&[1.0, 0.0])),
        k: 1,
        ..Default::default()
    };
    let queries = BatchSearchRequest {
        collection: name.clone(),
        queries: vec![query],
        ..Default::default()
    };
    let message = IngestImagesRequest {
        collection: name.clone(),
        images: vec![vector()],
        ..Default::default()
    };
    let stream = async {
        let responses = client
            .images()
            .ingest_images(tokio_stream::iter([message]))
            .await?
            .into_inner();
        responses.collect::<Result<Vec<_>, Status>>().await
    };
    let rejections = [
        Rejection::from_result(client.upsert(&name, vec![vector()]).await),
        Rejection::from_result(client.search(&name, by_vector(&[1.0, 0.0]), 1).await),
        Rejection::from_result(client.searches().batch_search(queries).await),
        Rejection::from_result(client.images().get_image(get).await),
        Rejection::from_result(client.images().batch_get_images(batch).await),
        Rejection::from_result(client.delete(&name, &["a"]).await),
        Rejection::from_result(stream.await),
        Rejection::from_result(
            client
                .collections()
                .get_collection(GetCollectionRequest {
                    collection: name.clone(),
                })
                .await,
        ),
        Rejection::from_result(
            client
                .collections()
                .delete_collection(DeleteCollectionRequest {
                    collection: name.clone(),
                    ..Default::default()
                })
                .await,
        ),
    ];

    for (i, rejection) in rejections.into_iter().enumerate() {
        let rejection = rejection.with_context(|| format!("request {i}"))?;
        rejection
            .check(Reason::CollectionNotFound, "")
            .with_context(|| format!("request {i}"))?;
        ensure!(
            rejection.message.contains(&name),
            "request {i}: the message does not name it: {rejection:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_with_field_path() -> Result<()> {
    use Reason::InvalidArgument;
    let client = Cluster::shared().await?.client()?;
    client.create("bad-requests", Some(2)).await?;
    let vector = |id: &str| vector_image(id, vec![1.0, 0.0]);
    let upsert = |images, request_id: &str| UpsertImagesRequest {
        collection: "bad-requests".to_owned(),
        images,
        request_id: request_id.to_owned(),
    };
    let too_many_images = (0..257).map(|i| vector(&i.to_string())).collect();
    let mut images = client.images();
    for (request, field) in [
        (upsert(vec![], ""), "images"),
        (upsert(too_many_images, ""), "images"),
        (upsert(vec![vector("a"), vector("b"), vector("")], ""), "images[2].id"),
        (upsert(vec![vector("a")], "not a request id"), "request_id"),
        (
            UpsertImagesRequest {
                collection: "No Name".to_owned(),
                ..upsert(vec![vector("a")], "")
            },
            "collection",
        ),
        (
            UpsertImagesRequest {
                collection: String::new(),
                ..upsert(vec![vector("a")], "")
            },
            "collection",
        ),
    ] {
        Rejection::from_result(images.upsert_images(request).await)?.check(InvalidArgument, field)?;
    }

    Rejection::from_result(client.delete("bad-requests", &[]).await)?.check(InvalidArgument, "ids")?;
    Rejection::from_result(client.delete("bad-requests", &["ok", ""]).await)?.check(InvalidArgument, "ids[1]")?;
    Rejection::from_result(client.delete("bad-requests", &["a"; 1001]).await)?.check(InvalidArgument, "ids")?;
    let without_collection = IngestImagesRequest {
        images: vec![vector("a")],
        ..Default::default()
    };
    let responses = images
        .ingest_images(tokio_stream::iter([without_collection]))
        .await?
        .into_inner();
    Rejection::from_result(responses.collect::<Result<Vec<_>, Status>>().await)?
        .check(InvalidArgument, "collection")?;
    ensure!(client.count("bad-requests").await? == 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_collections_are_rejected_with_field_path() -> Result<()> {
    use Reason::InvalidArgument;
    let client = Cluster::shared().await?.client()?;
    let space = |id: &str, dimension| {
        Some(VectorSpace {
            id: id.to_owned(),
            dimension,
        })
    };
    let create = |name: &str, vector_space| CreateCollectionRequest {
        collection: name.to_owned(),
        vector_space,
        ..CreateCollectionRequest::default()
    };

    let mut collections = client.collections();
    for name in [
        "",
        "-a",
        "_a",
        "Upper",
        "white space",
        "ümlaut",
        &"a".repeat(65),
        "../etc",
    ] {
        Rejection::from_result(collections.create_collection(create(name, None)).await)?
            .check(InvalidArgument, "collection")?;
    }

    for dimension in [0, 8193] {
        let outcome = collections
            .create_collection(create("dimension", space("s", dimension)))
            .await;
        Rejection::from_result(outcome)?.check(InvalidArgument, "vector_space.dimension")?;
    }

    let outcome = collections.create_collection(create("space", space("", 4))).await;
    Rejection::from_result(outcome)?.check(InvalidArgument, "vector_space.id")?;
    client.create("taken", Some(4)).await?;
    Rejection::from_result(collections.create_collection(create("taken", space("s", 4))).await)?
        .check(Reason::CollectionExists, "")?;
    let request = ListCollectionsRequest {
        page_size: -1,
        page_token: String::new(),
    };
    Rejection::from_result(collections.list_collections(request).await)?.check(InvalidArgument, "page_size")?;

    let request = ListCollectionsRequest {
        page_size: 0,
        page_token: "\u{1f6ab} no token".to_owned(),
    };
    Rejection::from_result(collections.list_collections(request).await)?.check(InvalidArgument, "page_token")
}
