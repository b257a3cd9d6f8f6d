//! What a page of results needs: further pages, conditions on ids, and answers that any gRPC client accepts.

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

const PATIENCE: Duration = Duration::from_secs(60);
const IMAGES: usize = 120;

fn embedding(n: usize) -> Vec<f32> {
    unit_vector(&mut generator(0, n as u64), 8)
}

/// Always four have the same embedding.
fn image(n: usize) -> NewImage {
    let tags = strings([n % 37, n % 41].map(|tag| tag.to_string()));
    let attributes = [
        ("product".to_owned(), integer(n as i64 % 13)),
        ("tags".to_owned(), tags),
    ]
    .into();
    NewImage {
        attributes,
        ..image_from_embedding(n.to_string(), embedding(n % (IMAGES / 4)))
    }
}

async fn filled(name: &str, images: impl Iterator<Item = NewImage>) -> Result<Omma> {
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(name, Some(8)).await?;
    cluster.client()?.store(name, images.collect(), PATIENCE).await?;
    Ok(Omma::connect(cluster.address()?).await?)
}

fn ids_of(hits: Vec<Hit>) -> Vec<String> {
    hits.into_iter().map(|hit| hit.id).collect()
}

/// The hits of all pages from `token` on.
async fn read_on(omma: &Omma, name: &str, query: &Query, k: u32, token: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    let mut token = token.to_owned();
    loop {
        let page = omma
            .search_page(name, Query { k, ..query.clone() }, &SearchOptions::default(), &token)
            .await?;
        all.extend(ids_of(page.hits));
        token = page.next_page_token;
        if token.is_empty() || all.len() > 2 * IMAGES {
            return Ok(all);
        }
    }
}

async fn recommended(omma: &Omma, mut request: RecommendRequest) -> Result<Vec<String>> {
    let mut all = Vec::new();
    loop {
        let page = omma.recommend(request.clone()).await?;
        all.extend(ids_of(page.hits));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || all.len() > 2 * IMAGES {
            return Ok(all);
        }
    }
}

/// The number of hits, and that of different ones.
fn counts(ids: &[String]) -> [usize; 2] {
    [ids.len(), BTreeSet::from_iter(ids).len()]
}

#[tokio::test(flavor = "multi_thread")]
async fn small_pages_have_the_hits_of_one_large_page() -> Result<()> {
    const NAME: &str = "pages";
    let omma = filled(NAME, (0..IMAGES).map(image)).await?;
    let plain = query::stored("0", 0);
    let grouped = [("product", 1), ("product", 3), ("tags", 1), ("tags", 2)]
        .map(|(by, most)| query::grouped(plain.clone(), by, most));
    for query in grouped.into_iter().chain([
        plain.clone(),
        Query {
            min_score: Some(0.0),
            ..plain.clone()
        },
    ]) {
        let whole = read_on(&omma, NAME, &query, 1000, "").await?;
        ensure!(whole.len() > 10, "{whole:?}");
        assert_eq!(read_on(&omma, NAME, &query, 5, "").await?, whole, "{query:?}");
    }
    assert_eq!(
        counts(
            &read_on(
                &omma,
                NAME,
                &Query {
                    diversity: Some(0.7),
                    ..plain
                },
                9,
                ""
            )
            .await?
        ),
        [IMAGES - 1; 2]
    );
    for diversity in [None, Some(0.5)] {
        let likes = ["1", "2", "3"].map(str::to_owned).into();
        let request = RecommendRequest {
            collection: NAME.into(),
            likes,
            k: 17,
            diversity,
            ..Default::default()
        };
        assert_eq!(counts(&recommended(&omma, request).await?), [IMAGES - 3; 2]);
    }
    Ok(())
}

