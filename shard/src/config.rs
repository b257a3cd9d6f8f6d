//! Command-line flags and configuration of a shard node.

use std::path::PathBuf;
use std::time::Duration;

use omma_common::cpu::core_count;
use omma_common::limits::{MAX_MESSAGE_BYTES, MAX_SUBSCRIPTIONS};
use omma_encoder::{Device, EncoderConfig, ModelSource};
use omma_engine::images::{IndexingConfig, RecordCache};
use omma_engine::memory::MemoryMonitor;
use omma_index::{DEFAULT_FULL_SCAN_THRESHOLD, DEFAULT_IVF_THRESHOLD, DEFAULT_MAX_SEGMENT_SIZE, Quantization};
use omma_raft::disk_space::DiskSpace;
use omma_raft::group::RaftTimings;
use omma_raft::group::timings::{DEFAULT_ELECTION_MILLIS, DEFAULT_SNAPSHOT_MIB_PER_SECOND};
use omma_server::admin::Probes;
use omma_server::background::BackgroundBudget;
use omma_server::rpc::InProcessChannel;
use omma_server::security::PeerTlsArgs;
use omma_server::serve::ConnectionLimits;

use crate::memory_shares::{MIN_MEMORY_MIB, MemoryShares, parallelism};

/// Without `--memory-limit-mib`, each cache defaults to at most the total memory divided by this.
const CACHE_MEMORY_DIVISOR: u64 = 32;

