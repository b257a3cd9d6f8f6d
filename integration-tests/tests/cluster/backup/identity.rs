//! Backups and restores do not mistake one collection for another, whatever happens to names and aliases.

use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_client::CollectionChanges;
use omma_common::embeddings::Embeddings;
use omma_common::error::Reason;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{BackupImage, BackupValue};
use rustix::fs::{Mode, OFlags};
use serde_json::{Value, json};

use super::{Backups, TIMEOUT, check_failure, connect, create, output};

async fn start(name: &str) -> Result<Cluster> {
    Cluster::start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single(name)
    })
    .await
}

/// Runs a backup, and calls `change` after the snapshots for `folder` are taken but before they are read. At that point
/// the backup opens the manifests of both groups, which this function replaces with named pipes to pause it.
pub(crate) async fn backup_with_concurrent_change(
    backup: Command,
    folder: &Path,
    change: impl AsyncFnOnce() -> Result<()>,
) -> Result<Output> {
    let pipes = ["group-1.json", "group-2.json"].map(|name| folder.join(name));
    std::fs::create_dir_all(folder)?;
    ensure!(Command::new("mkfifo").args(&pipes).status()?.success());
    let backup_task = tokio::spawn(output(backup));
    let unblock = async |pipe: &Path| {
        let started_at = Instant::now();
        while rustix::fs::open(pipe, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).is_err() {
            ensure!(
                !backup_task.is_finished() && started_at.elapsed() < TIMEOUT,
                "the backup does not read {pipe:?}"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };

    unblock(&pipes[0]).await?;
    let change_result = change().await;
    unblock(&pipes[1]).await?;
    change_result?;
    backup_task.await?
}

/// Parses the JSON output of a command.
pub(crate) fn parse_output(output: &Output) -> Result<Value> {
    serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_stays_on_its_original_collections() -> Result<()> {
    let cluster = start("backup_identity").await?;
    let folder = tempfile::tempdir()?;
    let omma = connect(&cluster).await?;
    let backups = Backups::in_folder(folder.path());
    let command =
        |source: &str, to: &str| backups.command(&cluster, &["backup", source, "--to", &backups.location(to)?]);
    let switch = async |to: &str| Ok(omma.set_alias("live", to).await.map(drop)?);
    for (name, ids) in [
        ("a", &["1"][..]),
        ("b", &["1", "2"]),
        ("c", &["1", "2", "3"]),
        ("d", &["1"]),
    ] {
        create(&cluster, name, ids).await?;
    }

    switch("a").await?;
    let report = parse_output(
        &backup_with_concurrent_change(
            command("--collection=live", "one")?,
            &backups.folder("one"),
            async || switch("b").await,
        )
        .await?,
    )?;
    ensure!(report["images"] == 1 && report["collection"] == "a", "{report}");

    let recreate = async || {
        check_failure(
            &output(command("--collection=a", "recreated")?).await?,
            "another backup",
        )?;
        omma.delete_collection("d").await?;
        create(&cluster, "d", &["new"]).await
    };
    check_failure(
        &backup_with_concurrent_change(
            command("--collection=d", "recreated")?,
            &backups.folder("recreated"),
            recreate,
        )
        .await?,
        "no longer",
    )?;
    ensure!(!backups.folder("recreated/manifest.json").exists());

    let change = async || {
        switch("c").await?;
        Ok(omma.delete_collection("d").await?)
    };
    let report =
        backup_with_concurrent_change(command("--all", "all")?, &backups.folder("all/collections/a"), change).await?;
    ensure!(
        String::from_utf8_lossy(&report.stderr).contains("\"d\" is skipped"),
        "{report:?}"
    );

    let report = parse_output(&report)?;
    ensure!(
        report["images"] == 6 && report["aliases"] == json!({ "live": "b" }),
        "{report}"
    );

    let replace = async || {
        create(&cluster, "e", &["1"]).await?;
        switch("e").await?;
        Ok(omma.delete_collection("c").await?)
    };
    check_failure(
        &backup_with_concurrent_change(
            command("--all", "late")?,
            &backups.folder("late/collections/a"),
            replace,
        )
        .await?,
        "again",
    )?;
    omma.delete_collection("a").await?;
    create(&cluster, "a", &["x", "y", "z"]).await?;
    check_failure(&output(command("--all", "late")?).await?, "move that backup away")?;
    std::fs::rename(backups.folder("late/collections/a"), backups.folder("old-a"))?;

    let resumed = output(command("--all", "late")?).await?;
    ensure!(
        String::from_utf8_lossy(&resumed.stderr).contains("b: 2 images already backed up"),
        "{resumed:?}"
    );
    ensure!(parse_output(&resumed)?["images"] == 6, "{resumed:?}");

    let restored = backups
        .expect_success(
            &cluster,
            &[
                "restore",
                "--from",
                &backups.location("late/collections/a")?,
                "--as",
                "f",
            ],
        )
        .await?;
    ensure!(restored["images"] == 3, "{restored}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_writes_to_no_other_collection() -> Result<()> {
    let cluster = start("restore_identity").await?;
    let folder = tempfile::tempdir()?;
    let omma = connect(&cluster).await?;
    let backups = Backups::in_folder(folder.path());
    let single_location = backups.location("one")?;
    let full_location = backups.location("all")?;
    create(&cluster, "a", &["1"]).await?;

    let changes = CollectionChanges {
        expiry_attribute: Some("until".into()),
        ..CollectionChanges::default()
    };
    let first = omma.update_collection("a", changes).await?;
    omma.set_alias("live", "a").await?;
    backups
        .expect_success(&cluster, &["backup", "-c", "live", "--to", &single_location])
        .await?;
    cluster.client()?.create("empty", Some(2)).await?;
    backups
        .expect_failure(
            &cluster,
            &["restore", "--from", &single_location, "--as", "empty"],
            "expiry_attribute",
        )
        .await?;
    backups
        .expect_failure(
            &cluster,
            &["restore", "--from", &single_location, "--as", "live", "--resume"],
            "is an alias",
        )
        .await?;

    backups
        .expect_success(&cluster, &["backup", "--all", "--to", &full_location])
        .await?;
    backups
        .expect_failure(&cluster, &["restore", "--from", &full_location], "--resume")
        .await?;
    omma.set_alias("live", "empty").await?;
    omma.delete_collection("a").await?;
    backups
        .expect_failure(
            &cluster,
            &["restore", "--from", &full_location, "--resume"],
            "names the collection \"empty\"",
        )
        .await?;
    backups
        .expect_failure(
            &cluster,
            &["restore", "--from", &full_location, "--as", "b"],
            "collections/NAME",
        )
        .await?;
    ensure!(
        omma.list_collections().await?.len() == 1,
        "a rejected restore has created a collection"
    );
    ensure!(
        backups
            .expect_success(&cluster, &["restore", "--from", &single_location])
            .await?["collection"]
            == "a"
    );

    backups
        .expect_success(
            &cluster,
            &[
                "restore",
                "--from",
                &format!("{full_location}/collections/a"),
                "--as",
                "b",
            ],
        )
        .await?;

    let value = BackupValue {
        field: "default".into(),
        value: Embeddings::from(vec![1.0, 0.0]).to_value(),
    };
    let image = BackupImage {
        id: "2".into(),
        values: vec![value],
        ..Default::default()
    };
    let error = omma
        .restore_images(&first, vec![image])
        .await
        .err()
        .context("the image was restored into the new collection")?;
    ensure!(error.reason() == Some(Reason::CollectionNotFound), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_another_cluster_are_neither_continued_nor_deleted() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let single_location = backups.location("one")?;
    let full_location = backups.location("all")?;
    let series = backups.location("series")?;
    let staging = start("backup_staging").await?;
    create(&staging, "a", &["test"]).await?;
    backups
        .expect_success(&staging, &["backup", "-c", "a", "--to", &single_location])
        .await?;
    std::fs::remove_file(backups.folder("one/manifest.json"))?;
    backups
        .expect_success(
            &staging,
            &["backup", "-c", "a", "--to", &format!("{full_location}/collections/a")],
        )
        .await?;

    let back_up_series = async |cluster: &Cluster| {
        backups
            .expect_success(cluster, &["backup", "-c", "a", "--to", &series, "--keep", "1"])
            .await?;
        backups
            .expect_success(cluster, &["backup", "--all", "--to", &series, "--keep", "1"])
            .await
    };
    back_up_series(&staging).await?;
    drop(staging);

    let production = start("backup_production").await?;
    create(&production, "a", &["1", "2", "3"]).await?;
    let report = backups
        .expect_success(&production, &["backup", "-c", "a", "--to", &single_location])
        .await?;
    ensure!(report["images"] == 3, "{report}");

    backups
        .expect_failure(
            &production,
            &["backup", "--all", "--to", &full_location],
            "another collection",
        )
        .await?;
    back_up_series(&production).await?;
    ensure!(
        std::fs::read_dir(&series)?.count() == 4,
        "a backup of the other cluster was deleted"
    );
    Ok(())
}
