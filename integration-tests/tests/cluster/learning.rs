//! Tests learned projections and recommendations, from the command line and in a cluster.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::integer;
use omma_client::proto::{
    Field, LearnProjectionRequest, NewImage, ProjectionSettings, RecommendRequest, VectorSpace, Weights,
};
use omma_common::vector::to_bytes;
use omma_integration_tests::client::{ids, request_id, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, unit_vector};
use omma_proto::v1::query::Target;
use serde_json::Value;

use crate::home::{Home, TIMEOUT};
use crate::slots::{set_groups, shared};

const DIMENSION: usize = 24;
const CLASSES: usize = 10;

/// Builds images in which image `n` has the class `n % CLASSES`. Strong noise in the first three dimensions obscures
/// the classes.
fn images(range: std::ops::Range<usize>) -> Vec<NewImage> {
    let image = |n: usize| {
        let class = unit_vector(&mut generator(0, (n % CLASSES) as u64), DIMENSION);
        let noise = unit_vector(&mut generator(1, n as u64), DIMENSION);
        let values = (0..DIMENSION)
            .map(|i| class[i] + noise[i] * if i < 3 { 6.0 } else { 0.3 })
            .collect();
        NewImage {
            attributes: [("kind".to_owned(), integer((n % CLASSES) as i64))].into(),
            ..vector_image(&n.to_string(), values)
        }
    };
    range.map(image).collect()
}

