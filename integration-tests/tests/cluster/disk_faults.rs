//! Corrupts the files of nodes. A node must detect the corruption, never serve corrupt data, and be rebuilt from other
//! replicas. If there are none, it must exit and explain why.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_engine::images::offline;
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::{digests, image_count};
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::process::Process;
use omma_integration_tests::replicas::{find_missing, node_status};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::GetClusterStatusResponse;
use omma_raft::store::{Batch, Store};
use rand::RngExt;
use tokio::time::Instant;

use crate::{damage, raft_log};

const COLLECTION: &str = "faults";
const DIMENSION: usize = 32;
/// Number of shard groups. Their IDs begin with 1.
const GROUPS: u32 = 3;
const TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the files under `folder` whose paths contain `pattern`, largest first.
fn files(folder: &Path, pattern: &str) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.display().to_string().contains(pattern) {
                paths.push((path.metadata()?.len(), path));
            }
        }
    }
    paths.sort();
    Ok(paths.into_iter().rev().map(|(_, path)| path).collect())
}

/// Compacts the records of a stopped node into table files, and returns their paths. Otherwise, so few records would
/// stay in the store's journal, which is loaded into memory at startup.
fn record_files(data: &Path) -> Result<Vec<PathBuf>> {
    let store = Store::open(&data.join("state"), 16 << 20)?;
    for group in 1..=GROUPS {
        offline::open_table(&store, group)?.compact()?;
    }
    drop(store);
    let keyspaces = data.join("state/keyspaces");
    let mut paths = files(&keyspaces, "/tables/")?;
    // Keyspace 0 only lists the other keyspaces.
    paths.retain(|file| !file.starts_with(keyspaces.join("0")));
    ensure!(paths.len() >= GROUPS as usize, "only {paths:?}");
    Ok(paths)
}

