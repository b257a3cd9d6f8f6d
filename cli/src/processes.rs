//! Runs shard nodes and coordinators within this process, and makes the flags for separate processes.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::path::Path;

use clap::Parser;
use omma_common::admin::{self, Admin, AdminError, Probes};
use omma_common::rpc::InProcess;
use omma_common::shutdown::Shutdown;
use omma_common::telemetry::{Telemetry, TelemetryArgs};
use tokio::net::TcpListener;

use crate::args::EncoderArgs;
use crate::exit::CliError;

/// Flags of omma-shard. Each of `peers`, the nodes that form the cluster, has a replica of each group.
pub(crate) fn shard_flags(
    data: &Path,
    address: &str,
    peers: &[String],
    groups: u32,
    encoder: &EncoderArgs,
    log: &str,
) -> Vec<OsString> {
    let files = [
        ("--data", &Some(data.to_owned())),
        ("--onnxruntime", &encoder.onnxruntime),
        ("--model", &encoder.model),
    ];
    let others = [
        format!("--listen={address}"),
        format!("--advertise={address}"),
        format!("--peers={}", peers.join(",")),
        format!("--groups={groups}"),
        format!("--replication={}", peers.len()),
        format!("--device={}", encoder.device),
        format!("--log={log}"),
        format!("--admin-listen={}", admin::OFF),
    ];
    given(&files).into_iter().chain(others.map(OsString::from)).collect()
}

pub(crate) fn coordinator_flags(listen: &str, shard_nodes: &[String], log: &str) -> Vec<OsString> {
    let flags = [
        format!("--listen={listen}"),
        format!("--shard-nodes={}", shard_nodes.join(",")),
        format!("--log={log}"),
        format!("--admin-listen={}", admin::OFF),
    ];
    flags.map(OsString::from).into()
}

/// Turns flags that have a value into arguments.
pub(crate) fn given<T: AsRef<OsStr>>(flags: &[(&str, &Option<T>)]) -> Vec<OsString> {
    let given = flags.iter().filter_map(|(name, value)| Some((*name, value.as_ref()?)));
    given
        .flat_map(|(name, value)| [OsString::from(name), value.as_ref().to_owned()])
        .collect()
}

/// Runs a shard node: stores and replicates images, searches them, and turns pictures into embeddings.
#[derive(Debug, Parser)]
#[command(name = "omma shard", version)]
pub(crate) struct ShardCommand {
    #[command(flatten)]
    shard: omma_shard::ShardArgs,
    /// Address for metrics and probes over HTTP; off for none. Port 0 takes a free port.
    #[arg(
        long,
        env = "OMMA_ADMIN_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7711"
    )]
    admin_listen: String,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// Runs a coordinator: serves the public API of a cluster of shard nodes.
#[derive(Debug, Parser)]
#[command(name = "omma coordinator", version)]
pub(crate) struct CoordinatorCommand {
    #[command(flatten)]
    args: omma_coordinator::Args,
    /// Address for metrics and probes over HTTP; off for none. Port 0 takes a free port.
    #[arg(
        long,
        env = "OMMA_ADMIN_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7710"
    )]
    admin_listen: String,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct EncoderCommand {
    #[command(flatten)]
    node: omma_shard::EncoderNodeArgs,
    /// Address for metrics and probes over HTTP; off for none. Port 0 takes a free port.
    #[arg(long, env = "OMMA_ADMIN_LISTEN", value_name = "HOST:PORT", default_value = admin::OFF)]
    admin_listen: String,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// `omma encoder`: runs an encoder node until a signal ends it.
pub(crate) async fn encoder_command(
    EncoderCommand {
        mut node,
        admin_listen,
        telemetry: logs,
    }: EncoderCommand,
) -> Result<(), CliError> {
    let _telemetry = telemetry("omma-encoder", &logs)?;
    node.onnxruntime = Some(crate::runtime_library::locate(node.onnxruntime).await?);
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&admin_listen, vec![probes.clone()]).await?;
    let ended = omma_shard::run_encoder_node(node, probes, shutdown).await;
    ended.map_err(|e| CliError::Failed(format!("the encoder node ended: {e}")))
}

/// Parses a server's flags. Like clap, ends the process after --help and after errors.
fn read<T: Parser>(name: &str, flags: Vec<OsString>) -> T {
    T::parse_from(std::iter::once(OsString::from(name)).chain(flags))
}

