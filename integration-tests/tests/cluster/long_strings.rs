//! The attribute index keeps only the start of a long string. Sorting, filters and grouping must still use all of it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::attributes::string;
use omma_client::{ListOptions, Omma, SearchOptions, filter, image_from_embedding, query};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::{ImageOrder, NewImage, OrderBy, Query};
use rand::RngExt;

const COLLECTION: &str = "long-strings";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The lengths of the common prefixes: around what the index keeps, and nearly the size limit of attributes.
const PREFIX_BYTES: [usize; 5] = [0, 127, 128, 3000, 60_000];

async fn list_ids(omma: &Omma, descending: bool, page_size: u32) -> Result<Vec<String>> {
    let options = ListOptions {
        order: Some(ImageOrder {
            attribute: "path".into(),
            descending,
            ..ImageOrder::default()
        }),
        page_size,
        ..ListOptions::default()
    };
    let mut ids = Vec::new();
    let mut token = String::new();
    loop {
        let page = omma.list_images(COLLECTION, &options, &token).await?;
        ids.extend(page.images.into_iter().map(|image| image.id));
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(ids);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn strings_are_compared_by_their_whole_value() -> Result<()> {
    let mut rng = generator(seed("long_strings"), 0);
    let random_path = |number: usize| {
        let end = ["", "a", "b", "é"][rng.random_range(0..4)];
        (
            "-".repeat(PREFIX_BYTES[number % PREFIX_BYTES.len()]) + end,
            format!("{number:02}"),
        )
    };
    let mut paths: Vec<(String, String)> = (0..40).map(random_path).collect();
    let images = paths.iter().map(|(path, id)| NewImage {
        attributes: [("path".to_owned(), string(path))].into(),
        ..image_from_embedding(id, vec![1.0, 0.0])
    });
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(COLLECTION, Some(2)).await?;
    cluster.client()?.store(COLLECTION, images.collect(), TIMEOUT).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let search = async |query| omma.search(COLLECTION, query, &SearchOptions::default()).await;
    let everything = query::embedding(vec![1.0, 0.0], 100);

    for descending in [false, true] {
        paths.sort_by(|(a, a_id), (b, b_id)| if descending { b.cmp(a) } else { a.cmp(b) }.then(a_id.cmp(b_id)));
        let expected: Vec<_> = paths.iter().map(|(_, id)| id.clone()).collect();
        for page_size in [1, 7, 100] {
            assert_eq!(list_ids(&omma, descending, page_size).await?, expected);
        }

        let sorted = Query {
            order_by: Some(OrderBy {
                attribute: "path".into(),
                descending,
            }),
            ..everything.clone()
        };
        let ids: Vec<_> = search(sorted).await?.hits.into_iter().map(|hit| hit.id).collect();
        assert_eq!(ids, expected);
    }

    let distinct_paths: BTreeSet<_> = paths.iter().map(|(path, _)| path).collect();
    let grouped = search(query::with_group_by(everything.clone(), "path", 1)).await?;
    ensure!(grouped.hits.len() == distinct_paths.len());
    for path in distinct_paths {
        let matching = search(query::with_filter(
            everything.clone(),
            filter::equals("path", string(path)),
        ))
        .await?;
        ensure!(matching.hits.len() == paths.iter().filter(|(other, _)| other == path).count());
    }
    Ok(())
}
