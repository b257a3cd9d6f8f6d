//! Tests pagination, filters on IDs, and response size limits.

mod ids;
mod sizes;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::attributes::{integer, strings};
use omma_client::{Omma, ReadOptions, SearchOptions, image_from_content, image_from_embedding, query};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{png, scene};
use omma_integration_tests::vectors::{generator, unit_vector};
use omma_proto::v1::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const IMAGE_COUNT: usize = 120;

fn embedding(n: usize) -> Vec<f32> {
    unit_vector(&mut generator(0, n as u64), 8)
}

/// Returns test image `n`. Each embedding is shared by four images.
fn image(n: usize) -> NewImage {
    let tags = strings([n % 37, n % 41].map(|tag| tag.to_string()));
    let attributes = [
        ("product".to_owned(), integer(n as i64 % 13)),
        ("tags".to_owned(), tags),
    ]
    .into();
    NewImage {
        attributes,
        ..image_from_embedding(n.to_string(), embedding(n % (IMAGE_COUNT / 4)))
    }
}

async fn create_collection(name: &str, images: impl Iterator<Item = NewImage>) -> Result<Omma> {
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(name, Some(8)).await?;
    cluster.client()?.store(name, images.collect(), TIMEOUT).await?;
    Ok(Omma::connect(cluster.address()?).await?)
}

fn hit_ids(hits: Vec<Hit>) -> Vec<String> {
    hits.into_iter().map(|hit| hit.id).collect()
}

/// Returns the IDs of the hits on all pages, starting at `token`.
async fn read_pages(omma: &Omma, name: &str, query: &Query, k: u32, token: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    let mut token = token.to_owned();
    loop {
        let page = omma
            .search_page(name, Query { k, ..query.clone() }, &SearchOptions::default(), &token)
            .await?;
        all.extend(hit_ids(page.hits));
        token = page.next_page_token;
        if token.is_empty() || all.len() > 2 * IMAGE_COUNT {
            return Ok(all);
        }
    }
}

async fn read_recommendations(omma: &Omma, mut request: RecommendRequest) -> Result<Vec<String>> {
    let mut all = Vec::new();
    loop {
        let page = omma.recommend(request.clone()).await?;
        all.extend(hit_ids(page.hits));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || all.len() > 2 * IMAGE_COUNT {
            return Ok(all);
        }
    }
}

/// Returns the total and the distinct number of IDs.
fn counts(ids: &[String]) -> [usize; 2] {
    [ids.len(), ids.iter().collect::<BTreeSet<_>>().len()]
}

#[tokio::test(flavor = "multi_thread")]
async fn small_pages_have_the_hits_of_one_large_page() -> Result<()> {
    const COLLECTION: &str = "pages";
    let omma = create_collection(COLLECTION, (0..IMAGE_COUNT).map(image)).await?;
    let plain = query::image_id("0", 0);
    let grouped = [("product", 1), ("product", 3), ("tags", 1), ("tags", 2)]
        .map(|(attribute, group_size)| query::with_group_by(plain.clone(), attribute, group_size));
    for query in grouped.into_iter().chain([
        plain.clone(),
        Query {
            min_score: Some(0.0),
            ..plain.clone()
        },
    ]) {
        let single_page = read_pages(&omma, COLLECTION, &query, 1000, "").await?;
        ensure!(single_page.len() > 10, "{single_page:?}");
        assert_eq!(
            read_pages(&omma, COLLECTION, &query, 5, "").await?,
            single_page,
            "{query:?}"
        );
    }
    assert_eq!(
        counts(
            &read_pages(
                &omma,
                COLLECTION,
                &Query {
                    diversity: Some(0.7),
                    ..plain
                },
                9,
                ""
            )
            .await?
        ),
        [IMAGE_COUNT - 1; 2]
    );

    for diversity in [None, Some(0.5)] {
        let likes = ["1", "2", "3"].map(str::to_owned).into();
        let request = RecommendRequest {
            collection: COLLECTION.into(),
            likes,
            k: 17,
            diversity,
            ..Default::default()
        };
        assert_eq!(
            counts(&read_recommendations(&omma, request).await?),
            [IMAGE_COUNT - 3; 2]
        );
    }
    Ok(())
}

