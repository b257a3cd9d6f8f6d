//! `omma serve`: a coordinator and a shard node in one process, with all data in one folder.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use omma_common::admin::{self, Admin, Probes};
use omma_common::deadline::Deadline;
use omma_common::rpc::InProcess;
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
use crate::originals::{NamedFolders, named_folder};
use crate::output::{Output, note};
use crate::processes::{bind, coordinator_flags, given, run_coordinator, run_shard, shard_flags, telemetry};
use crate::runtime_library;

/// Time after which a slow start is reported. The start continues.
const SLOW_START: Duration = Duration::from_secs(30);

/// Default address of the REST API.
const HTTP: &str = "127.0.0.1:8080";

#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// Folder for all data; created if it is missing.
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
    /// Address of the REST API and the web page; off for none. If left out: 127.0.0.1:8080, unless that port is taken.
    /// With --tls-cert it serves HTTPS.
    #[arg(long, value_name = "HOST:PORT", env = "OMMA_HTTP")]
    http: Option<String>,
    /// Let the page show the pictures of a collection in full size, from the folder that was indexed into it. Whoever may read an
    /// image may see its file, and no other. Name the collection itself, not an alias. Can be repeated.
    #[arg(long, value_name = "COLLECTION=FOLDER", value_parser = named_folder)]
    originals: Vec<(String, PathBuf)>,
    /// Address of the shard node in this process. Use the same one at every start.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7701")]
    shard_listen: String,
    /// Number of shard groups, set at the first start.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    groups: u32,
    #[command(flatten)]
    security: SecurityArgs,
    #[command(flatten)]
    encoder: EncoderArgs,
    /// Address for metrics and probes over HTTP; off for none. Port 0 takes a free port.
    #[arg(long, value_name = "HOST:PORT", env = "OMMA_ADMIN_LISTEN", default_value = admin::OFF)]
    admin_listen: String,
    /// Set another flag of the shard node, such as max-unindexed=5000; `omma shard --help` lists them. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    shard_flag: Vec<String>,
    /// Set another flag of the coordinator, such as max-k=100; `omma coordinator --help` lists them. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    coordinator_flag: Vec<String>,
    /// Exit at the end of standard input. Programs that start a server use this, so that the server never outlives
    /// them.
    #[arg(long)]
    exit_on_stdin_eof: bool,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// Adds the dashes that flags have on a server's command line.
fn dashed(flags: &[String]) -> impl Iterator<Item = OsString> {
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
    /// Flags for the shard node.
    fn shard_flags(&self) -> Vec<OsString> {
        let peer = &self.peer_tls;
        let files = [
            ("--peer-tls-cert", &peer.peer_tls_cert),
            ("--peer-tls-key", &peer.peer_tls_key),
            ("--peer-tls-ca", &peer.peer_tls_ca),
        ];
        let mut flags = given(&files);
        flags.extend(peer.insecure_plaintext.then(|| "--insecure-plaintext".into()));
        flags
    }

    /// Flags for the coordinator.
    fn coordinator_flags(&self) -> Vec<OsString> {
        let public = &self.public_tls;
        let access = &self.access;
        let mut flags = self.shard_flags();
        flags.extend(given(&[
            ("--tls-cert", &public.tls_cert),
            ("--tls-key", &public.tls_key),
            ("--api-keys", &access.api_keys),
            ("--jwt-jwks", &access.jwt_jwks),
        ]));
        flags.extend(given(&[
            ("--jwt-issuer", &access.jwt_issuer),
            ("--jwt-audience", &access.jwt_audience),
        ]));
        flags
    }
}

impl EncoderArgs {
    /// Downloads the ONNX Runtime library and a recommended model, unless they are there. Shard nodes download nothing.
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
    let _telemetry = telemetry("omma", &logging)?;
    let of_shard = Probes::default();
    let of_coordinator = Probes::default();
    let _admin = Admin::serve(&args.admin_listen, vec![of_shard.clone(), of_coordinator.clone()]).await?;
    std::fs::create_dir_all(&args.data).map_err(CliError::writing(&args.data))?;
    let encoder = tokio::select! {
        encoder = args.encoder.fetch_missing() => encoder?,
        () = stdin_eof(), if args.exit_on_stdin_eof => return Ok(()),
    };
    let nodes = std::slice::from_ref(&args.shard_listen);
    let mut coordinator = coordinator_flags(&args.listen, nodes, &logging.log);
    coordinator.extend(
        args.security
            .coordinator_flags()
            .into_iter()
            .chain(dashed(&args.coordinator_flag)),
    );
    let mut shard = shard_flags(
        &args.data,
        &args.shard_listen,
        nodes,
        args.groups,
        &encoder,
        &logging.log,
    );
    shard.extend(args.security.shard_flags().into_iter().chain(dashed(&args.shard_flag)));
    let tls = &args.security.peer_tls;
    let dialer =
        peer_dialer(tls.files().as_ref(), tls.plaintext(), nodes).map_err(|e| CliError::Usage(e.to_string()))?;

