//! Tests region search: the whole image is searchable, and objects are located within images.

use anyhow::{Context, Result, ensure};
use image::RgbImage;
use image::imageops::{crop_imm, replace};
use omma_client::proto::{BoundingBox, NewImage, WriteEffect};
use omma_client::{ReadOptions, image_from_content};
use omma_common::boxes;
use omma_integration_tests::images::{jpeg, scene};
use serde_json::{Value, json};

use crate::home::Home;

/// The bounding box of the object in scene 2: left, top, width and height, as fractions of the image.
const OBJECT_BOX: [f32; 4] = [0.6, 0.05, 0.35, 0.4];

fn crop(source: &RgbImage, [left, top, width, height]: [f32; 4]) -> RgbImage {
    let x = |fraction: f32| (fraction * source.width() as f32) as u32;
    let y = |fraction: f32| (fraction * source.height() as f32) as u32;
    crop_imm(source, x(left), y(top), x(width), y(height)).to_image()
}

fn save(home: &Home, path: &str, pixels: &RgbImage) -> Result<()> {
    std::fs::create_dir_all(home.folder.join(path).parent().context("no folder")?)?;
    Ok(std::fs::write(home.folder.join(path), jpeg(pixels, 90)?)?)
}

fn is_near(actual: &Value, expected: [f32; 4], tolerance: f32) -> bool {
    let actual = ["left", "top", "width", "height"].map(|side| actual[side].as_f64().unwrap_or(f64::MAX) as f32);
    actual
        .iter()
        .zip(expected)
        .all(|(actual, expected)| (actual - expected).abs() <= tolerance)
}