/// Flags of a shard node.
#[derive(Debug, Clone, clap::Args)]
pub struct ShardArgs {
    /// Folder for this node's data. Only one running node may use it.
    #[arg(long = "data", env = "OMMA_DATA", value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// Address to listen on for coordinators and other shard nodes.
    #[arg(
        long,
        env = "OMMA_LISTEN",
        default_value = "127.0.0.1:7701",
        value_name = "HOST:PORT"
    )]
    pub listen: String,
    /// Address at which coordinators and other shard nodes reach this node. Defaults to the --listen address.
    #[arg(long, env = "OMMA_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Shard nodes that form a new cluster, including this one. The cluster forms once all of them are up. A node that
    /// joins later can use any of them to find the cluster. By default, this node forms a single-node cluster.
    #[arg(long, env = "OMMA_PEERS", value_delimiter = ',', value_name = "HOST:PORT,…")]
    pub peers: Vec<String>,
    /// Number of shard groups of a new cluster. Defaults to 3. `omma cluster groups` changes it later.
    #[arg(long, env = "OMMA_GROUPS")]
    pub groups: Option<u32>,
    /// Number of replicas of each shard group in a new cluster. Defaults to 3. `omma cluster replication` changes it
    /// later.
    #[arg(long, env = "OMMA_REPLICATION")]
    pub replication: Option<u32>,
    /// Join the cluster of --peers as a read replica, which copies all shard groups and serves searches, but never
    /// votes. When it is stopped, it leaves the cluster and deletes its data.
    #[arg(long, env = "OMMA_READ_REPLICA", requires_if("true", "peers"))]
    pub read_replica: bool,
    /// Failure zone of this node. The replicas of each shard group and the voters of the metadata group are spread over
    /// zones.
    #[arg(long, env = "OMMA_ZONE", default_value = "")]
    pub zone: String,
    /// Raft election timeout in milliseconds. Followers elect a new leader if they do not hear from the current one for
    /// this long, and writes resume shortly after. Increase it on slow networks. Must be the same on all nodes.
    #[arg(long, env = "OMMA_ELECTION_TIMEOUT", default_value_t = DEFAULT_ELECTION_MILLIS, value_name = "MILLISECONDS",
          value_parser = clap::value_parser!(u64).range(100..=60_000))]
    pub election_timeout: u64,
    /// Replace a node that has been offline for this many seconds, if other nodes can take its replicas. 0 disables
    /// replacement. A read replica is removed after this time, or after 30 seconds at most. Must be the same on all
    /// nodes.
    #[arg(long, env = "OMMA_REPLACE_AFTER", default_value_t = 600, value_name = "SECONDS")]
    pub replace_after: u64,
    /// Remember each write for at least this many seconds, so that a retry with the same request ID is not applied
    /// twice.
    #[arg(long, env = "OMMA_RETRY_WINDOW", default_value_t = 600, value_name = "SECONDS",
          value_parser = clap::value_parser!(u64).range(1..=7 * 86_400))]
    pub retry_window: u64,
    /// Erase deleted data from the disk at least this often. Each erasure rewrites the replicas that had deletions.
    #[arg(long, env = "OMMA_ERASURE_INTERVAL", default_value_t = 20 * 3600, value_name = "SECONDS",
          value_parser = clap::value_parser!(u64).range(1..=30 * 86_400))]
    pub erasure_interval: u64,
    /// Fail a job that has made no progress for this many seconds because of errors. The limit is 12 times as long if
    /// the cluster is merely overloaded, and 1/20 as long for errors that retries cannot fix.
    #[arg(long, default_value_t = 300, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=7 * 86_400))]
    pub job_progress_deadline: u64,
    /// Flush a replica's state, and allow its log to be truncated, after this many log entries.
    #[arg(long, default_value_t = 5_000, value_name = "ENTRIES")]
    pub snapshot_every: u64,
    /// Log entries to keep for replicas that lag behind. A replica that lags further receives a snapshot.
    #[arg(long, default_value_t = 5_000, value_name = "ENTRIES")]
    pub keep_logs: u64,
    /// Maximum size of the log entries that one replica keeps, in MiB. A replica keeps a quarter of this if the disk is
    /// nearly full, and more while it sends a snapshot. The log files use up to twice the size of their entries, plus
    /// 100 MiB per node.
    #[arg(long, default_value_t = 256, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub keep_logs_mib: u64,
    /// Maximum rate at which this node sends snapshots to new and lagging replicas, in MiB per second for all groups
    /// together. 0 means no limit.
    #[arg(long, default_value_t = DEFAULT_SNAPSHOT_MIB_PER_SECOND, value_name = "MIB",
          value_parser = clap::value_parser!(u64).range(..=1 << 20))]
    pub snapshot_rate_mib: u64,
    /// Vector precision in HNSW indexes, for collections that do not set one: i16 (2 bytes per dimension, the default)
    /// or i8 (1 byte: less memory, but searches rescore more candidates). Hits are always ranked by the stored
    /// embeddings. Changing it rebuilds the indexes.
    #[arg(long)]
    pub quantization: Option<Quantization>,
    /// Scan a segment of a vector index exhaustively if fewer than this many of its vectors pass the search's filter.
    #[arg(long, default_value_t = DEFAULT_FULL_SCAN_THRESHOLD, value_name = "VECTORS")]
    pub exact_search_below: usize,
    /// Switch a vector index from HNSW to IVF once it has this many vectors in one shard group. If half of the node's
    /// memory is in use, the threshold drops to a quarter. Does not apply to collections with the index type hnsw.
    #[arg(long, default_value_t = DEFAULT_IVF_THRESHOLD as u32, value_name = "VECTORS",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub ivf_threshold: u32,
    /// Maximum size of a merged IVF segment. Larger segments make searches faster, but need more memory to be merged.
    #[arg(long, default_value_t = DEFAULT_MAX_SEGMENT_SIZE as u32, value_name = "VECTORS",
          value_parser = clap::value_parser!(u32).range(1..=1 << 26))]
    pub max_segment_size: u32,
    /// Maximum indexing backlog per collection and shard group. Above it, writes are delayed and then rejected.
    #[arg(long, default_value_t = 75_000, value_name = "IMAGES")]
    pub max_unindexed: usize,
    /// While the node serves searches, upserts to a collection are slowed to this many images per second and CPU core,
    /// to protect search latency. 0 disables the limit.
    #[arg(long, default_value_t = 500, value_name = "IMAGES")]
    pub bulk_rate_per_core: u32,
    /// Maximum memory of the whole process including indexes, in MiB. The node rejects new images as it approaches this
    /// limit. Defaults to the memory of the container or machine. Linux only.
    #[arg(long, env = "OMMA_MAX_MEMORY_MIB", value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..1 << 40))]
    pub max_memory_mib: Option<u64>,
    /// Memory budget for everything except indexes, in MiB; at least 512. It determines the defaults for caches,
    /// decoding, queued images and the maximum image size. Models that are added to the cluster may use up to half of
    /// this amount, and larger ones are rejected.
    #[arg(long, env = "OMMA_MEMORY_LIMIT_MIB", value_name = "MIB",
          value_parser = clap::value_parser!(u64).range(MIN_MEMORY_MIB..))]
    pub memory_limit_mib: Option<u64>,
    /// Size of the store's cache and of the embedding cache, in MiB each. Defaults to 1/16 of --memory-limit-mib if
    /// that is set, and otherwise to 1/32 of the total memory, up to 512.
    #[arg(long, value_name = "MIB")]
    pub cache_mib: Option<usize>,
    /// Free space to keep on the data folder's disk, in MiB. Below this amount, the node rejects new images. Below half
    /// of it, the node stops writing checkpoints, and below a quarter, it stops all writes. 0 disables the checks.
    #[arg(long, env = "OMMA_MIN_FREE_DISK", default_value_t = 512, value_name = "MIB")]
    pub min_free_disk: u64,
    /// Limits of each tenant.
    #[command(flatten)]
    pub tenants: TenantArgs,
    /// TLS between nodes.
    #[command(flatten)]
    pub peer_tls: PeerTlsArgs,
    /// Limits of the connections to this node.
    #[command(flatten)]
    pub connections: ConnectionLimits,
    /// Fraction of queries that are repeated with an exact search to measure recall, from 0 to 1. These searches use at
    /// most 5% of one core.
    #[arg(long, env = "OMMA_RECALL_SAMPLE", default_value_t = 0.001, value_name = "SHARE")]
    pub recall_sample: f64,
    /// Encoder settings.
    #[command(flatten)]
    pub encoder: EncoderArgs,
}

