//! Checks that results depend neither on the number of shard groups, nor on hash slots moving between two pages. The
//! images have few distinct embeddings, prices and tags, so that ties are common.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::client::{Client, by_vector, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::slots::{set_groups, shared};

const COLLECTION: &str = "ties";
const DIMENSION: usize = 8;
const IMAGES: usize = 300;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Builds an image with a price from 0 to 2 (an integer or a float), up to three of twelve tags, and four unique codes.
/// The codes exceed the number of distinct values that a shard group returns in full.
fn image(i: usize, embedding: Vec<f32>, rng: &mut StdRng) -> NewImage {
    let price = rng.random_range(0..3);
    let price = if rng.random_bool(0.97) {
        Kind::FloatValue(price as f64)
    } else {
        Kind::IntegerValue(price)
    };
    let tags = (0..rng.random_range(1..4))
        .map(|_| format!("t{}", rng.random_range(0..12)))
        .collect();
    let codes = (0..4).map(|code| format!("{i}-{code}")).collect();
    let list = |values| Kind::StringListValue(StringList { values });
    let attributes = [("price", price), ("tags", list(tags)), ("codes", list(codes))].into_iter();
    let attributes = attributes.filter(|_| rng.random_bool(0.97));
    let attributes = attributes
        .map(|(name, kind)| (name.to_owned(), AttributeValue { kind: Some(kind) }))
        .collect();
    NewImage {
        attributes,
        ..vector_image(&format!("i{i}"), embedding)
    }
}

fn price(attributes: &BTreeMap<String, AttributeValue>) -> Option<i64> {
    match attributes.get("price")?.kind {
        Some(Kind::IntegerValue(n)) => Some(n),
        Some(Kind::FloatValue(x)) => Some(x as i64),
        _ => None,
    }
}

async fn search(client: &Client, query: Query) -> Result<Vec<Hit>> {
    let collection = COLLECTION.to_owned();
    let query = Some(query);
    let request = SearchRequest {
        collection,
        query,
        include_attributes: true,
        ..Default::default()
    };
    Ok(client.searches().search(request).await?.into_inner().hits)
}

/// Applies `group_by` to a complete ranking, and returns the IDs of the first `k` remaining hits.
fn expected_hits<'a>(ranking: &'a [Hit], k: u32, group_by: Option<&GroupBy>) -> Vec<&'a str> {
    let mut counts = HashMap::new();
    let has_room = |hit: &&Hit| {
        let Some(group_by) = group_by else { return true };
        let mut values = match hit
            .attributes
            .get(&group_by.attribute)
            .and_then(|value| value.kind.as_ref())
        {
            Some(Kind::StringListValue(list)) => list.values.clone(),
            Some(_) => vec![format!("{:?}", price(&hit.attributes))],
            None => Vec::new(),
        };
        values.sort();
        values.dedup();
        let has_room = values
            .iter()
            .all(|value| counts.get(value).is_none_or(|count| *count < group_by.max_hits));
        if has_room {
            for value in values {
                *counts.entry(value).or_insert(0) += 1;
            }
        }
        has_room
    };
    ranking
        .iter()
        .filter(has_room)
        .take(k as usize)
        .map(|hit| hit.id.as_str())
        .collect()
}

/// Compares searches with a prefix of the complete ranking, and describes each mismatch.
async fn find_search_mismatches(client: &Client, targets: &[Target]) -> Result<Vec<String>> {
    let grouping = |attribute: &str, max_hits| {
        Some(GroupBy {
            attribute: attribute.to_owned(),
            max_hits,
        })
    };
    let mut failures = Vec::new();
    for target in targets {
        let query = Query {
            target: Some(target.clone()),
            k: IMAGES as u32,
            ..Default::default()
        };
        let ranking = search(client, query.clone()).await?;
        ensure!(
            ranking.len() >= IMAGES - 1 && ranking.is_sorted_by(|a, b| (b.score, &a.id) < (a.score, &b.id)),
            "{ranking:?}"
        );
        for group_by in [None, grouping("price", 2), grouping("tags", 1), grouping("tags", 3)] {
            for k in [3, 25] {
                let hits = search(
                    client,
                    Query {
                        k,
                        group_by: group_by.clone(),
                        ..query.clone()
                    },
                )
                .await?;
                if !hits
                    .iter()
                    .map(|hit| hit.id.as_str())
                    .eq(expected_hits(&ranking, k, group_by.as_ref()))
                {
                    failures.push(format!("the search for {k} hits by {group_by:?}"));
                }
            }
        }
    }
    Ok(failures)
}

async fn counts(client: &Client) -> Result<CountImagesResponse> {
    let attributes = ["price", "tags", "codes"].map(str::to_owned).into();
    let request = CountImagesRequest {
        collection: COLLECTION.into(),
        attributes,
        max_values: 7,
        ..Default::default()
    };
    Ok(client.images().count_images(request).await?.into_inner())
}

