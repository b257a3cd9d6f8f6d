//! Command-line flags and configuration of a shard node.

use std::path::PathBuf;
use std::time::Duration;

use omma_common::admin::Probes;
use omma_common::limits::{MAX_MESSAGE_BYTES, MAX_SUBSCRIPTIONS};
use omma_common::rpc::InProcess;
use omma_common::serve::ConnectionLimits;
use omma_common::tls::args::PeerTlsArgs;

use crate::disk_space::DiskSpace;
use crate::group::RaftTimings;
use crate::group::timings::DEFAULT_ELECTION_MILLIS;
use crate::images::{ImagesConfig, RecordCache};
use crate::memory::{MIN_MEMORY_MIB, Memory, MemoryShares};
use crate::runtime::cores;
use omma_encoder::{Device, EncoderConfig, ModelSource};
use omma_index::{DEFAULT_CODES_ABOVE_BYTES, DEFAULT_EXACT_BELOW, DEFAULT_SEGMENT_ROWS, Quantization};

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
    /// Address at which coordinators and other shard nodes reach this node; the --listen address if left out.
    #[arg(long, env = "OMMA_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// All shard nodes that form a new cluster, this one included. They form it once all of them are up. A node that joins
    /// later finds the cluster through any of them. If left out, this node forms a cluster alone.
    #[arg(long, env = "OMMA_PEERS", value_delimiter = ',', value_name = "HOST:PORT,…")]
    pub peers: Vec<String>,
    /// Number of shard groups of a new cluster.
    #[arg(long, env = "OMMA_GROUPS", default_value_t = 3)]
    pub groups: u32,
    /// Number of replicas of each shard group in a new cluster.
    #[arg(long, env = "OMMA_REPLICATION", default_value_t = 3)]
    pub replication: u32,
    /// Failure zone of this node. The replicas of each shard group and the voters of the metadata group are spread over zones.
    #[arg(long, env = "OMMA_ZONE", default_value = "")]
    pub zone: String,
    /// Election timeout in milliseconds: followers elect a new leader after this much silence, and writes resume
    /// moments later. Raise it on slow networks. All nodes need the same value.
    #[arg(long, env = "OMMA_ELECTION_TIMEOUT", default_value_t = DEFAULT_ELECTION_MILLIS, value_name = "MILLISECONDS",
          value_parser = clap::value_parser!(u64).range(100..=60_000))]
    pub election_timeout: u64,
    /// Replace a node that has not been heard from for this many seconds, if another node can take its replicas; 0 for
    /// never. All nodes need the same value.
    #[arg(long, env = "OMMA_REPLACE_AFTER", default_value_t = 600, value_name = "SECONDS")]
    pub replace_after: u64,
    /// Remember each write for at least this many seconds, so that a retry with its request id has no second effect.
    #[arg(long, env = "OMMA_RETRY_WINDOW", default_value_t = 600, value_name = "SECONDS",
          value_parser = clap::value_parser!(u64).range(1..=7 * 86_400))]
    pub retry_window: u64,
    /// A job fails once its steps have failed for this many seconds without any progress. It gets twelve times as long while the
    /// cluster is only busy, and a twentieth if trying again cannot help.
    #[arg(long, default_value_t = 300, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=7 * 86_400))]
    pub job_progress_deadline: u64,
    /// Flush a replica's state, and allow its log to be truncated, after this many log entries.
    #[arg(long, default_value_t = 5_000, value_name = "ENTRIES")]
    pub snapshot_every: u64,
    /// Log entries to keep for replicas that lag behind. A replica that lags further receives a snapshot.
    #[arg(long, default_value_t = 5_000, value_name = "ENTRIES")]
    pub keep_logs: u64,
    /// Most MiB of log entries that one replica keeps: a quarter of this when the disk is nearly full, and more while it sends
    /// a snapshot. The log's files take up to twice as much as its entries, and 100 MiB more for each node.
    #[arg(long, default_value_t = 256, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    pub keep_logs_mib: u64,
    /// Precision of the vectors in the index, for collections that do not set it: i16 (2 bytes per number, the default), or i8
    /// (1 byte: less memory, but each search reads more embeddings). Hits are always ranked by the stored embeddings. A
    /// change rebuilds the graphs.
    #[arg(long)]
    pub quantization: Option<Quantization>,
    /// Search a collection exactly, without its graph, while a group has fewer images of it than this.
    #[arg(long, default_value_t = DEFAULT_EXACT_BELOW, value_name = "IMAGES")]
    pub exact_search_below: usize,
    /// Once it saves this much memory in one group, the index of a vector keeps only two bits for each number, and searches read
    /// the embeddings of their best candidates from disk. While half of the node's memory is taken, a 32nd of this is enough.
    #[arg(long, default_value_t = DEFAULT_CODES_ABOVE_BYTES >> 20, value_name = "MIB")]
    pub codes_above_mib: usize,
    /// Size of the first segments of an index, each of which has its own graph. Later ones are up to eight times as large. Smaller
    /// segments need less memory to be built, and make searches slower.
    #[arg(long, alias = "index-part-size", default_value_t = DEFAULT_SEGMENT_ROWS as u32, value_name = "EMBEDDINGS",
          value_parser = clap::value_parser!(u32).range(1..=1 << 23))]
    pub index_segment_size: u32,
    /// Delay writes, and then refuse them, while more images than this, per collection and group, are waiting to enter the HNSW graph.
    #[arg(long, default_value_t = 75_000, value_name = "IMAGES")]
    pub max_unindexed: usize,
    /// Most memory of the whole process, indexes included, in MiB. Near it the node refuses new images. If left out: what its
    /// container and its machine allow. It has an effect only on Linux.
    #[arg(long, env = "OMMA_MAX_MEMORY_MIB", value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..1 << 40))]
    pub max_memory_mib: Option<u64>,
    /// Planned memory without the indexes, in MiB; at least 512. It sets the defaults for the caches, for decoding, for waiting
    /// pictures and for the largest picture. Models that are added to the cluster may take half as much; one that needs more is
    /// refused.
    #[arg(long, env = "OMMA_MEMORY_LIMIT_MIB", value_name = "MIB", value_parser = clap::value_parser!(u64).range(MIN_MEMORY_MIB..))]
    pub memory_limit_mib: Option<u64>,
    /// Size of each of the two caches, in MiB: of the store, and of the embeddings that searches read. If left out: a 16th
    /// of --memory-limit-mib, or else a 32nd of the memory, and at most 512.
    #[arg(long, value_name = "MIB")]
    pub cache_mib: Option<usize>,
    /// Free space to keep on the disk of the data folder, in MiB. With less, the node refuses new images; with half of it,
    /// it stops writing checkpoints; with a quarter, it stops all writes until there is space. 0 turns the checks off.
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
    /// Share of the queries that are repeated with an exact search to measure recall, 0 to 1. These searches use at most
    /// a twentieth of one core.
    #[arg(long, env = "OMMA_RECALL_SAMPLE", default_value_t = 0.001, value_name = "SHARE")]
    pub recall_sample: f64,
    /// How pictures are encoded.
    #[command(flatten)]
    pub encoder: EncoderArgs,
}