/// Flags that limit each tenant.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct TenantArgs {
    /// Percentage of this node's memory and disk that is reserved for small tenants, if there are several tenants. Once
    /// only the reserve is left, tenants that use more than a quarter of the free space cannot store new data.
    #[arg(long, default_value_t = 15, value_name = "PERCENT", value_parser = clap::value_parser!(u64).range(0..=100))]
    pub tenant_reserve_percent: u64,
    /// Maximum memory of one tenant's indexes on this node, in MiB. Defaults to no quota.
    #[arg(long, value_name = "MIB")]
    pub max_tenant_memory_mib: Option<u64>,
    /// Maximum disk space of one tenant's images and events on this node, in MiB. Defaults to no quota.
    #[arg(long, value_name = "MIB")]
    pub max_tenant_disk_mib: Option<u64>,
    /// Maximum number of subscription events that one upsert may generate in one shard group. Storing events blocks the
    /// group's other writes. Images beyond the limit fail, and must be sent again.
    #[arg(long, default_value_t = 4_096, value_name = "EVENTS",
          value_parser = clap::value_parser!(u32).range(MAX_SUBSCRIPTIONS as i64..))]
    pub max_upsert_events: u32,
}

/// Flags of the encoder.
#[derive(Debug, Clone, clap::Args)]
pub struct EncoderArgs {
    /// Default model for new collections: the name of a model downloaded with `omma model get` (such as siglip2), a
    /// model folder, or efficientnet-lite0-512 (the built-in model with 512 dimensions, which needs less than half the
    /// memory). Defaults to the built-in EfficientNet-Lite0 with 1280 dimensions. Must be the same on all nodes, and
    /// cannot be changed later. Use `omma collection add-model` to add other models.
    #[arg(long, env = "OMMA_MODEL", value_name = "NAME|FOLDER")]
    pub model: Option<PathBuf>,
    /// Device that runs the model: auto, cpu, or cuda:N.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    pub device: Device,
    /// Inference precision for models that are loaded from safetensors files: int8, float16 or float. All produce the
    /// same vector space. Defaults to int8 on a CPU and float16 on a GPU.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    pub model_precision: Option<omma_encoder::Precision>,
    /// Path of the ONNX Runtime library, libonnxruntime.so. By default, the standard locations are searched.
    #[arg(long, env = "OMMA_ONNXRUNTIME", value_name = "FILE")]
    pub onnxruntime: Option<PathBuf>,
    /// Maximum size of an image file, in bytes.
    #[arg(long, default_value_t = omma_common::limits::DEFAULT_MAX_IMAGE_BYTES, value_name = "BYTES")]
    pub max_image_bytes: usize,
    /// Maximum size of an image, in pixels. Defaults to 64,000,000, or less if --memory-limit-mib is too small for
    /// that.
    #[arg(long, value_name = "PIXELS")]
    pub max_image_pixels: Option<u64>,
    /// Number of images of one tenant that are decoded, or embedded on a CPU, in parallel. One additional thread serves
    /// the other tenants. Defaults to the number of cores, but at most one per 512 MiB of the node's memory, and one
    /// per 256 MiB of --memory-limit-mib.
    #[arg(long, value_name = "THREADS")]
    pub decode_threads: Option<usize>,
    /// Total memory for decoding, in MiB. Images wait until enough of it is free. Defaults to 1024, or to half of
    /// --memory-limit-mib.
    #[arg(long, value_name = "MIB")]
    pub max_decode_memory_mib: Option<u64>,
    /// Reject an image that needs more CPU time than this to decode, in seconds.
    #[arg(long, default_value_t = EncoderConfig::default().decode_timeout.as_secs(), value_name = "SECONDS")]
    pub max_decode_seconds: u64,
    /// Maximum number of images in the encoder's queue. One tenant can use half of the queue, and a third for writes.
    #[arg(long, default_value_t = EncoderConfig::default().max_queued_images, value_name = "IMAGES")]
    pub max_encoder_queue: usize,
    /// Number of images, and of texts, that each model embeds at once on a CPU, for each of queries, writes and jobs.
    /// The default is the same as for --decode-threads. It does not limit the cores that are used.
    #[arg(long, value_name = "WORKERS")]
    pub encoder_workers: Option<usize>,
    /// Maximum number of images in an inference batch. The default depends on the device.
    #[arg(long, value_name = "IMAGES")]
    pub max_batch: Option<usize>,
}

