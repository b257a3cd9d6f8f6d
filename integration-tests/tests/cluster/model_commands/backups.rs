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
        .map(|v| (v.name.as_str(), v.model.as_str(), v.background, v.image_count()))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_all_vectors_or_stores_nothing() -> Result<()> {
    let home = Home::start("backups").await?;
    let omma = home.client().await?;
    home.says("index pictures", "6 new")?;
    home.says("collection add-field photos own --dimension 2", "(supplied)")?;
    omma.upsert_images("photos", vec![embedding_update("1.jpg", "own", vec![3.0, 4.0])])
        .await?
        .remove(0)
        .result?;
    home.says("collection add-model photos tiny/siglip --as words", "default now")?;
    home.says(
        "collection drop-model photos efficientnet-lite0",
        "The default is words",
    )?;
    let backup = home.json("backup photos --to first")?;
    home.says("collection delete photos", "Deleted")?;
    let begun = tokio::time::Instant::now();
    while home.models().await? != [BUILT_IN] {
        ensure!(
            begun.elapsed() < super::PATIENCE,
            "the model stays without a collection"
        );
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }

    // This machine first has no such model, then another one of that name, and at last the right one.
    home.fails("restore --from first", "omma model add")?;
    let fetched = home.folder.join("cache/models/someone/siglip");
    copy_model("dinov2", &fetched)?;
    home.fails("restore --from first", "on this machine is another")?;
    ensure!(omma.list_collections().await?.is_empty() && home.models().await? == [BUILT_IN]);
    home.says(
        "restore --from first --as bare --without-models",
        "no model for the field words",
    )?;
    home.says("collection add-model bare efficientnet-lite0", "It is the default now")?;
    std::fs::remove_dir_all(&fetched)?;
    copy_model("siglip", &fetched)?;
    home.says("restore --from first --as again", "6 images restored")?;

    let restored = omma.get_collection("again").await?;
    ensure!(
        fields(&restored) == [("own", "", false, 1), ("words", "siglip", false, 6)],
        "{restored:?}"
    );
    ensure!(restored.default_field == "words");
    ensure!(home.json("backup again --to second")?["digest"] == backup["digest"]);
    ensure!(home.json("search pictures/2.jpg -c again")?["hits"][0]["id"] == "2.jpg");
    let unnamed = omma
        .upsert_images("again", vec![image_from_embedding("x", vec![1.0, 0.0])])
        .await;
    ensure!(
        !unnamed.is_ok_and(|put| put[0].result.is_ok()),
        "an embedding of the dropped field went to another one"
    );
    home.says("restore --from first --as again --resume", "6 images restored")
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_goes_on_with_a_model_that_had_not_seen_all_images() -> Result<()> {
    let home = Home::start("filling").await?;
    home.says("collection create photos --without-thumbnails", "photos")?;
    home.says("index pictures", "6 new")?;
    home.says("collection add-model photos tiny/dinov2", "no thumbnail")?;
    home.says("backup photos --to backup", "6 images")?;
    home.says("restore --from backup --as again", "job 2 backfills it")?;
    home.says("jobs wait 2", "6 images have no thumbnail")?;
    home.says("index pictures -c again", "6 with new embeddings")?;
    let done = home.says("jobs wait 2", "dinov2 has seen every image in again")?;
    ensure!(done.contains("The default is efficientnet-lite0"), "{done}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_an_older_format_is_refused() -> Result<()> {
    let home = Home::start("old-format").await?;
    std::fs::create_dir(home.folder.join("backup"))?;
    let json = json!({ "format": 2, "collection": "photos", "images": 0, "groups": [] }).to_string();
    let manifest = format!("blake3 {}\n{json}", blake3::hash(json.as_bytes()));
    std::fs::write(home.folder.join("backup/manifest.json"), manifest)?;
    let said = home.fails("restore --from backup", "has format 2")?;
    ensure!(said.contains("use the version of Omma that made it"), "{said}");
    ensure!(home.client().await?.list_collections().await?.is_empty());
    Ok(())
}
