//! Backs up collections with several fields, and restores them where their models are missing.

use anyhow::{Result, ensure};
use omma_client::proto::Collection;
use omma_client::{embedding_update, image_from_embedding};
use serde_json::json;

use super::{BUILT_IN, Home, copy_model};

fn fields(collection: &Collection) -> Vec<(&str, &str, bool, u64)> {
    collection
        .fields
        .iter()
        .map(|field| {
            (
                field.name.as_str(),
                field.model.as_str(),
                field.background,
                field.image_count(),
            )
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_all_vectors_or_stores_nothing() -> Result<()> {
    let home = Home::start("backups").await?;
    let omma = home.client().await?;
    home.expect_success("index pictures", "6 new")?;
    home.expect_success("collection add-field own --dimension 2", "(supplied)")?;
    omma.upsert_images("photos", vec![embedding_update("1.jpg", "own", vec![3.0, 4.0])])
        .await?
        .remove(0)
        .result?;
    home.expect_success("collection add-model tiny/siglip --as words", "default now")?;
    home.expect_success(
        "collection drop-model -c photos efficientnet-lite0",
        "The default is words",
    )?;
    let backup = home.json("backup -c photos --to first")?;
    home.expect_success("collection delete -c photos --purge --yes", "Deleted")?;
    let started_at = tokio::time::Instant::now();
    while home.models().await? != [BUILT_IN] {
        ensure!(
            started_at.elapsed() < super::TIMEOUT,
            "the unused model was not removed"
        );
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }

    // The local model cache is first empty, then has a different model of the same name, and finally the correct one.
    home.expect_failure("restore --from first", "omma model add")?;
    let cached_model = home.folder.join("cache/models/someone/siglip");
    copy_model("dinov2", &cached_model)?;
    home.expect_failure("restore --from first", "has a different vector space")?;
    ensure!(omma.list_collections().await?.is_empty() && home.models().await? == [BUILT_IN]);
    home.expect_success(
        "restore --from first --as bare --without-models",
        "no model for the field words",
    )?;
    home.expect_success(
        "collection add-model -c bare efficientnet-lite0",
        "It is the default now",
    )?;
    std::fs::remove_dir_all(&cached_model)?;
    copy_model("siglip", &cached_model)?;
    home.expect_success("restore --from first --as again", "6 images restored")?;

    let restored = omma.get_collection("again").await?;
    ensure!(
        fields(&restored) == [("own", "", false, 1), ("words", "siglip", false, 6)],
        "{restored:?}"
    );
    ensure!(restored.default_field == "words");
    ensure!(home.json("backup -c again --to second")?["digest"] == backup["digest"]);
    ensure!(home.json("search pictures/2.jpg -c again")?["hits"][0]["id"] == "2.jpg");

    let unnamed = omma
        .upsert_images("again", vec![image_from_embedding("x", vec![1.0, 0.0])])
        .await;
    ensure!(
        !unnamed.is_ok_and(|outcomes| outcomes[0].result.is_ok()),
        "an embedding of the dropped field went to another one"
    );
    home.expect_success("restore --from first --as again --resume", "6 images restored")
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_resumes_an_unfinished_backfill() -> Result<()> {
    let home = Home::start("filling").await?;
    home.expect_success("collection create -c photos --without-thumbnails", "photos")?;
    home.expect_success("index pictures", "6 new")?;
    home.expect_success("collection add-model tiny/dinov2", "no thumbnail")?;
    home.expect_success("backup -c photos --to backup", "6 images")?;
    home.expect_success("restore --from backup --as again", "job 2 backfills it")?;
    home.expect_success("jobs wait 2", "6 images have no thumbnail")?;
    home.expect_success("index pictures -c again", "6 with new embeddings")?;
    let output = home.expect_success("jobs wait 2", "dinov2 has processed every image in again")?;
    ensure!(output.contains("The default is efficientnet-lite0"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_an_older_format_is_rejected() -> Result<()> {
    let home = Home::start("old-format").await?;
    std::fs::create_dir_all(home.folder.join("backup/manifests"))?;
    let json = json!({ "format": 2, "collection": "photos", "images": 0, "groups": [] }).to_string();
    let manifest = format!("blake3 {}\n{json}", blake3::hash(json.as_bytes()));
    std::fs::write(
        home.folder.join("backup/manifests/2026-01-01T000000.000000Z.json"),
        manifest,
    )?;
    let output = home.expect_failure("restore --from backup", "has format 2")?;
    ensure!(output.contains("use the version of Omma that made it"), "{output}");
    ensure!(home.client().await?.list_collections().await?.is_empty());
    Ok(())
}
