//! A node that only runs models. It has no data, no vote and no port, and may vanish at any moment.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use omma_common::admin::{HealthSource, Probes};
use omma_common::deadline::Deadline;
use omma_common::metrics::Scrape;
use omma_common::shutdown::Shutdown;
use omma_common::tls::Dialer;
use omma_common::tls::args::{PeerTlsArgs, peer_dialer};
use omma_encoder::{Device, Encoder, EncoderConfig, Precision};
use omma_proto::internal::v1::offload_service_client::OffloadServiceClient;
use omma_proto::internal::v1::{GetEncoderConfigRequest, GetEncoderConfigResponse, Metadata};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use super::helper::Helper;
use crate::NodeError;
use crate::disk_space::DiskSpace;
use crate::memory::Memory;
use crate::models::{Loader, ModelFiles, Models};
use crate::runtime::blocking;

/// How often it asks for the cluster's nodes and models.
const POLL: Duration = Duration::from_secs(1);
/// Time limit for that. A shard node reads all files of its model for its first answer.
const BRIEFING_TIME: Duration = Duration::from_secs(120);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Space that models leave free on the disk.
const MIN_FREE_DISK: u64 = 512 << 20;

/// Flags of an encoder node.
#[derive(Debug, Clone, clap::Args)]
pub struct EncoderNodeArgs {
    /// Shard nodes of the cluster; one is enough. For `omma serve`, its --shard-listen address.
    #[arg(
        long,
        env = "OMMA_PEERS",
        value_delimiter = ',',
        value_name = "HOST:PORT,…",
        required = true
    )]
    pub peers: Vec<String>,
    /// Its name in `omma status`; that of this machine if left out.
    #[arg(long, env = "OMMA_NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Folder for the files of the cluster's models; one in the cache folder if left out. Only one running node may use it.
    #[arg(long = "data", env = "OMMA_DATA", value_name = "FOLDER")]
    pub data_dir: Option<PathBuf>,
    /// Device that runs the models: auto, cpu, or cuda:N. Start one node for each card.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    pub device: Device,
    /// Numbers in which a model from its publisher's files computes: int8, float16 or float; chosen to suit the device if left out.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    pub model_precision: Option<Precision>,
    /// Most pictures per inference; chosen to suit the device if left out.
    #[arg(long, value_name = "PICTURES", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub max_batch: Option<u16>,
    /// The ONNX Runtime library, libonnxruntime.so; searched for in the usual places if left out.
    #[arg(long, env = "OMMA_ONNXRUNTIME", value_name = "FILE")]
    pub onnxruntime: Option<PathBuf>,
    /// TLS to the shard nodes.
    #[command(flatten)]
    pub peer_tls: PeerTlsArgs,
}

struct EncoderNode {
    models: Models,
    /// Why no shard node has answered the last time.
    problem: Mutex<Option<String>>,
}

