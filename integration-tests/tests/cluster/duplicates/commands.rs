//! A user finds duplicates, and decides about them.

use anyhow::{Result, ensure};
use omma_client::proto::{DuplicateKind, NewImage};
use omma_client::{ReadOptions, image_from_content, image_from_embedding};
use omma_integration_tests::pictures::jpeg;
use serde_json::{Value, json};

use super::{family, scene};
use crate::home::Home;

/// A server that has the family of scene 1, and the scenes 2 and 3 alone.
async fn start(name: &str) -> Result<Home> {
    let home = Home::start(name).await?;
    std::fs::create_dir(home.folder.join("shots"))?;
    let alone = [2, 3]
        .into_iter()
        .map(|seed| Ok((format!("{seed}.jpg"), jpeg(&scene(seed), 95)?)));
    for file in family(1)?.map(anyhow::Ok).into_iter().chain(alone) {
        let (name, bytes) = file?;
        std::fs::write(home.folder.join("shots").join(name), bytes)?;
    }
    home.says("index shots", "")?;
    Ok(home)
}

pub(super) fn all(list: &Value, field: &str) -> Vec<Value> {
    list.as_array()
        .into_iter()
        .flatten()
        .map(|item| item.pointer(field).cloned().unwrap_or_default())
        .collect()
}

fn hits(home: &Home, flags: &str) -> Result<usize> {
    Ok(all(&home.json(&format!("search --id 2.jpg{flags}"))?["hits"], "/id").len())
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_say_what_to_keep_and_decisions_stay() -> Result<()> {
    let home = start("duplicates").await?;
    let before = home.json("get 1-small.jpg")?;
    let groups = home.json("duplicates")?["groups"].take();
    let images = &groups[0]["images"];
    ensure!(all(&groups, "/group_id") == ["1.jpg"], "{groups}");
    ensure!(
        all(images, "/relation/kind")[1..] == ["identical", "same_image", "same_image", "part_of"],
        "{images}"
    );
    ensure!(
        all(images, "/reason")[1..] == ["first_id", "unspecified", "more_pixels", "not_cropped"],
        "{images}"
    );
    ensure!(
        all(images, "/verdict") == ["keep", "spare", "look", "spare", "look"],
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
        "marks are no attributes, and no part of the etag"
    );
    home.says(
        "duplicates list --csv",
        "1.jpg,1-mirrored.jpg,true,,,same_image,,,mirrored",
    )?;
    ensure!((hits(&home, "")?, hits(&home, " --distinct")?) == (6, 2));

    home.says("duplicates keep 1-small.jpg", "1 image")?;
    home.says("duplicates separate 1.jpg 1-part.jpg", "no duplicates")?;
    home.says("duplicates hide --all", "1 image")?;
    home.says("duplicates hide 1.jpg 1-mirrored.jpg", "2 images")?;
    home.fails("duplicates hide 2.jpg", "no group")?;
    home.fails("duplicates hide 1-small.jpg", "no image to stand in")?;
    home.says("index shots --replace", "")?;
    home.says("backup photos --to backups", "")?;
    home.says("collection delete photos", "")?;
    home.says("restore --from backups", "")?;
    let groups = home.json("duplicates")?["groups"].take();
    ensure!(
        all(&groups[0]["images"], "/decision") == ["hidden", "hidden", "hidden", "kept"],
        "{groups}"
    );
    ensure!((hits(&home, "")?, hits(&home, " --hidden")?) == (3, 6));

    home.says("delete 1-small.jpg", "")?;
    ensure!(
        hits(&home, "")? == 5,
        "nothing stands in for the hidden ones until the next job"
    );
    home.says("duplicates", "")?;
    ensure!(
        hits(&home, "")? == 3,
        "a picture is shown again once its kept copy is gone"
    );
    home.says("delete 1.jpg", "")?;
    home.says("duplicates unhide --all", "2 images")?;
    home.says("duplicates", "")?;
    std::fs::copy(home.folder.join("shots/3.jpg"), home.folder.join("new.jpg"))?;
    home.says("index new.jpg", "")?;
    let said = home.says("duplicates", "new.jpg")?;
    ensure!(said.contains("Looked at 1 image:"), "{said}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_found_at_the_door_and_in_other_collections() -> Result<()> {
    let home = start("copies").await?;
    let found = home.json("search --copies shots/1-part.jpg")?["duplicates"].take();
    ensure!(
        all(&found, "/relation/kind") == ["identical", "part_of", "part_of", "part_of", "part_of"],
        "{found}"
    );
    ensure!(found[1]["relation"]["is_whole"] == true, "{found}");
    home.says("search --copies --id 2.jpg", "no copy")?;
    home.fails("search --copies --text dog", "one picture")?;

    let omma = home.client().await?;
    let asking = |id, seed| {
        anyhow::Ok(NewImage {
            find_duplicates: true,
            ..image_from_content(id, jpeg(&scene(seed), 40)?)
        })
    };
    let put = omma
        .upsert_images("photos", vec![asking("known", 2)?, asking("unknown", 4)?])
        .await?;
    let kinds = |at: usize| {
        put[at]
            .duplicates
            .iter()
            .map(|c| (c.id.as_str(), c.relation.clone().unwrap_or_default().kind()))
    };
    ensure!(
        kinds(0).eq([("2.jpg", DuplicateKind::SameImage)]) && kinds(1).count() == 0,
        "{put:?}"
    );

    home.says("model add tiny/dinov2", "")?;
    home.says("collection create test --model dinov2", "")?;
    omma.upsert_images("test", vec![asking("leaked", 3)?, asking("fresh", 5)?])
        .await?;
    let leaks = home.json("duplicates -c test --in photos")?;
    ensure!(
        (all(&leaks["images"], "/id"), &leaks["checked_count"]) == (vec![json!("leaked")], &json!(2)),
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
    home.says("duplicates --kind identical --csv", "a,b,false,first_id,,identical")?;
    Ok(())
}
