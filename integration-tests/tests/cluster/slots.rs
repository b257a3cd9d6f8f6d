//! Adds and removes shard groups and nodes while clients write, read and search. No image may be lost or duplicated, no
//! write may take effect twice, and no read may fail, while hash slots move between the groups.
//!
//! ```text
//! cargo build --workspace --bins
//! cargo test --workspace --test cluster slots -- --ignored --nocapture
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_integration_tests::chaos::final_checks::{Recall, check_searches_on_any_replica, read_all};
use omma_integration_tests::chaos::load::{Load, LoadOptions};
use omma_integration_tests::chaos::values;
use omma_integration_tests::client::{Client, by_vector, request_id, retrying};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::{Shape, image_count, not_converged};
use omma_integration_tests::note;
use omma_integration_tests::replicas::node_status;
use omma_integration_tests::vectors::seed;
use omma_proto::v1::{
    Consistency, DeleteImagesRequest, DrainNodeRequest, GetImageRequest, ListMovesRequest, NodeState,
    PauseMovesRequest, Query, RemoveNodeRequest, ResumeMovesRequest, SearchRequest, SetGroupCountRequest,
    UpsertImagesRequest, UpsertImagesResponse, WriteEffect,
};
use tokio::task::JoinHandle;
use tokio::time::Instant;

const COLLECTION: &str = "slots";
/// The maximum time for all moves to finish, with a margin for busy machines.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(150);
/// The tolerance for recall after the moves. It applies below the collection's target, because an index may lower `ef`
/// to that.
const MAX_RECALL_LOSS: f64 = 0.005;
/// The number of images per request, enough to span many slots.
const BATCH_SIZE: usize = 20;

pub(crate) async fn set_groups(client: &Client, groups: u32) -> Result<()> {
    retrying("SetGroupCount", REBALANCE_TIMEOUT, || {
        let mut client = client.cluster();
        async move {
            client
                .set_group_count(SetGroupCountRequest {
                    group_count: groups,
                    ..Default::default()
                })
                .await
        }
    })
    .await?;
    Ok(())
}

/// Waits until there are `groups` groups with equal shares of the slots, and no slots move.
pub(crate) async fn shared(cluster: &Cluster, groups: usize) -> Result<()> {
    let started_at = Instant::now();
    cluster
        .wait_until("shared", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let moves = cluster
                .client()?
                .cluster()
                .list_moves(ListMovesRequest::default())
                .await?
                .into_inner();
            ensure!(moves.slot_moves.is_empty(), "{:?}", moves.slot_moves);
            let slots: Vec<u32> = status
                .groups
                .iter()
                .filter(|g| g.group_id != 0)
                .map(|g| g.slot_count)
                .collect();
            ensure!(slots.len() == groups && slots.iter().sum::<u32>() == 4096, "{slots:?}");
            ensure!(
                slots.iter().max().unwrap_or(&0) - slots.iter().min().unwrap_or(&0) <= 1,
                "{slots:?}"
            );
            Ok(())
        })
        .await?;
    note!("{groups} groups after {:.1?}", started_at.elapsed());
    Ok(())
}

/// Waits until no replica moves, and each node has replicas.
async fn wait_for_replica_moves(cluster: &Cluster) -> Result<()> {
    cluster
        .wait_until("settled", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let moves = cluster
                .client()?
                .cluster()
                .list_moves(ListMovesRequest::default())
                .await?
                .into_inner();
            ensure!(moves.moves.is_empty(), "{:?}", moves.moves);
            let replicas: Vec<u32> = status.nodes.iter().map(|node| node.replica_count).collect();
            ensure!(replicas.iter().all(|count| *count > 0), "{replicas:?}");
            note!("replicas of each node: {replicas:?}");
            Ok(())
        })
        .await
}

/// A background task that reads without retries, and fails on the first error.
struct Reader {
    stop: Arc<AtomicBool>,
    reads: Arc<AtomicU64>,
    task: JoinHandle<Result<Duration>>,
}