/// `omma shard FLAGS`: runs a shard node until a signal ends it.
pub(crate) async fn shard_command(flags: Vec<OsString>) -> Result<(), CliError> {
    let command: ShardCommand = read("omma shard", flags.clone());
    let _telemetry = telemetry("omma-shard", &command.telemetry)?;
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&command.admin_listen, vec![probes.clone()]).await?;
    run_shard(flags, probes, None, shutdown).await
}

/// `omma coordinator FLAGS`: runs a coordinator until a signal ends it.
pub(crate) async fn coordinator_command(flags: Vec<OsString>) -> Result<(), CliError> {
    let command: CoordinatorCommand = read("omma coordinator", flags.clone());
    let _telemetry = telemetry("omma-coordinator", &command.telemetry)?;
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&command.admin_listen, vec![probes.clone()]).await?;
    let http = match &command.args.http {
        Some(address) => Some(bind(address).await?),
        None => None,
    };
    run_coordinator(flags, probes, None, None, http, shutdown).await
}

/// Runs a shard node in this process until `shutdown`. Opens no admin port: the caller may. A coordinator in the same
/// process connects through `in_process`.
pub(crate) async fn run_shard(
    flags: Vec<OsString>,
    probes: Probes,
    in_process: Option<InProcess>,
    shutdown: Shutdown,
) -> Result<(), CliError> {
    let args = read::<ShardCommand>("omma shard", flags).shard;
    let listener = bind(&args.listen).await?;
    let config = omma_shard::ShardConfig {
        probes,
        in_process,
        ..args.config()
    };
    omma_shard::run(listener, config, shutdown)
        .await
        .map_err(|e| CliError::Failed(format!("the shard node ended: {e}")))
}

/// Runs a coordinator in this process until `shutdown`. Opens no admin port: the caller may. `in_process` connects to a
/// shard node in the same process; `http` is the port of the REST API.
pub(crate) async fn run_coordinator(
    flags: Vec<OsString>,
    probes: Probes,
    in_process: Option<InProcess>,
    originals: Option<std::sync::Arc<dyn omma_coordinator::Originals>>,
    http: Option<TcpListener>,
    shutdown: Shutdown,
) -> Result<(), CliError> {
    let args = read::<CoordinatorCommand>("omma coordinator", flags).args;
    let grpc = bind(&args.listen).await?;
    omma_coordinator::run(
        grpc,
        http,
        omma_coordinator::Args {
            probes,
            in_process,
            originals,
            ..args
        },
        shutdown,
    )
    .await
    .map_err(|e| CliError::Failed(format!("the coordinator ended: {e}")))
}

pub(crate) async fn bind(address: &str) -> Result<TcpListener, CliError> {
    let binding = |source: io::Error| {
        let taken = "another program does; --listen, --shard-listen and --http of `omma serve` choose other ports";
        let source = if source.kind() == ErrorKind::AddrInUse {
            io::Error::new(source.kind(), taken)
        } else {
            source
        };
        CliError::io(format!("listen on {address}"))(source)
    };
    TcpListener::bind(address).await.map_err(binding)
}

/// Starts logging, and tracing if there is an endpoint. The caller keeps the result until the process ends.
pub(crate) fn telemetry(service: &'static str, args: &TelemetryArgs) -> Result<Telemetry, CliError> {
    args.init(service).map_err(|e| CliError::Usage(e.to_string()))
}

impl From<AdminError> for CliError {
    fn from(error: AdminError) -> Self {
        Self::Usage(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_know_the_flags_that_they_are_given() {
        use clap::CommandFactory;

        ShardCommand::command().debug_assert();
        CoordinatorCommand::command().debug_assert();
        let encoder = EncoderArgs {
            model: Some("m".into()),
            device: "cpu".into(),
            onnxruntime: Some("lib.so".into()),
        };
        let peers = ["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()];
        let shard: ShardCommand = read(
            "omma shard",
            shard_flags(Path::new("d"), &peers[0], &peers, 3, &encoder, "warn"),
        );
        assert_eq!(
            (
                shard.shard.groups,
                shard.shard.replication,
                shard.telemetry.log.as_str()
            ),
            (3, 2, "warn")
        );
        assert_eq!(
            (shard.shard.listen.as_str(), shard.shard.data_dir.as_path()),
            ("127.0.0.1:1", Path::new("d"))
        );
        let flags = coordinator_flags("127.0.0.1:0", &["a:1".into(), "b:2".into()], "warn");
        assert_eq!(shard.admin_listen, "off", "many on one machine must not collide");
        let coordinator: CoordinatorCommand = read("omma coordinator", flags);
        assert_eq!(coordinator.args.shard_nodes, ["a:1", "b:2"]);
    }
}