/// A listing that is read page by page.
struct Listing {
    request: ListImagesRequest,
    images: Vec<Image>,
}

impl Listing {
    /// Returns a listing for each sort order, with and without an ID prefix.
    fn all() -> Vec<Self> {
        let order = |attribute: &str, descending| {
            Some(ImageOrder {
                attribute: attribute.to_owned(),
                descending,
                by_create_time: attribute.is_empty(),
                shuffled: false,
            })
        };
        let orders = [
            None,
            order("price", false),
            order("price", true),
            order("", false),
            order("", true),
        ];
        let list = |order: &Option<ImageOrder>, prefix: &str| {
            let collection = COLLECTION.to_owned();
            let id_prefix = prefix.to_owned();
            let order = order.clone();
            Self {
                request: ListImagesRequest {
                    collection,
                    id_prefix,
                    order,
                    ..Default::default()
                },
                images: Vec::new(),
            }
        };
        orders
            .iter()
            .flat_map(|order| [list(order, ""), list(order, "i1")])
            .collect()
    }

    async fn read_page(&mut self, client: &Client, page_size: i32) -> Result<()> {
        let page = client
            .images()
            .list_images(ListImagesRequest {
                page_size,
                ..self.request.clone()
            })
            .await?;
        let ListImagesResponse {
            images,
            next_page_token,
            ..
        } = page.into_inner();
        self.images.extend(images);
        self.request.page_token = next_page_token;
        Ok(())
    }

    /// Returns whether the listing has exactly the expected images from `stored`, in the right order.
    fn is_correct(&self, stored: &[NewImage]) -> bool {
        let ListImagesRequest { order, id_prefix, .. } = &self.request;
        let sign = if order.as_ref().is_some_and(|order| order.descending) {
            -1
        } else {
            1
        };
        let by_price = order.as_ref().is_some_and(|order| !order.by_create_time);
        let key = |attributes| {
            if by_price {
                price(attributes).map(|price| sign * price)
            } else {
                Some(0)
            }
        };
        let expected = stored.iter().filter(|image| image.id.starts_with(id_prefix));
        let mut expected: Vec<_> = expected
            .filter_map(|image| Some((key(&image.attributes)?, &image.id)))
            .collect();
        expected.sort_unstable();

        let mut actual: Vec<_> = self.images.iter().map(|image| &image.id).collect();
        if order.as_ref().is_some_and(|order| order.by_create_time) {
            let time = |image: &Image| {
                image
                    .create_time
                    .map(|time| (sign * time.seconds, sign * i64::from(time.nanos)))
            };
            if !self.images.is_sorted_by_key(time) {
                return false;
            }
            actual.sort_unstable();
        }
        actual.into_iter().eq(expected.into_iter().map(|(_, id)| id))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn results_do_not_depend_on_the_number_of_groups() -> Result<()> {
    let mut rng = generator(seed("group_counts"), 0);
    let cluster = Cluster::start(ClusterOptions::single("group_counts")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let embeddings: Vec<_> = (0..4).map(|_| unit_vector(&mut rng, DIMENSION)).collect();
    let draw = |i| image(i, embeddings.choose(&mut rng).cloned().unwrap_or_default(), &mut rng);
    let mut images: Vec<_> = (0..IMAGES).map(draw).collect();
    images.shuffle(&mut rng);
    for batch in images.chunks(100) {
        client.store(COLLECTION, batch.to_vec(), TIMEOUT).await?;
    }

    let targets = [
        by_vector(&unit_vector(&mut rng, DIMENSION)),
        Target::ImageId(images[0].id.clone()),
    ];
    let mut lists = Listing::all();
    let first_counts = counts(&client).await?;
    let mut failures = Vec::new();
    for groups in [1, 3, 2] {
        set_groups(&client, groups).await?;
        shared(&cluster, groups as usize).await?;
        let mut mismatches = find_search_mismatches(&client, &targets).await?;
        let current_counts = counts(&client).await?;
        let pairs = current_counts.attributes.iter().zip(&first_counts.attributes);
        mismatches.extend(
            pairs
                .filter(|(a, b)| a != b)
                .map(|(counts, _)| format!("the counts of {}", counts.attribute)),
        );
        if current_counts.image_count != IMAGES as u64 {
            mismatches.push("the count".to_owned());
        }
        failures.extend(
            mismatches
                .into_iter()
                .map(|mismatch| format!("{groups} groups: {mismatch}")),
        );
        for list in &mut lists {
            list.read_page(&client, rng.random_range(10..25)).await?;
        }
    }

    for list in &mut lists {
        while !list.request.page_token.is_empty() {
            list.read_page(&client, 70).await?;
        }
        if !list.is_correct(&images) {
            failures.push(format!(
                "the list of {:?} by {:?}",
                list.request.id_prefix, list.request.order
            ));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