/// Returns the last digit of the image ID in `field` of each hit, which is that image's class.
fn classes(response: &Value, field: &str) -> String {
    response["hits"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|hit| hit[field].as_str()?.chars().last())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn learned_projection_improves_search_and_recommendations_interleave_interests() -> Result<()> {
    let home = Home::start("learning").await?;
    let omma = home.client().await?;
    omma.create_collection(
        "photos",
        Some(VectorSpace {
            id: "own".into(),
            dimension: DIMENSION as u32,
        }),
    )
    .await?;
    omma.upsert_images("photos", images(0..200)).await?;
    let search_classes = |query: &str| anyhow::Ok(classes(&home.json(&format!("search {query}"))?, "id"));
    ensure!(search_classes("--id 3")? != "3".repeat(10));

    let table = |lines: usize| {
        (0..lines)
            .map(|n| format!("{n},c{}\n", n % CLASSES))
            .collect::<String>()
    };
    std::fs::write(home.folder.join("few.csv"), format!("id,class\n{}gone,c1\n", table(19)))?;
    home.expect_failure("learn few.csv", "18 usable images in 9 classes")?;
    home.expect_failure("learn --label color", "which no image has")?;
    std::fs::write(
        home.folder.join("all.csv"),
        format!("id,class\n{}gone,c1\n199,alone\n", table(199)),
    )?;

    let output = home.expect_success("learn all.csv --dry-run", "Nothing was added")?;
    ensure!(
        output.contains("1 unknown ID, such as gone") && output.contains("1 class with only one image"),
        "{output}"
    );

    let eval = "eval --label kind --queries 8 --worst 0";
    ensure!(!home.expect_success(eval, "RECALL")?.contains("(!)"));
    home.expect_failure("eval --label color", "no image has")?;
    home.expect_success("learn --label kind", "It is the default now")?;
    let output = home.expect_success(eval, "its metrics are inflated")?;
    ensure!(
        output.contains("learned (!)") && !output.contains("default (!)"),
        "{output}"
    );

    let comparison_run = &home.json(&format!("{eval} --against-accuracy 2"))?["runs"][1];
    ensure!(
        comparison_run["learned_fields"][0] == "learned" && comparison_run["images"] == 200,
        "{comparison_run}"
    );
    omma.upsert_images("photos", images(200..210)).await?;
    ensure!([search_classes("--id 3")?, search_classes("--id 203")?] == ["3".repeat(10), "3".repeat(10)]);
    home.expect_failure("collection drop-field -c photos default", "drop that first")?;

    let recommendations = home.json("recommend 1 11 21 2 12 7 --dislike 31 -k 6")?;
    let hit_classes = classes(&recommendations, "id");
    let counts = ['1', '2', '7'].map(|class| hit_classes.matches(class).count());
    let leading_classes: BTreeSet<_> = hit_classes.chars().take(3).collect();
    ensure!(
        counts == [3, 2, 1] && leading_classes.len() == 3 && classes(&recommendations, "seed_id") == hit_classes,
        "{recommendations}"
    );

    home.expect_success("recommend 1 gone", "Ignored 1 ID")?;
    // A hint is left out if the machine is too busy.
    let has_hint = async || home.expect_success("recommend 1 --where knid=1", "No image has an attribute");
    crate::observability::until("a hint", has_hint).await?;
    home.expect_failure("recommend gone", "none of the likes")?;
    ensure!(search_classes("--id 3 -k 3 --diverse=1")?.matches('3').count() == 1);

    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("collection delete -c photos --purge --yes", "")?;
    home.expect_success("restore --from backups", "")?;
    omma.upsert_images("photos", images(210..220)).await?;
    ensure!(search_classes("--id 213")? == "3".repeat(10));
    home.expect_success("collection drop-field -c photos learned", "The default is default")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recommendations_fill_the_page_despite_a_long_history() -> Result<()> {
    let home = Home::start("long_history").await?;
    let omma = home.client().await?;
    let dataset = images(0..1_030);
    omma.create_collection(
        "photos",
        Some(VectorSpace {
            id: "own".into(),
            dimension: DIMENSION as u32,
        }),
    )
    .await?;

    for batch in dataset.chunks(250) {
        omma.upsert_images("photos", batch.to_vec()).await?;
    }
    for (history, k, distinct, diversity) in [
        (1_000, 10, false, None),
        (1_000, 1_000, false, None),
        (990, 20, true, Some(0.5)),
    ] {
        let mut likes: Vec<_> = (0..history).map(|n| n.to_string()).collect();
        let dislikes = likes.split_off(900);
        let request = RecommendRequest {
            collection: "photos".into(),
            likes,
            dislikes,
            k,
            collapse_duplicates: distinct,
            diversity,
            ..Default::default()
        };
        let hit_ids: BTreeSet<usize> = omma
            .recommend(request)
            .await?
            .hits
            .iter()
            .map(|hit| hit.id.parse())
            .collect::<Result<_, _>>()?;
        ensure!(
            hit_ids.len() == (k as usize).min(dataset.len() - history) && hit_ids.first() >= Some(&history),
            "{k}: {hit_ids:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn image_queries_use_the_projection_and_text_queries_its_input_field() -> Result<()> {
    let home = Home::start("projected_images").await?;
    home.expect_success("index pictures", "")?;
    let omma = home.client().await?;
    let source = omma.get_collection("photos").await?.fields.remove(0);
    let dimension = source.vector_space.context("no vector space")?.dimension as usize;
    let projection = Some(Box::new(ProjectionSettings {
        weights: Some(Weights::new(to_bytes(&vec![0.0; 2 * dimension]))),
        ..Default::default()
    }));
    let zeros = Field {
        name: "zeros".into(),
        input: source.name.clone(),
        projection,
        ..Default::default()
    };
    ensure!(
        omma.add_field("photos", zeros)
            .await
            .is_err_and(|error| error.message().contains("rows of zeros"))
    );

    // The projection has a zero center, and keeps the first half of the dimensions.
    let weights =
        (0..dimension * (1 + dimension / 2)).map(|index| f32::from(index / dimension == index % dimension + 1));
    let projection = Some(Box::new(ProjectionSettings {
        weights: Some(Weights::new(to_bytes(&weights.collect::<Vec<_>>()))),
        ..Default::default()
    }));
    let job = omma
        .add_field(
            "photos",
            Field {
                name: "half".into(),
                input: source.name.clone(),
                projection,
                ..Default::default()
            },
        )
        .await?
        .job_id;
    home.expect_success(&format!("jobs wait {job}"), "")?;
    home.write_image(9)?;
    home.expect_success("index pictures", "")?;
    for name in ["2.jpg", "9.jpg"] {
        let response = home.json(&format!("search pictures/{name}"))?;
        let top_hit = &response["hits"][0];
        ensure!(
            response["fields"][0] == "half" && top_hit["id"] == name && top_hit["score"].as_f64() > Some(0.999),
            "{response}"
        );
    }
    ensure!(home.json("search --text dog")?["fields"][0] == source.name.as_str());
    home.expect_success("duplicates", "Scanned 7 images")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_node_receives_the_projection_and_learning_is_idempotent() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("learning")).await?;
    let client = cluster.client()?;
    client.create("things", Some(DIMENSION as u32)).await?;
    client.store("things", images(0..200), TIMEOUT).await?;
    cluster.kill(0)?;
    client.store("things", images(200..210), TIMEOUT).await?;
    let collection = "things".into();
    let label_attribute = "kind".into();
    let request = LearnProjectionRequest {
        collection,
        label_attribute,
        request_id: request_id(),
        ..Default::default()
    };
    let first = client
        .collections()
        .learn_projection(request.clone())
        .await?
        .into_inner();
    client.store("things", images(210..220), TIMEOUT).await?;
    let replay = client.collections().learn_projection(request).await?.into_inner();
    ensure!(replay == first, "{first:?}, then {replay:?}");
    client.wait_for_job(first.job_id, TIMEOUT).await?;

    cluster.restart(0)?;
    set_groups(&client, 2).await?;
    shared(&cluster, 2).await?;
    cluster.kill(1)?;
    client.store("things", images(220..240), TIMEOUT).await?;
    let response = client.search("things", Target::ImageId("233".into()), 23).await?;
    ensure!(
        response.fields == ["learned"] && ids(&response).iter().all(|id| id.ends_with('3')),
        "{response:?}"
    );
    Ok(())
}
