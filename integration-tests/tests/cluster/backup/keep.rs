//! Tests backup retention (`omma backup --keep`), in a folder and in an object store.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::object_store::ObjectStore;

use super::{Backups, connect, create, parts};

#[tokio::test(flavor = "multi_thread")]
async fn a_series_in_a_folder_keeps_its_newest_backups() -> Result<()> {
    check_retention(&Backups::in_folder(tempfile::tempdir()?.path()), "keep_folder").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs a build of integration-tests/object-store"]
async fn a_series_in_an_object_store_keeps_its_newest_backups() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let store = Some(ObjectStore::start(folder.path(), false).await?);
    check_retention(
        &Backups {
            folder: folder.path().to_owned(),
            store,
        },
        "keep_objects",
    )
    .await
}

async fn check_retention(backups: &Backups, name: &str) -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single(name)).await?;
    let omma = connect(&cluster).await?;
    let location = backups.location("series")?;
    let back_up = async |source: &str, keep: &str| -> Result<String> {
        let report = backups
            .expect_success(&cluster, &["backup", source, "--to", &location, "--keep", keep])
            .await?;
        Ok(report["location"]
            .as_str()
            .and_then(|path| path.rsplit('/').next())
            .context("no location")?
            .to_owned())
    };

    let file = |backup: &str, name: &str| -> PathBuf { backups.folder("series").join(backup).join(name) };
    let exists = |backup: &String| {
        ["origin.json", "manifest.json"]
            .iter()
            .any(|name| file(backup, name).exists())
    };

    create(&cluster, "a", &["1"]).await?;
    let deleted_collection_backup = back_up("--collection=a", "1").await?;
    omma.delete_collection("a").await?;
    backups
        .expect_failure(
            &cluster,
            &["backup", "-c", "a", "--to", &location, "--keep", "1"],
            "\"a\"",
        )
        .await?;
    create(&cluster, "a", &["2"]).await?;

    let single_backups = [
        back_up("--collection=a", "1").await?,
        back_up("--collection=a", "1").await?,
    ];
    let full_backups = [
        back_up("--all", "2").await?,
        back_up("--all", "2").await?,
        back_up("--all", "2").await?,
    ];
    ensure!(exists(&deleted_collection_backup) && single_backups.each_ref().map(exists) == [false, true]);
    ensure!(full_backups.each_ref().map(exists) == [false, true, true]);
    let has_parts = |backup: &String| parts(&file(backup, "collections/a")).is_ok_and(|parts| !parts.is_empty());
    ensure!(full_backups.each_ref().map(has_parts) == [false, true, true]);

    std::fs::remove_file(file(&full_backups[2], "manifest.json"))?;
    backups
        .expect_failure(
            &cluster,
            &["restore", "--from", &location],
            &format!("--from {location}/{}", full_backups[1]),
        )
        .await?;

    let unfinished = format!("{location}/{}", full_backups[2]);
    backups
        .expect_failure(
            &cluster,
            &["backup", "-c", "a", "--to", &unfinished],
            "of other collections",
        )
        .await?;
    backups
        .expect_success(&cluster, &["backup", "--all", "--to", &unfinished])
        .await?;
    omma.delete_collection("a").await?;
    backups
        .expect_success(&cluster, &["restore", "--from", &unfinished])
        .await?;
    ensure!(cluster.client()?.get("a", "2").await?.is_some());
    Ok(())
}