impl EncoderArgs {
    fn config(&self, memory: MemoryShares, parallelism: usize, background: BackgroundBudget) -> EncoderConfig {
        EncoderConfig {
            model: self.model.clone().map_or(ModelSource::BuiltIn, ModelSource::resolve),
            device: self.device,
            precision: self.model_precision,
            runtime_library: self.onnxruntime.clone(),
            max_image_bytes: self.max_image_bytes,
            max_image_pixels: self.max_image_pixels.unwrap_or(memory.max_image_pixels()),
            decode_memory: self.max_decode_memory_mib.map_or(memory.decode_bytes, |mib| mib << 20),
            max_queued_bytes: memory.decode_queue_bytes,
            decode_timeout: Duration::from_secs(self.max_decode_seconds.max(1)),
            max_queued_images: self.max_encoder_queue,
            decode_threads: self.decode_threads.filter(|count| *count > 0).unwrap_or(parallelism),
            workers: self.encoder_workers.filter(|count| *count > 0).unwrap_or(parallelism),
            // 0 lets the encoder choose the value.
            max_batch: self.max_batch.unwrap_or_default(),
            background,
        }
    }
}

/// A shard node's configuration: its flags, and the settings derived from them.
#[derive(Debug, Clone)]
pub struct ShardConfig {
    /// The command-line flags.
    pub flags: ShardArgs,
    /// The address (`host:port`) at which other nodes reach this node.
    pub advertise: String,
    /// Nodes that form a new cluster.
    pub peers: Vec<String>,
    /// Timing of elections, heartbeats and snapshots.
    pub raft: RaftTimings,
    /// Settings of the images and their vector indexes.
    pub images: IndexingConfig,
    /// Monitors the free space on the data folder's disk.
    pub disk_space: DiskSpace,
    /// The size of the store's cache, in bytes. The cache of embeddings for searches has the same size.
    pub cache_bytes: usize,
    /// The settings of the encoder.
    pub encoder: EncoderConfig,
    /// The number of images that the node's cores and memory let it work on at once.
    pub parallelism: usize,
    /// The CPU budget of indexing, bulk loads and jobs.
    pub background: BackgroundBudget,
    /// The memory for read responses that have not been sent yet, in bytes. All clients share it.
    pub response_memory_bytes: usize,
    /// In-process connection for a coordinator in the same process.
    pub in_process: Option<InProcessChannel>,
    /// Health of this node for the admin port.
    pub probes: Probes,
}