/// Flags that limit each tenant.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct TenantArgs {
    /// Share of this node's memory and disk that is kept for small tenants, if there are several tenants. Once no more is
    /// free, those that have over a quarter of what is free can store nothing new.
    #[arg(long, default_value_t = 15, value_name = "PERCENT", value_parser = clap::value_parser!(u64).range(0..=100))]
    pub tenant_reserve_percent: u64,
    /// Most memory of one tenant's indexes on this node, in MiB; no quota if left out.
    #[arg(long, value_name = "MIB")]
    pub max_tenant_memory_mib: Option<u64>,
    /// Most disk space of one tenant's images and events on this node, in MiB; no quota if left out.
    #[arg(long, value_name = "MIB")]
    pub max_tenant_disk_mib: Option<u64>,
    /// Most events that one put may cause in one shard group. Other writes of the group wait while they are stored.
    /// Its further images must be sent again.
    #[arg(long, default_value_t = 4_096, value_name = "EVENTS",
          value_parser = clap::value_parser!(u32).range(MAX_SUBSCRIPTIONS as i64..))]
    pub max_put_events: u32,
}

/// Flags of the encoder.
#[derive(Debug, Clone, clap::Args)]
pub struct EncoderArgs {
    /// The name of a model that `omma model get` has fetched, such as siglip2; or a model's folder; or efficientnet-lite0-512:
    /// the built-in EfficientNet-Lite0 with embeddings of 512 numbers, which take less than half of the memory. If left out: the
    /// built-in model with 1280 numbers. All nodes need the same one, for ever: it is the default for new collections.
    /// `omma collection add-model` adds others.
    #[arg(long, env = "OMMA_MODEL", value_name = "NAME|FOLDER")]
    pub model: Option<PathBuf>,
    /// Device that runs the model: auto, cpu, or cuda:N.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    pub device: Device,
    /// Numbers in which a model from its publisher's files computes: int8, float16 or float. All are the same vector space.
    /// If left out, int8 on a CPU and float16 on a GPU.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    pub model_precision: Option<omma_encoder::Precision>,
    /// The ONNX Runtime library, libonnxruntime.so; searched for in the usual places if left out.
    #[arg(long, env = "OMMA_ONNXRUNTIME", value_name = "FILE")]
    pub onnxruntime: Option<PathBuf>,
    /// Largest accepted picture, in bytes.
    #[arg(long, default_value_t = omma_common::limits::DEFAULT_MAX_IMAGE_BYTES, value_name = "BYTES")]
    pub max_image_bytes: usize,
    /// Largest accepted picture, in pixels. If left out: 64,000,000, or less if --memory-limit-mib is too small for that.
    #[arg(long, value_name = "PIXELS")]
    pub max_image_pixels: Option<u64>,
    /// Pictures of one tenant that are decoded at once, or processed by the model on a CPU; the number of cores if left out.
    /// One more thread serves the other tenants.
    #[arg(long, value_name = "THREADS")]
    pub decode_threads: Option<usize>,
    /// Memory that decoding may use in total, in MiB. Pictures that need more wait. If left out: 1024, or half of
    /// --memory-limit-mib.
    #[arg(long, value_name = "MIB")]
    pub max_decode_memory_mib: Option<u64>,
    /// Reject an image that needs more CPU time than this to decode, in seconds.
    #[arg(long, default_value_t = EncoderConfig::default().decode_timeout.as_secs(), value_name = "SECONDS")]
    pub max_decode_seconds: u64,
    /// Most pictures that may wait for the encoder. One tenant gets half, and for its writes a third.
    #[arg(long, default_value_t = EncoderConfig::default().queue, value_name = "PICTURES")]
    pub max_encoder_queue: usize,
    /// Model sessions that run at once on a CPU; chosen to suit the model if left out.
    #[arg(long, value_name = "SESSIONS")]
    pub encoder_workers: Option<usize>,
    /// Most pictures per inference; chosen to suit the device if left out.
    #[arg(long, value_name = "PICTURES")]
    pub max_batch: Option<usize>,
}