fn hits(home: &Home, query: &str) -> Result<Vec<Value>> {
    Ok(home.json(&format!("search {query}"))?["hits"]
        .as_array()
        .cloned()
        .unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ends_of_wide_images_are_searchable_after_a_migration() -> Result<()> {
    let home = Home::start("long_pictures").await?;
    for n in 1..=3 {
        let mut strip = RgbImage::new(1600, 300);
        for (column, seed) in (0..).zip([n, 10, 11, 12]) {
            replace(&mut strip, &scene(seed), 400 * column, 0);
        }
        save(&home, &format!("strips/{n}.jpg"), &strip)?;
    }
    save(&home, "end.jpg", &scene(2))?;
    let omma = home.client().await?;
    let published = omma.list_models().await?.models.remove(0).vector_space;
    omma.create_collection("photos", published).await?;
    home.expect_success("index strips", "")?;
    let top_score = || anyhow::Ok(hits(&home, "--id 1.jpg")?[0]["score"].as_f64().unwrap_or_default());
    ensure!(
        top_score()? > 0.9999,
        "the center crops of the strips must be identical"
    );

    home.expect_success("collection add-model efficientnet-lite0", "It is the default now")?;
    home.expect_success(
        "collection drop-model -c photos efficientnet-lite0",
        "The default is efficientnet-lite0-whole",
    )?;
    ensure!(top_score()? < 0.999);

    let actual = hits(&home, "end.jpg")?;
    ensure!(
        actual.len() == 3 && actual[0]["id"] == "2.jpg" && is_near(&actual[0]["box"], [0.0, 0.0, 0.25, 1.0], 0.16),
        "{actual:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_is_located_in_its_scene() -> Result<()> {
    // The threshold puts the regions into IVF segments. The other tests keep theirs in an HNSW index.
    let home = Home::start_with("regions", &["--shard-flag=ivf-threshold=16"], &[]).await?;
    for n in 1..=4 {
        save(&home, &format!("scenes/{n}.jpg"), &scene(n))?;
    }
    let object = crop(&scene(2), OBJECT_BOX);
    let mut pasted = scene(5);
    replace(&mut pasted, &object, 20, 150);
    save(&home, "thing.jpg", &object)?;
    save(&home, "later/pasted.jpg", &pasted)?;
    home.expect_success("index scenes", "")?;
    ensure!(hits(&home, "thing.jpg")?.iter().all(|hit| hit["box"].is_null()));
    home.expect_success("collection update --regions on", "also find and locate objects inside")?;
    home.expect_success("index later", "")?;

    let check_both_located = || {
        let actual = hits(&home, "thing.jpg --min-relevance 0.999")?;
        let has = |id: &str, expected_box| {
            actual
                .iter()
                .any(|hit| hit["id"] == id && hit["verified"] == true && is_near(&hit["box"], expected_box, 0.03))
        };
        ensure!(
            actual.len() == 2 && has("2.jpg", OBJECT_BOX) && has("pasted.jpg", [0.05, 0.5, 0.35, 0.4]),
            "{actual:?}"
        );
        ensure!(
            actual[0]["score"] != actual[1]["score"],
            "verified hits keep their own scores: {actual:?}"
        );
        Ok(())
    };
    check_both_located()?;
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
    home.expect_success("search scenes/2.jpg --box 0.6,0.05,0.35,0.4", "exactly 0.")?;
    home.expect_failure("search thing.jpg --box 10,20,100,80", "not pixels")?;
    home.expect_failure("search --text dog --box 0,0,1,1", "one image")?;
    home.expect_failure(
        "search thing.jpg --model efficientnet-lite0-regions",
        "use that field instead",
    )?;

    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("collection delete -c photos --yes", "")?;
    home.expect_success("restore --from backups", "")?;
    check_both_located()?;
    home.expect_success("duplicates", "Scanned 5 images")?;
    ensure!(
        home.json("collection update -c photos --regions off")?["fields"]
            .as_array()
            .map(Vec::len)
            == Some(1)
    );
    ensure!(hits(&home, "thing.jpg")?.iter().all(|hit| hit["box"].is_null()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn supplied_boxes_are_kept_with_their_image() -> Result<()> {
    let home = Home::start("boxes").await?;
    let omma = home.client().await?;
    let other = [0.1, 0.5, 0.2, 0.3];
    let upsert = async |coordinates: &[[f32; 4]]| {
        let boxes: Vec<BoundingBox> = coordinates.iter().copied().map(boxes::from_array).collect();
        let image = NewImage {
            boxes,
            ..image_from_content("scene", jpeg(&scene(2), 90)?)
        };
        anyhow::Ok(omma.upsert_images("photos", vec![image]).await?.remove(0).result?)
    };

    // A stored image as the query is not verified, so the box is that of the region.
    let is_found_at = |name: &str, expected| {
        let actual = hits(&home, &format!("--id {name}.jpg"))?;
        let scene = actual.iter().find(|hit| hit["id"] == "scene").context("no hit")?;
        anyhow::Ok(is_near(&scene["box"], expected, 0.0))
    };
    save(&home, "things/thing.jpg", &crop(&scene(2), OBJECT_BOX))?;
    save(&home, "things/other.jpg", &crop(&scene(2), other))?;
    home.expect_success("index things", "")?;
    ensure!(
        upsert(&[OBJECT_BOX])
            .await
            .is_err_and(|error| error.to_string().contains("--regions on"))
    );
    home.expect_success("collection update --regions on", "")?;
    ensure!(
        [
            upsert(&[OBJECT_BOX]).await?,
            upsert(&[OBJECT_BOX]).await?,
            upsert(&[]).await?
        ] == [WriteEffect::Created, WriteEffect::Unchanged, WriteEffect::Unchanged]
    );
    ensure!(is_found_at("thing", OBJECT_BOX)?);
    home.expect_success("collection update -c photos --regions off", "")?;
    home.expect_success("collection update --regions background", "")?;
    ensure!(
        is_found_at("thing", OBJECT_BOX)?,
        "the backfill ignored the supplied boxes"
    );
    ensure!(
        upsert(&[other]).await? == WriteEffect::Updated
            && is_found_at("other", other)?
            && !is_found_at("thing", OBJECT_BOX)?
    );

    let stored = omma.get_image("photos", "scene", &ReadOptions::default()).await?;
    ensure!(json!(stored.file_attributes["boxes"]) == json!(["0.1,0.5,0.2,0.3"]));
    Ok(())
}
