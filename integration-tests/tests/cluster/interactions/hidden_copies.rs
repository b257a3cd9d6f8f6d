//! A hidden image is left out of a read only if that read can return its kept copy. These tests compare reads with that
//! rule.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use omma_client::{
    ListOptions, Omma, SearchOptions, attribute_update, attributes, embedding_update, filter, image_from_embedding,
    query,
};
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{DecideDuplicatesRequest, Field, Filter, Query, RecommendRequest, VectorSpace};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{empty_decisions, found_ids, group_duplicates, search, start, store};
use crate::home::Home;

const COLLECTION: &str = "shop";
const DIMENSION: usize = 64;
const SHELVES: i64 = 3;
/// The number of hidden copies of each original. Some fill several pages of hits.
const COPY_COUNTS: [usize; 10] = [0, 0, 1, 1, 1, 2, 3, 5, 30, 40];

/// The expected state of one image.
struct ModelImage {
    shelf: i64,
    /// The ID of the kept copy, if the image is hidden.
    kept_id: Option<String>,
}

struct Model(BTreeMap<String, ModelImage>);

impl Model {
    /// The images that a read should return if its filter accepts these `shelves`.
    fn visible(&self, shelves: &[i64]) -> BTreeSet<String> {
        let passes = |id: &String| shelves.contains(&self.0[id].shelf);
        let is_visible = |id: &&String| passes(id) && !self.0[*id].kept_id.as_ref().is_some_and(passes);
        self.0.keys().filter(is_visible).cloned().collect()
    }

    /// The first `per_shelf` of the ranked `ids` from each shelf.
    fn grouped(&self, mut ids: Vec<String>, per_shelf: usize) -> Vec<String> {
        let mut counts = BTreeMap::<i64, usize>::new();
        ids.retain(|id| {
            let count = counts.entry(self.0[id].shelf).or_default();
            *count += 1;
            *count <= per_shelf
        });
        ids
    }
}

/// Stores originals and hides their copies, which come first among equal scores. Then moves each image to a random
/// shelf.
async fn populate(omma: &Omma, rng: &mut StdRng) -> Result<Model> {
    let mut model = BTreeMap::new();
    let mut images = Vec::new();
    for (original, copy_count) in COPY_COUNTS.into_iter().enumerate() {
        let embedding = unit_vector(rng, DIMENSION);
        let original_id = format!("original-{original}");
        let copies = (0..copy_count).map(|copy| (format!("copy-{original}-{copy}"), Some(original_id.clone())));
        for (id, kept_id) in copies.chain([(original_id.clone(), None)]) {
            images.push(image_from_embedding(id.clone(), embedding.clone()));
            let shelf = rng.random_range(0..SHELVES);
            model.insert(id, ModelImage { shelf, kept_id });
        }
    }
    store(omma, COLLECTION, images).await?;
    group_duplicates(omma, COLLECTION).await?;

    let copies = model.iter().filter(|(_, image)| image.kept_id.is_some());
    omma.decide_duplicates(DecideDuplicatesRequest {
        hide: copies.map(|(id, _)| id.clone()).collect(),
        ..empty_decisions(COLLECTION)
    })
    .await?;

    let move_to_shelf =
        |(id, image): (&String, &ModelImage)| attribute_update(id, [("shelf", attributes::integer(image.shelf))]);
    let updates = model.iter().map(move_to_shelf).collect();
    for outcome in omma.update_attributes(COLLECTION, updates).await? {
        outcome.result?;
    }
    Ok(Model(model))
}

/// Reads all pages of a search. Every page but the last must be full.
async fn all_pages(omma: &Omma, query: Query) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    let mut token = String::new();
    loop {
        let page = omma
            .search_page(COLLECTION, query.clone(), &SearchOptions::default(), &token)
            .await?;
        token = page.next_page_token;
        ensure!(
            token.is_empty() || page.hits.len() == query.k as usize,
            "a page is short"
        );
        ids.extend(page.hits.into_iter().map(|hit| hit.id));
        if token.is_empty() {
            return Ok(ids);
        }
    }
}

async fn check_searches(omma: &Omma, model: &Model, query: Query, visible: &BTreeSet<String>) -> Result<()> {
    let with_hidden = Query {
        include_hidden: true,
        k: 1000,
        ..query.clone()
    };

    let ranked = search(omma, COLLECTION, with_hidden).await?.hits;
    let expected: Vec<String> = ranked
        .into_iter()
        .map(|hit| hit.id)
        .filter(|id| visible.contains(id))
        .collect();
    ensure!(expected.len() == visible.len());

    for max_total in [3, 1000] {
        let counted = Query {
            k: 2,
            include_total: true,
            max_total,
            ..query.clone()
        };
        let page = search(omma, COLLECTION, counted).await?;
        let count = page.total.unwrap_or_default().count;
        ensure!(count == max_total.min(visible.len() as u32), "{page:?}");
        ensure!(page.hits.iter().all(|hit| visible.contains(&hit.id)), "{page:?}");
    }

    for k in [2, 7, 100] {
        let query = Query { k, ..query.clone() };
        let found = all_pages(omma, query.clone()).await?;
        ensure!(found == expected, "{query:?}: {found:?} instead of {expected:?}");

        let found = all_pages(omma, query::with_group_by(query.clone(), "shelf", 2)).await?;
        let grouped = model.grouped(expected.clone(), 2);
        ensure!(found == grouped, "grouped {query:?}: {found:?} instead of {grouped:?}");
    }
    Ok(())
}