/// Runs an encoder node until the shutdown begins.
pub async fn run_encoder_node(args: EncoderNodeArgs, probes: Probes, shutdown: Shutdown) -> Result<(), NodeError> {
    let dialer = peer_dialer(args.peer_tls.files().as_ref(), args.peer_tls.plaintext(), &args.peers)?;
    let (folder, _lock) = take_folder(&args)?;
    omma_encoder::init_metrics();
    probes.step("testing the device");
    let device = args.device;
    let precision = args.model_precision;
    let runtime_library = args.onnxruntime;
    let max_batch = args.max_batch.map_or(0, usize::from);
    let config = EncoderConfig {
        device,
        precision,
        runtime_library,
        max_batch,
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
    let (briefings, metadata) = watch::channel(Arc::default());
    let models = Models::new(Loader {
        encoder: encoder.clone(),
        files: Arc::new(ModelFiles::open(
            &folder.join("models"),
            DiskSpace::new(&folder, MIN_FREE_DISK),
        )),
        metadata,
        dialer: dialer.clone(),
        node_id,
        address: name.clone(),
        memory_limit_mib: None,
        node_memory: Memory::new(None),
        memory: Mutex::default(),
    });
    let node = Arc::new(EncoderNode {
        models,
        problem: Mutex::new(Some("no shard node has answered yet".into())),
    });
    probes.watch(&(node.clone() as Arc<dyn HealthSource>));
    let helper = Helper {
        node_id,
        name: Some(&name),
        encoder: &encoder,
        models: &node.models,
        dialer: &dialer,
    };
    let work = async {
        // Until then all files would count as unused.
        let _ = node
            .models
            .watch()
            .wait_for(|metadata| !metadata.nodes.is_empty())
            .await;
        tokio::join!(node.models.follow(), helper.help_all())
    };
    tokio::select! {
        _ = async { tokio::join!(node.follow(&args.peers, &dialer, briefings), work) } => {}
        () = shutdown.begun() => {}
    }
    Ok(())
}

fn host_name() -> Option<String> {
    Some(
        std::fs::read_to_string("/proc/sys/kernel/hostname")
            .ok()?
            .trim()
            .to_owned(),
    )
    .filter(|name| !name.is_empty())
}

/// The data folder, and its lock.
fn take_folder(args: &EncoderNodeArgs) -> Result<(PathBuf, File), NodeError> {
    let own = || Some(omma_common::cache::folder()?.join(format!("encoder-{}", args.device).replace(':', "-")));
    let no_folder = || NodeError::DataFolder("there is no cache folder for the models: set --data".into());
    let folder = args.data_dir.clone().or_else(own).ok_or_else(no_folder)?;
    let failed = |why: String| NodeError::DataFolder(format!("cannot use {}: {why}; set --data", folder.display()));
    // Its sweeps would delete a shard node's files.
    if folder.join("raft").exists() {
        return Err(failed("it has the data of a shard node".into()));
    }
    let lock = std::fs::create_dir_all(&folder)
        .and_then(|()| File::open(&folder))
        .map_err(|e| failed(e.to_string()))?;
    if let Err(std::fs::TryLockError::WouldBlock) = lock.try_lock() {
        return Err(failed("another encoder node does".into()));
    }
    Ok((folder, lock))
}

impl EncoderNode {
    /// Asks one shard node for as long as it answers, and then the next one. Never returns.
    async fn follow(&self, peers: &[String], dialer: &Dialer, briefings: watch::Sender<Arc<Metadata>>) {
        let mut logged = None;
        loop {
            let known = self.models.metadata();
            let mut problem = None;
            for address in peers.iter().chain(known.nodes.iter().map(|node| &node.address)) {
                let Err(error) = self.follow_one(address, dialer, &briefings).await;
                let cause = std::iter::successors(std::error::Error::source(&error), |error| error.source()).last();
                let why = cause.map_or_else(|| error.message().to_owned(), ToString::to_string);
                problem.get_or_insert(format!("the shard node {address} does not answer: {why}"));
            }
            if std::mem::replace(&mut logged, problem.clone()) != problem {
                tracing::warn!("{}; trying again", problem.as_deref().unwrap_or_default());
            }
            *self.problem.lock() = problem;
            tokio::time::sleep(POLL).await;
        }
    }

    async fn follow_one(
        &self,
        address: &str,
        dialer: &Dialer,
        briefings: &watch::Sender<Arc<Metadata>>,
    ) -> Result<std::convert::Infallible, Status> {
        let channel = dialer
            .node_channel(address, PING_TIMEOUT)
            .map_err(|e| Status::unavailable(e.to_string()))?;
        let mut node = OffloadServiceClient::new(channel);
        loop {
            let asked =
                Deadline::after(BRIEFING_TIME).run("asking", node.get_encoder_config(GetEncoderConfigRequest {}));
            let GetEncoderConfigResponse { mut nodes, models } = asked.await??.into_inner();
            // An only node may advertise 0.0.0.0, or be behind a tunnel.
            if let [only] = &mut nodes[..] {
                address.clone_into(&mut only.address);
            }
            let new = Arc::new(Metadata {
                nodes,
                models,
                ..Metadata::default()
            });
            briefings.send_if_modified(|known| std::mem::replace(known, new.clone()) != new);
            *self.problem.lock() = None;
            tokio::time::sleep(POLL).await;
        }
    }
}

impl HealthSource for EncoderNode {
    fn startup_step(&self) -> Option<String> {
        None
    }

    fn not_ready_reason(&self) -> Option<String> {
        self.problem
            .lock()
            .clone()
            .or_else(|| self.models.startup_step(&self.models.metadata()))
    }

    fn scrape(&self, out: &mut Scrape) {
        self.models.scrape(out);
    }
}
