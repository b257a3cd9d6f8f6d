//! Starts the processes of a test cluster.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use anyhow::Result;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use super::{Cluster, ClusterOptions, ClusterPaths, Coordinator, Shard};
use crate::folders::{binary, target_folder};
use crate::network::{Network, Party};
use crate::ports::free_port;
use crate::process::Process;
use crate::runtime::onnxruntime;
use crate::secrets::Secrets;
use crate::watchdog::Watchdog;

/// The maximum time for a new cluster to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns how many tests may run a cluster at once: `OMMA_TEST_CLUSTERS`, or one for each CPU core.
fn max_clusters() -> u32 {
    let configured = std::env::var("OMMA_TEST_CLUSTERS")
        .ok()
        .and_then(|count| count.parse().ok());
    configured.unwrap_or_else(|| omma_common::cpu::core_count() as u32)
}

/// Waits until `count` more clusters may run; more than that would cause timeouts. A test reserves its turn only once,
/// for all of its clusters, and keeps it until it ends.
async fn reserve_clusters(count: u32) -> Result<()> {
    static CLUSTERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(max_clusters() as usize));
    // Each test has its own thread.
    thread_local!(static RESERVED: RefCell<Option<SemaphorePermit<'static>>> = const { RefCell::new(None) });

    if RESERVED.with_borrow(Option::is_none) {
        RESERVED.set(Some(CLUSTERS.acquire_many(count.min(max_clusters())).await?));
    }
    Ok(())
}

impl Cluster {
    /// Starts a cluster and waits until it is ready.
    pub async fn start(options: ClusterOptions) -> Result<Self> {
        reserve_clusters(1).await?;
        let cluster = Self::spawn(options, &onnxruntime().await?)?;
        cluster.wait_ready(READY_TIMEOUT).await?;
        Ok(cluster)
    }

    /// Starts a cluster that will grow or be loaded so much that it counts as two.
    pub async fn start_large(options: ClusterOptions) -> Result<Self> {
        reserve_clusters(2).await?;
        Self::start(options).await
    }

    /// Returns the default cluster that tests without faults share. Each test must use its own collections. The cluster
    /// stops when the last test that uses it ends, because even an idle debug build takes a third of a core.
    pub async fn shared() -> Result<Arc<Self>> {
        static SHARED: Mutex<(Weak<Cluster>, usize)> = Mutex::const_new((Weak::new(), 0));
        // Keeps the cluster alive until the test ends. Each test runs on its own thread.
        thread_local!(static KEEP_ALIVE: Cell<Option<Arc<Cluster>>> = const { Cell::new(None) });

        reserve_clusters(1).await?;
        let (running, start_count) = &mut *SHARED.lock().await;
        let cluster = match running.upgrade() {
            Some(cluster) => cluster,
            None => {
                *start_count += 1;
                Arc::new(Self::start(ClusterOptions::named(&format!("shared-{start_count}"))).await?)
            }
        };
        *running = Arc::downgrade(&cluster);
        KEEP_ALIVE.set(Some(Arc::clone(&cluster)));
        Ok(cluster)
    }

    fn spawn(options: ClusterOptions, runtime: &Path) -> Result<Self> {
        let target = target_folder()?;
        let logs = target.join("cluster-logs").join(&options.name);
        if logs.exists() {
            // Rerunning a failed test must not destroy the logs of its failure.
            let previous_logs = logs.with_file_name(format!("{}.previous", options.name));
            if previous_logs.exists() {
                std::fs::remove_dir_all(&previous_logs)?;
            }
            std::fs::rename(&logs, previous_logs)?;
        }
        std::fs::create_dir_all(&logs)?;
        let run = target
            .join("cluster-data")
            .join(format!("{}-{}", options.name, std::process::id()));
        std::fs::create_dir_all(&run)?;
        let watchdog = Watchdog::start(&run)?;
        let secrets = options.secured.then(|| Secrets::new(&run)).transpose()?;

        let addresses: Vec<String> = addresses(options.shard_nodes)?;
        let peers = addresses.join(",");
        let mut network = options.proxied.then(|| Network::new(&run));
        let tls = secrets.iter().flat_map(|secrets| secrets.peer_flags("shard")).collect();
        let runtime = runtime.to_owned();
        let paths = ClusterPaths {
            run: run.clone(),
            logs: logs.clone(),
            runtime,
            peers: peers.clone(),
            tls,
        };

        let mut shards = Vec::new();
        for (i, address) in addresses.iter().enumerate() {
            shards.push(shard(&options, &paths, network.as_mut(), i, address)?);
        }
        let mut coordinators = Vec::new();
        for (i, address) in self::addresses(options.coordinators)?.into_iter().enumerate() {
            let admin = new_address()?;
            let mut arguments = flags(&[
                ("--listen", &address),
                ("--admin-listen", &admin),
                ("--shard-nodes", &peers),
            ]);
            arguments.extend(options.coordinator_flags.iter().cloned());
            arguments.extend(
                secrets
                    .iter()
                    .flat_map(|secrets| [secrets.peer_flags("coordinator"), secrets.public_flags()].concat()),
            );
            let name = Party::Coordinator(i).to_string();
            let log = logs.join(format!("{name}.log"));
            let state_folder = run.join(&name).display().to_string();
            let process = Process::new(name, binary(&options.coordinator_binary)?, arguments, log, &run)
                .environment(&[("XDG_STATE_HOME".to_owned(), state_folder)]);
            coordinators.push(Coordinator {
                process,
                address,
                admin,
            });
        }

        let cluster = Self {
            options,
            shards,
            coordinators,
            network,
            paths,
            secrets,
            _watchdog: watchdog,
        };

        for process in cluster.processes() {
            process.start()?;
        }
        Ok(cluster)
    }

