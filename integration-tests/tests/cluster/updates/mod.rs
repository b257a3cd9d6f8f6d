//! Tests attribute updates. `chaos.rs` also covers them under random faults.

mod commands;
mod concurrent;
mod large;

use anyhow::{Result, ensure};
use omma_client::attributes::{integer, string, timestamp};
use omma_client::{CollectionChanges, Omma, attribute_update, filter, image_from_embedding};
use omma_common::error::Reason;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::*;

const COLLECTION: &str = "shop";

/// Starts a cluster with `count` images. Their IDs and their attribute `n` count up from 0.
async fn start(options: ClusterOptions, count: i64) -> Result<(Cluster, Omma)> {
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    client.create(COLLECTION, Some(2)).await?;
    let image = |n: i64| NewImage {
        attributes: [("n".into(), integer(n))].into(),
        ..image_from_embedding(n.to_string(), vec![1.0, n as f32])
    };

    for images in (0..count).map(image).collect::<Vec<_>>().chunks(250) {
        client.store(COLLECTION, images.to_vec(), crate::home::TIMEOUT).await?;
    }
    Ok((cluster, omma))
}

async fn update(omma: &Omma, update: AttributeUpdate) -> Result<Result<WriteEffect, Option<Reason>>> {
    Ok(omma
        .update_attributes(COLLECTION, vec![update])
        .await?
        .remove(0)
        .result
        .map_err(|error| error.reason()))
}

/// Sets an attribute on all images that match a filter, and waits for the job to finish.
async fn update_matching(omma: &Omma, text: &str, name: &str, value: AttributeValue) -> Result<Job> {
    let filter = Some(filter::parse(text)?);
    let set = [(name.into(), value)].into();
    let job = omma
        .start_update(UpdateMatchingImagesRequest {
            collection: COLLECTION.into(),
            filter,
            set,
            ..Default::default()
        })
        .await?;
    let job = tokio::time::timeout(2 * crate::home::TIMEOUT, omma.wait_for_job(job.job_id, |_| {})).await??;
    ensure!(
        job.state() == JobState::Done && job.kind() == JobKind::UpdateMatching,
        "{job:?}"
    );
    Ok(job)
}

async fn count(cluster: &Cluster, text: &str) -> Result<u64> {
    let request = CountImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(filter::parse(text)?),
        ..Default::default()
    };
    Ok(cluster
        .client()?
        .images()
        .count_images(request)
        .await?
        .get_ref()
        .image_count)
}

async fn subscribe(omma: &Omma, text: &str) -> Result<()> {
    let collection = COLLECTION.into();
    let filter = Some(filter::parse(text)?);
    let request = CreateSubscriptionRequest {
        collection,
        subscription: "s".into(),
        filter,
        ..Default::default()
    };
    Ok(omma.create_subscription(request).await.map(drop)?)
}

/// Returns all events, with their attributes.
async fn events(omma: &Omma) -> Result<Vec<Event>> {
    let collection = COLLECTION.into();
    let subscription = "s".into();
    let mut all = Vec::new();
    let mut request = ListEventsRequest {
        collection,
        subscription,
        include_attributes: true,
        page_size: 1000,
        ..Default::default()
    };
    loop {
        let page = omma.list_events(request.clone()).await?;
        ensure!(
            prost::Message::encoded_len(&page) < 4 << 20,
            "a page is too large for most clients"
        );
        if page.events.is_empty() {
            return Ok(all);
        }
        request.cursor = page.cursor;
        all.extend(page.events);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_limits_and_expiry_apply_to_the_stored_image() -> Result<()> {
    let (cluster, omma) = &start(
        ClusterOptions::single("updates").coordinator_flags(&["--max-attributes=2"]),
        3,
    )
    .await?;
    let set = |name: &str, n| attribute_update("1", [(name, integer(n))]);
    let if_match = omma.get_image(COLLECTION, "1", &Default::default()).await?.etag;
    let tagged = AttributeUpdate {
        if_match,
        ..set("price", 5)
    };

    let cheap = Some(filter::parse("price < 6")?);
    let steps = [
        (tagged.clone(), Ok(WriteEffect::Updated)),
        (tagged, Err(Reason::ImageChanged)),
        (set("price", 5), Ok(WriteEffect::Unchanged)),
        (
            AttributeUpdate {
                condition: cheap.clone(),
                ..set("price", 6)
            },
            Ok(WriteEffect::Updated),
        ),
        (
            AttributeUpdate {
                condition: cheap,
                ..set("price", 7)
            },
            Err(Reason::ConditionNotMet),
        ),
        (
            AttributeUpdate {
                id: "absent".into(),
                ..set("price", 7)
            },
            Err(Reason::ImageNotFound),
        ),
        (set("third", 1), Err(Reason::InvalidArgument)),
        (
            AttributeUpdate {
                file_attributes: set("rating", 1).set,
                ..set("price", 7)
            },
            Err(Reason::InvalidArgument),
        ),
        (
            AttributeUpdate {
                remove: vec!["n".into(), "unknown".into()],
                ..set("third", 1)
            },
            Ok(WriteEffect::Updated),
        ),
    ];
    for (step, expected) in steps {
        let outcome = update(omma, step.clone()).await?;
        ensure!(outcome == expected.map_err(Some), "{outcome:?} of {step:?}");
    }
    ensure!(count(cluster, "price = 6 and third = 1 and not exists(n)").await? == 1);
    ensure!(update(omma, set("omma.hidden", 1)).await.is_err());

    omma.update_collection(
        COLLECTION,
        CollectionChanges {
            expiry_attribute: Some("until".into()),
            ..Default::default()
        },
    )
    .await?;
    ensure!(
        update_matching(omma, "colur != 'red'", "until", timestamp(Default::default()))
            .await
            .is_err()
    );

    let job = update_matching(omma, "not exists(until)", "until", timestamp(Default::default())).await?;
    ensure!(
        (job.done_count, job.skipped_count, count(cluster, "exists(n)").await?) == (2, 1, 0),
        "{job:?}"
    );

    let revival = AttributeUpdate {
        id: "0".into(),
        remove_others: true,
        ..Default::default()
    };
    ensure!(update(omma, revival).await? == Err(Some(Reason::ImageNotFound)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_is_one_event_however_many_and_large_they_are() -> Result<()> {
    let (_cluster, omma) = &start(ClusterOptions::single("update_events"), 120).await?;
    subscribe(omma, "exists(text)").await?;
    for changed in [100, 0] {
        ensure!(
            update_matching(omma, "n < 100", "text", string("x".repeat(50_000)))
                .await?
                .done_count
                == changed
        );
    }
    omma.delete_images(COLLECTION, vec!["7".into()]).await?;
    let all = events(omma).await?;
    ensure!(all.len() == 100, "{} events", all.len());

    for Event {
        image_id,
        attributes,
        image_deleted,
        relevance,
        ..
    } in all
    {
        let expected_n = (image_id != "7").then_some(integer(image_id.parse()?));
        ensure!(
            attributes.get("n") == expected_n.as_ref() && image_deleted == expected_n.is_none() && relevance.is_none(),
            "{image_id}"
        );
    }
    Ok(())
}