async fn check_other_reads(omma: &Omma, condition: Option<Filter>, visible: &BTreeSet<String>) -> Result<()> {
    let not_hidden = filter::all_of(
        condition
            .iter()
            .cloned()
            .chain([filter::not(filter::exists(HIDDEN_ATTRIBUTE))]),
    );
    let options = ListOptions {
        filter: Some(not_hidden.clone()),
        page_size: 1000,
        ..Default::default()
    };

    let page = omma.list_images(COLLECTION, &options, "").await?;
    let listed: BTreeSet<String> = page.images.into_iter().map(|image| image.id).collect();
    ensure!(listed == *visible, "list by {condition:?}: {listed:?}");

    let counts = omma.count_images(COLLECTION, Some(not_hidden), Vec::new(), 0).await?;
    ensure!(
        counts.image_count == visible.len() as u64,
        "count by {condition:?}: {counts:?}"
    );

    let request = RecommendRequest {
        collection: COLLECTION.into(),
        likes: vec!["original-0".into()],
        filter: condition.clone(),
        k: 1000,
        ..Default::default()
    };

    let recommended: BTreeSet<String> = omma
        .recommend(request)
        .await?
        .hits
        .into_iter()
        .map(|hit| hit.id)
        .collect();
    let expected = visible.iter().filter(|id| *id != "original-0");
    ensure!(
        recommended.iter().eq(expected),
        "recommend by {condition:?}: {recommended:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_filter_finds_the_hidden_images_whose_kept_copy_it_excludes() -> Result<()> {
    let (cluster, omma) = start("hidden_copies", 3).await?;
    cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let mut rng = generator(seed("hidden_copies"), 0);
    let model = populate(&omma, &mut rng).await?;

    let on_first_shelf = model.0.iter().filter(|(_, image)| image.shelf == 0);
    let conditions: [(Option<Filter>, &[i64]); 5] = [
        (None, &[0, 1, 2]),
        (Some(filter::parse("shelf = 1")?), &[1]),
        (Some(filter::parse("shelf > 0")?), &[1, 2]),
        (Some(filter::parse("shelf != 1")?), &[0, 2]),
        (Some(filter::ids(on_first_shelf.map(|(id, _)| id.clone()))), &[0]),
    ];
    for (condition, shelves) in conditions {
        let visible = model.visible(shelves);
        let query = Query {
            filter: condition.clone(),
            accuracy: Some(100.0),
            ..query::embedding(unit_vector(&mut rng, DIMENSION), 0)
        };
        check_searches(&omma, &model, query, &visible).await?;
        check_other_reads(&omma, condition, &visible).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kept_copy_without_its_file_or_the_compared_embedding_hides_nothing() -> Result<()> {
    let home = Home::start("unusable_kept_copy").await?;
    let original = home.folder.join("pictures/1.jpg");
    std::fs::copy(&original, home.folder.join("pictures/copy.jpg"))?;
    home.expect_success("index pictures", "")?;
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide copy.jpg", "")?;
    let omma = home.client().await?;
    let finds_copy = async |query: Query| anyhow::Ok(found_ids(&omma, "photos", query).await?.contains("copy.jpg"));
    ensure!(!finds_copy(query::image_id("2.jpg", 100)).await?);

    // The same rule applies if a filter excludes hidden images.
    let not_hidden = filter::not(filter::exists(HIDDEN_ATTRIBUTE));
    ensure!(!finds_copy(query::with_filter(query::image_id("2.jpg", 100), not_hidden.clone())).await?);
    ensure!(finds_copy(query::with_filter(query::text("copy", 100), not_hidden.clone())).await?);

    let by_prefix = ListOptions {
        filter: Some(not_hidden),
        id_prefix: "copy".into(),
        ..Default::default()
    };
    ensure!(omma.list_images("photos", &by_prefix, "").await?.images.len() == 1);

    let field = Field {
        name: "custom".into(),
        source: "supplied".into(),
        vector_space: Some(VectorSpace {
            id: "custom".into(),
            dimension: 2,
        }),
        ..Default::default()
    };
    omma.add_field("photos", field).await?;
    let by_custom_field = query::with_fields(query::embedding(vec![1.0, 0.0], 100), [("custom", 1.0)]);
    for (id, is_copy_found) in [("copy.jpg", true), ("1.jpg", false)] {
        store(&omma, "photos", vec![embedding_update(id, "custom", vec![1.0, 0.0])]).await?;
        ensure!(
            finds_copy(by_custom_field.clone()).await? == is_copy_found,
            "after {id} got an embedding"
        );
    }

    std::fs::remove_file(original)?;
    home.expect_success("index pictures", "")?;
    ensure!(finds_copy(query::image_id("2.jpg", 100)).await?);
    Ok(())
}
