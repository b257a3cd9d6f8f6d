//! Writes with `if_match` and `if_absent` undo no write of another client.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_client::attributes::integer;
use omma_integration_tests::client::{Client, request_id, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::*;
use tonic_types::RpcStatusExt;

const PATIENCE: Duration = Duration::from_secs(60);

/// The effect of a put, which is repeated until it has an outcome; `None` if its condition does not hold.
async fn put(client: &Client, collection: &str, image: NewImage) -> Result<Option<WriteEffect>> {
    let request = UpsertImagesRequest {
        collection: collection.into(),
        images: vec![image],
        request_id: request_id(),
    };
    let send = || {
        retrying("UpsertImages", PATIENCE, || async {
            client.images().upsert_images(request.clone()).await
        })
    };
    let result = send().await?.into_inner().results.remove(0);
    let again = send().await?.into_inner().results.remove(0);
    ensure!(
        (result.effect, result.error.is_some()) == (again.effect, again.error.is_some()),
        "{result:?} {again:?}"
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

/// Adds 1 to an attribute. Two writers that have read the same image put the same one.
async fn increment(client: &Client) -> Result<()> {
    loop {
        let stored = retrying("GetImage", PATIENCE, || client.get("counted", "a")).await?;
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
        if put(client, "counted", image).await?.is_some() {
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
    let stored = retrying("GetImage", PATIENCE, || client.get("counted", "a"))
        .await?
        .context("it is gone")?;
    ensure!(
        stored.attributes == [("n".to_owned(), integer(4 * ROUNDS))].into(),
        "{stored:?}"
    );
    cluster.restart(0)?;
    let are_equal = async |_: &Cluster, status: GetClusterStatusResponse| {
        let is_equal =
            |group: &GroupStatus| group.sync_state() == SyncState::InSync && group.replicas.iter().all(|r| r.reachable);
        ensure!(status.groups.iter().all(is_equal), "{:?}", status.groups);
        Ok(())
    };
    cluster.wait_until("equal", PATIENCE, are_equal).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_is_about_what_a_read_returns() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("conditions", Some(2)).await?;
    let update = UpdateCollectionRequest {
        collection: "conditions".into(),
        expiry_attribute: Some("until".into()),
        ..Default::default()
    };
    client.collections().update_collection(update).await?;
    let put = |image| put(&client, "conditions", image);
    let image = |x, etag: &str| NewImage {
        if_match: etag.into(),
        if_absent: etag.is_empty(),
        ..vector_image("a", vec![x, 1.0])
    };
    let etag = async || anyhow::Ok(client.get("conditions", "a").await?.context("it is gone")?.etag);

    ensure!(put(image(1.0, "0")).await?.is_none() && put(image(1.0, "")).await? == Some(WriteEffect::Created));
    ensure!(put(image(1.0, "")).await?.is_none() && put(image(2.0, "")).await?.is_none());
    let first = etag().await?;
    ensure!(put(image(2.0, &first)).await? == Some(WriteEffect::Updated));
    ensure!(
        put(image(3.0, &first)).await?.is_none(),
        "the etag covers an embedding that was put"
    );

    let past = AttributeValue {
        kind: Some(Kind::TimestampValue(Default::default())),
    };
    ensure!(
        put(NewImage {
            attributes: [("until".into(), past)].into(),
            ..image(2.0, &etag().await?)
        })
        .await?
        .is_some()
    );
    ensure!(
        put(image(4.0, "")).await?.is_some(),
        "an image that has expired is absent"
    );
    let last = etag().await?;
    for (etag, deleted) in [(&first, 0), (&last, 1)] {
        let collection = "conditions".into();
        let if_match = [("a".into(), etag.clone())].into();
        let request = DeleteImagesRequest {
            collection,
            ids: vec!["a".into()],
            if_match,
            ..Default::default()
        };
        ensure!(client.images().delete_images(request).await?.get_ref().deleted_count == deleted);
    }
    ensure!(
        put(image(4.0, &last)).await?.is_none(),
        "a deleted image does not come back"
    );
    Ok(())
}
