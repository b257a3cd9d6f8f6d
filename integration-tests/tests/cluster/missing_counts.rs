//! Reads and jobs that depend on a field report how many images still lack a value for it.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use omma_client::{ListOptions, SearchOptions, attributes, filter, query};
use omma_proto::v1::{ImageOrder, RecommendRequest, UpdateMatchingImagesRequest};

use crate::home::Home;

const COLLECTION: &str = "photos";

fn mark_request(condition: &str) -> Result<UpdateMatchingImagesRequest> {
    Ok(UpdateMatchingImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(filter::parse(condition)?),
        set: [("marked".to_owned(), attributes::boolean(true))].into(),
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_that_names_an_unfinished_field_reports_it() -> Result<()> {
    let home = Home::start("missing_counts").await?;
    home.expect_success("index pictures", "")?;
    home.expect_success("collection add-field sharpness", "")?;
    let omma = home.client().await?;

    // Without its file, this image can never get a sharpness.
    let dimension = omma.get_collection(COLLECTION).await?.fields[0]
        .vector_space
        .clone()
        .unwrap_or_default()
        .dimension;
    let embedding_only = omma_client::image_from_embedding("embedding-only", vec![1.0; dimension as usize]);
    for outcome in omma.upsert_images(COLLECTION, vec![embedding_only]).await? {
        outcome.result?;
    }

    let expected = BTreeMap::from([("sharpness".to_owned(), 1)]);
    let options = SearchOptions::default();
    for condition in ["sharpness >= 0", "not sharpness > 2", "width > 0 or exists(sharpness)"] {
        let parsed = filter::parse(condition)?;
        let query = query::with_filter(query::image_id("1.jpg", 3), parsed.clone());
        let list = ListOptions {
            filter: Some(parsed.clone()),
            ..Default::default()
        };
        let recommend = RecommendRequest {
            collection: COLLECTION.into(),
            likes: vec!["1.jpg".into()],
            filter: Some(parsed.clone()),
            ..Default::default()
        };
        let reported = [
            omma.search(COLLECTION, query, &options).await?.missing_counts,
            omma.recommend(recommend).await?.missing_counts,
            omma.list_images(COLLECTION, &list, "").await?.missing_counts,
            omma.count_images(COLLECTION, Some(parsed), Vec::new(), 0)
                .await?
                .missing_counts,
        ];
        ensure!(
            reported.iter().all(|counts| *counts == expected),
            "{condition}: {reported:?}"
        );
    }

    let ordered = ListOptions {
        order: Some(ImageOrder {
            attribute: "sharpness".into(),
            ..Default::default()
        }),
        ..Default::default()
    };

    let grouped = query::with_group_by(query::image_id("1.jpg", 3), "sharpness", 1);
    let reported = [
        omma.list_images(COLLECTION, &ordered, "").await?.missing_counts,
        omma.count_images(COLLECTION, None, vec!["sharpness".into()], 0)
            .await?
            .missing_counts,
        omma.search(COLLECTION, grouped, &options).await?.missing_counts,
        omma.update_matching_images(mark_request("sharpness >= 0")?)
            .await?
            .missing_counts,
        omma.delete_matching_images(COLLECTION, filter::parse("sharpness > 2")?)
            .await?
            .missing_counts,
    ];
    ensure!(reported.iter().all(|counts| *counts == expected), "{reported:?}");

    let unrelated = omma.list_images(COLLECTION, &ListOptions::default(), "").await?;
    ensure!(unrelated.missing_counts.is_empty(), "{unrelated:?}");

    let rejected = omma.start_update(mark_request("not sharpness > 0.1")?).await;
    ensure!(rejected.is_err_and(|error| error.to_string().contains("exists(sharpness)")));
    omma.start_update(mark_request("not sharpness > 0.1 and exists(sharpness)")?)
        .await?;

    for command in [
        "list --order-by sharpness",
        "count --by sharpness",
        "delete -c photos --where sharpness>2",
    ] {
        home.expect_success(command, "sharpness has no value for 1 image")?;
    }
    Ok(())
}
