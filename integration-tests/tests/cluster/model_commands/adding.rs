//! Adds, uses and drops models.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{BUILT_IN, Home, SAMPLE_IMAGE_COUNT, copy_model, wait_for_log};

#[tokio::test(flavor = "multi_thread")]
async fn a_model_is_added_evaluated_and_becomes_the_default() -> Result<()> {
    let home = Home::start("adding").await?;
    home.expect_failure("collection add-model siglip2", "no collection")?;
    home.expect_success("index pictures", "6 new")?;
    home.expect_failure("collection add-model tiny/mistyped", "there is no folder")?;
    home.expect_failure("collection add-model pictures", "has no model.onnx")?;
    // The note about languages precedes the download, which fails without the hub.
    home.expect_failure("collection add-model ocr", "Vietnamese")?;
    home.expect_success(
        "collection add-model tiny/siglip",
        "default now. Run `omma collection drop-model -c photos eff",
    )?;
    let output = home.expect_success("collection add-model tiny/siglip", "It is the default now")?;
    ensure!(!output.contains("Uploading"), "{output}");

    for (flags, fields) in [
        ("", json!(["siglip"])),
        (" --model efficientnet-lite0,siglip:2", json!([BUILT_IN, "siglip"])),
    ] {
        let response = home.json(&format!("search pictures/3.jpg{flags}"))?;
        ensure!(
            response["fields"] == fields && response["hits"][0]["id"] == "3.jpg",
            "{response}"
        );
    }

    let labels: String = (0..SAMPLE_IMAGE_COUNT)
        .map(|n| format!("{n}.jpg,class{}\n", n % 2))
        .collect();
    std::fs::write(home.folder.join("labels.csv"), format!("file,label\n{labels}"))?;
    let report = home.json("eval labels.csv --worst 0 --model siglip,efficientnet-lite0")?;
    let runs = report["runs"].as_array().into_iter().flatten();
    let runs: Vec<_> = runs
        .map(|run| json!([run["fields"][0]["name"], run["fields"][1]["name"]]))
        .collect();
    ensure!(
        json!(runs) == json!([["siglip", null], [BUILT_IN, null], ["siglip", BUILT_IN]]),
        "{report}"
    );
    home.expect_success("status", "ready, default")?;

    // Without its first field, the collection still follows renamed and new files.
    home.expect_success(
        "collection drop-model -c photos efficientnet-lite0",
        "The default is siglip",
    )?;
    std::fs::rename(
        home.folder.join("pictures/0.jpg"),
        home.folder.join("pictures/moved.jpg"),
    )?;
    home.write_image(SAMPLE_IMAGE_COUNT)?;
    home.expect_success("index pictures --prune", "2 new, 5 unchanged")?;
    let response = home.json("search pictures/moved.jpg -k 100")?;
    ensure!(
        response["hits"][0]["id"] == "moved.jpg" && response["hits"].as_array().map(Vec::len) == Some(7),
        "{response}"
    );

    // A folder with the same name but different weights is not mistaken for the cluster's model.
    copy_model("dinov2", &home.folder.join("siglip"))?;
    home.expect_failure("collection add-model ./siglip", "--as")?;
    home.expect_success("model add ./siglip --as other", "has the model other")?;
    home.expect_failure("model delete siglip", "siglip")?;
    home.expect_success("model delete other", "Deleted")?;
    ensure!(home.models().await? == [BUILT_IN, "siglip"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn index_uploads_only_the_images_without_a_thumbnail() -> Result<()> {
    let home = Home::start("thumbnails").await?;
    home.expect_success("collection create -c photos --without-thumbnails", "photos")?;
    home.expect_success("index pictures", "6 new")?;
    home.expect_success("index pictures", "6 unchanged")?;
    home.expect_failure("collection add-model tiny/dinov2 --background", "needs thumbnails")?;
    let output = home.expect_success("collection add-model tiny/dinov2", "6 images have no thumbnail")?;
    ensure!(
        home.expect_success("jobs skipped 1", "REASON")?
            .matches("no thumbnail")
            .count()
            == 6
    );
    ensure!(output.contains("efficientnet-lite0 stays the default"), "{output}");
    home.expect_success(
        "search pictures/1.jpg --model dinov2",
        "dinov2 has no value for 6 images",
    )?;
    home.expect_success("index pictures/1.jpg", "1 with new embeddings")?;
    home.expect_success("index pictures", "5 with new embeddings, 1 unchanged")?;
    home.expect_success(
        "jobs wait 1",
        "It is the default now. It has no text encoder, so text queries still use efficientnet-lite0",
    )?;
    ensure!(home.json("index pictures")?["bytes_sent"] == 0);

    // `omma index --watch` detects a newly added model.
    let image_folder = home.folder.join("pictures").display().to_string();
    let watcher = home.spawn("watch", &["index", &image_folder, "--watch=100ms"])?;
    wait_for_log(&watcher, "Watching").await?;
    home.expect_success("collection add-model tiny/clip --no-wait", "omma jobs wait 2")?;
    wait_for_log(&watcher, "with new embeddings").await?;
    home.expect_success("jobs wait 2", "It is the default now").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_can_be_paused_detached_resumed_and_cancelled() -> Result<()> {
    let home = Home::start("jobs").await?;
    home.expect_success("jobs", "There are no jobs")?;
    home.expect_success("collection create -c photos", "photos")?;
    home.expect_success(
        "collection add-model tiny/dinov2 --background --as slow",
        "in the background",
    )?;
    home.expect_success("jobs pause 1", "paused")?;
    home.expect_success("index pictures", "6 new")?;
    let waiter = home.spawn("wait", &["jobs", "wait", "1"])?;
    wait_for_log(&waiter, "Job 1 is paused").await?;
    waiter.signal("INT")?;
    wait_for_log(&waiter, "Job 1 continues").await?;
    let jobs = home.json("jobs")?;
    ensure!(
        jobs["jobs"][0]["state"] == "paused" && jobs["jobs"][0]["field"] == "slow",
        "{jobs}"
    );

    home.expect_success("jobs resume 1", "backfill slow")?;
    home.expect_success("jobs wait 1", "slow has processed every image in photos (6)")?;
    home.expect_success("jobs cancel 1", "cancelled")?;
    home.expect_failure("jobs wait 1", "was cancelled")?;
    home.write_image(SAMPLE_IMAGE_COUNT)?;
    home.expect_success("index pictures", "1 new")?;
    let description = home.expect_success("collection get", "slow is incomplete in photos")?;
    let resume_command = description.split('`').find_map(|text| text.strip_prefix("omma "));
    home.expect_success(resume_command.unwrap_or_default(), "slow has processed every image")?;
    home.expect_success(
        "collection add-model dinov2",
        "slow has processed every image in photos (7)",
    )?;

    std::fs::write(home.folder.join("sizes.csv"), "file,size\n1.jpg,3\n2.jpg,4\n")?;
    home.expect_success("index pictures --attributes sizes.csv", "2 with new attributes")?;
    home.expect_success("delete -c photos --where size>0", "Deleted 2 images")?;
    home.expect_success("jobs", "delete by filter").map(drop)
}
