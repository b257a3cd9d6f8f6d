//! Backs up collections with several vectors, and restores them where their models are missing.

use anyhow::{Result, ensure};
use omma_client::proto::Collection;
use omma_client::{amendment, image_from_embedding};
use serde_json::{Map, Value};

use super::{BUILT_IN, Home, copy_model};

fn vectors(collection: &Collection) -> Vec<(&str, &str, bool, u64)> {
    collection.vectors.iter().map(|v| (v.name.as_str(), v.model.as_str(), v.background, v.image_count())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_all_vectors_or_stores_nothing() -> Result<()> {
    let home = Home::start("backups").await?;
    let omma = home.client().await?;
    home.says("index pictures", "6 new")?;
    home.says("collection add-vector photos own --dimension 2", "(supplied)")?;
    omma.put_images("photos", vec![amendment("1.jpg", "own", vec![3.0, 4.0])]).await?.remove(0).result?;
    home.says("collection add-model photos tiny/siglip --as words", "default now")?;
    home.says("collection drop-model photos efficientnet-lite0", "The default is words")?;
    let backup = home.json("backup photos --to first")?;
    home.says("collection delete photos", "Deleted")?;
    let begun = tokio::time::Instant::now();
    while home.models().await? != [BUILT_IN] {
        ensure!(begun.elapsed() < super::PATIENCE, "the model stays without a collection");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }

    // This machine first has no such model, then another one of that name, and at last the right one.
    home.fails("restore --from first", "omma model add")?;
    let fetched = home.folder.join("cache/models/someone/siglip");
    copy_model("dinov2", &fetched)?;
    home.fails("restore --from first", "on this machine is another")?;
    ensure!(omma.list_collections().await?.is_empty() && home.models().await? == [BUILT_IN]);
    home.says("restore --from first --as bare --without-models", "no model for the vector words")?;
    std::fs::remove_dir_all(&fetched)?;
    copy_model("siglip", &fetched)?;
    home.says("restore --from first --as again", "6 images restored")?;

    let restored = omma.get_collection("again").await?;
    ensure!(vectors(&restored) == [("own", "", false, 1), ("words", "siglip", false, 6)], "{restored:?}");
    ensure!(restored.default_vector == "words");
    ensure!(home.json("backup again --to second")?["digest"] == backup["digest"]);
    ensure!(home.json("search pictures/2.jpg -c again")?["hits"][0]["id"] == "2.jpg");
    let unnamed = omma.put_images("again", vec![image_from_embedding("x", vec![1.0, 0.0])]).await;
    ensure!(!unnamed.is_ok_and(|put| put[0].result.is_ok()), "an embedding of the dropped vector went to another one");
    home.says("restore --from first --as again --resume", "6 images restored").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_goes_on_with_a_model_that_had_not_seen_all_images() -> Result<()> {
    let home = Home::start("filling").await?;
    home.says("collection create photos --without-thumbnails", "photos")?;
    home.says("index pictures", "6 new")?;
    home.says("collection add-model photos tiny/dinov2", "no thumbnail")?;
    home.says("backup photos --to backup", "6 images")?;
    home.says("restore --from backup --as again", "job 2 fills it")?;
    home.says("jobs wait 2", "6 images have no thumbnail")?;
    home.says("index pictures -c again", "6 with new embeddings")?;
    let done = home.says("jobs wait 2", "dinov2 has seen every image in again")?;
    ensure!(done.contains("It is the default now"), "{done}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_from_before_named_vectors_is_restored() -> Result<()> {
    let home = Home::start("format-1").await?;
    home.says("index pictures", "6 new")?;
    home.says("backup photos --to backup", "6 images")?;
    let path = home.folder.join("backup/manifest.json");
    let text = std::fs::read_to_string(&path)?;
    let mut manifest: Map<String, Value> = serde_json::from_str(&text[text.find('{').unwrap_or_default()..])?;
    ensure!(manifest.remove("vectors").and(manifest.remove("default_vector")).is_some(), "{text}");
    manifest["format"] = 1.into();
    let write = |manifest: &Map<String, Value>| {
        let json = Value::from(manifest.clone()).to_string();
        std::fs::write(&path, format!("blake3 {}\n{json}", blake3::hash(json.as_bytes())))
    };
    write(&manifest)?;
    home.says("restore --from backup --as again", "6 images restored")?;
    ensure!(home.json("search pictures/2.jpg -c again")?["hits"][0]["id"] == "2.jpg");

    manifest["vector_space"] = "omma-enc-0000000000000000".into();
    write(&manifest)?;
    home.says("restore --from backup --as other", "the cluster has no model for the vector")?;
    home.says("collection add-model other efficientnet-lite0", "It is the default now").map(drop)
}