impl Reader {
    /// Starts reading the `present` images by ID and by embedding, at every consistency level.
    fn begin(client: &Client, seed: u64, present: Vec<(String, u64)>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let reads = Arc::new(AtomicU64::new(0));
        let client = client.clone();
        let stopped = stop.clone();
        let count = reads.clone();
        let task = tokio::spawn(async move {
            let levels = [Consistency::Linearizable, Consistency::Any, Consistency::Session];
            let mut longest = Duration::ZERO;
            for ((id, value), level) in present.iter().cycle().zip(levels.into_iter().cycle()) {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let started_at = Instant::now();
                read(&client, seed, (id, *value), level)
                    .await
                    .with_context(|| format!("{id} at {level:?}"))?;
                longest = longest.max(started_at.elapsed());
                count.fetch_add(2, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Ok(longest)
        });
        Self { stop, reads, task }
    }

    async fn finish(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let longest = self.task.await??;
        note!(
            "{} reads, none failed; the longest two took {longest:.2?}",
            self.reads.load(Ordering::Relaxed)
        );
        Ok(())
    }
}

async fn read(client: &Client, seed: u64, (id, value): (&str, u64), level: Consistency) -> Result<()> {
    let collection = COLLECTION.to_owned();
    let query = Query {
        target: Some(by_vector(&values::vector(seed, value))),
        k: 5,
        ..Default::default()
    };

    let search = SearchRequest {
        collection: collection.clone(),
        query: Some(query),
        consistency: level.into(),
        ..Default::default()
    };

    let hits = client.searches().search(search).await?.into_inner().hits;
    let distinct: BTreeSet<_> = hits.iter().map(|hit| &hit.id).collect();
    ensure!(distinct.len() == hits.len(), "an image is a hit twice: {hits:?}");
    ensure!(
        hits.first().is_some_and(|hit| hit.id == id),
        "it is not found: {hits:?}"
    );

    let get = GetImageRequest {
        collection,
        id: id.to_owned(),
        consistency: level.into(),
        ..Default::default()
    };
    client.images().get_image(get).await?;
    Ok(())
}

/// Acknowledged writes that are sent again after slots have moved.
struct ReplayedWrites {
    upserts: Vec<UpsertImagesRequest>,
    deletes: Vec<DeleteImagesRequest>,
    /// Images that remain after all writes, with their values.
    remaining: Vec<(String, u64)>,
}

impl ReplayedWrites {
    /// Upserts batches, then updates half of each batch and deletes the rest.
    async fn begin(client: &Client, seed: u64) -> Result<Self> {
        let collection = COLLECTION.to_owned();
        let mut upserts = Vec::new();
        let mut deletes = Vec::new();
        let mut remaining = Vec::new();
        for batch in 0..5usize {
            let id = |i: usize| format!("batch-{batch}-{i}");
            let value = |i: usize, round: usize| (1 << 40) + ((batch * BATCH_SIZE + i) * 2 + round) as u64;
            let images = |round, to| (0..to).map(|i| values::image(seed, &id(i), value(i, round))).collect();
            let upsert = |images| UpsertImagesRequest {
                collection: collection.clone(),
                images,
                request_id: request_id(),
            };
            let first = upsert(images(0, BATCH_SIZE));
            ensure!(effects(client, &first).await? == [WriteEffect::Created; BATCH_SIZE]);
            let second = upsert(images(1, BATCH_SIZE / 2));
            ensure!(effects(client, &second).await? == [WriteEffect::Updated; BATCH_SIZE / 2]);
            let ids = (BATCH_SIZE / 2..BATCH_SIZE).map(id).collect();
            let delete = DeleteImagesRequest {
                collection: collection.clone(),
                ids,
                request_id: request_id(),
                ..Default::default()
            };
            ensure!(
                client
                    .images()
                    .delete_images(delete.clone())
                    .await?
                    .into_inner()
                    .deleted_count
                    == BATCH_SIZE as u32 / 2
            );
            upserts.push(first);
            upserts.push(second);
            deletes.push(delete);
            remaining.extend((0..BATCH_SIZE / 2).map(|i| (id(i), value(i, 1))));
        }
        Ok(Self {
            upserts,
            deletes,
            remaining,
        })
    }

    /// Sends all writes again. They must get the same responses and have no effect.
    async fn replay(&self, client: &Client) -> Result<()> {
        for upsert in &self.upserts {
            let expected = if upsert.images.len() == BATCH_SIZE {
                WriteEffect::Created
            } else {
                WriteEffect::Updated
            };
            let actual = effects(client, upsert).await?;
            ensure!(
                actual.iter().all(|effect| *effect == expected),
                "{actual:?} instead of {expected:?}"
            );
        }
        for delete in &self.deletes {
            let actual = client
                .images()
                .delete_images(delete.clone())
                .await?
                .into_inner()
                .deleted_count;
            ensure!(actual == BATCH_SIZE as u32 / 2, "{actual} deleted");
        }
        for (index, upsert) in self.upserts.iter().enumerate() {
            for (i, image) in upsert.images.iter().enumerate() {
                let stored_image = client.get(COLLECTION, &image.id).await?;
                ensure!(
                    stored_image.is_some() == (i < BATCH_SIZE / 2),
                    "{} was brought back, or lost",
                    image.id
                );
                let same = stored_image.is_none_or(|stored_image| stored_image.attributes == image.attributes);
                ensure!(
                    same == (index % 2 == 1 || i >= BATCH_SIZE / 2),
                    "{} does not match the last upsert",
                    image.id
                );
            }
        }
        Ok(())
    }
}

async fn effects(client: &Client, upsert: &UpsertImagesRequest) -> Result<Vec<WriteEffect>> {
    let response: UpsertImagesResponse = client.images().upsert_images(upsert.clone()).await?.into_inner();
    ensure!(response.results.iter().all(|r| r.error.is_none()), "{response:?}");
    Ok(response.results.iter().map(|r| r.effect()).collect())
}

async fn start(name: &str) -> Result<(Cluster, Vec<Client>, u64)> {
    let options = ClusterOptions {
        coordinators: 2,
        ..ClusterOptions::named(name)
    };

    // The log is short, so that replicas need snapshots after an absence.
    let cluster = Cluster::start_large(options.shard_flags(&[
        "--snapshot-every",
        "300",
        "--keep-logs",
        "100",
        "--exact-search-below",
        "0",
    ]))
    .await?;
    let clients = (0..cluster.coordinators())
        .map(|i| cluster.coordinator_client(i))
        .collect::<Result<Vec<_>>>()?;
    clients[0].create(COLLECTION, Some(values::DIMENSION as u32)).await?;
    Ok((cluster, clients, seed(name)))
}

/// Data that stays constant while slots move, and the recall measured before the moves.
struct Baseline {
    recall: Recall,
    measured: f64,
    repeats: ReplayedWrites,
    static_images: Vec<(String, u64)>,
}

impl Baseline {
    async fn prepare(cluster: &Cluster, seed: u64) -> Result<Self> {
        let client = &cluster.coordinator_client(0)?;
        let recall = Recall::prepare(client, COLLECTION, seed).await?;
        let measured = recall.measure(cluster, &BTreeMap::new()).await?;
        let static_images: Vec<_> = (0..300u64).map(|i| (format!("still-{i}"), (1 << 41) + i)).collect();
        for images in static_images.chunks(100) {
            let images = images
                .iter()
                .map(|(id, value)| values::image(seed, id, *value))
                .collect();
            client.store(COLLECTION, images, REBALANCE_TIMEOUT).await?;
        }
        Ok(Self {
            recall,
            measured,
            repeats: ReplayedWrites::begin(client, seed).await?,
            static_images,
        })
    }

    /// Ends the load. Checks that the replicas are equal, the history is linearizable, and the number of images is
    /// right.
    async fn check(&self, cluster: &Cluster, clients: &[Client], load: Load, shape: Shape) -> Result<()> {
        load.wait_for(50, REBALANCE_TIMEOUT).await?;
        let observations = load.finish().await?;
        let status = cluster
            .wait_until("equal", REBALANCE_TIMEOUT, async |_: &Cluster, status| {
                not_converged(&status, shape).map_or(Ok(status), |reason| Err(anyhow::anyhow!(reason)))
            })
            .await?;
        let present = read_all(&clients[0], COLLECTION, &observations).await?;
        observations.history.check()?;
        let violations = observations.violations();
        ensure!(
            violations.is_empty(),
            "{} violations:\n  {}",
            violations.len(),
            violations.join("\n  ")
        );
        let expected = present.len() + Recall::IMAGES + self.static_images.len() + self.repeats.remaining.len();
        ensure!(
            image_count(&status) == expected as u64,
            "{} images of {expected}",
            image_count(&status)
        );
        check_searches_on_any_replica(&clients[0], COLLECTION, &observations, &present).await?;
        let mut others = present;
        others.extend(self.static_images.iter().cloned());
        others.extend(self.repeats.remaining.iter().cloned());
        let measured = self.recall.measure(cluster, &others).await?;
        ensure!(
            measured >= self.measured.min(DEFAULT_TARGET_RECALL) - MAX_RECALL_LOSS,
            "recall@10 was {:.4} and is {measured:.4}",
            self.measured
        );
        note!("{:?}, {:?}", observations.history.tally(), observations.counts());
        Ok(())
    }
}

/// Drains nodes and removes them from the cluster.
async fn remove_nodes(cluster: &Cluster, client: &Client, nodes: [usize; 2]) -> Result<()> {
    let started_at = Instant::now();
    for node in nodes {
        let node = cluster.shard_address(node)?.to_owned();
        retrying("DrainNode", REBALANCE_TIMEOUT, || {
            let mut client = client.cluster();
            let node = node.clone();
            async move {
                client
                    .drain_node(DrainNodeRequest {
                        node,
                        ..Default::default()
                    })
                    .await
            }
        })
        .await?;
    }
    cluster
        .wait_until("drained", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            for node in nodes {
                let state = node_status(cluster, &status, node)?.state();
                ensure!(state == NodeState::Drained, "shard node {node} is {state:?}");
            }
            Ok(())
        })
        .await?;
    for node in nodes {
        cluster.kill(node)?;
        let node = cluster.shard_address(node)?.to_owned();
        client
            .cluster()
            .remove_node(RemoveNodeRequest {
                node,
                ..Default::default()
            })
            .await?;
    }
    note!("two nodes drained and gone after {:.1?}", started_at.elapsed());
    Ok(())
}

/// Changes from 3 nodes and 3 groups to 5 nodes and 6 groups, and back.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: reshards twice under load"]
async fn groups_and_nodes_are_added_and_removed_under_load() -> Result<()> {
    let (mut cluster, clients, seed) = start("slots").await?;
    let baseline = Baseline::prepare(&cluster, seed).await?;
    // The reader expects the baseline on followers too.
    cluster.wait_converged(REBALANCE_TIMEOUT).await?;
    let load = Load::start(
        &clients,
        &LoadOptions {
            collection: COLLECTION.to_owned(),
            seed,
            clients: 2,
            image_collection: None,
        },
    );

    let reader = Reader::begin(&clients[1], seed, baseline.static_images.clone());
    let joined = [cluster.add_node()?, cluster.add_node()?];
    set_groups(&clients[0], 6).await?;
    shared(&cluster, 6).await?;
    wait_for_replica_moves(&cluster).await?;
    baseline.repeats.replay(&clients[1]).await.context("after 6 groups")?;
    set_groups(&clients[0], 3).await?;
    shared(&cluster, 3).await?;
    baseline.repeats.replay(&clients[1]).await.context("after 3 groups")?;
    remove_nodes(&cluster, &clients[0], joined).await?;
    reader.finish().await?;
    baseline.check(&cluster, &clients, load, cluster.shape()).await
}

/// Two nodes join while the number of groups changes. The metadata leader, which runs the moves, is killed several
/// times.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: reshards under load while nodes are killed"]
async fn resharding_survives_crashes_of_the_metadata_leader() -> Result<()> {
    let (mut cluster, clients, seed) = start("slots_and_nodes").await?;
    let baseline = Baseline::prepare(&cluster, seed).await?;
    let load = Load::start(
        &clients,
        &LoadOptions {
            collection: COLLECTION.to_owned(),
            seed,
            clients: 2,
            image_collection: None,
        },
    );
    cluster.add_node()?;
    cluster.add_node()?;
    for round in 0..3 {
        // Each round starts its own moves, because those of the previous round may have finished.
        set_groups(&clients[0], 6 + round).await?;
        cluster
            .wait_until("moving", REBALANCE_TIMEOUT, async |cluster: &Cluster, _| {
                let moves = cluster
                    .client()?
                    .cluster()
                    .list_moves(ListMovesRequest::default())
                    .await?
                    .into_inner();
                ensure!(!moves.slot_moves.is_empty(), "no slots are moving");
                Ok(())
            })
            .await?;
        let metadata_leader = cluster.wait_for_metadata_leader(REBALANCE_TIMEOUT).await?;
        cluster.kill(metadata_leader)?;
        load.wait_for(20, REBALANCE_TIMEOUT)
            .await
            .with_context(|| format!("round {round}"))?;
        cluster.restart(metadata_leader)?;
        if round == 0 {
            pause(&clients[0]).await?;
            load.wait_for(50, REBALANCE_TIMEOUT)
                .await
                .context("while moves are paused")?;
            resume(&clients[0]).await?;
        }
    }
    shared(&cluster, 8).await?;
    set_groups(&clients[0], 3).await?;
    shared(&cluster, 3).await?;
    baseline.repeats.replay(&clients[1]).await?;
    baseline
        .check(
            &cluster,
            &clients,
            load,
            Shape {
                nodes: 5,
                ..cluster.shape()
            },
        )
        .await
}

async fn pause(client: &Client) -> Result<()> {
    retrying("PauseMoves", REBALANCE_TIMEOUT, || {
        let mut client = client.cluster();
        async move { client.pause_moves(PauseMovesRequest { ..Default::default() }).await }
    })
    .await
    .map(drop)
}

async fn resume(client: &Client) -> Result<()> {
    retrying("ResumeMoves", REBALANCE_TIMEOUT, || {
        let mut client = client.cluster();
        async move { client.resume_moves(ResumeMovesRequest { ..Default::default() }).await }
    })
    .await
    .map(drop)
}