/// Flips one bit in every `chunk_bytes` bytes of the first half of a file. The second half holds block lengths, and a
/// wrong length could make the store run out of memory (see `docs/operations/disaster-recovery.md`).
fn flip_bits(file: &Path, chunk_bytes: usize, rng: &mut impl RngExt) -> Result<()> {
    let mut bytes = std::fs::read(file)?;
    let half = bytes.len() / 2;
    ensure!(half > 0, "{} is empty", file.display());
    for chunk in bytes[..half].chunks_mut(chunk_bytes) {
        let position = rng.random_range(0..chunk.len());
        chunk[position] ^= 1 << rng.random_range(0..8);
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
    let ingest = Ingest::start(client, &options);
    ingest.wait_for(300, TIMEOUT).await?;
    ensure!(cluster.nodes() == 3);
    Ok(ingest)
}

/// Returns the ID of a running node. A status reports a busy node as unreachable, so this may have to wait.
async fn running_node_id(cluster: &Cluster, node: usize) -> Result<u64> {
    let find_id = async |cluster: &Cluster, status: GetClusterStatusResponse| {
        let entry = node_status(cluster, &status, node)?;
        ensure!(entry.reachable, "{entry:?}");
        Ok(entry.node_id)
    };
    cluster.wait_until("the node is reachable", TIMEOUT, find_id).await
}

/// Checks that a process has exited with code 1, and that its log contains `expected`.
fn check_exited_with_error(process: &Process, expected: &str) -> Result<()> {
    let status = process.exit_status().context("the process is still running")?;
    let log_tail = process.log_tail(4_000);
    ensure!(
        status.code() == Some(1) && log_tail.contains(expected),
        "{status}: {log_tail}"
    );
    Ok(())
}

/// Restarts a node until it has joined with a new ID and has all replicas. The process may exit several times when it
/// finds damage.
async fn restart_until_rebuilt(cluster: &Cluster, node: usize, old_node_id: u64) -> Result<()> {
    let started_at = Instant::now();
    let mut exit_count = 0;
    cluster.restart(node)?;
    loop {
        let process = cluster.shard_process(node)?;
        if process.exit_status().is_some() {
            check_exited_with_error(process, "damaged")?;
            exit_count += 1;
            process.kill();
            process.start()?;
        }
        let status = cluster.status().await?;
        let address = cluster.shard_address(node)?;
        let new_node = status
            .nodes
            .iter()
            .find(|n| n.address == address && n.node_id != old_node_id && n.replica_count == 3);
        if new_node.is_some() && status.nodes.len() == 3 {
            note!(
                "shard node {node} rejoined with a new ID after {:.1?} and {exit_count} exits",
                started_at.elapsed()
            );
            return Ok(());
        }
        if started_at.elapsed() > TIMEOUT {
            bail!("not rebuilt: {:?}\n{}", status.nodes, process.log_tail(8_000));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: rebuilds two nodes"]
async fn node_with_corrupt_storage_rejoins_and_is_rebuilt() -> Result<()> {
    let seed = seed("damaged_stores");
    let mut rng = generator(seed, 0);
    let flags = ["--snapshot-every", "60", "--keep-logs", "20"];
    let cluster = Cluster::start(ClusterOptions::named("damaged_stores").shard_flags(&flags)).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;

    // Node 1 has a damaged header in its Raft log, which could hide all later entries. Node 2 has damaged records.
    for node in [1, 2] {
        let old_node_id = running_node_id(&cluster, node).await?;
        cluster.kill(node)?;
        let data = cluster.data_folder(node)?;
        if node == 1 {
            raft_log::flip_header(&data.join("raft"))?;
        } else {
            // 1 KiB is less than a block, so every block is corrupted.
            for file in record_files(data)? {
                flip_bits(&file, 1 << 10, &mut rng)?;
            }
        }
        restart_until_rebuilt(&cluster, node, old_node_id).await?;
        let quarantine = cluster.data_folder(node)?.join(format!("damaged-{old_node_id:x}"));
        ensure!(
            quarantine.join("node.json").exists(),
            "the damaged data are not in {}",
            quarantine.display()
        );
        ingest.wait_for(50, TIMEOUT).await?;
    }

    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(TIMEOUT).await?;
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );

    let acknowledged_ids: Vec<_> = acknowledged.iter().map(|write| write.id.clone()).collect();
    let lost = find_missing(&cluster, COLLECTION, &acknowledged_ids).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        &lost[..lost.len().min(10)]
    );
    note!("{} acknowledged images, on every replica", acknowledged_ids.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_damaged_id_rejoins() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("damaged_id")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;
    client
        .store(COLLECTION, vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    cluster.wait_converged(TIMEOUT).await?;

    let old_node_id = running_node_id(&cluster, 2).await?;
    cluster.kill(2)?;
    let path = cluster.data_folder(2)?.join("node.json");
    let contents = std::fs::read_to_string(&path)?;
    std::fs::write(
        &path,
        contents.replace(&old_node_id.to_string(), &(old_node_id ^ 1).to_string()),
    )?;

    restart_until_rebuilt(&cluster, 2, old_node_id).await?;
    ensure!(cluster.shard_process(2)?.log()?.contains("node.json"));
    ensure!(image_count(&cluster.wait_converged(TIMEOUT).await?) == 1);
    Ok(())
}

/// A damaged vote is noticed when the logs are opened. A damaged entry is noticed when the metadata replica starts,
/// which is the first replica to start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: rebuilds two nodes"]
async fn node_with_corrupt_metadata_log_rejoins() -> Result<()> {
    let seed = seed("damaged_vote");
    let cluster = Cluster::start(ClusterOptions::named("damaged_vote")).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    for (node, kind) in [(1, raft_log::VOTE), (2, raft_log::ENTRY)] {
        let old_node_id = running_node_id(&cluster, node).await?;
        let process = cluster.shard_process(node)?;
        process.terminate(TIMEOUT)?;
        let data = cluster.data_folder(node)?;
        raft_log::flip_last(&data.join("raft"), 0, kind)?;
        if kind == raft_log::ENTRY {
            cluster.restart(node)?;
            let started_at = Instant::now();
            while process.exit_status().is_none() {
                ensure!(
                    started_at.elapsed() < TIMEOUT,
                    "it runs without its log: {}",
                    process.log_tail(4_000)
                );
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            check_exited_with_error(process, "start the node again; it joins as a new one")?;
            ensure!(data.join("damaged.json").exists(), "the corruption was not recorded");
            process.kill();
        }
        restart_until_rebuilt(&cluster, node, old_node_id).await?;
        let quarantine = data.join(format!("damaged-{old_node_id:x}"));
        ensure!(
            quarantine.join("raft").exists(),
            "the damaged data are not in {}",
            quarantine.display()
        );
        ingest.wait_for(50, TIMEOUT).await?;
    }

    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(TIMEOUT).await?;
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: fills and rebuilds a node"]
async fn node_whose_files_are_truncated_exits_and_rejoins() -> Result<()> {
    /// A collection with more bytes than the store's cache, so that reads of it reach the files.
    const LARGE_COLLECTION: &str = "large";
    const LARGE_DIMENSION: usize = 1024;
    let seed = seed("cut_off");
    let mut rng = generator(seed, 1);
    let cluster = Cluster::start(ClusterOptions::named("cut_off").shard_flags(&["--cache-mib", "1"])).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    client.create(LARGE_COLLECTION, Some(LARGE_DIMENSION as u32)).await?;

    let large_ids: Vec<String> = (0..2_000).map(|i| format!("large{i}")).collect();
    for ids in large_ids.chunks(200) {
        let images = ids
            .iter()
            .map(|id| vector_image(id, unit_vector(&mut rng, LARGE_DIMENSION)))
            .collect();
        client.store(LARGE_COLLECTION, images, TIMEOUT).await?;
    }

    let old_node_id = running_node_id(&cluster, 2).await?;
    let process = cluster.shard_process(2)?;
    process.terminate(TIMEOUT)?;
    let files = record_files(cluster.data_folder(2)?)?;
    cluster.restart(2)?;
    cluster.wait_caught_up(TIMEOUT).await?;
    for file in files {
        std::fs::File::options().write(true).open(file)?.set_len(0)?;
    }

    let started_at = Instant::now();
    while process.exit_status().is_none() {
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "the damage is not noticed: {}",
            process.log_tail(4_000)
        );
        // Read from every replica. This is expected to fail because of the corruption.
        drop(find_missing(&cluster, LARGE_COLLECTION, &large_ids).await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    note!("noticed after {:.1?}", started_at.elapsed());

    check_exited_with_error(process, "start the node again; it joins as a new one")?;
    process.kill();
    restart_until_rebuilt(&cluster, 2, old_node_id).await?;
    ingest.wait_for(50, TIMEOUT).await?;
    let stored = ingest.finish().await?.len() + large_ids.len();
    let status = cluster.wait_converged(TIMEOUT).await?;
    ensure!(
        image_count(&status) == stored as u64,
        "{} images of {stored}",
        image_count(&status)
    );
    Ok(())
}

/// Flips a bit in the last value whose key begins with `prefix`. The store writes it with a valid checksum.
fn damage_last(store: &Store, group: u32, prefix: &[u8]) -> Result<()> {
    let table = offline::open_table(store, group)?;
    let (key, value) = table
        .scan_prefix(prefix)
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
async fn only_corrupt_replicas_are_rebuilt() -> Result<()> {
    let seed = seed("damaged_replicas");
    let cluster = Cluster::start(ClusterOptions::named("damaged_replicas")).await?;
    let client = cluster.client()?;
    let ingest = ingest(&cluster, &client, seed).await?;
    let id = running_node_id(&cluster, 2).await?;
    cluster.shard_process(2)?.terminate(TIMEOUT)?;
    let data = cluster.data_folder(2)?;
    let open = |name: &str| Store::open(&data.join(name), 16 << 20);

    // Damages a Raft log entry of group 1, a digest of group 2, and a record of group 3.
    raft_log::flip_last(&data.join("raft"), 1, raft_log::ENTRY)?;
    damage::change_digests(&open("state")?, 2)?;
    damage_last(&open("state")?, 3, b"v")?;
    let started_at = Instant::now();
    cluster.restart(2)?;
    let process = cluster.shard_process(2)?;
    let discard_count = || Ok::<_, anyhow::Error>(process.log()?.matches("is discarded and rebuilt").count());
    while discard_count()? < 3 {
        ensure!(
            started_at.elapsed() < TIMEOUT && process.exit_status().is_none(),
            "{}",
            process.log_tail(8_000)
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    note!(
        "three replicas discarded {:.1?} after the restart",
        started_at.elapsed()
    );

    ingest.wait_for(50, TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    let status = cluster.wait_converged(TIMEOUT).await?;
    note!("converged {:.1?} after the restart", started_at.elapsed());
    ensure!(discard_count()? == 3, "they were discarded {} times", discard_count()?);
    ensure!(
        running_node_id(&cluster, 2).await? == id,
        "the node got a new ID, although only individual replicas were corrupt"
    );
    ensure!(
        image_count(&status) == acknowledged.len() as u64,
        "{} images",
        image_count(&status)
    );

    let acknowledged_ids: Vec<_> = acknowledged.iter().map(|write| write.id.clone()).collect();
    let lost = find_missing(&cluster, COLLECTION, &acknowledged_ids).await?;
    ensure!(lost.is_empty(), "{} acknowledged images are missing", lost.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_replica_is_never_discarded_and_its_index_is_rebuilt() -> Result<()> {
    let seed = seed("only_copy");
    let mut rng = generator(seed, 0);
    let cluster = Cluster::start(ClusterOptions::single("only_copy")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let vectors: Vec<Vec<f32>> = (0..2_560).map(|_| unit_vector(&mut rng, DIMENSION)).collect();
    for (n, batch) in vectors.chunks(256).enumerate() {
        let image = |(i, v): (usize, &Vec<f32>)| vector_image(&format!("i{}", n * 256 + i), v.clone());
        client
            .upsert(COLLECTION, batch.iter().enumerate().map(image).collect())
            .await?;
    }

    let state = cluster.data_folder(0)?.join("state");
    let started_at = Instant::now();
    while !cluster.shard_process(0)?.log()?.contains("checkpoint written") {
        ensure!(started_at.elapsed() < TIMEOUT, "no checkpoint was written");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let original_digests = digests(&cluster.wait_converged(TIMEOUT).await?);
    cluster.kill(0)?;

    // The node may have begun another checkpoint, so the largest file need not belong to the complete one.
    for file in files(&state.join("checkpoints"), "/slabs/")? {
        if file.metadata()?.len() > 4096 {
            flip_bits(&file, 4096, &mut rng)?;
        }
    }
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    let process = cluster.shard_process(0)?;
    ensure!(
        process.log()?.contains("checkpoint unusable"),
        "{}",
        process.log_tail(4_000)
    );

    for (i, vector) in vectors.iter().enumerate().step_by(101) {
        let response = client.search(COLLECTION, by_vector(vector), 1).await?;
        ensure!(ids(&response) == [format!("i{i}")], "i{i} is not found: {response:?}");
    }
    ensure!(
        digests(&cluster.wait_converged(TIMEOUT).await?) == original_digests,
        "the digests changed"
    );
    cluster.kill(0)?;

    // The first entries of the log were certainly acknowledged.
    let (log, original_bytes) = raft_log::flip_header(&cluster.data_folder(0)?.join("raft"))?;
    process.start()?;
    let started_at = Instant::now();
    while process.exit_status().is_none() {
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "a node with a damaged log and no peers kept running"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let log_tail = process.log_tail(2_000);
    for expected in [
        &log.display().to_string(),
        "the cluster may not have another copy",
        "omma restore",
        "mv ",
    ] {
        ensure!(
            log_tail.contains(expected),
            "the log does not contain {expected:?}: {log_tail}"
        );
    }

    process.kill();
    std::fs::write(&log, original_bytes)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    ensure!(
        digests(&cluster.wait_converged(TIMEOUT).await?) == original_digests,
        "a failed start must change nothing"
    );
    Ok(())
}
