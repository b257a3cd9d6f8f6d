//! Tests subscriptions through the CLI. `chaos.rs` tests them under faults.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::image_from_content;
use omma_client::proto::NewImage;
use omma_integration_tests::images::{jpeg, scene};
use serde_json::Value;

use crate::home::{Home, TIMEOUT, wait_for_log};

async fn wait_until(condition: impl Fn() -> Result<bool>) -> Result<()> {
    let started_at = tokio::time::Instant::now();
    while !condition()? {
        ensure!(started_at.elapsed() < TIMEOUT, "the server has not started or ended");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

fn events(home: &Home, extra_flags: &str) -> Result<Vec<Value>> {
    let output = home.expect_success(&format!("subscription follow twos --no-wait{extra_flags}"), "")?;
    Ok(output.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_gets_each_new_match_once_also_across_a_crash() -> Result<()> {
    let home = Home::start("subscriptions").await?;
    let add = |name: &str| {
        std::fs::copy(
            home.folder.join("pictures/2.jpg"),
            home.folder.join("pictures").join(name),
        )?;
        home.expect_success("index pictures", "")
    };
    home.expect_success("index pictures", "")?;
    home.expect_success(
        "subscription create twos pictures/2.jpg --min-score 0.99",
        "Created the subscription",
    )?;
    home.expect_failure("subscription create twos --id 1.jpg", "already")?;
    home.expect_failure("subscription create other --id gone.jpg", "gone.jpg")?;
    home.expect_success("subscription create dogs --text dog --where width>9 --retention 1h", "")?;
    home.expect_success("subscription list", "width>9")?;
    ensure!(events(&home, "")?.is_empty(), "existing images must not produce events");

    let reader = home.spawn("reader", &["subscription", "follow", "twos"])?;
    home.write_image(9)?;
    add("first.jpg")?;
    wait_for_log(&reader, "first.jpg").await?;
    home.server.kill();
    home.server.start()?;
    wait_until(|| Ok(home.server.log()?.matches("Omma is listening at").count() == 2)).await?;
    add("second.jpg")?;
    wait_for_log(&reader, "second.jpg").await?;
    ensure!(reader.log()?.matches("\"cursor\"").count() == 2, "{}", reader.log()?);

    // None of these stores a new image.
    home.expect_success("collection add-model tiny/dinov2", "")?;
    home.expect_success("duplicates", "")?;
    home.expect_success("backup -c photos --to backups", "")?;
    let all_events = events(&home, "")?;
    let cursor = all_events[0]["cursor"].as_str().context("no cursor")?;
    ensure!(
        all_events.len() == 2 && events(&home, &format!(" --cursor {cursor}"))? == all_events[1..],
        "{all_events:?}"
    );
    ensure!(events(&home, " --only-new")?.is_empty());
    home.expect_failure("collection drop-model -c photos efficientnet-lite0", "drop that first")?;

    home.expect_success("subscription delete -c photos twos", "Deleted")?;
    wait_for_log(&reader, "no subscription").await?;
    home.expect_success("subscription create twos --id 2.jpg", "")?;
    home.expect_failure(&format!("subscription follow twos --cursor {cursor}"), "omit it")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_use_regions_added_later_and_do_not_delay_shutdown() -> Result<()> {
    let home = Home::start("watched_regions").await?;
    let mut canvas = image::RgbImage::from_fn(1600, 1200, |x, _| [(x / 40 % 2 * 200) as u8; 3].into());
    image::imageops::replace(&mut canvas, &scene(2), 0, 0);
    std::fs::write(home.folder.join("thing.jpg"), jpeg(&scene(2), 90)?)?;
    home.expect_success("collection create -c photos", "")?;
    home.expect_success("subscription create twos thing.jpg --min-score -1", "")?;
    home.expect_success("collection update --regions on", "")?;
    let boxes = vec![omma_common::boxes::from_array([0.0, 0.0, 0.25, 0.25])];
    let image = NewImage {
        boxes,
        ..image_from_content("scene", jpeg(&canvas, 90)?)
    };
    home.client().await?.upsert_images("photos", vec![image]).await?;
    let all_events = events(&home, "")?;
    ensure!(
        all_events.len() == 1 && all_events[0]["box"].is_object(),
        "{all_events:?}"
    );

    let reader = home.spawn("reader", &["subscription", "follow", "twos"])?;
    wait_for_log(&reader, "scene").await?;
    home.server.signal("TERM")?;
    wait_until(|| Ok(home.server.exit_status().is_some())).await?;
    ensure!(
        !home.server.log()?.contains("still running"),
        "{}",
        home.server.log_tail(2_000)
    );
    Ok(())
}
