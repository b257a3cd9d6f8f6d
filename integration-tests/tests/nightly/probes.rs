//! Shows how Kubernetes would react to each process's probes during faults, and prints the table in
//! `docs/operations/monitoring.md`. The full-disk scenario needs root. Run with:
//!
//! ```text
//! cargo build --release --workspace --bins
//! cargo test --release --workspace --test nightly probes -- --ignored --nocapture
//! ```
//!
//! `OMMA_TEST_VECTORS` sets the number of vectors; 100,000 by default.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_integration_tests::client::{Client, by_vector, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::disks::{Disk, can_mount};
use omma_integration_tests::kubelet::{Kubelet, KubeletEvent};
use omma_integration_tests::network::{Link, Party};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{Consistency, Query, SearchRequest};
use tokio::time::{Instant, sleep};
use tonic::Request;

const COLLECTION: &str = "probes";
const DIMENSION: usize = 64;
/// Duration of most faults: longer than Kubernetes waits before it kills an unresponsive process.
const FAULT_DURATION: Duration = Duration::from_secs(80);
const SETTLE_TIME: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(120);
const NODES: usize = 3;
const COORDINATORS: usize = 2;
const SEARCH_DEADLINE: Duration = Duration::from_secs(2);
/// Size of the disk that is filled, in bytes.
const DISK_BYTES: u64 = 4 << 30;

/// Statistics of the background searches at consistency level ANY. Ten per second are distributed over the ready
/// coordinators, as a Kubernetes Service would do.
#[derive(Debug, Default)]
struct SearchStats {
    stop: AtomicBool,
    succeeded: AtomicU64,
    failed: AtomicU64,
}

impl SearchStats {
    fn start(coordinators: Vec<(Arc<Kubelet>, Client)>, seed: u64) -> Arc<Self> {
        let counts = Arc::new(Self::default());
        let searches = counts.clone();
        tokio::spawn(async move {
            let mut rng = generator(seed, 5);
            for round in 0.. {
                if searches.stop.load(Ordering::Relaxed) {
                    break;
                }
                let ready: Vec<_> = coordinators.iter().filter(|(kubelet, _)| kubelet.is_ready()).collect();
                let is_success = match ready.get(round % ready.len().max(1)) {
                    Some((_, client)) => search(client, unit_vector(&mut rng, DIMENSION)).await,
                    None => false,
                };
                let count = if is_success {
                    &searches.succeeded
                } else {
                    &searches.failed
                };
                count.fetch_add(1, Ordering::Relaxed);
                sleep(Duration::from_millis(100)).await;
            }
        });
        counts
    }
}

async fn search(client: &Client, vector: Vec<f32>) -> bool {
    let mut request = Request::new(SearchRequest {
        collection: COLLECTION.to_owned(),
        query: Some(Query {
            target: Some(by_vector(&vector)),
            k: 10,
            ..Default::default()
        }),
        consistency: Consistency::Any.into(),
        ..Default::default()
    });
    request.set_timeout(SEARCH_DEADLINE);
    client.searches().search(request).await.is_ok()
}

/// The cluster, with a simulated kubelet for each process.
struct ProbedCluster {
    cluster: Cluster,
    /// Shard nodes, then coordinators.
    kubelets: Vec<Arc<Kubelet>>,
    seed: u64,
}

/// The kubelet events of one process, each with the time since probing began.
type Timeline = Vec<(Duration, KubeletEvent)>;

impl ProbedCluster {
    /// Starts to watch all processes, as if they had just been started.
    fn watch(&mut self) {
        let watch = |port| Arc::new(Kubelet::watch(port));
        self.kubelets = self.cluster.admin_ports().into_iter().map(watch).collect();
    }

    /// Injects a fault, waits for `duration`, and prints a table row. Returns each process's events since the
    /// injection.
    async fn run_scenario(
        &mut self,
        scenario: &str,
        duration: Duration,
        inject: impl AsyncFnOnce(&Cluster) -> Result<()>,
    ) -> Result<Vec<Vec<KubeletEvent>>> {
        self.watch();
        sleep(SETTLE_TIME).await;
        let before: Vec<usize> = self.kubelets.iter().map(|kubelet| kubelet.events().len()).collect();
        let clients = (0..COORDINATORS).map(|i| self.cluster.coordinator_client(i));
        let coordinators = self.kubelets[NODES..]
            .iter()
            .cloned()
            .zip(clients.collect::<Result<Vec<_>>>()?)
            .collect();
        let searches = SearchStats::start(coordinators, self.seed);

        inject(&self.cluster).await?;
        sleep(duration).await;
        searches.stop.store(true, Ordering::Relaxed);

        let events: Vec<Timeline> = self
            .kubelets
            .iter()
            .zip(&before)
            .map(|(kubelet, count)| kubelet.events().split_off(*count))
            .collect();
        let succeeded = searches.succeeded.load(Ordering::Relaxed);
        let failed = searches.failed.load(Ordering::Relaxed);
        ensure!(succeeded > 0, "{scenario}: no search succeeded");
        note!(
            "| {scenario} | {} | {failed} of {} |",
            describe(&events, SETTLE_TIME),
            succeeded + failed
        );
        Ok(events
            .into_iter()
            .map(|timeline| timeline.into_iter().map(|(_, event)| event).collect())
            .collect())
    }