impl ShardArgs {
    /// Derives the configuration from these flags.
    pub fn config(self) -> ShardConfig {
        let advertise = self.advertise.clone().unwrap_or_else(|| self.listen.clone());
        let peers = if self.peers.is_empty() {
            vec![advertise.clone()]
        } else {
            self.peers.clone()
        };

        let memory = MemoryShares::from_limit_mib(self.memory_limit_mib);
        let disk_space = DiskSpace::new(&self.data_dir, self.min_free_disk << 20);
        let process_memory = MemoryMonitor::new(self.max_memory_mib.map(|mib| mib << 20));
        let max_cache_bytes = match process_memory.limit_bytes() {
            Some(total_bytes) if self.memory_limit_mib.is_none() => (total_bytes / CACHE_MEMORY_DIVISOR) as usize,
            _ => usize::MAX,
        };
        let cache_bytes = self
            .cache_mib
            .map_or(memory.cache_bytes.min(max_cache_bytes), |mib| mib << 20);
        let parallelism = parallelism(core_count(), process_memory.limit_bytes(), self.memory_limit_mib);
        let background = BackgroundBudget::new(self.bulk_rate_per_core);

        ShardConfig {
            advertise,
            peers,
            raft: RaftTimings {
                entries_per_flush: self.snapshot_every,
                retained_entries: self.keep_logs,
                max_log_bytes: self.keep_logs_mib << 20,
                snapshot_bytes_per_second: self.snapshot_rate_mib << 20,
                ..RaftTimings::with_election_timeout(Duration::from_millis(self.election_timeout))
            },
            images: IndexingConfig {
                default_quantization: self.quantization,
                index_threads: core_count() + 1,
                full_scan_threshold: self.exact_search_below,
                ivf_threshold: self.ivf_threshold as usize,
                max_segment_size: self.max_segment_size as usize,
                recall_targets: Default::default(),
                query_samples: Default::default(),
                memory: process_memory,
                background: background.clone(),
                disk_space: disk_space.clone(),
                record_cache: RecordCache::new(cache_bytes),
            },
            disk_space,
            cache_bytes,
            encoder: self.encoder.config(memory, parallelism, background.clone()),
            parallelism,
            background,
            response_memory_bytes: memory.response_bytes.max(2 * MAX_MESSAGE_BYTES),
            in_process: None,
            probes: Probes::default(),
            flags: self,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: ShardArgs,
    }

    fn config(flags: &[&str]) -> ShardConfig {
        Cli::parse_from([&["x", "--data", "d"], flags].concat()).args.config()
    }

    #[test]
    fn limits_follow_from_the_memory_limit_unless_set() {
        let defaults = config(&[]);
        let small = config(&["--memory-limit-mib", "1024"]);
        assert!(defaults.cache_bytes <= 512 << 20 && defaults.encoder.decode_memory == 1 << 30);
        if cfg!(target_os = "linux") {
            assert_eq!(config(&["--max-memory-mib", "640"]).cache_bytes, 20 << 20);
        }
        assert_eq!(defaults.encoder.max_image_pixels, 64_000_000);
        assert_eq!(
            (small.cache_bytes, small.encoder.decode_memory),
            ((1 << 30) / 16, 512 << 20)
        );
        assert!(small.encoder.max_image_pixels < 64_000_000 && small.encoder.max_queued_bytes == 128 << 20);

        let flags = [
            "--memory-limit-mib",
            "1024",
            "--cache-mib",
            "5",
            "--max-decode-memory-mib",
            "7",
        ];
        let explicit = config(&flags);
        assert_eq!(
            (explicit.cache_bytes, explicit.encoder.decode_memory),
            (5 << 20, 7 << 20)
        );
        assert!(Cli::try_parse_from(["x", "--data", "d", "--memory-limit-mib", "511"]).is_err());
    }

    #[test]
    fn a_read_replica_needs_peers() {
        assert!(Cli::try_parse_from(["x", "--data", "d", "--read-replica"]).is_err());
        assert!(config(&["--read-replica", "--peers", "a:1"]).flags.read_replica);
    }

    #[test]
    fn the_encoder_follows_the_parallelism_unless_set() {
        let args = Cli::parse_from(["x", "--data", "d", "--encoder-workers", "40"]).args;
        let encoder = args
            .encoder
            .config(MemoryShares::from_limit_mib(None), 7, BackgroundBudget::default());
        assert_eq!((encoder.decode_threads, encoder.workers), (7, 40));
    }

    /// Every limit has a unit, is on by default, and is listed in docs/reference/limits.md.
    #[test]
    fn every_limit_has_a_unit_a_default_and_a_row() {
        const UNITS: [&str; 11] = [
            "BYTES",
            "MIB",
            "PIXELS",
            "SECONDS",
            "MILLISECONDS",
            "IMAGES",
            "VECTORS",
            "CONNECTIONS",
            "HANDSHAKES",
            "PERCENT",
            "EVENTS",
        ];
        let table = include_str!("../../docs/reference/limits.md");
        let mut limit_count = 0;
        for flag in <Cli as clap::CommandFactory>::command().get_arguments() {
            let long = flag.get_long().unwrap_or_default();
            // `--max-batch` is the inference batch size, and never causes a rejection.
            let is_limit = ["max-", "idle-", "handshake-", "memory-", "min-free-"]
                .iter()
                .any(|prefix| long.starts_with(prefix));
            if !is_limit || long == "max-batch" {
                continue;
            }

            let unit = flag
                .get_value_names()
                .map(|names| names[0].as_str())
                .unwrap_or_default();
            assert!(UNITS.contains(&unit), "--{long} has the unit {unit:?}");
            // A limit without a fixed default describes it in its help. Only `--memory-limit-mib` has no default.
            let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
            let has_default =
                !flag.get_default_values().is_empty() || help.contains("Defaults to") || long == "memory-limit-mib";
            assert!(has_default, "--{long} has no default");
            assert!(table.contains(&format!("`--{long}`")), "--{long} is not in limits.md");
            limit_count += 1;
        }
        assert!(limit_count >= 10, "{limit_count}");
    }
}
