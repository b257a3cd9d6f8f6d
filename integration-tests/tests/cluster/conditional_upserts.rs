//! Checks that writes with `if_match` and `if_absent` never overwrite a concurrent write.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_client::attributes::integer;
use omma_integration_tests::client::{Client, request_id, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::*;
use tonic_types::RpcStatusExt;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Upserts an image with retries, and checks that a replay has the same result. Returns `None` if the precondition
/// failed.
async fn upsert(client: &Client, collection: &str, image: NewImage) -> Result<Option<WriteEffect>> {
    let request = UpsertImagesRequest {
        collection: collection.into(),
        images: vec![image],
        request_id: request_id(),
    };
    let send = || {
        retrying("UpsertImages", TIMEOUT, || async {
            client.images().upsert_images(request.clone()).await
        })
    };
    let result = send().await?.into_inner().results.remove(0);
    let replay = send().await?.into_inner().results.remove(0);
    ensure!(
        (result.effect, result.error.is_some()) == (replay.effect, replay.error.is_some()),
        "{result:?} {replay:?}"
    );

    let Some(error) = &result.error else {
        return Ok(Some(result.effect()));
    };
    ensure!(
        error
            .get_details_error_info()
            .is_some_and(|info| info.reason == "IMAGE_CHANGED"),
        "{error:?}"
    );
    Ok(None)
}

/// Increments an attribute with a compare-and-swap loop. Two writers that read the same version send identical upserts.
async fn increment(client: &Client) -> Result<()> {
    loop {
        let stored = retrying("GetImage", TIMEOUT, || client.get("counted", "a")).await?;
        let if_absent = stored.is_none();
        let Image {
            mut attributes,
            etag: if_match,
            ..
        } = stored.unwrap_or_default();
        let count = match attributes.get("n").and_then(|value| value.kind.as_ref()) {
            Some(Kind::IntegerValue(count)) => *count,
            _ => 0,
        };
        attributes.insert("n".to_owned(), integer(count + 1));
        let image = NewImage {
            attributes,
            if_match,
            if_absent,
            ..vector_image("a", vec![1.0, 0.0])
        };
        if upsert(client, "counted", image).await?.is_some() {
            return Ok(());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_update_is_lost_while_slots_move_and_a_node_dies() -> Result<()> {
    const ROUNDS: i64 = 8;
    let cluster = Cluster::start(ClusterOptions::named("conditional_upserts")).await?;
    let client = &cluster.client()?;
    client.create("counted", Some(2)).await?;
    let names = ["w", "x", "y", "z"];
    let cluster = &cluster;
    let write = |name| async move {
        for round in 0..ROUNDS {
            increment(client).await?;
            match (name, round) {
                ("w", 2) => {
                    let request = SetGroupCountRequest {
                        group_count: 1,
                        ..Default::default()
                    };
                    client.cluster().set_group_count(request).await?;
                }
                ("w", 6) => cluster.kill(0)?,
                _ => {}
            }
        }
        anyhow::Ok(())
    };

    try_join_all(names.map(write)).await?;
    let stored = retrying("GetImage", TIMEOUT, || client.get("counted", "a"))
        .await?
        .context("the image is missing")?;
    ensure!(
        stored.attributes == [("n".to_owned(), integer(4 * ROUNDS))].into(),
        "{stored:?}"
    );

    cluster.restart(0)?;
    let check_in_sync = async |_: &Cluster, status: GetClusterStatusResponse| {
        let is_in_sync = |group: &GroupStatus| {
            group.sync_state() == SyncState::InSync && group.replicas.iter().all(|replica| replica.reachable)
        };
        ensure!(status.groups.iter().all(is_in_sync), "{:?}", status.groups);
        Ok(())
    };
    cluster.wait_until("in sync", TIMEOUT, check_in_sync).await
}

#[tokio::test(flavor = "multi_thread")]
async fn preconditions_apply_to_the_visible_image() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("conditions", Some(2)).await?;
    let update = UpdateCollectionRequest {
        collection: "conditions".into(),
        expiry_attribute: Some("until".into()),
        ..Default::default()
    };
    client.collections().update_collection(update).await?;

    let upsert = |image| upsert(&client, "conditions", image);
    let image = |x, etag: &str| NewImage {
        if_match: etag.into(),
        if_absent: etag.is_empty(),
        ..vector_image("a", vec![x, 1.0])
    };
    let etag = async || {
        anyhow::Ok(
            client
                .get("conditions", "a")
                .await?
                .context("the image is missing")?
                .etag,
        )
    };

    ensure!(upsert(image(1.0, "0")).await?.is_none() && upsert(image(1.0, "")).await? == Some(WriteEffect::Created));
    ensure!(upsert(image(1.0, "")).await?.is_none() && upsert(image(2.0, "")).await?.is_none());
    let first_etag = etag().await?;
    ensure!(upsert(image(2.0, &first_etag)).await? == Some(WriteEffect::Updated));
    ensure!(
        upsert(image(3.0, &first_etag)).await?.is_none(),
        "changing the embedding must change the etag"
    );

    let past = AttributeValue {
        kind: Some(Kind::TimestampValue(Default::default())),
    };
    ensure!(
        upsert(NewImage {
            attributes: [("until".into(), past)].into(),
            ..image(2.0, &etag().await?)
        })
        .await?
        .is_some()
    );
    ensure!(
        upsert(image(4.0, "")).await?.is_some(),
        "an image that has expired is absent"
    );

    let last_etag = etag().await?;
    for (etag, deleted_count) in [(&first_etag, 0), (&last_etag, 1)] {
        let collection = "conditions".into();
        let if_match = [("a".into(), etag.clone())].into();
        let request = DeleteImagesRequest {
            collection,
            ids: vec!["a".into()],
            if_match,
            ..Default::default()
        };
        ensure!(client.images().delete_images(request).await?.get_ref().deleted_count == deleted_count);
    }
    ensure!(
        upsert(image(4.0, &last_etag)).await?.is_none(),
        "a deleted image does not come back"
    );
    Ok(())
}
