//! `omma serve`: a coordinator and a shard node in one process, with all data in one folder.
//!
//! The coordinator serves the public API. The shard node stores and searches the images, in Raft groups that are called
//! shard groups. One more Raft group, the metadata group, stores the list of nodes and collections.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use omma_common::admin::{self, Admin, Probes};
use omma_common::deadline::Deadline;
use omma_common::rpc::InProcessChannel;
use omma_common::shutdown::{self, Shutdown};
use omma_common::telemetry::TelemetryArgs;
use omma_common::tls::Dialer;
use omma_common::tls::args::{PeerTlsArgs, PublicTlsArgs, peer_dialer};
use omma_coordinator::AccessArgs;
use omma_proto::internal::v1::GetMetadataRequest;
use omma_proto::internal::v1::metadata_service_client::MetadataServiceClient;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Context;
use super::model::fetch_if_recommended;
use crate::args::EncoderArgs;
use crate::exit::CliError;
use crate::originals::{OriginalsFolders, parse_originals_folder};
use crate::output::{Output, print_note};
use crate::processes::{
    bind, coordinator_flags, init_telemetry, optional_flags, run_coordinator, run_shard, shard_flags,
};
use crate::runtime_library;

/// A warning is printed if the server is not ready after this time.
const SLOW_START_THRESHOLD: Duration = Duration::from_secs(30);
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(100);
const READINESS_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The `leader_node_id` of a Raft group without a leader.
const NO_LEADER: u64 = 0;

const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:8080";

#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// Data folder. It is created if it does not exist.
    #[arg(long, value_name = "DIR", env = "OMMA_DATA", default_value = "omma-data")]
    data: PathBuf,
    /// Address of the public gRPC API.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "OMMA_LISTEN",
        default_value = "127.0.0.1:7700"
    )]
    listen: String,
    /// Address of the REST API and the web UI, or "off" to disable them. Defaults to 127.0.0.1:8080 if that port is
    /// free. Serves HTTPS if --tls-cert is set.
    #[arg(long, value_name = "HOST:PORT", env = "OMMA_HTTP")]
    http: Option<String>,
    /// Show a collection's images at full size in the web UI, from the folder that was indexed. May be repeated.
    ///
    /// Anyone with permission to read an image can view its file. No other files are exposed. COLLECTION must not be an
    /// alias.
    #[arg(long, value_name = "COLLECTION=FOLDER", value_parser = parse_originals_folder)]
    originals: Vec<(String, PathBuf)>,
    /// Address of the embedded shard node. It must stay the same across restarts.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7701")]
    shard_listen: String,
    /// Number of shard groups. Only used at the first start.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    groups: u32,
    #[command(flatten)]
    security: SecurityArgs,
    #[command(flatten)]
    encoder: EncoderArgs,
    /// HTTP address for metrics and health probes, or "off" to disable them. Port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT", env = "OMMA_ADMIN_LISTEN", default_value = admin::OFF)]
    admin_listen: String,
    /// Pass a flag to the shard node, such as max-unindexed=5000 (see `omma shard --help`). May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    shard_flag: Vec<String>,
    /// Pass a flag to the coordinator, such as max-k=100 (see `omma coordinator --help`). May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    coordinator_flag: Vec<String>,
    /// Exit when standard input is closed. A parent process can use this to ensure that the server does not outlive it.
    #[arg(long)]
    exit_on_stdin_eof: bool,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// Converts each `NAME=VALUE` to `--NAME=VALUE`.
fn to_long_flags(flags: &[String]) -> impl Iterator<Item = OsString> {
    flags
        .iter()
        .map(|flag| format!("--{}", flag.trim_start_matches('-')).into())
}

/// TLS and authentication.
#[derive(Debug, Clone, Args)]
struct SecurityArgs {
    #[command(flatten)]
    public_tls: PublicTlsArgs,
    #[command(flatten)]
    peer_tls: PeerTlsArgs,
    #[command(flatten)]
    access: AccessArgs,
}

