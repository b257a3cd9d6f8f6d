//! All of a picture counts, and things are found inside pictures.

use anyhow::{Context, Result, ensure};
use image::RgbImage;
use image::imageops::{crop_imm, replace};
use omma_client::proto::{BoundingBox, NewImage, WriteEffect};
use omma_client::{ReadOptions, image_from_content};
use omma_common::boxes;
use omma_integration_tests::images::{jpeg, scene};
use serde_json::{Value, json};

use crate::home::Home;

/// Where the thing is in scene 2.
const THING: [f32; 4] = [0.6, 0.05, 0.35, 0.4];

fn part(of: &RgbImage, [left, top, width, height]: [f32; 4]) -> RgbImage {
    let x = |share: f32| (share * of.width() as f32) as u32;
    let y = |share: f32| (share * of.height() as f32) as u32;
    crop_imm(of, x(left), y(top), x(width), y(height)).to_image()
}

fn save(home: &Home, path: &str, picture: &RgbImage) -> Result<()> {
    std::fs::create_dir_all(home.folder.join(path).parent().context("no folder")?)?;
    Ok(std::fs::write(home.folder.join(path), jpeg(picture, 90)?)?)
}

fn is_near(found: &Value, expected: [f32; 4], tolerance: f32) -> bool {
    let found = ["left", "top", "width", "height"].map(|side| found[side].as_f64().unwrap_or(f64::MAX) as f32);
    found
        .iter()
        .zip(expected)
        .all(|(found, expected)| (found - expected).abs() <= tolerance)
}

