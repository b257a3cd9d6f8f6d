//! Upgrades a cluster of the first release node by node, coordinators last, under load. No search may fail, no write
//! may be lost, and replicas of both versions must stay identical.
//!
//! ```text
//! cargo build --workspace --bins
//! cargo test --workspace --test nightly upgrade -- --ignored --nocapture
//! ```

mod load;
mod release;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, SearchOptions, image_from_content, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_integration_tests::images::{jpeg, scene};
use omma_integration_tests::process::Process;
use omma_integration_tests::replicas::node_metadata;
use omma_integration_tests::vectors::seed;
use omma_integration_tests::{admin, note};
use serde_json::Value;

use self::load::{COLLECTION, Counts, DIMENSION, Load};

/// A collection of image files, which the nodes decode and embed.
const FILES: &str = "files";
const OLD_FEATURE_LEVEL: u32 = 15;
/// The time that a process has to exit after SIGTERM, as in Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(120);
/// The coordinator that has no clients, and is upgraded too early.
const SPARE_COORDINATOR: usize = 2;
/// The operations that must succeed at each stage of the upgrade.
const STAGE: Counts = Counts {
    writes: 200,
    searches: 100,
    jobs: 6,
};
/// While the shard nodes have different versions, jobs by filter may have to wait for the end of the upgrade.
const MIXED_STAGE: Counts = Counts { jobs: 0, ..STAGE };
/// Enough to change some images, and to leave others as they are.
const FEW_WRITES: Counts = Counts {
    writes: 20,
    searches: 0,
    jobs: 0,
};

fn upgrade(process: &Process, binary_name: &str) -> Result<()> {
    tokio::task::block_in_place(|| process.terminate(GRACE_PERIOD))?;
    process.set_binary(binary(binary_name)?);
    process.start()
}

