//! A node that only runs models. It stores no images, takes no part in Raft, and may stop at any time. It accepts no
//! requests: instead, it connects to the shard nodes and fetches inference work from them.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::shutdown::Shutdown;
use omma_encoder::{Device, Encoder, EncoderConfig, Precision};
use omma_engine::memory::MemoryMonitor;
use omma_proto_internal::v1::offload_service_client::OffloadServiceClient;
use omma_proto_internal::v1::{GetEncoderConfigRequest, GetEncoderConfigResponse, Metadata};
use omma_raft::disk_space::DiskSpace;
use omma_server::admin::{HealthSource, Probes};
use omma_server::metrics::Scrape;
use omma_server::rpc::PeerDialer;
use omma_server::security::{PeerTlsArgs, peer_dialer};
use omma_server::threads::blocking;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use super::gpu_watchdog;
use super::worker::EncoderWorker;
use crate::error::NodeError;
use crate::memory_shares::parallelism;
use crate::models::{Loader, ModelFiles, Models};

/// How often the node fetches the cluster's list of nodes and models.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for fetching that list. It is long because a shard node hashes the files of its default model before
/// it sends its first response.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(120);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// The disk space that must remain free after downloading a model, in bytes.
const MIN_FREE_DISK_BYTES: u64 = 512 << 20;

/// Flags of an encoder node.
#[derive(Debug, Clone, clap::Args)]
pub struct EncoderNodeArgs {
    /// Shard nodes of the cluster; one is enough. For `omma serve`, use its --shard-listen address.
    #[arg(
        long,
        env = "OMMA_PEERS",
        value_delimiter = ',',
        value_name = "HOST:PORT,…",
        required = true
    )]
    pub peers: Vec<String>,
    /// Name of this node in `omma status`. Defaults to the host name.
    #[arg(long, env = "OMMA_NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Folder for the cluster's model files. Defaults to a subfolder of the cache folder. Only one running node may use
    /// it.
    #[arg(long = "data", env = "OMMA_DATA", value_name = "FOLDER")]
    pub data_dir: Option<PathBuf>,
    /// Device that runs the models: auto, cpu, or cuda:N. Start one node for each GPU.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    pub device: Device,
    /// Inference precision for models that are loaded from safetensors files: int8, float16 or float. The default
    /// depends on the device.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    pub model_precision: Option<Precision>,
    /// Maximum number of images in an inference batch. The default depends on the device.
    #[arg(long, value_name = "IMAGES", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub max_batch: Option<u16>,
    /// Path of the ONNX Runtime library, libonnxruntime.so. By default, the standard locations are searched.
    #[arg(long, env = "OMMA_ONNXRUNTIME", value_name = "FILE")]
    pub onnxruntime: Option<PathBuf>,
    /// TLS to the shard nodes.
    #[command(flatten)]
    pub peer_tls: PeerTlsArgs,
}

struct EncoderNode {
    models: Models,
    /// The connection error, if no shard node responded to the last attempt.
    connection_error: Mutex<Option<String>>,
}

/// Runs an encoder node until the shutdown begins.
///
/// # Errors
/// Fails if the TLS settings, the data folder or the device are unusable, or if the GPU fails and does not recover.
// The future is boxed so that it is compiled once, in this crate. An `async fn` is compiled in each calling crate.
#[inline(never)]
pub fn run_encoder_node(
    args: EncoderNodeArgs,
    probes: Probes,
    shutdown: Shutdown,
) -> LocalBoxFuture<'static, Result<(), NodeError>> {
    Box::pin(run_until_shutdown(args, probes, shutdown))
}

async fn run_until_shutdown(args: EncoderNodeArgs, probes: Probes, shutdown: Shutdown) -> Result<(), NodeError> {
    let dialer = peer_dialer(
        args.peer_tls.files().as_ref(),
        args.peer_tls.plaintext(),
        &args.peers,
        None,
    )?;
    let (folder, _lock) = lock_data_folder(&args)?;
    omma_encoder::init_metrics();

    probes.set_startup_step("testing the device");
    let device = args.device;
    let precision = args.model_precision;
    let runtime_library = args.onnxruntime;
    // 0 selects the default batch size of the device.
    let max_batch = args.max_batch.map_or(0, usize::from);
    let node_memory = MemoryMonitor::new(None);
    let config = EncoderConfig {
        device,
        precision,
        runtime_library,
        max_batch,
        workers: parallelism(core_count(), node_memory.limit_bytes(), None),
        ..EncoderConfig::default()
    };
    let encoder = blocking(move || Encoder::start(config))
        .await
        .map_err(NodeError::Encoder)?;
    if encoder.default_model().device() == Device::Cpu && device == Device::Auto {
        tracing::warn!("this node uses no GPU; `omma model test` says why");
    }

    let name = args
        .name
        .unwrap_or_else(|| host_name().unwrap_or_else(|| "encoder".to_owned()));
    let node_id = rand::random();
    let (metadata_sender, metadata) = watch::channel(Arc::default());
    let models = Models::new(Loader {
        encoder: encoder.clone(),
        files: Arc::new(ModelFiles::open(
            &folder.join("models"),
            DiskSpace::new(&folder, MIN_FREE_DISK_BYTES),
        )),
        metadata,
        dialer: dialer.clone(),
        node_id,
        address: name.clone(),
        memory_limit_mib: None,
        node_memory,
        memory_reservations: Mutex::default(),
    });
    let node = Arc::new(EncoderNode {
        models,
        connection_error: Mutex::new(Some("no shard node has responded yet".into())),
    });
    probes.set_health_source(&(node.clone() as Arc<dyn HealthSource>));

    let worker = EncoderWorker {
        node_id,
        name: Some(&name),
        encoder: &encoder,
        models: &node.models,
        dialer: &dialer,
    };
    let work = async {
        // Wait for the first configuration. Without it, all model files would be deleted as unused.
        let _ = node
            .models
            .watch_metadata()
            .wait_for(|metadata| !metadata.nodes.is_empty())
            .await;
        tokio::join!(node.models.run_reconciler(), worker.run())
    };
    tokio::select! {
        _ = async { tokio::join!(node.poll_cluster(&args.peers, &dialer, metadata_sender), work) } => Ok(()),
        failure = gpu_watchdog::wait_for_lasting_failure(&node.models) => Err(NodeError::Gpu(failure)),
        () = shutdown.wait() => Ok(()),
    }
}

