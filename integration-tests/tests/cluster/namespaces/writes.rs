//! Checks that a seller can change its own images, and no others.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::vector_image;
use omma_proto::v1::{DeleteImagesRequest, IngestImagesRequest};
use serde_json::{Value, json};
use tonic::Code;

use super::{DIMENSION, FOREIGN_ID, FOREIGN_PREFIXES, Marketplace};

pub(super) async fn check(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    let images_before = operator.grpc.all_images("shared").await?;

    for prefix in FOREIGN_PREFIXES {
        for (request_line, body) in requests(&format!("{prefix}secret-0")) {
            seller.expect_denial(&request_line, &body).await?;
            marketplace.seller_with_key.expect_denial(&request_line, &body).await?;
        }
    }
    let probe = json!({ "embedding": vec![1; DIMENSION], "find_duplicates": true });
    seller
        .expect_denial("PUT shared/images/seller1%2Fprobe", &probe)
        .await?;
    let tombstone = json!({ "ids": ["seller1/0"], "external_versions": { FOREIGN_ID: 9 } });
    seller.expect_denial("POST shared/delete", &tombstone).await?;
    ensure!(operator.grpc.all_images("shared").await? == images_before);

    check_later_stream_message(marketplace).await?;
    for (request_line, body) in requests("seller1/new") {
        let response = seller.fetch(&request_line, &body).await?;
        ensure!(!response.to_string().contains("error"), "{request_line}: {response}");
    }
    ensure!(operator.grpc.all_images("shared").await? == images_before);

    check_request_ids(marketplace).await
}

/// Returns a request for each write route. In this order, they create, update and delete the image `id`. Each batch
/// begins with an image that the seller may write.
fn requests(id: &str) -> Vec<(String, Value)> {
    let ids = ["seller1/first", id];
    let images = ids.map(|id| json!({ "id": id, "embedding": vec![1; DIMENSION] }));
    let updates = ids.map(|id| json!({ "id": id, "set": { "price": 1 } }));
    let path = format!("shared/images/{}", id.replace('/', "%2F"));
    vec![
        (format!("PUT {path}"), images[1].clone()),
        ("POST live/images".into(), json!({ "images": images })),
        ("POST shared/ingest".into(), images[1].clone()),
        ("POST shared/update".into(), json!({ "updates": updates })),
        (format!("PATCH {path}"), json!({ "set": { "price": 2 } })),
        (format!("DELETE {path}"), Value::Null),
        ("POST shared/delete".into(), json!({ "ids": ids })),
    ]
}

async fn check_later_stream_message(marketplace: &Marketplace) -> Result<()> {
    let messages = ["seller1/first", FOREIGN_ID].map(|id| IngestImagesRequest {
        collection: "shared".into(),
        images: vec![vector_image(id, vec![1.0; DIMENSION])],
        ..Default::default()
    });
    let mut client = marketplace.seller.grpc.images();
    let mut responses = client.ingest_images(tokio_stream::iter(messages)).await?.into_inner();

    let first = responses.message().await?.context("no response")?;
    ensure!(first.results[0].error.is_none(), "{first:?}");
    let second = responses.message().await;
    ensure!(second.is_err_and(|status| status.code() == Code::PermissionDenied));
    Ok(())
}

/// Two namespaces can use the same request ID, even if their credentials have the same name.
async fn check_request_ids(marketplace: &Marketplace) -> Result<()> {
    let Marketplace {
        seller_with_key, rival, ..
    } = marketplace;
    for (user, prefix, count) in [(rival, "seller10/secret-", 12), (seller_with_key, "seller1/", 11)] {
        let request = DeleteImagesRequest {
            collection: "shared".into(),
            ids: (0..count).map(|n| format!("{prefix}{n}")).collect(),
            request_id: "same".into(),
            ..Default::default()
        };
        for _attempt in 0..2 {
            let response = user.grpc.images().delete_images(request.clone()).await?;
            ensure!(response.get_ref().deleted_count == count, "{response:?}");
        }
    }
    Ok(())
}
