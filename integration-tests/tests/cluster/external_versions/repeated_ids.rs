//! Checks that a batch which repeats an ID behaves like separate requests, and can be retried.

use anyhow::{Context, Result, ensure};
use omma_client::attributes::integer;
use omma_integration_tests::client::{request_id, retrying, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::WriteEffect::{Created, Stale, Unchanged, Unspecified, Updated};
use omma_proto::v1::{NewImage, UpsertImagesRequest, WriteResult};

use super::TIMEOUT;

const COLLECTION: &str = "repeated-ids";

fn image(id: &str, price: i64, external_version: Option<u64>) -> NewImage {
    NewImage {
        attributes: [("price".to_owned(), integer(price))].into(),
        external_version,
        ..vector_image(id, vec![1.0, 0.0])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writes_of_an_id_apply_in_order_and_once() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;

    let failing_insert = NewImage {
        if_absent: true,
        ..image("a", 3, Some(9))
    };
    let writes = [
        (image("a", 1, Some(0)), Created),
        (image("a", 1, Some(5)), Unchanged),
        (image("b", 1, None), Created),
        (image("a", 2, Some(4)), Stale),
        (failing_insert, Unspecified),
        (image("a", 4, None), Updated),
        (image("a", 5, Some(5)), Stale),
    ];
    let (images, expected_effects): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
    let request = UpsertImagesRequest {
        collection: COLLECTION.into(),
        images,
        request_id: request_id(),
    };

    for attempt in 1..=2 {
        let send = || async { client.images().upsert_images(request.clone()).await };
        let results = retrying("UpsertImages", TIMEOUT, send).await?.into_inner().results;
        let effects: Vec<_> = results.iter().map(WriteResult::effect).collect();
        ensure!(effects == expected_effects, "attempt {attempt}: {results:?}");

        let stored = client.get(COLLECTION, "a").await?.context("the image is missing")?;
        ensure!(stored.attributes["price"] == integer(4), "{stored:?}");
        ensure!(stored.external_version == Some(5), "{stored:?}");
    }
    Ok(())
}
