//! Tests settings: aliases that are switched under load, images that expire, and the retry window.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use omma_common::error::{Reason, reason_of};
use omma_integration_tests::client::{by_vector, ids, request_id, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::*;
use prost_types::Timestamp;
use tokio::time::{Instant, sleep};

const DIMENSION: usize = 8;
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn searches_go_over_to_the_new_collection_at_once() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let mut rng = generator(seed("aliases"), 0);
    let target = unit_vector(&mut rng, DIMENSION);
    let versions = ["alias-v1", "alias-v2"];
    for name in versions {
        client.create(name, Some(DIMENSION as u32)).await?;
        client
            .store(name, vec![vector_image(name, target.clone())], PATIENCE)
            .await?;
    }
    let set = async |collection: &str| {
        let request = SetAliasRequest {
            alias: "alias-live".into(),
            collection: collection.into(),
            ..Default::default()
        };
        Ok::<_, anyhow::Error>(client.collections().set_alias(request).await?)
    };
    for round in 0..20 {
        let now = versions[round % 2];
        set(now).await?;
        let found = client.search("alias-live", by_vector(&target), 3).await?;
        ensure!(ids(&found) == [now], "round {round}: {found:?}");
    }
    let delete = DeleteCollectionRequest {
        collection: versions[1].into(),
        ..Default::default()
    };
    let refused = client
        .collections()
        .delete_collection(delete.clone())
        .await
        .err()
        .context("it has an alias")?;
    ensure!(reason_of(&refused) == Some(Reason::CollectionInUse), "{refused:?}");
    set(versions[0]).await?;
    client.collections().delete_collection(delete).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn images_are_not_found_once_their_time_has_passed() -> Result<()> {
    const COLLECTION: &str = "expiry";
    let client = Cluster::shared().await?.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let request = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        expiry_attribute: Some("until".into()),
        image_url: None,
        text_attributes: Vec::new(),
        clear_text_attributes: false,
        target_recall: None,
        ..Default::default()
    };
    client.collections().update_collection(request).await?;
    let mut rng = generator(seed("expiry"), 0);
    let target = unit_vector(&mut rng, DIMENSION);
    let until = |seconds: u64| SystemTime::now() + Duration::from_secs(seconds);
    let expiring = |id: &str, until: SystemTime| {
        let value = AttributeValue {
            kind: Some(Kind::TimestampValue(Timestamp::from(until))),
        };
        NewImage {
            attributes: BTreeMap::from([("until".to_owned(), value)]),
            ..vector_image(id, target.clone())
        }
    };
    let soon = until(2);
    let mut images = vec![vector_image("always", target.clone()), expiring("later", until(3600))];
    images.extend((0..30).map(|i| expiring(&format!("soon{i}"), soon)));
    client.store(COLLECTION, images, PATIENCE).await?;
    let count = async || {
        let request = CountImagesRequest {
            collection: COLLECTION.into(),
            ..Default::default()
        };
        Ok::<_, anyhow::Error>(client.images().count_images(request).await?.into_inner().image_count)
    };
    if SystemTime::now() < soon {
        let counted = count().await?;
        ensure!(
            counted == 32 || SystemTime::now() >= soon,
            "{counted} before their time"
        );
    }
    sleep(soon.duration_since(SystemTime::now()).unwrap_or_default() + Duration::from_millis(20)).await;
    ensure!(count().await? == 2, "they are counted");
    let found = client.search(COLLECTION, by_vector(&target), 50).await?;
    ensure!(ids(&found) == ["always", "later"], "{found:?}");
    ensure!(
        client.get(COLLECTION, "soon1").await?.is_none(),
        "it is there by its id"
    );
    let list = ListImagesRequest {
        collection: COLLECTION.into(),
        ..Default::default()
    };
    ensure!(
        client.images().list_images(list).await?.into_inner().images.len() == 2,
        "they are listed"
    );

    // The collection's count includes expired images until they are deleted.
    let begun = Instant::now();
    while client.count(COLLECTION).await? > 2 {
        ensure!(begun.elapsed() < PATIENCE, "they are not deleted");
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Until the window has passed, a retry has no effect. Then its request id is new again.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_remembered_for_the_retry_window() -> Result<()> {
    const WINDOW: Duration = Duration::from_secs(2);
    let cluster = Cluster::start(ClusterOptions::single("retry_window").shard_flags(&["--retry-window", "2"])).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    client
        .store("c", vec![vector_image("first", vec![0.0, 1.0])], PATIENCE)
        .await?;
    let images = vec![vector_image("a", vec![1.0, 0.0])];
    let request = UpsertImagesRequest {
        collection: "c".into(),
        images,
        request_id: request_id(),
    };
    let begun = Instant::now();
    while client
        .images()
        .upsert_images(request.clone())
        .await?
        .into_inner()
        .results[0]
        .effect()
        == WriteEffect::Created
    {
        ensure!(begun.elapsed() < PATIENCE, "the request is never forgotten");
        sleep(Duration::from_millis(50)).await;
    }
    ensure!(begun.elapsed() >= WINDOW, "forgotten after {:?}", begun.elapsed());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attribute_with_other_values_than_times_cannot_become_the_expiry_attribute() -> Result<()> {
    use omma_client::{CollectionChanges, Omma, attribute_update, attributes, image_from_embedding};

    const NAME: &str = "expiry-types";
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(NAME, Some(2)).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let image = image_from_embedding("a", vec![1.0, 0.0]);
    omma.upsert_images(NAME, vec![image]).await?.remove(0).result?;

    let set_until = async |value: AttributeValue| {
        let update = attribute_update("a", [("until", value)]);
        omma.update_attributes(NAME, vec![update]).await?.remove(0).result
    };
    let enable_expiry = async || {
        let changes = CollectionChanges {
            expiry_attribute: Some("until".into()),
            ..CollectionChanges::default()
        };
        omma.update_collection(NAME, changes).await
    };
    let other_values = [
        attributes::string("2020-01-01T00:00:00Z"),
        attributes::integer(1_577_836_800),
        attributes::boolean(true),
        attributes::strings(["soon"]),
    ];

    for value in other_values.clone() {
        set_until(value).await?;
        let error = enable_expiry().await.err().context("the attribute was accepted")?;
        ensure!(error.to_string().contains("not a time in 1 of"), "{error}");
    }

    let tomorrow = SystemTime::now() + Duration::from_secs(24 * 3600);
    set_until(attributes::timestamp(tomorrow.into())).await?;
    enable_expiry().await?;

    for value in other_values {
        let error = set_until(value).await.err().context("the value was accepted")?;
        ensure!(error.reason() == Some(Reason::InvalidArgument), "{error}");
    }
    Ok(())
}
