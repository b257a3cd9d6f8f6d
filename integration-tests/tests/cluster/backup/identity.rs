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

use super::{Backups, PATIENCE, connect, create, failed, output};

async fn start(name: &str) -> Result<Cluster> {
    Cluster::start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single(name)
    })
    .await
}

/// Runs a backup, and `change` after the snapshots for `folder` were taken and before they are read. The backup looks for
/// the manifests of both groups in between, and waits there because they are named pipes.
pub(crate) async fn during(backup: Command, folder: &Path, change: impl AsyncFnOnce() -> Result<()>) -> Result<Output> {
    let pipes = ["group-1.json", "group-2.json"].map(|name| folder.join(name));
    std::fs::create_dir_all(folder)?;
    ensure!(Command::new("mkfifo").args(&pipes).status()?.success());
    let running = tokio::spawn(output(backup));
    let let_pass = async |pipe: &Path| {
        let begun = Instant::now();
        while rustix::fs::open(pipe, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).is_err() {
            ensure!(
                !running.is_finished() && begun.elapsed() < PATIENCE,
                "the backup does not read {pipe:?}"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    let_pass(&pipes[0]).await?;
    let changed = change().await;
    let_pass(&pipes[1]).await?;
    changed?;
    running.await?
}

pub(crate) fn printed(output: &Output) -> Result<Value> {
    serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_the_collections_that_it_began_with() -> Result<()> {
    let cluster = start("backup_identity").await?;
    let folder = tempfile::tempdir()?;
    let omma = connect(&cluster).await?;
    let backups = Backups::in_folder(folder.path());
    let command = |what: &str, to: &str| backups.omma(&cluster, &["backup", what, "--to", &backups.place(to)?]);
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
    let taken = printed(
        &during(command("live", "one")?, &backups.folder("one"), async || {
            switch("b").await
        })
        .await?,
    )?;
    ensure!(taken["images"] == 1 && taken["collection"] == "a", "{taken}");

    let recreate = async || {
        failed(&output(command("a", "recreated")?).await?, "another backup")?;
        omma.delete_collection("d").await?;
        create(&cluster, "d", &["new"]).await
    };
    failed(
        &during(command("d", "recreated")?, &backups.folder("recreated"), recreate).await?,
        "no longer",
    )?;
    ensure!(!backups.folder("recreated/manifest.json").exists());

    let change = async || {
        switch("c").await?;
        Ok(omma.delete_collection("d").await?)
    };
    let taken = during(command("--all", "all")?, &backups.folder("all/collections/a"), change).await?;
    ensure!(
        String::from_utf8_lossy(&taken.stderr).contains("\"d\" is left out"),
        "{taken:?}"
    );
    let taken = printed(&taken)?;
    ensure!(
        taken["images"] == 6 && taken["aliases"] == json!({ "live": "b" }),
        "{taken}"
    );

    let replace = async || {
        create(&cluster, "e", &["1"]).await?;
        switch("e").await?;
        Ok(omma.delete_collection("c").await?)
    };
    failed(
        &during(
            command("--all", "late")?,
            &backups.folder("late/collections/a"),
            replace,
        )
        .await?,
        "again",
    )?;
    omma.delete_collection("a").await?;
    create(&cluster, "a", &["x", "y", "z"]).await?;
    failed(&output(command("--all", "late")?).await?, "move that backup away")?;
    std::fs::rename(backups.folder("late/collections/a"), backups.folder("old-a"))?;
    let resumed = output(command("--all", "late")?).await?;
    ensure!(
        String::from_utf8_lossy(&resumed.stderr).contains("b: 2 images are there already"),
        "{resumed:?}"
    );
    ensure!(printed(&resumed)?["images"] == 6, "{resumed:?}");
    let restored = backups
        .succeed(
            &cluster,
            &["restore", "--from", &backups.place("late/collections/a")?, "--as", "f"],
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
    let one = backups.place("one")?;
    let all = backups.place("all")?;
    create(&cluster, "a", &["1"]).await?;
    let changes = CollectionChanges {
        expiry_attribute: Some("until".into()),
        ..CollectionChanges::default()
    };
    let first = omma.update_collection("a", changes).await?;
    omma.set_alias("live", "a").await?;
    backups.succeed(&cluster, &["backup", "live", "--to", &one]).await?;
    cluster.client()?.create("empty", Some(2)).await?;
    backups
        .fail(
            &cluster,
            &["restore", "--from", &one, "--as", "empty"],
            "expiry_attribute",
        )
        .await?;
    backups
        .fail(
            &cluster,
            &["restore", "--from", &one, "--as", "live", "--resume"],
            "is an alias",
        )
        .await?;

    backups.succeed(&cluster, &["backup", "--all", "--to", &all]).await?;
    backups.fail(&cluster, &["restore", "--from", &all], "--resume").await?;
    omma.set_alias("live", "empty").await?;
    omma.delete_collection("a").await?;
    backups
        .fail(
            &cluster,
            &["restore", "--from", &all, "--resume"],
            "names the collection \"empty\"",
        )
        .await?;
    backups
        .fail(&cluster, &["restore", "--from", &all, "--as", "b"], "collections/NAME")
        .await?;
    ensure!(
        omma.list_collections().await?.len() == 1,
        "a refused restore has created a collection"
    );
    ensure!(backups.succeed(&cluster, &["restore", "--from", &one]).await?["collection"] == "a");
    backups
        .succeed(
            &cluster,
            &["restore", "--from", &format!("{all}/collections/a"), "--as", "b"],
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
    let late = omma
        .restore_images(&first, vec![image])
        .await
        .err()
        .context("it went to the new collection")?;
    ensure!(late.reason() == Some(Reason::CollectionNotFound), "{late}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_another_cluster_are_neither_continued_nor_deleted() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let one = backups.place("one")?;
    let all = backups.place("all")?;
    let series = backups.place("series")?;
    let staging = start("backup_staging").await?;
    create(&staging, "a", &["test"]).await?;
    backups.succeed(&staging, &["backup", "a", "--to", &one]).await?;
    std::fs::remove_file(backups.folder("one/manifest.json"))?;
    backups
        .succeed(&staging, &["backup", "a", "--to", &format!("{all}/collections/a")])
        .await?;
    let back_up_series = async |cluster: &Cluster| {
        backups
            .succeed(cluster, &["backup", "a", "--to", &series, "--keep", "1"])
            .await?;
        backups
            .succeed(cluster, &["backup", "--all", "--to", &series, "--keep", "1"])
            .await
    };
    back_up_series(&staging).await?;
    drop(staging);

    let production = start("backup_production").await?;
    create(&production, "a", &["1", "2", "3"]).await?;
    let taken = backups.succeed(&production, &["backup", "a", "--to", &one]).await?;
    ensure!(taken["images"] == 3, "{taken}");
    backups
        .fail(&production, &["backup", "--all", "--to", &all], "another collection")
        .await?;
    back_up_series(&production).await?;
    ensure!(
        std::fs::read_dir(&series)?.count() == 4,
        "a backup of the other cluster was deleted"
    );
    Ok(())
}
