//! Tests finding, keeping and hiding duplicates from the command line.

use anyhow::{Result, ensure};
use omma_client::proto::{DuplicateKind, NewImage};
use omma_client::{ReadOptions, image_from_content, image_from_embedding};
use omma_integration_tests::images::jpeg;
use serde_json::{Value, json};

use super::{scene, variants};
use crate::home::Home;

/// Starts a server with five variants of scene 1, and one image each of scenes 2 and 3.
async fn start(name: &str) -> Result<Home> {
    let home = Home::start(name).await?;
    std::fs::create_dir(home.folder.join("shots"))?;
    let unique_files = [2, 3]
        .into_iter()
        .map(|seed| Ok((format!("{seed}.jpg"), jpeg(&scene(seed), 95)?)));
    for file in variants(1)?.map(anyhow::Ok).into_iter().chain(unique_files) {
        let (name, bytes) = file?;
        std::fs::write(home.folder.join("shots").join(name), bytes)?;
    }
    home.expect_success("index shots", "")?;
    Ok(home)
}

/// Returns the value at the JSON pointer `field` in each item of `list`.
pub(super) fn pluck(list: &Value, field: &str) -> Vec<Value> {
    list.as_array()
        .into_iter()
        .flatten()
        .map(|item| item.pointer(field).cloned().unwrap_or_default())
        .collect()
}

fn hit_count(home: &Home, flags: &str) -> Result<usize> {
    Ok(pluck(&home.json(&format!("search --id 2.jpg{flags}"))?["hits"], "/id").len())
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_recommend_a_copy_and_decisions_persist() -> Result<()> {
    let home = start("duplicates").await?;
    let before = home.json("get 1-small.jpg")?;
    let groups = home.json("duplicates")?["groups"].take();
    let images = &groups[0]["images"];
    ensure!(pluck(&groups, "/group_id") == ["1.jpg"], "{groups}");
    ensure!(
        pluck(images, "/relation/kind")[1..] == ["identical", "same_image", "same_image", "part_of"],
        "{images}"
    );
    ensure!(
        pluck(images, "/reason")[1..] == ["first_id", "unspecified", "more_pixels", "not_cropped"],
        "{images}"
    );
    ensure!(
        pluck(images, "/verdict") == ["keep", "redundant", "review", "review", "review"],
        "{images}"
    );
    ensure!(
        images[4]["relation"]["box"]["left"]
            .as_f64()
            .is_some_and(|left| (left - 0.15).abs() < 0.02),
        "{images}"
    );
    ensure!(
        home.json("get 1-small.jpg")? == before,
        "finding duplicates must not change the attributes or the etag"
    );

    home.expect_success(
        "duplicates list --csv",
        "1.jpg,1-mirrored.jpg,true,,,same_image,,,mirrored",
    )?;
    ensure!((hit_count(&home, "")?, hit_count(&home, " --distinct")?) == (6, 2));

    home.expect_success("duplicates keep 1-small.jpg", "1 image")?;
    home.expect_success("duplicates separate 1.jpg 1-part.jpg", "not duplicates")?;
    home.expect_success("duplicates hide --all", "1 image")?;
    home.expect_success("duplicates hide 1.jpg 1-mirrored.jpg", "2 images")?;
    home.expect_failure("duplicates hide 2.jpg", "no group")?;
    home.expect_failure("duplicates hide 1-small.jpg", "no visible copy")?;
    home.expect_success("index shots --replace", "")?;
    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("collection delete -c photos --yes", "")?;
    home.expect_success("restore --from backups", "")?;

    let groups = home.json("duplicates")?["groups"].take();
    ensure!(
        pluck(&groups[0]["images"], "/decision") == ["hidden", "hidden", "hidden", "kept"],
        "{groups}"
    );
    ensure!((hit_count(&home, "")?, hit_count(&home, " --hidden")?) == (3, 6));

    home.expect_success("delete -c photos 1-small.jpg", "")?;
    ensure!(
        hit_count(&home, "")? == 5,
        "the hidden images have no kept copy until the next job"
    );

    home.expect_success("duplicates", "")?;
    ensure!(
        hit_count(&home, "")? == 3,
        "an image is shown again once its kept copy is gone"
    );

    home.expect_success("delete -c photos 1.jpg", "")?;
    home.expect_success("duplicates unhide --all", "2 images")?;
    home.expect_success("duplicates", "")?;
    std::fs::copy(home.folder.join("shots/3.jpg"), home.folder.join("new.jpg"))?;
    home.expect_success("index new.jpg", "")?;
    let output = home.expect_success("duplicates", "new.jpg")?;
    ensure!(output.contains("Scanned 1 image ("), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicates_are_found_on_upsert_and_across_collections() -> Result<()> {
    let home = start("copies").await?;
    let duplicates = home.json("search --copies shots/1-part.jpg")?["duplicates"].take();
    ensure!(
        pluck(&duplicates, "/relation/kind") == ["identical", "part_of", "part_of", "part_of", "part_of"],
        "{duplicates}"
    );
    ensure!(duplicates[1]["relation"]["is_whole"] == true, "{duplicates}");
    home.expect_success("search --copies --id 2.jpg", "no copy")?;
    home.expect_failure("search --copies --text dog", "one image")?;

    let omma = home.client().await?;
    let with_duplicate_check = |id, seed| {
        anyhow::Ok(NewImage {
            find_duplicates: true,
            ..image_from_content(id, jpeg(&scene(seed), 40)?)
        })
    };
    let outcomes = omma
        .upsert_images(
            "photos",
            vec![with_duplicate_check("known", 2)?, with_duplicate_check("unknown", 4)?],
        )
        .await?;
    let kinds = |index: usize| {
        outcomes[index].duplicates.iter().map(|duplicate| {
            (
                duplicate.id.as_str(),
                duplicate.relation.clone().unwrap_or_default().kind(),
            )
        })
    };
    ensure!(
        kinds(0).eq([("2.jpg", DuplicateKind::SameImage)]) && kinds(1).count() == 0,
        "{outcomes:?}"
    );

    home.expect_success("model add tiny/dinov2", "")?;
    home.expect_success("collection create -c test --model dinov2", "")?;
    omma.upsert_images(
        "test",
        vec![with_duplicate_check("leaked", 3)?, with_duplicate_check("fresh", 5)?],
    )
    .await?;

    let leaks = home.json("duplicates -c test --in photos")?;
    ensure!(
        (pluck(&leaks["images"], "/id"), &leaks["checked_count"]) == (vec![json!("leaked")], &json!(2)),
        "{leaks}"
    );

    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };
    let values = omma.get_image("photos", "3.jpg", &options).await?.embeddings["efficientnet-lite0"]
        .values
        .clone();
    omma.upsert_images(
        "photos",
        ["a", "b"].map(|id| image_from_embedding(id, values.clone())).into(),
    )
    .await?;
    home.expect_success("duplicates --kind identical --csv", "a,b,false,first_id,,identical")?;
    Ok(())
}