impl EncoderArgs {
    fn config(&self, memory: MemoryShares) -> EncoderConfig {
        EncoderConfig {
            model: self.model.clone().map_or(ModelSource::BuiltIn, ModelSource::named),
            device: self.device,
            precision: self.model_precision,
            runtime_library: self.onnxruntime.clone(),
            max_image_bytes: self.max_image_bytes,
            max_image_pixels: self.max_image_pixels.unwrap_or(memory.pixels()),
            decode_memory: self.max_decode_memory_mib.map_or(memory.decode, |mib| mib << 20),
            waiting_bytes: memory.waiting,
            decode_timeout: Duration::from_secs(self.max_decode_seconds.max(1)),
            queue: self.max_encoder_queue,
            // The encoder chooses what is 0.
            decode_threads: self.decode_threads.unwrap_or_default(),
            workers: self.encoder_workers.unwrap_or_default(),
            max_batch: self.max_batch.unwrap_or_default(),
        }
    }
}

/// A shard node's configuration: its flags, and what follows from them.
#[derive(Debug, Clone)]
pub struct ShardConfig {
    /// The flags.
    pub flags: ShardArgs,
    /// Address (host:port) at which others reach this node.
    pub advertise: String,
    /// Nodes that form a new cluster.
    pub peers: Vec<String>,
    /// Timing of elections, heartbeats and snapshots.
    pub raft: RaftTimings,
    /// Settings of the images and their vector indexes.
    pub images: ImagesConfig,
    /// Free disk space.
    pub disk_space: DiskSpace,
    /// Size of each store's cache, in bytes. The cache of embeddings for searches has the same size.
    pub cache_bytes: usize,
    /// The encoder.
    pub encoder: EncoderConfig,
    /// Memory for answers to reads until they are sent, in bytes. All clients share it.
    pub answer_bytes: usize,
    /// In-process connection for a coordinator in the same process.
    pub in_process: Option<InProcess>,
    /// Health of this node for the admin port.
    pub probes: Probes,
}