impl SecurityArgs {
    fn shard_flags(&self) -> Vec<OsString> {
        let peer = &self.peer_tls;
        let files = [
            ("--peer-tls-cert", &peer.peer_tls_cert),
            ("--peer-tls-key", &peer.peer_tls_key),
            ("--peer-tls-ca", &peer.peer_tls_ca),
        ];
        let mut flags = optional_flags(&files);
        if peer.insecure_plaintext {
            flags.push("--insecure-plaintext".into());
        }
        flags
    }

    fn coordinator_flags(&self) -> Vec<OsString> {
        let public = &self.public_tls;
        let access = &self.access;
        let mut flags = self.shard_flags();
        flags.extend(optional_flags(&[
            ("--tls-cert", &public.tls_cert),
            ("--tls-key", &public.tls_key),
            ("--api-keys", &access.api_keys),
            ("--jwt-jwks", &access.jwt_jwks),
        ]));
        flags.extend(optional_flags(&[
            ("--jwt-issuer", &access.jwt_issuer),
            ("--jwt-audience", &access.jwt_audience),
        ]));
        flags
    }
}

impl EncoderArgs {
    /// Downloads the ONNX Runtime library and the model if necessary, because shard nodes never download anything.
    pub(crate) async fn fetch_missing(self) -> Result<Self, CliError> {
        let onnxruntime = Some(runtime_library::locate(self.onnxruntime).await?);
        if let Some(model) = &self.model {
            fetch_if_recommended(model).await?;
        }
        Ok(Self { onnxruntime, ..self })
    }
}

pub(crate) async fn run(context: &Context, args: ServeArgs) -> Result<(), CliError> {
    let logging = TelemetryArgs {
        log_json: args.telemetry.log_json || context.global.json,
        ..args.telemetry.clone()
    };
    let _telemetry = init_telemetry("omma", &logging)?;
    let shard_probes = Probes::default();
    let coordinator_probes = Probes::default();
    let _admin = Admin::serve(
        &args.admin_listen,
        vec![shard_probes.clone(), coordinator_probes.clone()],
    )
    .await?;
    std::fs::create_dir_all(&args.data).map_err(CliError::write_error(&args.data))?;

    let encoder = tokio::select! {
        encoder = args.encoder.fetch_missing() => encoder?,
        () = wait_for_stdin_eof(), if args.exit_on_stdin_eof => return Ok(()),
    };
    let nodes = std::slice::from_ref(&args.shard_listen);
    let mut coordinator_args = coordinator_flags(&args.listen, nodes, &logging.log);
    coordinator_args.extend(args.security.coordinator_flags());
    coordinator_args.extend(to_long_flags(&args.coordinator_flag));

    let mut shard_args = shard_flags(
        &args.data,
        &args.shard_listen,
        nodes,
        args.groups,
        &encoder,
        &logging.log,
    );
    shard_args.extend(args.security.shard_flags());
    shard_args.extend(to_long_flags(&args.shard_flag));

    let tls = &args.security.peer_tls;
    let dialer = peer_dialer(tls.files().as_ref(), tls.plaintext(), nodes)
        .map_err(|error| CliError::Usage(error.to_string()))?;

    let http = bind_http(args.http.as_deref()).await?;
    let web_ui_address = http.as_ref().and_then(|http| http.local_addr().ok());
    let (stop_coordinator, coordinator_shutdown) = shutdown::channel();
    let (stop_shard, shard_shutdown) = shutdown::channel();
    let in_process_channel = InProcessChannel::new(&args.shard_listen);
    let originals = Some(Arc::new(OriginalsFolders(args.originals)) as Arc<_>);
    let servers = async {
        // If either server exits, stop the other one. On a signal, the coordinator stops first, because its in-flight
        // requests need the shard node.
        let shard = run_shard(
            shard_args,
            shard_probes.clone(),
            Some(in_process_channel.clone()),
            shard_shutdown,
        );
        let coordinator = run_coordinator(
            coordinator_args,
            coordinator_probes,
            Some(in_process_channel),
            originals,
            http,
            coordinator_shutdown.clone(),
        );
        let (shard_result, coordinator_result) = tokio::join!(
            run_then_signal_stop(shard, &stop_coordinator),
            run_then_signal_stop(coordinator, &stop_shard)
        );
        shard_result.and(coordinator_result)
    };

    let signals = async {
        tokio::select! {
            () = Shutdown::on_signals().wait() => {}
            () = wait_for_stdin_eof(), if args.exit_on_stdin_eof => {}
        }
        print_note("omma: stopping …");
        stop_coordinator.fire();
    };
    let ready_message = async {
        let scheme = args.security.public_tls.scheme();
        let web_ui = web_ui_address
            .map(|address| format!(", with the web UI at {scheme}://{address}"))
            .unwrap_or_default();
        let text = format!(
            "Omma is listening at {scheme}://{}{web_ui}; its data is in {}. Press Ctrl-C to stop.",
            args.listen,
            args.data.display()
        );
        print_when_ready(context.output, &text, &dialer, &args.shard_listen, &shard_probes).await;
    };

    // `pending` keeps the background tasks from ever completing, so `select!` only returns when the servers stop.
    let background_tasks = async { tokio::join!(signals, ready_message, std::future::pending::<()>()) };
    tokio::select! {
        result = servers => result,
        _ = background_tasks => Ok(()),
    }
}

