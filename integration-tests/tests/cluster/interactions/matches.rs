//! Sorting, totals, facets and "good matches" agree on which hits match a text query.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{integer, numbers, string, strings};
use omma_client::query::MIN_MATCH_RELEVANCE;
use omma_client::{Omma, filter, image_from_embedding, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{
    AttributeUpdate, CreateSubscriptionRequest, EmbedInput, ListEventsRequest, NewImage, OrderBy, Query,
};
use rand::rngs::StdRng;
use serde_json::json;

use super::facet_counts::check_clicks;
use super::{found_ids, search, store};
use crate::observability::until;

const COLORS: [&str; 3] = ["red", "green", "blue"];
const PHOTOS: usize = 4;

async fn embed_text(omma: &Omma, collection: &str, text: &str) -> Result<Vec<f32>> {
    let input = EmbedInput {
        text: text.to_owned(),
        ..EmbedInput::default()
    };
    let result = omma.embed(collection, vec![input], "").await?.1.remove(0)?;
    Ok(result.embedding.context("no embedding")?.values)
}

fn photo_of(direction: &[f32], rng: &mut StdRng) -> Vec<f32> {
    let noise = unit_vector(rng, direction.len());
    direction
        .iter()
        .zip(noise)
        .map(|(value, noise)| 0.3 * value + noise)
        .collect()
}

/// Stores jackets and shorts in each color. The built-in model sees their kind equally clearly, but
/// not their color. `has_title` says which photos of a product have a title.
async fn create_shop(cluster: &Cluster, name: &str, has_title: fn(usize) -> bool, rng: &mut StdRng) -> Result<Omma> {
    cluster.client()?.create(name, None).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let mut images = Vec::new();
    for (kind, price) in [("jacket", 50), ("shorts", 10)] {
        let direction = embed_text(&omma, name, kind).await?;
        for (color, photo) in COLORS
            .iter()
            .flat_map(|color| (0..PHOTOS).map(move |photo| (*color, photo)))
        {
            let attributes = [
                ("color", string(color)),
                ("kind", string(kind)),
                ("price", integer(price + photo as i64)),
                ("product", string(format!("{kind}-{}", photo % 2))),
                ("sizes", numbers([photo as f64 * 8.0])),
                ("tags", strings([["a", "b", "c"][photo % 3]])),
            ];
            let title = has_title(photo).then(|| ("title", string(format!("{color} {kind}"))));
            let attributes = attributes.into_iter().chain(title);
            images.push(NewImage {
                attributes: attributes.map(|(name, value)| (name.to_owned(), value)).collect(),
                ..image_from_embedding(format!("{:02}", images.len()), photo_of(&direction, rng))
            });
        }
    }
    store(&omma, name, images).await?;
    Ok(omma)
}

fn by_price(text: &str) -> Query {
    Query {
        order_by: Some(OrderBy {
            attribute: "price".to_owned(),
            descending: false,
        }),
        ..query::text(text, 100)
    }
}

fn first_ids(count: usize) -> BTreeSet<String> {
    (0..count).map(|number| format!("{number:02}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_catalog_only_hits_with_all_words_match_whatever_the_filter() -> Result<()> {
    let mut rng = generator(seed("matches"), 0);
    for groups in [1, 4] {
        let options = ClusterOptions {
            groups,
            ..ClusterOptions::single(&format!("matches_{groups}"))
        };
        let cluster = Cluster::start(options).await?;
        let omma = create_shop(&cluster, "shop", |_| true, &mut rng).await?;

        let red_jackets = first_ids(PHOTOS);
        assert_eq!(found_ids(&omma, "shop", by_price("red jacket")).await?, red_jackets);
        let hits = search(&omma, "shop", query::text("red jacket", 100)).await?.hits;
        let good_matches = hits.into_iter().filter(|hit| hit.relevance() >= MIN_MATCH_RELEVANCE);
        assert_eq!(good_matches.map(|hit| hit.id).collect::<BTreeSet<_>>(), red_jackets);

        // No title has this word, and the model cannot see it.
        let jackets = found_ids(&omma, "shop", by_price("nice jacket")).await?;
        let all_jackets = first_ids(COLORS.len() * PHOTOS);
        ensure!(!jackets.is_empty() && jackets.is_subset(&all_jackets), "{jackets:?}");
        assert_eq!(
            found_ids(&omma, "shop", by_price("red elephant")).await?,
            BTreeSet::new()
        );

        // An excluded image sets no standard for the others.
        let found = found_ids(&omma, "shop", by_price("red jacket -red")).await?;
        ensure!(!found.is_empty() && found.is_disjoint(&red_jackets), "{found:?}");

        // The best of the blue products is still no red jacket.
        let only_blue = query::with_filter(by_price("red jacket"), filter::equals("color", string("blue")));
        assert_eq!(found_ids(&omma, "shop", only_blue).await?, BTreeSet::new());

        for text in ["red jacket", "jacket", "blue shorts"] {
            let query = Query {
                include_total: true,
                ..query::text(text, 3)
            };
            check_clicks(&omma, query.clone()).await.context(text)?;
            check_clicks(&omma, query::with_group_by(query, "product", 1))
                .await
                .context(text)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_catalog_a_subscription_reports_the_matches_of_the_same_search() -> Result<()> {
    const SHOP: &str = "subscribed-shop";
    let cluster = Cluster::shared().await?;
    let omma = create_shop(&cluster, SHOP, |_| true, &mut generator(seed("matches"), 2)).await?;
    let request = CreateSubscriptionRequest {
        collection: SHOP.to_owned(),
        subscription: "jackets".to_owned(),
        text: "jacket".to_owned(),
        ..CreateSubscriptionRequest::default()
    };
    omma.create_subscription(request).await?;

    // Both look like jackets.
    let direction = embed_text(&omma, SHOP, "jacket").await?;
    let mut rng = generator(seed("matches"), 3);
    let images = ["coat", "jacket"].map(|title| NewImage {
        attributes: [("title".to_owned(), string(format!("black {title}")))].into(),
        ..image_from_embedding(format!("new{}", title.len()), photo_of(&direction, &mut rng))
    });
    store(&omma, SHOP, images.into()).await?;

    let found = found_ids(&omma, SHOP, by_price("jacket")).await?;
    ensure!(found.contains("new6") && !found.contains("new4"), "{found:?}");
    until("the event", async || {
        let request = ListEventsRequest {
            collection: SHOP.to_owned(),
            subscription: "jackets".to_owned(),
            ..ListEventsRequest::default()
        };
        let events = omma.list_events(request).await?.events;
        ensure!(events.iter().map(|event| &event.image_id).eq(["new6"]), "{events:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_has_exactly_the_images_that_its_subscription_reports() -> Result<()> {
    const TEXTS: [&str; 5] = [
        "jacket",
        "red jacket",
        "jacket without shorts",
        "jacket but not red",
        "shorts",
    ];
    let cluster = Cluster::shared().await?;
    let has_title: fn(usize) -> bool = |_| true;
    for (shop, has_title) in [("previewed-shop", has_title), ("previewed-album", |photo| photo == 0)] {
        let omma = create_shop(&cluster, shop, has_title, &mut generator(seed("matches"), 4)).await?;
        let mut previews = Vec::new();
        for (number, text) in TEXTS.into_iter().enumerate() {
            let request = CreateSubscriptionRequest {
                collection: shop.to_owned(),
                subscription: format!("alert{number}"),
                text: text.to_owned(),
                min_relevance: Some(0.3),
                parse_negations: true,
                ..CreateSubscriptionRequest::default()
            };
            let subscription = omma.create_subscription(request).await?;
            assert!((subscription.min_relevance() - 0.3).abs() < 1e-3, "{subscription:?}");
            let preview = Query {
                min_relevance: Some(0.3),
                parse_negations: true,
                as_subscription: true,
                ..query::text(text, 100)
            };
            previews.push((subscription.name, found_ids(&omma, shop, preview).await?));
        }
        // The first photo has the title "red jacket".
        ensure!(previews[0].1.contains("00"), "{previews:?}");
        ensure!(
            !previews[3].1.is_empty() && !previews[3].1.contains("00"),
            "{previews:?}"
        );

        // A change of each image has it matched against the subscriptions.
        let updates = first_ids(2 * COLORS.len() * PHOTOS)
            .into_iter()
            .map(|id| AttributeUpdate {
                id,
                set: [("seen".to_owned(), integer(1))].into(),
                ..AttributeUpdate::default()
            });
        omma.update_attributes(shop, updates.collect()).await?;
        for (subscription, previewed_ids) in previews {
            let request = ListEventsRequest {
                collection: shop.to_owned(),
                subscription: subscription.clone(),
                ..ListEventsRequest::default()
            };
            let events = omma.list_events(request).await?.events;
            let ids: BTreeSet<_> = events.into_iter().map(|event| event.image_id).collect();
            assert_eq!(ids, previewed_ids, "{shop}, {subscription}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn titles_on_some_photos_do_not_hide_the_others() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let mut rng = generator(seed("matches"), 1);
    let omma = create_shop(&cluster, "some-titles", |photo| photo > 0, &mut rng).await?;
    let found = found_ids(&omma, "some-titles", by_price("jacket")).await?;
    ensure!(found.is_superset(&first_ids(COLORS.len() * PHOTOS)), "{found:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn facets_boosts_sorting_and_grouping_report_unknown_and_mistyped_attributes() -> Result<()> {
    let cluster = Cluster::shared().await?;
    cluster.client()?.create("string-prices", Some(2)).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let images = ["9.50", "100.00"].map(|price| NewImage {
        attributes: [("price".to_owned(), string(price))].into(),
        ..image_from_embedding(price, vec![1.0, 0.0])
    });
    store(&omma, "string-prices", images.into()).await?;

    for (name, unknown, mistyped) in [("price", &[][..], &["price"][..]), ("prize", &["prize"], &[])] {
        let boosts = [
            json!({ "value": { "attribute": name, "max": 100 } }),
            json!({ "value_decay": { "attribute": name, "half_distance": 1 } }),
            json!({ "time_decay": { "attribute": name, "half_life": 60 } }),
            json!({ "filter": format!("{name} < 50") }),
        ];
        let base = query::embedding(vec![1.0, 0.0], 10);
        let mut queries = vec![
            Query {
                facets: serde_json::from_value(json!([{ "attribute": name, "boundaries": [50] }]))?,
                ..base.clone()
            },
            Query {
                order_by: Some(OrderBy {
                    attribute: name.to_owned(),
                    descending: false,
                }),
                ..base.clone()
            },
        ];
        for boost in boosts {
            let boosts = vec![serde_json::from_value(boost)?];
            queries.push(Query { boosts, ..base.clone() });
        }
        if mistyped.is_empty() {
            queries.push(query::with_group_by(base, name, 1));
        }

        for query in queries {
            // A hint is left out if the machine is too busy.
            until("hints", async || {
                let response = search(&omma, "string-prices", query.clone()).await?;
                let is_reported = response.unknown_attributes == unknown && response.mistyped_attributes == mistyped;
                ensure!(is_reported, "{query:?}: {response:?}");
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}
