//! Compares boosts, totals, facets, sorting and explanations with brute force, for 1 and for 16 shard groups.

mod catalog;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{integer, number, string, timestamp};
use omma_client::{Omma, SearchOptions, image_from_embedding, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{AttributeValue, FacetValue, GroupBy, Hit, NewImage, OrderBy, Query, SearchResponse, Total};
use serde_json::json;

use self::catalog::{DIMENSION, Item, MIN_SCORE, TOLERANCE};

const COLLECTION: &str = "result-sets";
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn boosts_facets_and_sorting_agree_with_brute_force() -> Result<()> {
    let mut rng = generator(seed("result_sets"), 0);
    let embedding = unit_vector(&mut rng, DIMENSION);
    let items = catalog::ranked_items(&embedding, &mut rng);

    for groups in [1, 16] {
        let options = ClusterOptions {
            groups,
            ..ClusterOptions::single(&format!("result_sets_{groups}"))
        };
        let cluster = Cluster::start(options).await?;
        let omma = create_collection(&cluster, items.iter().map(Item::to_image).collect()).await?;

        for (group_size, max_total) in [(None, 1000), (Some(1), 1000), (Some(2), 25), (None, 3)] {
            let query = boosted_query(&embedding, group_size, max_total)?;
            let expected = catalog::expected_hits(&items, &embedding, group_size);
            let ungrouped = catalog::expected_hits(&items, &embedding, None);
            check_query(&omma, query, &embedding, &expected, &ungrouped)
                .await
                .with_context(|| format!("{groups} groups, group size {group_size:?}, max_total {max_total}"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_keeps_the_time_origin_reports_misspellings_and_is_bounded() -> Result<()> {
    // Waiting for the cluster can take minutes, during which the boost would decay.
    let cluster = Cluster::shared().await?;
    let now = timestamp(std::time::SystemTime::now().into());
    let images = ["a", "b"].map(|id| NewImage {
        attributes: [("added".to_owned(), now.clone())].into(),
        ..image_from_embedding(id, vec![1.0; DIMENSION])
    });
    let omma = create_collection(&cluster, images.into()).await?;
    let query = Query {
        boosts: serde_json::from_value(json!([
            { "time_decay": { "attribute": "added", "half_life": 60 }, "weight": 3 },
            { "filter": "stok > 0" },
        ]))?,
        facets: serde_json::from_value(json!([{ "attribute": "brnd" }]))?,
        max_total: 10_000,
        explain: true,
        ..query::embedding(vec![1.0; DIMENSION], 1)
    };
    let options = SearchOptions::default();

    // A hint is left out if the machine is too busy.
    let search_with_hints = async || {
        let mut responses = omma.batch_search(COLLECTION, vec![query.clone()], &options).await?;
        let response = responses.remove(0)?;
        ensure!(response.unknown_attributes == ["brnd", "stok"], "{response:?}");
        Ok(response)
    };
    let first = crate::observability::until("hints", search_with_hints).await?;
    let second = omma
        .search_page(COLLECTION, query.clone(), &options, &first.next_page_token)
        .await?;
    ensure!(first.hits[0].score > 1.001, "{first:?}");
    assert_eq!(first.hits[0].explanation, second.hits[0].explanation);

    let error = omma
        .batch_search(COLLECTION, vec![query; 7], &options)
        .await
        .unwrap_err();
    ensure!(error.to_string().contains("max_total"), "{error}");
    Ok(())
}

async fn create_collection(cluster: &Cluster, images: Vec<NewImage>) -> Result<Omma> {
    cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
    cluster.client()?.store(COLLECTION, images, TIMEOUT).await?;
    Ok(Omma::connect(cluster.address()?).await?)
}

fn boosted_query(embedding: &[f32], group_size: Option<u32>, max_total: u32) -> Result<Query> {
    Ok(Query {
        boosts: catalog::boosts()?,
        min_score: Some(MIN_SCORE as f32),
        group_by: group_size.map(|max_hits| GroupBy {
            attribute: "product".into(),
            max_hits,
        }),
        max_total,
        explain: true,
        ..query::embedding(embedding.to_vec(), 10)
    })
}

/// Checks a query as it is, with facets, and sorted in both directions. `expected` has all of its hits, best first, and
/// `ungrouped` those that it would have without `group_by`.
async fn check_query(
    omma: &Omma,
    mut query: Query,
    embedding: &[f32],
    expected: &[&Item],
    ungrouped: &[&Item],
) -> Result<()> {
    let top_ten = omma
        .search(COLLECTION, query.clone(), &SearchOptions::default())
        .await?;
    ensure!(top_ten.total.is_none() && !top_ten.steps.is_empty(), "{top_ten:?}");
    check_hits(&top_ten.hits, &expected[..10], embedding)?;

    query.accuracy = Some(100.0);
    query.facets = serde_json::from_value(json!([
        { "attribute": "brand" },
        { "attribute": "sizes" },
        { "attribute": "price", "max_values": 100 },
        { "attribute": "price", "boundaries": [10, 20] },
    ]))?;
    let mut result_set = expected[..expected.len().min(query.max_total as usize)].to_vec();
    let total = Some(Total {
        count: result_set.len() as u32,
        capped: result_set.len() < expected.len(),
    });
    let ranked = read_all_pages(omma, query.clone()).await?;
    ensure!(ranked.total == total, "{:?} instead of {total:?}", ranked.total);
    check_hits(&ranked.hits, expected, embedding)?;
    let counted_items = if result_set.len() < expected.len() {
        &result_set
    } else {
        ungrouped
    };
    check_facets(&ranked, counted_items, query.group_by.as_ref())?;

    for (descending, sign) in [(false, 1), (true, -1)] {
        query.order_by = Some(OrderBy {
            attribute: "price".into(),
            descending,
        });
        result_set.sort_by_key(|item| (item.price.map_or(i64::MAX, |price| sign * price), item.id.clone()));
        let sorted = read_all_pages(omma, query.clone()).await?;
        ensure!(
            sorted.total == total && sorted.facets == ranked.facets,
            "sorting changed the counts"
        );
        check_hits(&sorted.hits, &result_set, embedding)?;
    }
    Ok(())
}

/// Returns the first page, with the hits of all pages. Each page is twice as large as the previous one.
async fn read_all_pages(omma: &Omma, mut query: Query) -> Result<SearchResponse> {
    let options = SearchOptions::default();
    let mut response = omma.search(COLLECTION, query.clone(), &options).await?;
    while !response.next_page_token.is_empty() {
        query.k *= 2;
        let page = omma
            .search_page(COLLECTION, query.clone(), &options, &response.next_page_token)
            .await?;
        ensure!(
            page.total.is_none() && page.facets.is_empty(),
            "a later page has counts"
        );
        response.hits.extend(page.hits);
        response.next_page_token = page.next_page_token;
    }
    Ok(response)
}

/// Checks the order, the scores and the explanations of hits.
fn check_hits(hits: &[Hit], expected: &[&Item], embedding: &[f32]) -> Result<()> {
    let ids: Vec<_> = hits.iter().map(|hit| &hit.id).collect();
    let expected_ids: Vec<_> = expected.iter().map(|item| &item.id).collect();
    ensure!(ids == expected_ids, "{ids:?} instead of {expected_ids:?}");

    let is_close = |actual: f32, expected: f64| (f64::from(actual) - expected).abs() < TOLERANCE;
    for (hit, item) in hits.iter().zip(expected) {
        let parts = hit.explanation.as_ref().context("the explanation is missing")?;
        let sum = parts.semantic + parts.keywords + parts.boosts.iter().sum::<f32>();
        ensure!(is_close(hit.score, item.score(embedding)), "{hit:?}");
        ensure!(is_close(sum, f64::from(hit.score)), "{hit:?}");
        ensure!(is_close(parts.semantic, item.similarity(embedding)), "{hit:?}");
        for (actual, expected) in parts.boosts.iter().zip(item.contributions()) {
            ensure!(is_close(*actual, expected), "{hit:?}");
        }
    }
    Ok(())
}

fn check_facets(response: &SearchResponse, items: &[&Item], group_by: Option<&GroupBy>) -> Result<()> {
    let group_size = group_by.map_or(u32::MAX, |group_by| group_by.max_hits);
    let count = |matches: &dyn Fn(&Item) -> bool| {
        let mut counts = BTreeMap::<i64, u32>::new();
        for item in items.iter().filter(|item| matches(item)) {
            *counts.entry(item.product).or_default() += 1;
        }
        counts.into_values().map(|count| count.min(group_size)).sum::<u32>()
    };
    let brands = (0..7).map(|n| format!("brand {n}"));
    let sizes = (16_u8..22).map(|n| f64::from(n) / 2.0);
    let expected_values = [
        by_frequency(brands.map(|brand| (string(&brand), count(&|item| item.brand == brand)))),
        by_frequency(sizes.map(|size| (number(size), count(&|item| item.sizes.contains(&size))))),
        by_frequency((1..40).map(|price| (integer(price), count(&|item| item.price == Some(price))))),
    ];
    for (facet, expected) in response.facets.iter().zip(expected_values) {
        ensure!(facet.values == expected, "{facet:?} instead of {expected:?}");
    }

    let expected_counts =
        [0..10_i64, 10..20, 20..40].map(|range| count(&|item| item.price.is_some_and(|price| range.contains(&price))));
    let counts: Vec<_> = response.facets[3].ranges.iter().map(|range| range.count).collect();
    ensure!(counts == expected_counts, "{counts:?} instead of {expected_counts:?}");
    Ok(())
}

/// Converts the counts of ascending values to a facet.
fn by_frequency(counts: impl Iterator<Item = (AttributeValue, u32)>) -> Vec<FacetValue> {
    let mut values: Vec<_> = counts
        .filter(|(_, count)| *count > 0)
        .map(|(value, count)| FacetValue {
            value: Some(value),
            count,
        })
        .collect();
    values.sort_by_key(|value| Reverse(value.count));
    values
}
