//! Backups and restores do not mistake one collection for another, whatever happens to names and aliases.

use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_client::CollectionChanges;
use omma_cluster::embeddings::Embeddings;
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
/// the backup opens the collection's earlier manifests, newest first. Two named pipes take their place to pause it.
pub(crate) async fn backup_with_concurrent_change(
    backup: Command,
    folder: &Path,
    change: impl AsyncFnOnce() -> Result<()>,
) -> Result<Output> {
    let pipes = [2002, 2001].map(|year| folder.join(format!("{year}-01-01T000000.000000Z.json")));
    std::fs::create_dir_all(folder)?;
    ensure!(Command::new("mkfifo").args(&pipes).status()?.success());
    let backup_task = tokio::spawn(output(backup));
    let unblock = async |pipe: &Path| {
        let started_at = Instant::now();
        // Without `CLOEXEC`, a server that another test is starting could inherit the pipe and keep it open.
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        while rustix::fs::open(pipe, flags, Mode::empty()).is_err() {
            ensure!(
                !backup_task.is_finished() && started_at.elapsed() < TIMEOUT,
                "the backup does not read {pipe:?}"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(std::fs::remove_file(pipe)?)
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
            &backups.folder("one/collections/a"),
            async || switch("b").await,
        )
        .await?,
    )?;
    ensure!(report["images"] == 1 && report["collection"] == "a", "{report}");

    let recreate = async || {
        omma.delete_collection("d").await?;
        create(&cluster, "d", &["new"]).await
    };
    check_failure(
        &backup_with_concurrent_change(
            command("--collection=d", "recreated")?,
            &backups.folder("recreated/collections/d"),
            recreate,
        )
        .await?,
        "no longer",
    )?;
    ensure!(!backups.folder("recreated/manifests").exists());

    let change = async || {
        switch("c").await?;
        omma.delete_collection("d").await?;
        Ok(())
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
        omma.delete_collection("c").await?;
        Ok(())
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

    // Of the 6 images, only the 2 of "b" can be reused.
    let resumed = parse_output(&output(command("--all", "late")?).await?)?;
    ensure!(resumed["images"] == 6 && resumed["added_images"] == 4, "{resumed}");

    let restored = backups
        .expect_success(
            &cluster,
            &["restore", "--from", &backups.location("late")?, "--only=a", "--as", "f"],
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
        .expect_failure(
            &cluster,
            &["restore", "--from", &full_location],
            "exists and has 1 image",
        )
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
        .expect_failure(&cluster, &["restore", "--from", &full_location, "--as", "b"], "--only")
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
            &["restore", "--from", &full_location, "--only=a", "--as", "b"],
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
async fn backups_of_another_cluster_are_neither_mixed_up_nor_deleted() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let location = backups.location("shared")?;
    let backup = ["backup", "--all", "--to", &location, "--keep", "1"];
    let staging = start("backup_staging").await?;
    let production = start("backup_production").await?;
    create(&staging, "a", &["test"]).await?;
    create(&production, "a", &["1", "2", "3"]).await?;

    for (cluster, images, added_images) in [(&staging, 1, 1), (&production, 3, 3), (&staging, 1, 0)] {
        let report = backups.expect_success(cluster, &backup).await?;
        ensure!(
            report["images"] == images && report["added_images"] == added_images,
            "{report}"
        );
    }
    let verified = backups
        .expect_success(&staging, &["backup", "verify", &location])
        .await?;
    ensure!(verified["backups"].as_array().map(Vec::len) == Some(2), "{verified}");
    backups
        .expect_failure(&staging, &["restore", "--from", &location], "different clusters")
        .await
}