fn hits(home: &Home, query: &str) -> Result<Vec<Value>> {
    Ok(home.json(&format!("search {query}"))?["hits"]
        .as_array()
        .cloned()
        .unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ends_of_long_pictures_count_and_old_collections_come_over() -> Result<()> {
    let home = Home::start("long_pictures").await?;
    for n in 1..=3 {
        let mut strip = RgbImage::new(1600, 300);
        (0..)
            .zip([n, 10, 11, 12])
            .for_each(|(at, seed)| replace(&mut strip, &scene(seed), 400 * at, 0));
        save(&home, &format!("strips/{n}.jpg"), &strip)?;
    }
    save(&home, "end.jpg", &scene(2))?;
    let omma = home.client().await?;
    let published = omma.list_models().await?.models.remove(0).vector_space;
    omma.create_collection("photos", published).await?;
    home.says("index strips", "")?;
    let highest = || anyhow::Ok(hits(&home, "--id 1.jpg")?[0]["score"].as_f64().unwrap_or_default());
    ensure!(
        highest()? > 0.9999,
        "the publisher's crop shows only what they have in common"
    );

    home.says(
        "collection add-model photos efficientnet-lite0",
        "It is the default now",
    )?;
    home.says(
        "collection drop-model photos efficientnet-lite0",
        "The default is efficientnet-lite0-whole",
    )?;
    ensure!(highest()? < 0.999);
    let found = hits(&home, "end.jpg")?;
    ensure!(
        found.len() == 3 && found[0]["id"] == "2.jpg" && is_near(&found[0]["box"], [0.0, 0.0, 0.25, 1.0], 0.16),
        "{found:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thing_is_found_in_its_scene() -> Result<()> {
    let home = Home::start("regions").await?;
    (1..=4).try_for_each(|n| save(&home, &format!("scenes/{n}.jpg"), &scene(n)))?;
    let thing = part(&scene(2), THING);
    let mut pasted = scene(5);
    replace(&mut pasted, &thing, 20, 150);
    save(&home, "thing.jpg", &thing)?;
    save(&home, "later/pasted.jpg", &pasted)?;
    home.says("index scenes", "")?;
    ensure!(hits(&home, "thing.jpg")?.iter().all(|hit| hit["box"].is_null()));
    home.says("collection update photos --regions on", "also find things inside")?;
    home.says("index later", "")?;

    let has_both = || {
        let found = hits(&home, "thing.jpg --min-relevance 0.999")?;
        let has = |id: &str, at| {
            found
                .iter()
                .any(|hit| hit["id"] == id && hit["verified"] == true && is_near(&hit["box"], at, 0.03))
        };
        ensure!(
            found.len() == 2 && has("2.jpg", THING) && has("pasted.jpg", [0.05, 0.5, 0.35, 0.4]),
            "{found:?}"
        );
        ensure!(
            found[0]["score"] != found[1]["score"],
            "verified hits keep their own scores: {found:?}"
        );
        Ok(())
    };
    has_both()?;
    let itself = hits(&home, "scenes/2.jpg --box 0,0,1,1")?.remove(0);
    ensure!(itself["verified"] == true && itself["box"].is_null(), "{itself}");
    ensure!(hits(&home, "thing.jpg -k 3")?.len() == 3 && hits(&home, "thing.jpg -k 100")?.len() == 5);
    ensure!(
        hits(&home, "thing.jpg --without-regions")?
            .iter()
            .all(|hit| hit["box"].is_null())
    );
    ensure!(
        hits(&home, "thing.jpg --group-by format")?.len() == 1 && hits(&home, "thing.jpg --where width<9")?.is_empty()
    );
    ensure!(hits(&home, "thing.jpg --distinct")?[0]["verified"] == true);
    let by_box = hits(&home, "--id 2.jpg --box 0.6,0.05,0.35,0.4")?;
    ensure!(
        by_box.len() == 4 && by_box[0]["id"] == "pasted.jpg" && by_box[0]["verified"] == true,
        "{by_box:?}"
    );
    home.says("search scenes/2.jpg --box 0.6,0.05,0.35,0.4", "exactly 0.")?;
    home.fails("search thing.jpg --box 10,20,100,80", "not pixels")?;
    home.fails("search --text dog --box 0,0,1,1", "one picture")?;
    home.fails("search thing.jpg --model efficientnet-lite0-regions", "name that")?;

    home.says("backup photos --to backups", "")?;
    home.says("collection delete photos", "")?;
    home.says("restore --from backups", "")?;
    has_both()?;
    home.says("duplicates", "Looked at 5 images")?;
    ensure!(
        home.json("collection update photos --regions off")?["fields"]
            .as_array()
            .map(Vec::len)
            == Some(1)
    );
    ensure!(hits(&home, "thing.jpg")?.iter().all(|hit| hit["box"].is_null()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_boxes_of_a_detector_stay_with_their_picture() -> Result<()> {
    let home = Home::start("boxes").await?;
    let omma = home.client().await?;
    let other = [0.1, 0.5, 0.2, 0.3];
    let put = async |named: &[[f32; 4]]| {
        let boxes: Vec<BoundingBox> = named.iter().copied().map(boxes::from_array).collect();
        let image = NewImage {
            boxes,
            ..image_from_content("scene", jpeg(&scene(2), 90)?)
        };
        anyhow::Ok(omma.upsert_images("photos", vec![image]).await?.remove(0).result?)
    };
    // A stored image as the query is not verified, so the box is that of the region.
    let is_found_at = |name: &str, expected| {
        let found = hits(&home, &format!("--id {name}.jpg"))?;
        let scene = found.iter().find(|hit| hit["id"] == "scene").context("no hit")?;
        anyhow::Ok(is_near(&scene["box"], expected, 0.0))
    };
    save(&home, "things/thing.jpg", &part(&scene(2), THING))?;
    save(&home, "things/other.jpg", &part(&scene(2), other))?;
    home.says("index things", "")?;
    ensure!(
        put(&[THING])
            .await
            .is_err_and(|error| error.to_string().contains("--regions on"))
    );
    home.says("collection update photos --regions on", "")?;
    ensure!(
        [put(&[THING]).await?, put(&[THING]).await?, put(&[]).await?]
            == [WriteEffect::Created, WriteEffect::Unchanged, WriteEffect::Unchanged]
    );
    ensure!(is_found_at("thing", THING)?);
    home.says("collection update photos --regions off", "")?;
    home.says("collection update photos --regions background", "")?;
    ensure!(is_found_at("thing", THING)?, "a job knows them");
    ensure!(
        put(&[other]).await? == WriteEffect::Updated && is_found_at("other", other)? && !is_found_at("thing", THING)?
    );
    let stored = omma.get_image("photos", "scene", &ReadOptions::default()).await?;
    ensure!(json!(stored.file_attributes["boxes"]) == json!(["0.1,0.5,0.2,0.3"]));
    Ok(())
}