    let http = http(args.http.as_deref()).await?;
    let page = http.as_ref().and_then(|http| http.local_addr().ok());
    let (stop, stopping) = shutdown::channel();
    let (stop_shard, shard_stopping) = shutdown::channel();
    let in_process = InProcess::at(&args.shard_listen);
    let originals = Some(Arc::new(NamedFolders(args.originals)) as Arc<_>);
    let servers = async {
        // When one server ends, so does the other: neither is of use alone. The coordinator goes first, since its last
        // requests need the shard node.
        let (shard, coordinator) = tokio::join!(
            ending(
                run_shard(shard, of_shard.clone(), Some(in_process.clone()), shard_stopping),
                &stop
            ),
            ending(
                run_coordinator(
                    coordinator,
                    of_coordinator,
                    Some(in_process),
                    originals,
                    http,
                    stopping.clone()
                ),
                &stop_shard
            ),
        );
        shard.and(coordinator)
    };
    let signals = async {
        tokio::select! {
            () = Shutdown::on_signals().begun() => {}
            () = stdin_eof(), if args.exit_on_stdin_eof => {}
        }
        note("omma: stopping …");
        stop.fire();
    };
    let announcing = async {
        let scheme = args.security.public_tls.scheme();
        let page = page
            .map(|address| format!(", and browsers at {scheme}://{address}"))
            .unwrap_or_default();
        let text = format!(
            "Omma answers at {scheme}://{}{page}; its data is in {}. Ctrl-C ends it.",
            args.listen,
            args.data.display()
        );
        announce(context.output, &text, &dialer, &args.shard_listen, &of_shard).await;
    };
    // Only the end of the servers ends the command.
    let others = async { tokio::join!(signals, announcing, std::future::pending::<()>()) };
    tokio::select! {
        result = servers => result,
        _ = others => Ok(()),
    }
}

async fn stdin_eof() {
    let (sender, receiver) = oneshot::channel();
    // Not a thread of the runtime: its shutdown would wait for the blocking read.
    std::thread::spawn(move || {
        // A read error counts as the end.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _ = sender.send(());
    });
    let _ = receiver.await;
}

/// Opens the port of the REST API. Only the default port may be taken: then there is no REST API.
async fn http(address: Option<&str>) -> Result<Option<TcpListener>, CliError> {
    match address {
        Some(address) if address == admin::OFF => Ok(None),
        Some(address) => bind(address).await.map(Some),
        None => {
            let free = bind(HTTP).await;
            let tell = |error: &CliError| {
                note(format!(
                    "omma: no REST API and no web page: {error}; choose another port with --http"
                ))
            };
            Ok(free.inspect_err(tell).ok())
        }
    }
}

async fn ending(server: impl Future<Output = Result<(), CliError>>, stop: &shutdown::Trigger) -> Result<(), CliError> {
    let result = server.await;
    stop.fire();
    result
}

/// Prints `text` once the cluster is ready. Asks the shard node, which needs no API key.
async fn announce(output: Output, text: &str, dialer: &Dialer, shard: &str, probes: &Probes) {
    let started = Instant::now();
    let mut said_slow = false;
    let Ok(endpoint) = dialer.endpoint(shard) else { return };
    let mut node = MetadataServiceClient::new(endpoint.connect_with_connector_lazy(dialer.clone()));
    loop {
        let request = Deadline::after(Duration::from_secs(2)).request(GetMetadataRequest::default());
        if let Ok(answer) = node.get_metadata(request).await
            && let leaders = answer.into_inner().leaders
            && leaders.len() > 1
            && leaders.iter().all(|group| group.leader_node_id != 0)
            && probes.not_ready_reason().is_none()
        {
            // The servers run even if the output is closed.
            let _ = output.say(text);
            return;
        }
        if !said_slow && started.elapsed() > SLOW_START {
            said_slow = true;
            let why = probes
                .not_ready_reason()
                .unwrap_or_else(|| "the log above may say why".to_owned());
            note(format!("omma: not ready after {SLOW_START:?}; {why}"));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