/// Runs the CLI at `omma` in `folder`, and returns its JSON output.
fn run_cli(omma: &Path, cluster: &Cluster, folder: &Path, arguments: &str) -> Result<Value> {
    let mut command = Command::new(omma);
    command.current_dir(folder);
    command.args(["--json", "--endpoint", &format!("http://{}", cluster.address()?)]);
    let output = tokio::task::block_in_place(|| command.args(arguments.split(' ')).output())?;
    ensure!(output.status.success(), "omma {arguments}: {output:?}");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Lets the load run with the current mix of versions, adds an image file, and compares the digests of all replicas.
async fn check_stage(cluster: &Cluster, omma: &Omma, load: &mut Load, stage: &str, work: Counts) -> Result<()> {
    load.wait_for(work).await?;

    let content = jpeg(&scene(load.counts().writes), 90)?;
    for outcome in omma
        .upsert_images(FILES, vec![image_from_content(stage, content.clone())])
        .await?
    {
        outcome.result?;
    }
    let response = omma
        .search(FILES, query::image(content, 1), &SearchOptions::default())
        .await?;
    ensure!(response.hits.iter().map(|hit| &hit.id).eq([stage]), "{response:?}");

    let _paused = load.pause().await;
    cluster.wait_converged(TIMEOUT).await?;
    note!("{stage}: {:?}", load.counts());
    Ok(())
}

async fn wait_for_spare_coordinator(cluster: &Cluster, expected: &str) -> Result<()> {
    let has_readiness = async |cluster: &Cluster, _| {
        let (status, reason) =
            admin::get(cluster.admin_ports()[cluster.nodes() + SPARE_COORDINATOR], "/readyz").await?;
        let readiness = format!("{status} {reason}");
        ensure!(readiness.contains(expected), "{readiness}");
        Ok(())
    };
    cluster.wait_until(expected, TIMEOUT, has_readiness).await
}

/// Checks the old version's two backups in `folder`. After the new version has deleted the first one, both versions
/// must restore the second one, because a rollback needs it.
async fn check_backups(cluster: &Cluster, omma: &Omma, old_cli: &Path, folder: &Path, backups: &[Value]) -> Result<()> {
    let run = |arguments: &str| run_cli(&binary("omma")?, cluster, folder, arguments);
    let first_id = backups[0]["backup"].as_str().context("no backup ID")?;
    ensure!(run(&format!("backup delete saved --backup {first_id}"))?["complete"] == true);

    run_cli(old_cli, cluster, folder, "restore --from saved --as by-old")?;
    run("restore --from saved --as by-new")?;
    for name in ["by-old", "by-new"] {
        ensure!(run(&format!("backup -c {name} --to copies"))?["digest"] == backups[1]["digest"]);
    }
    // The old version has no such mark.
    let restore = omma.get_collection("by-new").await?.restore;
    ensure!(restore.is_some_and(|restore| restore.is_finished));

    run(&format!("backup -c {COLLECTION} --to saved --keep 1"))?;
    run("backup verify saved").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: builds the first release"]
async fn a_rolling_upgrade_loses_no_write_and_fails_no_search() -> Result<()> {
    let old = tokio::task::block_in_place(release::binaries)?;
    let cluster = Cluster::start_large(ClusterOptions {
        coordinators: SPARE_COORDINATOR + 1,
        shard_binary: old.join("omma-shard").display().to_string(),
        coordinator_binary: old.join("omma-coordinator").display().to_string(),
        ..ClusterOptions::named("upgrade")
    })
    .await?;
    cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
    cluster.client()?.create(FILES, None).await?;
    let mut connections = Vec::new();
    for i in 0..SPARE_COORDINATOR {
        connections.push(Omma::connect(cluster.coordinator_address(i)?).await?);
    }
    let omma = &connections[0];

    let mut load = Load::start(&connections, seed("upgrade"));
    check_stage(&cluster, omma, &mut load, "before", STAGE).await?;
    let folder = tempfile::tempdir()?;
    let old_cli = old.join("omma");
    let mut backups = Vec::new();
    for _ in 0..2 {
        let arguments = format!("backup -c {COLLECTION} --to saved");
        backups.push(run_cli(&old_cli, &cluster, folder.path(), &arguments)?);
        load.wait_for(FEW_WRITES).await?;
    }

    // Helm replaces the coordinators at the same time as the shard nodes, and relies on their readiness.
    upgrade(cluster.coordinator_process(SPARE_COORDINATOR)?, "omma-coordinator")?;
    for node in 0..cluster.nodes() {
        ensure!(node_metadata(&cluster, node).await?.feature_level == OLD_FEATURE_LEVEL);
        wait_for_spare_coordinator(&cluster, "older version").await?;

        upgrade(cluster.shard_process(node)?, "omma-shard")?;
        cluster.wait_caught_up(TIMEOUT).await?;
        check_stage(&cluster, omma, &mut load, &format!("shard-{node}"), MIXED_STAGE).await?;
    }

    let is_raised = async |cluster: &Cluster, _| {
        for node in 0..cluster.nodes() {
            ensure!(node_metadata(cluster, node).await?.feature_level > OLD_FEATURE_LEVEL);
        }
        Ok(())
    };
    cluster
        .wait_until("the feature level is raised", TIMEOUT, is_raised)
        .await?;
    wait_for_spare_coordinator(&cluster, "200").await?;
    check_stage(&cluster, omma, &mut load, "raised", STAGE).await?;

    for i in 0..SPARE_COORDINATOR {
        upgrade(cluster.coordinator_process(i)?, "omma-coordinator")?;
        cluster.wait_ready(TIMEOUT).await?;
        check_stage(&cluster, omma, &mut load, &format!("coordinator-{i}"), STAGE).await?;
    }
    load.finish().await?;

    check_backups(&cluster, omma, &old_cli, folder.path(), &backups).await?;
    cluster.wait_converged(TIMEOUT).await.map(drop)
}
