//! Damages files of nodes. A node must notice the damage, never serve damaged data, and be rebuilt from other replicas. If there
//! are none, it must refuse to start and explain why.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{damage, raft_log};
use anyhow::{Context, Result, bail, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::{digests, image_count};
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::process::Process;
use omma_integration_tests::replicas::missing;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_shard::images::offline;
use omma_shard::store::{Batch, Store};
use rand::RngExt;
use tokio::time::Instant;

const COLLECTION: &str = "faults";
const DIMENSION: usize = 32;
/// Number of shard groups. Their ids begin with 1.
const GROUPS: u32 = 3;
const PATIENCE: Duration = Duration::from_secs(90);

/// Files below `folder` whose paths contain `part`, the largest first.
fn files(folder: &Path, part: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            match path.is_dir() {
                true => folders.push(path),
                false if path.display().to_string().contains(part) => found.push((path.metadata()?.len(), path)),
                false => {}
            }
        }
    }
    found.sort();
    Ok(found.into_iter().rev().map(|(_, path)| path).collect())
}

/// Moves the records of a stopped node to files of their own, and returns these. So few would stay in the store's journal,
/// which a start reads into memory.
fn record_files(data: &Path) -> Result<Vec<PathBuf>> {
    let store = Store::open(&data.join("state"), 16 << 20)?;
    for group in 1..=GROUPS {
        offline::table(&store, group)?.compact()?;
    }
    drop(store);
    let keyspaces = data.join("state/keyspaces");
    let mut found = files(&keyspaces, "/tables/")?;
    // The first keyspace has the names of the others.
    found.retain(|file| !file.starts_with(keyspaces.join("0")));
    ensure!(found.len() >= GROUPS as usize, "only {found:?}");
    Ok(found)
}

/// Flips one bit in each `stretch` bytes of the first half of a file. The other half has the lengths of its parts: a wrong
/// one could make the store ask for more memory than there is (`docs/internals/reliability.md`).
fn flip(file: &Path, stretch: usize, rng: &mut impl RngExt) -> Result<()> {
    let mut bytes = std::fs::read(file)?;
    let half = bytes.len() / 2;
    ensure!(half > 0, "{} is empty", file.display());
    for stretch in bytes[..half].chunks_mut(stretch) {
        let at = rng.random_range(0..stretch.len());
        stretch[at] ^= 1 << rng.random_range(0..8);
    }
    Ok(std::fs::write(file, bytes)?)
}

async fn ingest(cluster: &Cluster, client: &Client, seed: u64) -> Result<Ingest> {
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed,
    };
    let ingest = Ingest::begin(client, &options);
    ingest.wait_for(300, PATIENCE).await?;
    ensure!(cluster.nodes() == 3);
    Ok(ingest)
}

fn id_at(status: &omma_proto::v1::GetClusterStatusResponse, address: &str) -> Option<u64> {
    let at = status.nodes.iter().filter(|n| n.address == address && n.reachable);
    at.map(|n| n.node_id).next()
}

/// Checks that a process has exited by itself with code 1, and that its log has the text `because`.
fn ended_in_order(process: &Process, because: &str) -> Result<()> {
    let status = process.ended().context("it runs")?;
    let said = process.log_tail(4_000);
    ensure!(status.code() == Some(1) && said.contains(because), "{status}: {said}");
    Ok(())
}

