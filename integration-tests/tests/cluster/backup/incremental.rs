//! Incremental backups to an object store: what they transfer, and what a kill leaves behind.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_integration_tests::note;
use omma_integration_tests::object_store::ObjectStore;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use rand::rngs::StdRng;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use super::identity::parse_output;
use super::proxy::Proxy;
use super::{Backups, COLLECTION, TIMEOUT, backup_id, packs};
use crate::slots;

const DIMENSION: usize = 1024;
const LOCATION: &str = "s3://backups/nightly";

struct Fixture {
    cluster: Cluster,
    backups: Backups,
    rng: StdRng,
    /// The number of backups to keep.
    keep: usize,
    _folder: TempDir,
}

/// The output of a backup, the bytes that it has exchanged with the cluster, and those that it has sent to the store.
#[derive(Debug)]
struct Measured {
    report: Value,
    cluster_bytes: u64,
    store_bytes: u64,
}

impl Fixture {
    async fn start(name: &str, image_count: usize, keep: usize) -> Result<Self> {
        let cluster = Cluster::start(ClusterOptions::single(name)).await?;
        cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
        let folder = tempfile::tempdir()?;
        let backups = Backups {
            store: Some(ObjectStore::start(folder.path(), false).await?),
            folder: folder.path().to_owned(),
        };
        let mut fixture = Self {
            cluster,
            backups,
            rng: generator(seed(name), 0),
            keep,
            _folder: folder,
        };
        fixture.upsert(&(0..image_count).collect::<Vec<_>>()).await?;
        Ok(fixture)
    }

    async fn upsert(&mut self, ids: &[usize]) -> Result<()> {
        let client = self.cluster.client()?;
        for batch in ids.chunks(200) {
            let images = batch
                .iter()
                .map(|id| vector_image(&id.to_string(), unit_vector(&mut self.rng, DIMENSION)));
            client.store(COLLECTION, images.collect(), TIMEOUT).await?;
        }
        Ok(())
    }

    async fn run(&self, arguments: &[&str]) -> Result<Value> {
        self.backups.expect_success(&self.cluster, arguments).await
    }

    /// Runs a backup and a prune. Kills it and returns `None` if it attempts more than `max_writes` writes.
    async fn try_back_up(&self, max_writes: u64) -> Result<Option<Measured>> {
        let store = self.backups.store.as_ref().context("no object store")?;
        let cluster_proxy = Proxy::start(self.cluster.address()?, u64::MAX).await?;
        let store_proxy = Proxy::start(store.address(), max_writes).await?;
        let child = Command::new(binary("omma")?)
            .args(["--json", "--endpoint", &cluster_proxy.url])
            .args([
                "backup",
                "-c",
                COLLECTION,
                "--to",
                LOCATION,
                "--keep",
                &self.keep.to_string(),
            ])
            .envs(store.environment())
            .env("AWS_ENDPOINT_URL", &store_proxy.url)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = tokio::select! {
            output = child.wait_with_output() => output?,
            () = store_proxy.stalled.notified() => return Ok(None),
        };
        ensure!(output.status.success(), "{output:?}");
        Ok(Some(Measured {
            report: parse_output(&output)?,
            cluster_bytes: cluster_proxy.bytes(),
            store_bytes: store_proxy.request_bytes(),
        }))
    }

    async fn back_up(&self) -> Result<Measured> {
        self.try_back_up(u64::MAX).await?.context("the backup was killed")
    }