impl ShardArgs {
    /// The configuration that these flags describe.
    pub fn config(self) -> ShardConfig {
        let advertise = self.advertise.clone().unwrap_or_else(|| self.listen.clone());
        let peers = if self.peers.is_empty() {
            vec![advertise.clone()]
        } else {
            self.peers.clone()
        };
        let memory = MemoryShares::from_limit_mib(self.memory_limit_mib);
        let disk_space = DiskSpace::new(&self.data_dir, self.min_free_disk << 20);
        let gauge = Memory::new(self.max_memory_mib.map(|mib| mib << 20));
        let affordable = gauge
            .total()
            .filter(|_| self.memory_limit_mib.is_none())
            .map_or(usize::MAX, |all| (all / 32) as usize);
        let cache_bytes = self.cache_mib.map_or(memory.cache.min(affordable), |mib| mib << 20);
        ShardConfig {
            advertise,
            peers,
            raft: RaftTimings {
                snapshot_every: self.snapshot_every,
                keep_logs: self.keep_logs,
                keep_log_bytes: self.keep_logs_mib << 20,
                ..RaftTimings::with_election_timeout(Duration::from_millis(self.election_timeout))
            },
            images: ImagesConfig {
                precision: self.quantization,
                index_threads: cores() + 1,
                exact_below: self.exact_search_below,
                codes_above_bytes: self.codes_above_mib.saturating_mul(1 << 20),
                segment_rows: self.index_segment_size as usize,
                goals: Default::default(),
                memory: gauge,
                disk_space: disk_space.clone(),
                record_cache: RecordCache::new(cache_bytes),
            },
            disk_space,
            cache_bytes,
            encoder: self.encoder.config(memory),
            answer_bytes: memory.answers.max(2 * MAX_MESSAGE_BYTES),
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
        let usual = config(&[]);
        let small = config(&["--memory-limit-mib", "1024"]);
        assert!(usual.cache_bytes <= 512 << 20 && usual.encoder.decode_memory == 1 << 30);
        assert!(!cfg!(target_os = "linux") || config(&["--max-memory-mib", "640"]).cache_bytes == 20 << 20);
        assert_eq!(usual.encoder.max_image_pixels, 64_000_000);
        assert_eq!(
            (small.cache_bytes, small.encoder.decode_memory),
            ((1 << 30) / 16, 512 << 20)
        );
        assert!(small.encoder.max_image_pixels < 64_000_000 && small.encoder.waiting_bytes == 128 << 20);
        let given = [
            "--memory-limit-mib",
            "1024",
            "--cache-mib",
            "5",
            "--max-decode-memory-mib",
            "7",
        ];
        let given = config(&given);
        assert_eq!((given.cache_bytes, given.encoder.decode_memory), (5 << 20, 7 << 20));
        assert!(Cli::try_parse_from(["x", "--data", "d", "--memory-limit-mib", "511"]).is_err());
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
            "PICTURES",
            "IMAGES",
            "CONNECTIONS",
            "HANDSHAKES",
            "PERCENT",
            "EVENTS",
        ];
        let table = include_str!("../../docs/reference/limits.md");
        let mut limits = 0;
        for flag in <Cli as clap::CommandFactory>::command().get_arguments() {
            let long = flag.get_long().unwrap_or_default();
            // `--max-batch` refuses nothing: it is the batch size of an inference.
            let bounds = ["max-", "idle-", "handshake-", "memory-", "min-free-"]
                .iter()
                .any(|s| long.starts_with(s));
            if !bounds || long == "max-batch" {
                continue;
            }
            let unit = flag
                .get_value_names()
                .map(|names| names[0].as_str())
                .unwrap_or_default();
            assert!(UNITS.contains(&unit), "--{long} has the unit {unit:?}");
            // A limit without a default is computed from others. Only `--memory-limit-mib` has none: the machine's memory is it.
            let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
            let on = !flag.get_default_values().is_empty() || help.contains("left out") || long == "memory-limit-mib";
            assert!(on, "--{long} is off");
            assert!(table.contains(&format!("`--{long}`")), "--{long} is not in limits.md");
            limits += 1;
        }
        assert!(limits >= 10, "{limits}");
    }
}
