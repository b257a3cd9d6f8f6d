//! Checks that tombstones count toward a tenant's disk quota until their retention period ends.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::image_from_embedding;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{DeleteImagesRequest, UpdateCollectionRequest};

use super::TIMEOUT;

const COLLECTION: &str = "shop";

/// An ID of the maximum length, so that 2,000 tombstones exceed one MiB.
fn long_id(number: u32) -> String {
    format!("{number:0256}")
}

fn versioned_delete(numbers: Range<u32>) -> DeleteImagesRequest {
    DeleteImagesRequest {
        collection: COLLECTION.into(),
        ids: numbers.clone().map(long_id).collect(),
        external_versions: numbers.map(|number| (long_id(number), 1)).collect(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstones_count_toward_the_quota_until_they_expire() -> Result<()> {
    let options = ClusterOptions::single("tombstone_quota").shard_flags(&["--max-tenant-disk-mib=1"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let image = |number| image_from_embedding(long_id(number), vec![1.0, 0.0]);
    client.create(COLLECTION, Some(2)).await?;
    client.store(COLLECTION, vec![image(0)], TIMEOUT).await?;
    for numbers in [1000..2000, 2000..3000] {
        client.images().delete_images(versioned_delete(numbers)).await?;
    }

    let assign_tenant = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        tenant: Some("acme".into()),
        ..Default::default()
    };
    client.collections().update_collection(assign_tenant).await?;
    let is_over_quota = async |_: &Cluster, _| {
        let outcome = client.store(COLLECTION, vec![image(0)], TIMEOUT).await;
        ensure!(outcome.is_err(), "the upsert was accepted");
        Ok(())
    };
    cluster
        .wait_until("the tenant is over its quota", TIMEOUT, is_over_quota)
        .await?;

    let unknown_id = client.images().delete_images(versioned_delete(1..2)).await;
    ensure!(unknown_id.is_err_and(|status| status.message().contains("--max-tenant-disk-mib")));
    let stored_id = client.images().delete_images(versioned_delete(0..1)).await?;
    ensure!(stored_id.get_ref().deleted_count == 1);

    let shorten_retention = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        tombstone_retention: Some(Duration::from_secs(1).try_into()?),
        ..Default::default()
    };
    client.collections().update_collection(shorten_retention).await?;
    let has_room = async |_: &Cluster, _| {
        let outcome = client.images().delete_images(versioned_delete(1..2)).await;
        ensure!(outcome.is_ok(), "{outcome:?}");
        Ok(())
    };
    cluster.wait_until("the tombstones expire", TIMEOUT, has_room).await?;
    Ok(())
}