/// Restarts a node until it has joined with a new id and has all replicas. The process may exit several times when it finds damage.
async fn starts_anew(cluster: &Cluster, node: usize, before: u64) -> Result<()> {
    let begin = Instant::now();
    let mut ended = 0;
    cluster.restart(node)?;
    loop {
        let process = cluster.shard_process(node)?;
        if process.ended().is_some() {
            ended_in_order(process, "damaged")?;
            ended += 1;
            process.kill();
            process.start()?;
        }
        let status = cluster.status().await?;
        let address = cluster.shard_address(node)?;
        let now = status
            .nodes
            .iter()
            .find(|n| n.address == address && n.node_id != before && n.replica_count == 3);
        if now.is_some() && status.nodes.len() == 3 {
            note!(
                "shard node {node} is another one after {:.1?}, {ended} ends by itself",
                begin.elapsed()
            );
            return Ok(());
        }
        if begin.elapsed() > PATIENCE {
            bail!("not rebuilt: {:?}\n{}", status.nodes, process.log_tail(8_000));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: rebuilds two nodes"]
async fn a_node_with_damaged_stores_starts_anew_and_is_rebuilt() -> Result<()> {
    let seed = seed("damaged_stores");
    let mut rng = generator(seed, 0);
    let flags = ["--snapshot-every", "60", "--keep-logs", "20"];
    let cluster = Cluster::start(ClusterOptions::named("damaged_stores").shard_flags(&flags)).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    // Node 1 has a damaged header in its Raft log, which could hide all later entries. Node 2 has damaged records.
    for node in [1, 2] {
        let before = id_at(&cluster.status().await?, cluster.shard_address(node)?).context("not in the status")?;
        cluster.kill(node)?;
        let data = cluster.data_folder(node)?;
        if node == 1 {
            raft_log::flip_header(&data.join("raft"))?;
        } else {
            // Less than a block, so that no block stays as it was.
            record_files(data)?
                .iter()
                .try_for_each(|file| flip(file, 1 << 10, &mut rng))?;
        }
        starts_anew(&cluster, node, before).await?;
        let aside = cluster.data_folder(node)?.join(format!("damaged-{before:x}"));
        ensure!(
            aside.join("node.json").exists(),
            "the damaged data are not in {}",
            aside.display()
        );
        ingest.wait_for(50, PATIENCE).await?;
    }
    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(PATIENCE).await?;
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );
    let all: Vec<_> = acknowledged.iter().map(|a| a.id.clone()).collect();
    let lost = missing(&cluster, COLLECTION, &all).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        &lost[..lost.len().min(10)]
    );
    note!("{} acknowledged images, on every replica", all.len());
    Ok(())
}

/// A damaged vote is noticed when the logs are opened. A damaged entry is noticed when the metadata replica starts, which is the
/// first replica to start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: rebuilds two nodes"]
async fn a_node_that_cannot_read_its_log_of_the_metadata_group_starts_anew() -> Result<()> {
    let seed = seed("damaged_vote");
    let cluster = Cluster::start(ClusterOptions::named("damaged_vote")).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    for (node, kind) in [(1, raft_log::VOTE), (2, raft_log::ENTRY)] {
        let before = id_at(&cluster.status().await?, cluster.shard_address(node)?).context("not in the status")?;
        let process = cluster.shard_process(node)?;
        process.terminate(PATIENCE)?;
        let data = cluster.data_folder(node)?;
        raft_log::flip_last(&data.join("raft"), 0, kind)?;
        if kind == raft_log::ENTRY {
            cluster.restart(node)?;
            let begin = Instant::now();
            while process.ended().is_none() {
                ensure!(
                    begin.elapsed() < PATIENCE,
                    "it runs without its log: {}",
                    process.log_tail(4_000)
                );
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            ended_in_order(process, "start the node again; it joins as a new one")?;
            ensure!(data.join("damaged.json").exists(), "the next start does not know of it");
            process.kill();
        }
        starts_anew(&cluster, node, before).await?;
        let aside = data.join(format!("damaged-{before:x}"));
        ensure!(
            aside.join("raft").exists(),
            "the damaged data are not in {}",
            aside.display()
        );
        ingest.wait_for(50, PATIENCE).await?;
    }
    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(PATIENCE).await?;
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: fills and rebuilds a node"]
async fn a_node_whose_files_are_cut_off_while_it_runs_ends_in_order_and_starts_anew() -> Result<()> {
    /// A collection with more bytes than the store's cache, so that reads of it reach the files.
    const LARGE: &str = "large";
    const NUMBERS: usize = 1024;
    let seed = seed("cut_off");
    let mut rng = generator(seed, 1);
    let cluster = Cluster::start(ClusterOptions::named("cut_off").shard_flags(&["--cache-mib", "1"])).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    client.create(LARGE, Some(NUMBERS as u32)).await?;
    let large: Vec<String> = (0..2_000).map(|i| format!("large{i}")).collect();
    for ids in large.chunks(200) {
        let images = ids
            .iter()
            .map(|id| vector_image(id, unit_vector(&mut rng, NUMBERS)))
            .collect();
        client.store(LARGE, images, PATIENCE).await?;
    }
    let before = id_at(&cluster.status().await?, cluster.shard_address(2)?).context("not in the status")?;
    let process = cluster.shard_process(2)?;
    process.terminate(PATIENCE)?;
    let files = record_files(cluster.data_folder(2)?)?;
    cluster.restart(2)?;
    cluster.wait_caught_up(PATIENCE).await?;
    for file in files {
        std::fs::File::options().write(true).open(file)?.set_len(0)?;
    }
    let begin = Instant::now();
    while process.ended().is_none() {
        ensure!(
            begin.elapsed() < PATIENCE,
            "the damage is not noticed: {}",
            process.log_tail(4_000)
        );
        // Asks every replica. This fails because of the damage.
        drop(missing(&cluster, LARGE, &large).await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    note!("noticed after {:.1?}", begin.elapsed());
    ended_in_order(process, "start the node again; it joins as a new one")?;
    process.kill();
    starts_anew(&cluster, 2, before).await?;
    ingest.wait_for(50, PATIENCE).await?;
    let stored = ingest.finish().await?.len() + large.len();
    let status = cluster.wait_converged(PATIENCE).await?;
    ensure!(
        image_count(&status) == stored as u64,
        "{} images of {stored}",
        image_count(&status)
    );
    Ok(())
}

/// Flips a bit in the last value whose key begins with `prefix`. The store writes it with a valid checksum.
fn damage_last(store: &Store, group: u32, prefix: &[u8]) -> Result<()> {
    let table = offline::table(store, group)?;
    let (key, value) = table
        .prefix(prefix)
        .last()
        .with_context(|| format!("nothing at {prefix:?}"))??;
    let mut value = value.to_vec();
    let middle = value.len() / 2;
    value[middle] ^= 0x10;
    let mut batch = Batch::default();
    batch.insert(key, value);
    table.apply(batch)?;
    Ok(store.flush()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_damaged_replica_is_built_again() -> Result<()> {
    let seed = seed("damaged_replicas");
    let cluster = Cluster::start(ClusterOptions::named("damaged_replicas")).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    let id = id_at(&cluster.status().await?, cluster.shard_address(2)?).context("not in the status")?;
    cluster.shard_process(2)?.terminate(PATIENCE)?;
    let data = cluster.data_folder(2)?;
    let open = |name: &str| Store::open(&data.join(name), 16 << 20);
    // Damages a Raft log entry of group 1, a digest of group 2, and a record of group 3.
    raft_log::flip_last(&data.join("raft"), 1, raft_log::ENTRY)?;
    damage::change_digests(&open("state")?, 2)?;
    damage_last(&open("state")?, 3, b"v")?;
    let begin = Instant::now();
    cluster.restart(2)?;
    let process = cluster.shard_process(2)?;
    let discarded = || Ok::<_, anyhow::Error>(process.log()?.matches("is discarded and rebuilt").count());
    while discarded()? < 3 {
        ensure!(
            begin.elapsed() < PATIENCE && process.ended().is_none(),
            "{}",
            process.log_tail(8_000)
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    note!("three copies discarded {:.1?} after the restart", begin.elapsed());
    ingest.wait_for(50, PATIENCE).await?;
    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(PATIENCE).await?;
    note!("equal {:.1?} after the restart", begin.elapsed());
    ensure!(discarded()? == 3, "they were discarded {} times", discarded()?);
    ensure!(
        id_at(&status, cluster.shard_address(2)?) == Some(id),
        "one group's damage made another node of it"
    );
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );
    let all: Vec<_> = acknowledged.iter().map(|a| a.id.clone()).collect();
    let lost = missing(&cluster, COLLECTION, &all).await?;
    ensure!(lost.is_empty(), "{} acknowledged images are missing", lost.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_is_never_thrown_away_and_its_graph_is_built_again() -> Result<()> {
    let seed = seed("only_copy");
    let mut rng = generator(seed, 0);
    let cluster = Cluster::start(ClusterOptions::single("only_copy")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let vectors: Vec<Vec<f32>> = (0..2_560).map(|_| unit_vector(&mut rng, DIMENSION)).collect();
    for (n, batch) in vectors.chunks(256).enumerate() {
        let image = |(i, v): (usize, &Vec<f32>)| vector_image(&format!("i{}", n * 256 + i), v.clone());
        client
            .put(COLLECTION, batch.iter().enumerate().map(image).collect())
            .await?;
    }
    let state = cluster.data_folder(0)?.join("state");
    let begin = Instant::now();
    while !cluster.shard_process(0)?.log()?.contains("checkpoint written") {
        ensure!(begin.elapsed() < PATIENCE, "no checkpoint was written");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let before = digests(&cluster.status().await?);
    cluster.kill(0)?;

    let checkpoint = files(&state, "/checkpoints/")?.remove(0);
    flip(&checkpoint, 4096, &mut rng)?;
    cluster.restart(0)?;
    cluster.wait_ready(PATIENCE).await?;
    let process = cluster.shard_process(0)?;
    ensure!(
        process.log()?.contains("checkpoint unusable"),
        "{}",
        process.log_tail(4_000)
    );
    for (i, vector) in vectors.iter().enumerate().step_by(101) {
        let found = client.search(COLLECTION, by_vector(vector), 1).await?;
        ensure!(ids(&found) == [format!("i{i}")], "i{i} is not found: {found:?}");
    }
    ensure!(digests(&cluster.status().await?) == before, "other contents");
    cluster.kill(0)?;

    // The first entries of the log were certainly acknowledged.
    let (log, whole) = raft_log::flip_header(&cluster.data_folder(0)?.join("raft"))?;
    process.start()?;
    let begin = Instant::now();
    while process.ended().is_none() {
        ensure!(
            begin.elapsed() < PATIENCE,
            "a node with a damaged log and no peers serves"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let said = process.log_tail(2_000);
    for part in [
        &log.display().to_string(),
        "the cluster may not have everything",
        "omma restore",
        "mv ",
    ] {
        ensure!(said.contains(part), "it does not say {part:?}: {said}");
    }
    process.kill();
    std::fs::write(&log, whole)?;
    cluster.restart(0)?;
    cluster.wait_ready(PATIENCE).await?;
    ensure!(
        digests(&cluster.status().await?) == before,
        "a rejection must change nothing"
    );
    Ok(())
}