/// Writes between the pages stand for a replica that finds what another one has missed, and misses what that has found.
#[tokio::test(flavor = "multi_thread")]
async fn a_later_page_makes_up_for_what_the_first_one_missed_and_stays_in_its_collection() -> Result<()> {
    const NAME: &str = "pages-missed";
    const ALIAS: &str = "pages-alias";
    let omma = filled(NAME, (0..IMAGES).map(image)).await?;
    let plain = query::embedding(embedding(999), 5);
    filled("pages-other", (0..1).map(image))
        .await?
        .set_alias(ALIAS, NAME)
        .await?;
    let grouped = query::grouped(plain.clone(), "product", 1);
    let options = SearchOptions::default();
    let mut firsts = omma
        .batch_search(ALIAS, vec![plain.clone(), grouped.clone()], &options)
        .await?;
    let first = firsts.remove(0)?;
    let of_groups = firsts.remove(0)?;
    let mut rest = read_on(&omma, ALIAS, &plain, 50, &first.next_page_token).await?;
    let other_groups = read_on(&omma, ALIAS, &grouped, 3, &of_groups.next_page_token).await?;
    assert_eq!([rest.len(), other_groups.len()], [IMAGES - 5, 13 - 5]);

    let shown = ids_of(first.hits);
    let best = NewImage {
        attributes: image(shown[0].parse()?).attributes,
        ..image_from_embedding("best", embedding(999))
    };
    omma.upsert_images(NAME, vec![best]).await?;
    omma.delete_images(NAME, shown[..2].to_vec()).await?;
    omma.set_alias(ALIAS, "pages-other").await?;
    rest.insert(0, "best".to_owned());
    assert_eq!(read_on(&omma, ALIAS, &plain, 50, &first.next_page_token).await?, rest);
    assert_eq!(
        read_on(&omma, ALIAS, &grouped, 3, &of_groups.next_page_token).await?,
        other_groups
    );
    for (name, query, token) in [
        ("pages-other", &plain, &*first.next_page_token),
        (ALIAS, &grouped, &first.next_page_token),
        (ALIAS, &plain, "x"),
    ] {
        let rejection = read_on(&omma, name, query, 5, token).await.unwrap_err();
        ensure!(
            rejection.to_string().contains("not from an earlier page"),
            "{rejection}"
        );
    }
    Ok(omma.delete_alias(ALIAS).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn verified_hits_and_groups_of_duplicates_come_once_and_bring_their_thumbnails() -> Result<()> {
    const NAME: &str = "pages-pictures";
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    client.create(NAME, None).await?;
    let pictures = (0..9).map(|n| Ok(image_from_content(n.to_string(), png(&scene(n % 3))?)));
    client.store(NAME, pictures.collect::<Result<_>>()?, PATIENCE).await?;
    let boxed = query::cropped(
        query::stored("0", 1),
        BoundingBox {
            left: 0.1,
            top: 0.1,
            width: 0.7,
            height: 0.7,
        },
    );
    let first = omma
        .search(
            NAME,
            boxed.clone(),
            &SearchOptions {
                include_thumbnail: true,
                ..Default::default()
            },
        )
        .await?;
    let stored = omma
        .get_image(
            NAME,
            "3",
            &ReadOptions {
                include_thumbnail: true,
                ..Default::default()
            },
        )
        .await?;
    ensure!(first.hits[0].verified && !stored.thumbnail.is_empty() && first.hits[0].thumbnail == stored.thumbnail);
    let all = [
        ids_of(first.hits),
        read_on(&omma, NAME, &boxed, 4, &first.next_page_token).await?,
    ]
    .concat();
    ensure!(
        counts(&all) == [8; 2] && all[..2].iter().all(|id| id == "3" || id == "6"),
        "{all:?}"
    );

    client
        .wait_for_job(omma.find_duplicates(NAME).await?.job_id, PATIENCE)
        .await?;
    let likes = vec!["0".into(), "1".into()];
    let request = RecommendRequest {
        collection: NAME.into(),
        likes,
        k: 2,
        collapse_duplicates: true,
        ..Default::default()
    };
    let collapsed = Query {
        collapse_duplicates: true,
        ..query::stored("0", 1)
    };
    for found in [
        read_on(&omma, NAME, &collapsed, 1, "").await?,
        recommended(&omma, request).await?,
    ] {
        let scenes = BTreeSet::from_iter(found.iter().map(|id| id.as_bytes()[0] % 3));
        ensure!(found.len() == 3 && scenes.len() == 3, "{found:?}");
    }
    Ok(())
}