    /// Checks the digest in `report` against a full backup of `collection`.
    async fn check_digest(&self, collection: &str, report: &Value) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let full = self
            .run(&["backup", "-c", collection, "--to", super::path_str(folder.path())?])
            .await?;
        ensure!(full["digest"] == report["digest"], "{full} {report}");
        Ok(())
    }

    async fn check_restore(&self, report: &Value, name: &str) -> Result<()> {
        self.run(&[
            "restore",
            "--from",
            LOCATION,
            "--backup",
            backup_id(report)?,
            "--as",
            name,
        ])
        .await?;
        self.check_digest(name, report).await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs a build of integration-tests/object-store"]
async fn a_backup_transfers_only_changes_even_after_resharding() -> Result<()> {
    check_transfers("backup_transfers", 2_000).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: 100,000 images"]
async fn nightly_a_large_backup_transfers_only_changes_even_after_resharding() -> Result<()> {
    check_transfers("backup_large_transfers", 100_000).await
}

async fn check_transfers(name: &str, image_count: usize) -> Result<()> {
    let mut fixture = Fixture::start(name, image_count, 3).await?;
    let full = fixture.back_up().await?;
    let initial_groups = fixture.cluster.shape().groups;
    let mut newest_report = Value::Null;
    for groups in [initial_groups, initial_groups + 1] {
        let changed = rand::seq::index::sample(&mut fixture.rng, image_count, image_count / 100).into_vec();
        fixture.upsert(&changed).await?;
        slots::set_groups(&fixture.cluster.client()?, groups as u32).await?;
        slots::shared(&fixture.cluster, groups).await?;

        let next = fixture.back_up().await?;
        let cluster_percent = 100.0 * next.cluster_bytes as f64 / full.cluster_bytes as f64;
        let store_percent = 100.0 * next.store_bytes as f64 / full.store_bytes as f64;
        note!("{groups} groups: {cluster_percent:.2} % of the cluster's traffic, {store_percent:.2} % of the store's");
        ensure!(cluster_percent <= 3.0 && store_percent <= 3.0, "{next:?} {full:?}");
        ensure!(next.report["added_images"] == changed.len(), "{next:?}");
        newest_report = next.report;
    }
    fixture.check_digest(COLLECTION, &newest_report).await?;
    fixture.check_restore(&newest_report, "restored").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs a build of integration-tests/object-store"]
async fn a_kill_before_any_write_of_a_backup_or_prune_damages_nothing() -> Result<()> {
    let mut fixture = Fixture::start("backup_kills", 50, 2).await?;
    let repository = fixture.backups.folder("nightly");
    let mut previous = fixture.back_up().await?;
    for max_writes in 0.. {
        // Each prune deletes one pack, and must rewrite another one without the deleted image.
        fixture.upsert(&[48, 49]).await?;
        fixture
            .cluster
            .client()?
            .delete(COLLECTION, &[&max_writes.to_string()])
            .await?;
        if let Some(last) = fixture.try_back_up(max_writes).await? {
            ensure!(max_writes >= 10, "nothing was pruned");
            let prune = fixture.run(&["backup", "prune", LOCATION, "--keep", "1"]).await?;
            let pack_bytes = packs(&repository)?.into_iter().map(|pack| Ok(pack.metadata()?.len()));
            let stored_bytes = pack_bytes.sum::<Result<u64>>()?;
            let full = ["backup", "-c", COLLECTION, "--to", "s3://backups/full"];
            let needed_bytes = fixture.run(&full).await?["added_bytes"].as_u64();
            let garbage_bytes = stored_bytes - needed_bytes.context("no size")?;
            ensure!(garbage_bytes < DIMENSION as u64, "garbage remains after {prune}");
            fixture.check_digest(COLLECTION, &last.report).await?;
            fixture.check_restore(&last.report, "last").await?;
            break;
        }
        fixture.run(&["backup", "verify", LOCATION]).await?;
        fixture
            .check_restore(&previous.report, &format!("previous-{max_writes}"))
            .await?;

        fixture.upsert(&[48, 49]).await?;
        previous = fixture.back_up().await?;
        // Do not wait until the lock of the killed backup expires.
        for entry in std::fs::read_dir(repository.join("locks"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "lock") {
                std::fs::remove_file(path)?;
            }
        }
    }
    Ok(())
}
