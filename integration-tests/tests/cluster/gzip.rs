//! Tests requests that the client has compressed.

use anyhow::{Context, Result, ensure};
use omma_common::error::{Reason, reason_of};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::{IngestImagesRequest, UpsertImagesRequest};
use tonic::codec::CompressionEncoding::Gzip;

#[tokio::test]
async fn compressed_requests_are_accepted_up_to_the_message_limit() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    client.create("gzip", Some(2)).await?;
    let mut images = client.images().send_compressed(Gzip);
    let upsert = |image| UpsertImagesRequest {
        collection: "gzip".into(),
        images: vec![image],
        ..Default::default()
    };
    images.upsert_images(upsert(vector_image("a", vec![1.0, 0.0]))).await?;

    let messages = ["b", "c"].map(|id| IngestImagesRequest {
        collection: "gzip".into(),
        images: vec![vector_image(id, vec![0.0, 1.0])],
        ..Default::default()
    });
    let mut responses = images
        .ingest_images(futures::stream::iter(messages))
        .await?
        .into_inner();
    while responses.message().await?.is_some() {}

    for id in ["a", "b", "c"] {
        client.get("gzip", id).await?.context(id)?;
    }
    let bomb = upsert(image_with_content("bomb", vec![0; MAX_MESSAGE_BYTES].into()));
    let status = images
        .upsert_images(bomb)
        .await
        .err()
        .context("the bomb was accepted")?;
    ensure!(reason_of(&status) == Some(Reason::MessageTooLarge), "{status:?}");
    Ok(())
}