async fn wait_for_stdin_eof() {
    let (sender, receiver) = oneshot::channel();
    // Use a plain thread, because the runtime would wait for the blocking read when it shuts down.
    std::thread::spawn(move || {
        // A read error is treated as EOF.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _ = sender.send(());
    });
    let _ = receiver.await;
}

/// Binds the HTTP port. If no address is specified and the default port is in use, prints a warning and returns `None`.
async fn bind_http(address: Option<&str>) -> Result<Option<TcpListener>, CliError> {
    match address {
        Some(address) if address == admin::OFF => Ok(None),
        Some(address) => bind(address).await.map(Some),
        None => match bind(DEFAULT_HTTP_ADDRESS).await {
            Ok(listener) => Ok(Some(listener)),
            Err(error) => {
                print_note(format!(
                    "omma: the REST API and web UI are disabled: {error}; choose another port with --http"
                ));
                Ok(None)
            }
        },
    }
}

/// Runs `server`, and fires `stop` when it exits.
async fn run_then_signal_stop(
    server: impl Future<Output = Result<(), CliError>>,
    stop: &shutdown::Trigger,
) -> Result<(), CliError> {
    let result = server.await;
    stop.fire();
    result
}

/// Prints `text` once the cluster is ready. Polls the shard node instead of the coordinator, because the coordinator
/// may require an API key.
async fn print_when_ready(output: Output, text: &str, dialer: &Dialer, shard: &str, probes: &Probes) {
    let start = Instant::now();
    let mut has_warned = false;
    let Ok(endpoint) = dialer.endpoint(shard) else { return };
    let mut node = MetadataServiceClient::new(endpoint.connect_with_connector_lazy(dialer.clone()));
    loop {
        let request = Deadline::after(READINESS_REQUEST_TIMEOUT).wrap_request(GetMetadataRequest::default());
        // Wait until the metadata group and at least one shard group exist, and all have a leader.
        if let Ok(response) = node.get_metadata(request).await
            && let leaders = response.into_inner().leaders
            && leaders.len() > 1
            && leaders.iter().all(|group| group.leader_node_id != NO_LEADER)
            && probes.not_ready_reason().is_none()
        {
            // Ignore a failure to print, because the servers should keep running even if standard output is closed.
            let _ = output.print_status(text);
            return;
        }
        if !has_warned && start.elapsed() > SLOW_START_THRESHOLD {
            has_warned = true;
            let reason = probes
                .not_ready_reason()
                .unwrap_or_else(|| "the log above may say why".to_owned());
            print_note(format!("omma: not ready after {SLOW_START_THRESHOLD:?}; {reason}"));
        }
        tokio::time::sleep(READINESS_POLL_INTERVAL).await;
    }
}