/// Writes between pages simulate replicas whose approximate searches return different hits.
#[tokio::test(flavor = "multi_thread")]
async fn later_pages_include_missed_hits_and_ignore_alias_switches() -> Result<()> {
    const COLLECTION: &str = "pages-missed";
    const ALIAS: &str = "pages-alias";
    let omma = create_collection(COLLECTION, (0..IMAGE_COUNT).map(image)).await?;
    let plain = query::embedding(embedding(999), 5);
    create_collection("pages-other", (0..1).map(image))
        .await?
        .set_alias(ALIAS, COLLECTION)
        .await?;
    let grouped = query::with_group_by(plain.clone(), "product", 1);
    let options = SearchOptions::default();
    let mut first_pages = omma
        .batch_search(ALIAS, vec![plain.clone(), grouped.clone()], &options)
        .await?;
    let first = first_pages.remove(0)?;
    let first_grouped = first_pages.remove(0)?;
    let mut rest = read_pages(&omma, ALIAS, &plain, 50, &first.next_page_token).await?;
    let other_groups = read_pages(&omma, ALIAS, &grouped, 3, &first_grouped.next_page_token).await?;
    assert_eq!([rest.len(), other_groups.len()], [IMAGE_COUNT - 5, 13 - 5]);

    let first_ids = hit_ids(first.hits);
    let best = NewImage {
        attributes: image(first_ids[0].parse()?).attributes,
        ..image_from_embedding("best", embedding(999))
    };
    omma.upsert_images(COLLECTION, vec![best]).await?;
    omma.delete_images(COLLECTION, first_ids[..2].to_vec()).await?;
    omma.set_alias(ALIAS, "pages-other").await?;
    rest.insert(0, "best".to_owned());
    assert_eq!(
        read_pages(&omma, ALIAS, &plain, 50, &first.next_page_token).await?,
        rest
    );
    assert_eq!(
        read_pages(&omma, ALIAS, &grouped, 3, &first_grouped.next_page_token).await?,
        other_groups
    );

    for (name, query, token) in [
        ("pages-other", &plain, &*first.next_page_token),
        (ALIAS, &grouped, &first.next_page_token),
        (ALIAS, &plain, "x"),
    ] {
        let rejection = read_pages(&omma, name, query, 5, token).await.unwrap_err();
        ensure!(
            rejection.to_string().contains("not from an earlier page"),
            "{rejection}"
        );
    }
    Ok(omma.delete_alias(ALIAS).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn verified_hits_and_duplicate_groups_appear_once_with_thumbnails() -> Result<()> {
    const COLLECTION: &str = "pages-pictures";
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    client.create(COLLECTION, None).await?;
    let images = (0..9).map(|n| Ok(image_from_content(n.to_string(), png(&scene(n % 3))?)));
    client
        .store(COLLECTION, images.collect::<Result<_>>()?, TIMEOUT)
        .await?;
    let boxed = query::with_box(
        query::image_id("0", 1),
        BoundingBox {
            left: 0.1,
            top: 0.1,
            width: 0.7,
            height: 0.7,
        },
    );

    let first = omma
        .search(
            COLLECTION,
            boxed.clone(),
            &SearchOptions {
                include_thumbnail: true,
                ..Default::default()
            },
        )
        .await?;
    let stored = omma
        .get_image(
            COLLECTION,
            "3",
            &ReadOptions {
                include_thumbnail: true,
                ..Default::default()
            },
        )
        .await?;
    ensure!(first.hits[0].verified && !stored.thumbnail.is_empty() && first.hits[0].thumbnail == stored.thumbnail);

    let all = [
        hit_ids(first.hits),
        read_pages(&omma, COLLECTION, &boxed, 4, &first.next_page_token).await?,
    ]
    .concat();
    ensure!(
        counts(&all) == [8; 2] && all[..2].iter().all(|id| id == "3" || id == "6"),
        "{all:?}"
    );

    // Verified hits belong to the result set, although their scores are too low for this relevance.
    let counted = Query {
        k: 10,
        min_relevance: Some(1.0),
        include_total: true,
        ..boxed
    };
    let page = omma.search(COLLECTION, counted, &SearchOptions::default()).await?;
    assert_eq!(page.total.unwrap().count as usize, page.hits.len());
    ensure!(
        page.hits[..2].iter().all(|hit| hit.verified && hit.r#box.is_some()),
        "{page:?}"
    );

    client
        .wait_for_job(omma.find_duplicates(COLLECTION).await?.job_id, TIMEOUT)
        .await?;
    let likes = vec!["0".into(), "1".into()];
    let request = RecommendRequest {
        collection: COLLECTION.into(),
        likes,
        k: 2,
        collapse_duplicates: true,
        ..Default::default()
    };

    let collapsed = Query {
        collapse_duplicates: true,
        ..query::image_id("0", 1)
    };

    for found in [
        read_pages(&omma, COLLECTION, &collapsed, 1, "").await?,
        read_recommendations(&omma, request).await?,
    ] {
        let scenes: BTreeSet<_> = found.iter().map(|id| id.as_bytes()[0] % 3).collect();
        ensure!(found.len() == 3 && scenes.len() == 3, "{found:?}");
    }
    Ok(())
}