    async fn wait_recovered(&self) -> Result<()> {
        self.cluster.wait_converged(TIMEOUT).await.map(drop)
    }
}

/// Formats the events of all processes, with times relative to `start`.
fn describe(events: &[Timeline], start: Duration) -> String {
    let format_event = |(time, event): &(Duration, KubeletEvent)| {
        let time = time.saturating_sub(start).as_secs();
        match event {
            KubeletEvent::Started => format!("started after {time} s"),
            KubeletEvent::Ready => format!("ready after {time} s"),
            KubeletEvent::NotReady(reason) => format!("not ready after {time} s ({reason})"),
            KubeletEvent::Killed(reason) => format!("killed after {time} s ({reason})"),
        }
    };
    let names = (0..NODES)
        .map(|i| format!("node {i}"))
        .chain((0..COORDINATORS).map(|i| format!("coordinator {i}")));
    let changed = names.zip(events).filter(|(_, changes)| !changes.is_empty());
    let lines: Vec<String> = changed
        .map(|(name, changes)| {
            format!(
                "{name}: {}",
                changes.iter().map(format_event).collect::<Vec<_>>().join(", ")
            )
        })
        .collect();
    if lines.is_empty() {
        "no change".to_owned()
    } else {
        lines.join("; ")
    }
}

async fn fill(client: &Client, seed: u64, count: usize) -> Result<()> {
    const BATCH_SIZE: usize = 250;
    let batches = (0..count).step_by(BATCH_SIZE).map(|first| async move {
        let mut rng = generator(seed, 1_000 + first as u64);
        let images = (first..(first + BATCH_SIZE).min(count))
            .map(|i| vector_image(&format!("v{i}"), unit_vector(&mut rng, DIMENSION)))
            .collect();
        client.store(COLLECTION, images, TIMEOUT).await
    });
    futures::stream::iter(batches)
        .buffer_unordered(4)
        .try_for_each(|_| async { Ok(()) })
        .await
}

