//! Tests settings: aliases that are switched under load, images that expire, declared types, and the retry window.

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
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_switch_takes_effect_immediately() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let mut rng = generator(seed("aliases"), 0);
    let target = unit_vector(&mut rng, DIMENSION);
    let versions = ["alias-v1", "alias-v2"];
    for name in versions {
        client.create(name, Some(DIMENSION as u32)).await?;
        client
            .store(name, vec![vector_image(name, target.clone())], TIMEOUT)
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
        let current = versions[round % 2];
        set(current).await?;
        let response = client.search("alias-live", by_vector(&target), 3).await?;
        ensure!(ids(&response) == [current], "round {round}: {response:?}");
    }

    let delete = DeleteCollectionRequest {
        collection: versions[1].into(),
        ..Default::default()
    };

    let error = client
        .collections()
        .delete_collection(delete.clone())
        .await
        .err()
        .context("a collection with an alias was deleted")?;
    ensure!(reason_of(&error) == Some(Reason::CollectionInUse), "{error:?}");
    set(versions[0]).await?;
    client.collections().delete_collection(delete).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_images_are_not_returned() -> Result<()> {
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
    client.store(COLLECTION, images, TIMEOUT).await?;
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
            "{counted} images before the expiry time"
        );
    }
    sleep(soon.duration_since(SystemTime::now()).unwrap_or_default() + Duration::from_millis(20)).await;
    ensure!(count().await? == 2, "expired images are counted");

    let response = client.search(COLLECTION, by_vector(&target), 50).await?;
    ensure!(ids(&response) == ["always", "later"], "{response:?}");
    ensure!(
        client.get(COLLECTION, "soon1").await?.is_none(),
        "an expired image can be read by ID"
    );

    let list = ListImagesRequest {
        collection: COLLECTION.into(),
        ..Default::default()
    };
    ensure!(
        client.images().list_images(list).await?.into_inner().images.len() == 2,
        "expired images are listed"
    );

    // The collection's count includes expired images until they are deleted.
    let started_at = Instant::now();
    while client.count(COLLECTION).await? > 2 {
        ensure!(started_at.elapsed() < TIMEOUT, "expired images were not deleted");
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn declared_types_apply_to_new_writes_and_filters_but_not_to_retries() -> Result<()> {
    use omma_client::attributes::{numbers, strings};
    use omma_client::{attribute_update, filter};

    const COLLECTION: &str = "declared-types";
    let client = Cluster::shared().await?.client()?;
    client.create(COLLECTION, Some(2)).await?;
    client
        .store(COLLECTION, vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    let set_sizes = |sizes: [&str; 2]| UpdateAttributesRequest {
        collection: COLLECTION.into(),
        updates: vec![attribute_update("a", [("sizes", strings(sizes))])],
        collection_uid: 0,
        request_id: request_id(),
    };
    let early_updates = [set_sizes(["S", "M"]), set_sizes(["1", "2"])];
    for update in early_updates.clone() {
        client.images().update_attributes(update).await?;
    }

    let declare = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        attribute_types: vec![AttributeDeclaration {
            attribute: "sizes".into(),
            r#type: AttributeType::Float.into(),
        }],
        ..Default::default()
    };
    client.collections().update_collection(declare).await?;
    client.images().update_attributes(set_sizes(["38", "38.5"])).await?;
    ensure!(client.images().update_attributes(set_sizes(["S", "M"])).await.is_err());
    for retry in early_updates {
        let response = client.images().update_attributes(retry).await?.into_inner();
        ensure!(response.results[0].error.is_none(), "{response:?}");
    }

    let list = ListImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(filter::parse("sizes = '38' and sizes > 38")?),
        ..Default::default()
    };
    ensure!(client.images().list_images(list).await?.into_inner().images.len() == 1);
    let image = client.get(COLLECTION, "a").await?.context("the image is missing")?;
    ensure!(image.attributes["sizes"] == numbers([38.0, 38.5]), "{image:?}");
    Ok(())
}

/// A retry has no effect within the window. After that, its request ID is treated as new.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_remembered_for_the_retry_window() -> Result<()> {
    const WINDOW: Duration = Duration::from_secs(2);
    let cluster = Cluster::start(ClusterOptions::single("retry_window").shard_flags(&["--retry-window", "2"])).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    client
        .store("c", vec![vector_image("first", vec![0.0, 1.0])], TIMEOUT)
        .await?;
    let images = vec![vector_image("a", vec![1.0, 0.0])];
    let request = UpsertImagesRequest {
        collection: "c".into(),
        images,
        request_id: request_id(),
    };

    let started_at = Instant::now();
    while client
        .images()
        .upsert_images(request.clone())
        .await?
        .into_inner()
        .results[0]
        .effect()
        == WriteEffect::Created
    {
        ensure!(started_at.elapsed() < TIMEOUT, "the request is never forgotten");
        sleep(Duration::from_millis(50)).await;
    }
    ensure!(
        started_at.elapsed() >= WINDOW,
        "forgotten after {:?}",
        started_at.elapsed()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attribute_with_other_values_than_times_cannot_become_the_expiry_attribute() -> Result<()> {
    use omma_client::{CollectionChanges, Omma, attribute_update, attributes, image_from_embedding};

    const COLLECTION: &str = "expiry-types";
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(COLLECTION, Some(2)).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let image = image_from_embedding("a", vec![1.0, 0.0]);
    omma.upsert_images(COLLECTION, vec![image]).await?.remove(0).result?;

    let set_until = async |value: AttributeValue| {
        let update = attribute_update("a", [("until", value)]);
        omma.update_attributes(COLLECTION, vec![update]).await?.remove(0).result
    };

    let enable_expiry = async || {
        let changes = CollectionChanges {
            expiry_attribute: Some("until".into()),
            ..CollectionChanges::default()
        };
        omma.update_collection(COLLECTION, changes).await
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
