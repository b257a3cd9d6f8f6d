//! Tests attribute updates of images that have files, mostly through the CLI.

use omma_client::{ReadOptions, embedding_update};
use omma_integration_tests::images::{jpeg, scene};
use serde_json::{Value, json};

use super::*;
use crate::home::Home;

#[tokio::test(flavor = "multi_thread")]
async fn an_update_changes_only_attributes_and_dropped_fields_are_reported() -> Result<()> {
    let home = Home::start("updates").await?;
    home.expect_success("index pictures", "")?;
    home.expect_success("collection add-field own --dimension 2", "")?;
    let omma = home.client().await?;
    let upsert = async |image| anyhow::Ok(omma.upsert_images("photos", vec![image]).await?.remove(0));
    upsert(embedding_update("1.jpg", "own", vec![1.0, 0.0])).await?.result?;
    let read_options = ReadOptions {
        include_embeddings: true,
        include_thumbnail: true,
        ..Default::default()
    };

    let before = omma.get_image("photos", "1.jpg", &read_options).await?;

    home.expect_success("subscription create cheap --where price<5", "satisfy the filter")?;
    home.expect_success("subscription create alike --id 1.jpg --min-score 0.999", "")?;
    home.expect_success("update --all --set price=9 --set kind=hat", "Updated")?;
    home.expect_failure(
        "update -c photos 1.jpg gone.jpg --set price=4.5 --remove kind",
        "Updated 1 image",
    )?;
    home.expect_failure("update 1.jpg --set price=1 --if price>5", "condition")?;
    let (_, _, stderr) = home.run("update -c photos 1.jpg --remove width")?;
    ensure!(stderr.contains("the image's file stays"), "{stderr}");

    let event = |name: &str| {
        let output = home.expect_success(&format!("subscription follow {name} --no-wait --attributes"), "")?;
        anyhow::Ok(serde_json::from_str::<Value>(
            output.lines().next().unwrap_or_default(),
        )?)
    };
    ensure!(
        event("cheap")?["attributes"] == json!({ "price": 4.5 }) && event("alike")?["relevance"].as_f64() > Some(0.9)
    );
    home.expect_success("backup -c photos --to backups", "")?;
    home.expect_success("restore --from backups --as again", "")?;
    home.expect_success("update -c again --where price<5 --set price=3", "Updated 1 image")?;
    ensure!(event("cheap -c again")?["image_id"] == "1.jpg" && event("alike -c again")?["relevance"].is_number());

    let embedding = |id| image_from_embedding(id, before.embeddings["efficientnet-lite0"].values.clone());
    ensure!(
        upsert(embedding("1.jpg"))
            .await?
            .result
            .is_err_and(|error| error.reason() == Some(Reason::ImageHasContent))
    );

    let after = omma.get_image("photos", "1.jpg", &read_options).await?;
    ensure!(
        after.etag != before.etag
            && Image {
                attributes: Default::default(),
                etag: before.etag.clone(),
                ..after
            } == before
    );
    std::fs::write(home.folder.join("pictures/1.jpg"), jpeg(&scene(77), 80)?)?;
    home.expect_success("index pictures", "lost the field own")?;
    let dropped = upsert(NewImage {
        drop_content: true,
        ..embedding("2.jpg")
    })
    .await?
    .dropped_fields;
    ensure!(
        dropped.starts_with(&["omma.file", "omma.thumbnail"].map(String::from)),
        "{dropped:?}"
    );
    Ok(())
}