/// Checks that only the processes in `except` have kubelet events.
fn check_no_events(scenario: &str, events: &[Vec<KubeletEvent>], except: &[usize]) -> Result<()> {
    for (process, events) in events
        .iter()
        .enumerate()
        .filter(|(process, _)| !except.contains(process))
    {
        ensure!(
            events.is_empty(),
            "{scenario}: process {process} was wrongly considered unhealthy: {events:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of probe timing with 100,000 vectors"]
async fn probes_match_process_health() -> Result<()> {
    let count = std::env::var("OMMA_TEST_VECTORS")
        .ok()
        .and_then(|value| value.parse().ok())
        .unwrap_or(100_000);
    let seed = seed("probes");
    let options = ClusterOptions {
        proxied: true,
        coordinators: COORDINATORS,
        ..ClusterOptions::named("probes")
    };
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    fill(&client, seed, count).await?;
    cluster.wait_converged(TIMEOUT).await?;
    let mut probed = ProbedCluster {
        cluster,
        kubelets: Vec::new(),
        seed,
    };
    note!("| what happens | what Kubernetes would have seen | failed searches at `ANY` |");
    note!("|---|---|---|");

    test_startup(&mut probed, count).await?;
    test_leader_loss(&mut probed).await?;
    test_isolated_node(&mut probed).await?;
    test_isolated_coordinator(&mut probed).await?;
    test_hung_node(&mut probed).await?;
    if can_mount() {
        test_full_disk(&mut probed).await?;
    }
    Ok(())
}

/// Kills and restarts all nodes with their data. None may be ready before its start is complete.
async fn test_startup(probed: &mut ProbedCluster, count: usize) -> Result<()> {
    probed.cluster.kill_all()?;
    let start = Instant::now();
    for node in 0..NODES {
        probed.cluster.restart(node)?;
    }
    probed.watch();
    probed.wait_recovered().await?;
    let elapsed = start.elapsed();
    sleep(SETTLE_TIME).await;
    let events: Vec<Timeline> = probed.kubelets.iter().map(|kubelet| kubelet.events()).collect();
    note!(
        "| all nodes start, with {count} vectors (converged after {elapsed:.1?}) | {} | |",
        describe(&events, Duration::ZERO)
    );
    for (process, events) in events.iter().enumerate() {
        let in_order = matches!(&events[..], [(_, KubeletEvent::Started), (_, KubeletEvent::Ready)]);
        ensure!(
            in_order,
            "process {process} had unexpected events during startup: {events:?}"
        );
    }
    Ok(())
}

async fn test_leader_loss(probed: &mut ProbedCluster) -> Result<()> {
    let status = probed.cluster.wait_caught_up(TIMEOUT).await?;
    let leader = status
        .groups
        .iter()
        .find(|group| group.group_id == 1)
        .context("no group 1")?
        .leader_node_id;
    let node = probed.cluster.node_by_id(&status, leader)?;
    let scenario = format!("node {node}, which leads, dies");
    let events = probed
        .run_scenario(&scenario, FAULT_DURATION / 2, async |cluster| cluster.kill(node))
        .await?;
    check_no_events(&scenario, &events, &[node])?;
    ensure!(
        matches!(&*events[node], [KubeletEvent::NotReady(_)]),
        "a dead process gets traffic: {:?}",
        events[node]
    );
    probed.cluster.restart(node)?;
    probed.wait_recovered().await
}

/// Cuts all links between `party` and `others`.
fn cut_off(cluster: &Cluster, party: Party, others: &[Party]) -> Result<()> {
    for &other in others {
        cluster.network()?.set(other, party, Link::Cut);
        cluster.network()?.set(party, other, Link::Cut);
    }
    Ok(())
}

/// Isolates a node. It must stay ready, because it could serve processes that still reach it, and coordinators detect
/// unreachable nodes themselves.
async fn test_isolated_node(probed: &mut ProbedCluster) -> Result<()> {
    let scenario = "node 1 is cut off from all others";
    let others = [
        Party::Shard(0),
        Party::Shard(2),
        Party::Coordinator(0),
        Party::Coordinator(1),
    ];
    let events = probed
        .run_scenario(scenario, FAULT_DURATION, async |cluster| {
            cut_off(cluster, Party::Shard(1), &others)
        })
        .await?;
    check_no_events(scenario, &events, &[])?;
    probed.cluster.network()?.heal();
    probed.wait_recovered().await
}

/// A coordinator that reaches no shard node gets no traffic, but is not killed.
async fn test_isolated_coordinator(probed: &mut ProbedCluster) -> Result<()> {
    let scenario = "coordinator 1 is cut off from all nodes, for 80 s";
    let nodes = [Party::Shard(0), Party::Shard(1), Party::Shard(2)];
    let cut = async |cluster: &Cluster| {
        cut_off(cluster, Party::Coordinator(1), &nodes)?;
        sleep(FAULT_DURATION).await;
        cluster.network()?.heal();
        Ok(())
    };
    let events = probed.run_scenario(scenario, SETTLE_TIME, cut).await?;
    check_no_events(scenario, &events, &[NODES + 1])?;
    let coordinator_events = &events[NODES + 1];
    ensure!(
        matches!(&**coordinator_events, [KubeletEvent::NotReady(_), KubeletEvent::Ready]),
        "unexpected events for an isolated coordinator: {coordinator_events:?}"
    );
    probed.wait_recovered().await
}

/// A process that hangs gets no traffic, and is killed.
async fn test_hung_node(probed: &mut ProbedCluster) -> Result<()> {
    let scenario = "node 2 hangs (SIGSTOP)";
    let events = probed
        .run_scenario(scenario, FAULT_DURATION, async |cluster| cluster.pause(2))
        .await?;
    check_no_events(scenario, &events, &[2])?;
    ensure!(
        matches!(&*events[2], [KubeletEvent::NotReady(_), KubeletEvent::Killed(_)]),
        "a hung process was not killed: {:?}",
        events[2]
    );
    probed.cluster.resume(2)?;
    probed.wait_recovered().await
}

async fn test_full_disk(probed: &mut ProbedCluster) -> Result<()> {
    probed.cluster.kill(2)?;
    let disk = Disk::in_memory(probed.cluster.data_folder(2)?, DISK_BYTES)?;
    probed.cluster.restart(2)?;
    probed.wait_recovered().await?;
    let client = probed.cluster.client()?;
    let seed = probed.seed;
    let scenario = "node 2's disk is full, while others write";
    let fill_up = async |_: &Cluster| {
        disk.resize(disk.used()? + (1 << 20))?;
        let end = Instant::now() + FAULT_DURATION;
        let mut rng = generator(seed, 9);
        for i in 0.. {
            if Instant::now() > end {
                break;
            }
            let image = vector_image(&format!("full{i}"), unit_vector(&mut rng, DIMENSION));
            // Fails while node 2 leads the image's group.
            let _ = client.upsert(COLLECTION, vec![image]).await;
        }
        Ok(())
    };
    let events = probed.run_scenario(scenario, SETTLE_TIME, fill_up).await?;
    check_no_events(scenario, &events, &[])?;
    disk.resize(DISK_BYTES)?;
    probed.wait_recovered().await?;
    // The disk can only be unmounted when no process uses it.
    probed.cluster.kill_all()
}