fn host_name() -> Option<String> {
    let contents = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = contents.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// Creates and locks the data folder. Returns its path, and the file that holds the lock.
fn lock_data_folder(args: &EncoderNodeArgs) -> Result<(PathBuf, File), NodeError> {
    let default_folder =
        || Some(omma_common::cache::folder()?.join(format!("encoder-{}", args.device).replace(':', "-")));
    let no_folder = || NodeError::DataFolder("there is no cache folder for the models: set --data".into());
    let folder = args.data_dir.clone().or_else(default_folder).ok_or_else(no_folder)?;
    let folder_error =
        |reason: String| NodeError::DataFolder(format!("cannot use {}: {reason}; set --data", folder.display()));

    // A `raft` subfolder means that the folder belongs to a shard node. It cannot be shared, because this node's
    // cleanup of unused model files would delete files that the shard node needs.
    if folder.join("raft").exists() {
        return Err(folder_error("it has the data of a shard node".into()));
    }

    let lock = crate::data_folder::make_private(&folder)
        .and_then(|()| File::open(&folder))
        .map_err(|error| folder_error(error.to_string()))?;
    if let Err(std::fs::TryLockError::WouldBlock) = lock.try_lock() {
        return Err(folder_error("another encoder node is using it".into()));
    }
    Ok((folder, lock))
}

impl EncoderNode {
    /// Polls one shard node for the configuration until it fails, and then moves on to the next. Never returns.
    async fn poll_cluster(&self, peers: &[String], dialer: &PeerDialer, metadata_sender: watch::Sender<Arc<Metadata>>) {
        let mut last_logged_error = None;
        loop {
            let metadata = self.models.metadata();
            let mut connection_error = None;
            for address in peers.iter().chain(metadata.nodes.iter().map(|node| &node.address)) {
                let Err(error) = self.poll_node(address, dialer, &metadata_sender).await;
                let root_cause =
                    std::iter::successors(std::error::Error::source(&error), |error| error.source()).last();
                let reason = root_cause.map_or_else(|| error.message().to_owned(), ToString::to_string);
                connection_error.get_or_insert(format!("the shard node {address} does not respond: {reason}"));
            }

            if connection_error != last_logged_error {
                last_logged_error.clone_from(&connection_error);
                tracing::warn!("{}; trying again", connection_error.as_deref().unwrap_or_default());
            }
            *self.connection_error.lock() = connection_error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn poll_node(
        &self,
        address: &str,
        dialer: &PeerDialer,
        metadata_sender: &watch::Sender<Arc<Metadata>>,
    ) -> Result<std::convert::Infallible, Status> {
        let channel = dialer
            .node_channel(address, PING_TIMEOUT)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = OffloadServiceClient::new(channel);
        loop {
            let request = client.get_encoder_config(GetEncoderConfigRequest {});
            let response = Deadline::after(CONFIG_TIMEOUT)
                .run("fetching the configuration", request)
                .await??;
            let GetEncoderConfigResponse { mut nodes, models } = response.into_inner();

            // The node of a single-node cluster may advertise 0.0.0.0, or be reachable only through a tunnel. Replace
            // its advertised address with the address that has just worked.
            if let [node] = &mut nodes[..] {
                address.clone_into(&mut node.address);
            }

            let metadata = Arc::new(Metadata {
                nodes,
                models,
                ..Metadata::default()
            });
            metadata_sender.send_if_modified(|current| {
                let has_changed = *current != metadata;
                *current = metadata;
                has_changed
            });
            *self.connection_error.lock() = None;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl HealthSource for EncoderNode {
    fn startup_step(&self) -> Option<String> {
        None
    }

    fn not_ready_reason(&self) -> Option<String> {
        self.connection_error
            .lock()
            .clone()
            .or_else(|| self.models.startup_step(&self.models.metadata()))
    }

    fn scrape(&self, out: &mut Scrape) {
        self.models.scrape(out);
    }
}