    /// Makes `node` the only entry in `--peers` for the nodes that are added from now on.
    pub fn set_only_peer(&mut self, node: usize) -> Result<()> {
        let address = self.shard_address(node)?.to_owned();
        self.paths.peers = address;
        Ok(())
    }

    /// Starts one more node, which joins the cluster; returns its index.
    pub fn add_node(&mut self) -> Result<usize> {
        self.add_node_with(&self.options.clone())
    }

    /// Starts a read replica, and returns its index. For faults and logs, it is a shard node like any other.
    pub fn add_read_replica(&mut self) -> Result<usize> {
        self.add_node_with(&self.options.clone().shard_flags(&["--read-replica"]))
    }

    fn add_node_with(&mut self, options: &ClusterOptions) -> Result<usize> {
        let node = self.shards.len();
        let address = addresses(1)?.remove(0);
        let shard = shard(options, &self.paths, self.network.as_mut(), node, &address)?;
        shard.process.start()?;
        self.shards.push(shard);
        Ok(node)
    }

    /// Kills all processes, and starts the `nodes` with their data at new addresses. The other nodes stay down. All
    /// processes get the new addresses in `--peers` or `--shard-nodes`.
    pub fn restart_at_new_addresses(&mut self, nodes: &[usize]) -> Result<()> {
        for process in self.processes() {
            process.kill();
        }

        let new_addresses = addresses(nodes.len())?;
        self.paths.peers = new_addresses.join(",");
        for (&node, address) in nodes.iter().zip(&new_addresses) {
            self.shards[node] = shard(&self.options, &self.paths, self.network.as_mut(), node, address)?;
            self.shards[node].process.start()?;
        }
        for coordinator in &self.coordinators {
            coordinator.process.start_with(&["--shard-nodes", &self.paths.peers])?;
        }
        Ok(())
    }

    /// Starts encoder node `i`, which runs until it is dropped. `gpu` is the value of `OMMA_SIMULATED_GPU`, or empty
    /// for no GPU.
    pub fn start_encoder(&self, i: usize, gpu: &str) -> Result<Process> {
        let ClusterPaths {
            run,
            logs,
            runtime,
            peers,
            ..
        } = &self.paths;
        let name = Party::Encoder(i).to_string();
        let data = run.join(&name).display().to_string();
        let runtime = runtime.display().to_string();
        let encoder_flags = flags(&[
            ("--peers", peers),
            ("--name", &name),
            ("--data", &data),
            ("--onnxruntime", &runtime),
        ]);
        let tls = self.secrets.iter().flat_map(|secrets| secrets.peer_flags("encoder"));
        let arguments = std::iter::once("encoder".into()).chain(encoder_flags).chain(tls);
        let log = logs.join(format!("{name}.log"));
        let process = Process::new(name, binary("omma-shard")?, arguments.collect(), log, run);
        let process = process.environment(&[("OMMA_SIMULATED_GPU".to_owned(), gpu.to_owned())]);
        process.start()?;
        Ok(process)
    }
}

/// Prepares shard node `i` without starting it.
fn shard(
    options: &ClusterOptions,
    paths: &ClusterPaths,
    network: Option<&mut Network>,
    i: usize,
    address: &str,
) -> Result<Shard> {
    let admin = new_address()?;
    let data = paths.run.join(format!("shard-{i}"));
    let mut listen = address.to_owned();
    if let Some(network) = network {
        listen = new_address()?;
        network.proxy(Party::Shard(i), address, &listen)?;
    } else if let Some(faults) = &options.rpc_faults {
        listen = new_address()?;
        faults.start_proxy(i, address, &listen)?;
    }

    let mut arguments = flags(&[
        ("--listen", &listen),
        ("--advertise", address),
        ("--admin-listen", &admin),
        ("--data", &data.display().to_string()),
        ("--peers", &paths.peers),
        ("--groups", &options.groups.to_string()),
        ("--replication", &options.replication.to_string()),
        ("--onnxruntime", &paths.runtime.display().to_string()),
    ]);
    arguments.extend(options.shard_flags.iter().chain(&paths.tls).cloned());

    // Not a flag, so that a test can override it.
    let environment = [
        &[("OMMA_DEVICE".to_owned(), "cpu".to_owned())],
        &options.environment[..],
    ]
    .concat();
    let name = Party::Shard(i).to_string();
    let log = paths.logs.join(format!("{name}.log"));
    let process = Process::new(name, binary(&options.shard_binary)?, arguments, log, &paths.run);
    Ok(Shard {
        process: process.environment(&environment),
        address: address.to_owned(),
        admin,
        data,
    })
}

fn addresses(n: usize) -> Result<Vec<String>> {
    (0..n).map(|_| new_address()).collect()
}

fn new_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

fn flags(pairs: &[(&str, &str)]) -> Vec<String> {
    pairs
        .iter()
        .flat_map(|&(flag, value)| [flag.to_owned(), value.to_owned()])
        .collect()
}
