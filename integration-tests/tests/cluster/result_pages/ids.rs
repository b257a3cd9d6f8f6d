//! Tests ID conditions and filter parameters in every request that accepts a filter.

use omma_client::attributes::string;
use omma_client::{ListOptions, filter};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn ids_select_in_searches_lists_counts_subscriptions_and_jobs() -> Result<()> {
    const COLLECTION: &str = "by-ids";
    let omma = create_collection(COLLECTION, (0..20).map(image)).await?;
    let client = Cluster::shared().await?.client()?;
    let count = async |filter| {
        let request = CountImagesRequest {
            collection: COLLECTION.into(),
            filter: Some(filter),
            ..Default::default()
        };
        anyhow::Ok(client.images().count_images(request).await?.into_inner())
    };

    let seen = strings((4..10_000).map(|n| n.to_string()));
    let id_filter = filter::all_of([
        filter::text("id not in $seen", [("seen", seen)]),
        filter::text("product > 1 or id = '1'", []),
    ]);

    // Changing an image's embedding gives it a new internal document ID.
    omma.upsert_images(
        COLLECTION,
        ["2", "5"]
            .map(|id| NewImage {
                id: id.into(),
                ..image(28)
            })
            .into(),
    )
    .await?;
    let mut found_ids = read_pages(
        &omma,
        COLLECTION,
        &query::with_filter(query::image_id("0", 0), id_filter.clone()),
        2,
        "",
    )
    .await?;
    found_ids.sort();
    assert_eq!(found_ids, ["1", "2", "3"]);
    for order in [
        None,
        Some(ImageOrder {
            attribute: "product".into(),
            ..Default::default()
        }),
    ] {
        let listed = omma
            .list_images(
                COLLECTION,
                &ListOptions {
                    filter: Some(id_filter.clone()),
                    order,
                    ..Default::default()
                },
                "",
            )
            .await?;
        assert_eq!(
            listed.images.into_iter().map(|image| image.id).collect::<Vec<_>>(),
            found_ids
        );
    }
    assert_eq!(count(id_filter).await?.image_count, 3);
    assert_eq!(
        count(filter::is_in("product", (12..10_012).map(integer)))
            .await?
            .image_count,
        1
    );

    // A hint is left out if the machine is too busy.
    let hinted = async {
        for mistyped in ["product = '8'", "product > 2025-01-01", "product < 2025-01-01"] {
            while count(filter::parse(mistyped)?).await?.mistyped_attributes != ["product"] {}
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, hinted).await??;
    let out_of_range = count(filter::parse("product > 1000 or absent > 1")?).await?;
    ensure!(out_of_range.mistyped_attributes.is_empty(), "{out_of_range:?}");

    let subscription_request = |name: &str, filter| CreateSubscriptionRequest {
        collection: COLLECTION.into(),
        subscription: name.into(),
        image_id: "0".into(),
        min_score: Some(-1.0),
        filter: Some(filter),
        ..Default::default()
    };

    let oversized_filter = filter::text(["a = $p"; 60].join(" or "), [("p", string("x".repeat(2000)))]);
    let rejections = [
        omma.create_subscription(subscription_request("a", oversized_filter.clone()))
            .await
            .map(drop),
        omma.start_deletion(COLLECTION, oversized_filter.clone())
            .await
            .map(drop),
        omma.batch_search(
            COLLECTION,
            vec![query::with_filter(query::image_id("0", 1), oversized_filter); 64],
            &SearchOptions::default(),
        )
        .await
        .map(drop),
    ];
    ensure!(
        rejections
            .iter()
            .all(|result| result.as_ref().is_err_and(|error| error.to_string().contains(" bytes"))),
        "{rejections:?}"
    );
    omma.create_subscription(subscription_request(
        "s",
        filter::text("id = $id", [("id", string("21"))]),
    ))
    .await?;
    omma.upsert_images(COLLECTION, (20..23).map(image).collect()).await?;
    let events = omma
        .list_events(ListEventsRequest {
            collection: COLLECTION.into(),
            subscription: "s".into(),
            ..Default::default()
        })
        .await?
        .events;
    ensure!(events.iter().map(|event| &event.image_id).eq(["21"]), "{events:?}");

    for mistyped in [
        "product != '8'",
        "product not in (7, '8')",
        "product != 'x'",
        "product != true and product != 1",
        "not (product < 2024-05-01)",
    ] {
        let rejection = omma
            .start_deletion(COLLECTION, filter::parse(mistyped)?)
            .await
            .unwrap_err();
        ensure!(rejection.to_string().contains("another type"), "{rejection}");
    }

    let kept = filter::ids(["2", "7"]);
    client
        .wait_for_job(
            omma.start_deletion(COLLECTION, filter::not(kept.clone())).await?.job_id,
            TIMEOUT,
        )
        .await?;
    assert_eq!(
        [
            count(kept).await?.image_count,
            count(filter::text("", [])).await?.image_count
        ],
        [2, 2]
    );
    omma.upsert_images(
        COLLECTION,
        vec![NewImage {
            attributes: [("id".to_owned(), string("a"))].into(),
            ..image(1)
        }],
    )
    .await?;
    let rejection = omma
        .start_deletion(COLLECTION, filter::parse("id != 'a'")?)
        .await
        .unwrap_err();
    ensure!(rejection.to_string().contains("backticks"), "{rejection}");
    Ok(())
}
