//! Tests requests that the client has compressed.

use anyhow::{Context, Result, ensure};
use omma_common::error::{Reason, reason_of};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::{IngestImagesRequest, UpsertImagesRequest};
use tonic::codec::CompressionEncoding::Gzip;

#[tokio::test]
async fn calls_and_streams_are_inflated_within_the_limit_of_a_message() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    client.create("gzip", Some(2)).await?;
    let mut images = client.images().send_compressed(Gzip);
    let put = |image| UpsertImagesRequest {
        collection: "gzip".into(),
        images: vec![image],
        ..Default::default()
    };
    images.upsert_images(put(vector_image("a", vec![1.0, 0.0]))).await?;
    let messages = ["b", "c"].map(|id| IngestImagesRequest {
        collection: "gzip".into(),
        image: Some(vector_image(id, vec![0.0, 1.0])),
        ..Default::default()
    });
    let mut answers = images
        .ingest_images(futures::stream::iter(messages))
        .await?
        .into_inner();
    while answers.message().await?.is_some() {}
    for id in ["a", "b", "c"] {
        client.get("gzip", id).await?.context(id)?;
    }
    let bomb = put(image_with_content("bomb", vec![0; MAX_MESSAGE_BYTES].into()));
    let refused = images.upsert_images(bomb).await.err().context("the bomb was taken")?;
    ensure!(reason_of(&refused) == Some(Reason::MessageTooLarge), "{refused:?}");
    Ok(())
}
