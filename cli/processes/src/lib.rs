//! Runs servers in the `omma` process, and builds the command lines for server child processes. This crate owns the
//! commands `omma coordinator`, `omma shard` and `omma encoder`. It may use the servers' crates, `omma-desktop-routes`,
//! `omma-models` and `omma-terminal`.
//!
//! A coordinator serves the public API, a shard node stores and searches images, and an encoder node only runs models.
//! Each server can also have an admin port, which serves metrics and health probes.

#![forbid(unsafe_code)]

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::path::Path;

use clap::Parser;
use futures::future::LocalBoxFuture;
use omma_common::shutdown::Shutdown;
use omma_coordinator::HttpServer;
use omma_server::admin::{self, Admin, Probes};
use omma_server::rpc::InProcessChannel;
use omma_server::telemetry::{Telemetry, TelemetryArgs};
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::CliError;
use tokio::net::TcpListener;

/// Builds the flags for `omma shard`. `peers` lists all nodes, each of which gets a replica of every shard group.
pub fn shard_flags(
    data: &Path,
    address: &str,
    peers: &[String],
    groups: u32,
    encoder: &EncoderArgs,
    log_filter: &str,
) -> Vec<OsString> {
    let path_flags = [
        ("--data", &Some(data.to_owned())),
        ("--onnxruntime", &encoder.onnxruntime),
        ("--model", &encoder.model),
    ];
    let other_flags = [
        format!("--listen={address}"),
        format!("--advertise={address}"),
        format!("--peers={}", peers.join(",")),
        format!("--groups={groups}"),
        format!("--replication={}", peers.len()),
        format!("--device={}", encoder.device),
        format!("--log={log_filter}"),
        format!("--admin-listen={}", admin::OFF),
    ];
    optional_flags(&path_flags)
        .into_iter()
        .chain(other_flags.map(OsString::from))
        .collect()
}

/// Builds the flags for `omma coordinator`.
pub fn coordinator_flags(listen: &str, shard_nodes: &[String], log_filter: &str) -> Vec<OsString> {
    let flags = [
        format!("--listen={listen}"),
        format!("--shard-nodes={}", shard_nodes.join(",")),
        format!("--log={log_filter}"),
        format!("--admin-listen={}", admin::OFF),
    ];
    flags.map(OsString::from).into()
}

/// Converts flags to arguments, skipping the flags that have no value.
pub fn optional_flags<T: AsRef<OsStr>>(flags: &[(&str, &Option<T>)]) -> Vec<OsString> {
    let mut arguments = Vec::new();
    for (name, value) in flags {
        if let Some(value) = value {
            arguments.push(OsString::from(name));
            arguments.push(value.as_ref().to_owned());
        }
    }
    arguments
}

/// Run a shard node, which embeds, stores, replicates and searches images.
#[derive(Debug, Parser)]
#[command(name = "omma shard", version)]
pub struct ShardCommand {
    #[command(flatten)]
    shard: omma_shard::ShardArgs,
    /// HTTP address for metrics and health probes, or "off" to disable them. Port 0 picks a free port.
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

/// Run a coordinator, which serves a cluster's public API.
#[derive(Debug, Parser)]
#[command(name = "omma coordinator", version)]
pub struct CoordinatorCommand {
    #[command(flatten)]
    args: omma_coordinator::Args,
    /// HTTP address for metrics and health probes, or "off" to disable them. Port 0 picks a free port.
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

/// The options of `omma encoder`.
#[derive(Debug, clap::Args)]
pub struct EncoderCommand {
    #[command(flatten)]
    node: omma_shard::EncoderNodeArgs,
    /// HTTP address for metrics and health probes, or "off" to disable them. Port 0 picks a free port.
    #[arg(long, env = "OMMA_ADMIN_LISTEN", value_name = "HOST:PORT", default_value = admin::OFF)]
    admin_listen: String,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// `omma encoder`: runs an encoder node until SIGINT or SIGTERM.
///
/// # Errors
/// Fails if the server cannot start, or ends with an error.
pub fn encoder_command(command: EncoderCommand) -> LocalBoxFuture<'static, Result<(), CliError>> {
    Box::pin(async move {
        let EncoderCommand {
            mut node,
            admin_listen,
            telemetry: telemetry_args,
        } = command;
        let _telemetry = init_telemetry("omma-encoder", &telemetry_args)?;
        node.onnxruntime = Some(omma_models::runtime_library::locate(node.onnxruntime).await?);
        let shutdown = Shutdown::on_signals();
        let probes = Probes::default();
        let _admin = serve_admin(&admin_listen, vec![probes.clone()], &telemetry_args).await?;
        let result = omma_shard::run_encoder_node(node, probes, shutdown).await;
        result.map_err(|error| CliError::Failed(format!("the encoder node ended: {error}")))
    })
}

/// Parses a server's flags. Exits the process on `--help` and on errors.
fn parse_flags<T: Parser>(name: &str, flags: Vec<OsString>) -> T {
    T::parse_from(std::iter::once(OsString::from(name)).chain(flags))
}

/// Parses the flags of a shard node. Exits the process on errors.
pub fn parse_shard_flags(flags: Vec<OsString>) -> omma_shard::ShardArgs {
    parse_flags::<ShardCommand>("omma shard", flags).shard
}

/// Parses the flags of a coordinator. Exits the process on errors.
pub fn parse_coordinator_flags(flags: Vec<OsString>) -> omma_coordinator::Args {
    parse_flags::<CoordinatorCommand>("omma coordinator", flags).args
}

/// `omma shard FLAGS`: runs a shard node until SIGINT or SIGTERM.
///
/// # Errors
/// Fails if the server cannot start, or ends with an error.
pub fn shard_command(flags: Vec<OsString>) -> LocalBoxFuture<'static, Result<(), CliError>> {
    Box::pin(async move {
        let command: ShardCommand = parse_flags("omma shard", flags);
        let _telemetry = init_telemetry("omma-shard", &command.telemetry)?;
        let shutdown = Shutdown::on_signals();
        let probes = Probes::default();
        let _admin = serve_admin(&command.admin_listen, vec![probes.clone()], &command.telemetry).await?;
        let listener = bind(&command.shard.listen).await?;
        run_shard(command.shard, Some(listener), probes, None, shutdown).await
    })
}

/// `omma coordinator FLAGS`: runs a coordinator until SIGINT or SIGTERM.
///
/// # Errors
/// Fails if the server cannot start, or ends with an error.
pub fn coordinator_command(flags: Vec<OsString>) -> LocalBoxFuture<'static, Result<(), CliError>> {
    Box::pin(async move {
        let command: CoordinatorCommand = parse_flags("omma coordinator", flags);
        let _telemetry = init_telemetry("omma-coordinator", &command.telemetry)?;
        let shutdown = Shutdown::on_signals();
        let probes = Probes::default();
        let _admin = serve_admin(&command.admin_listen, vec![probes.clone()], &command.telemetry).await?;
        let http = match &command.args.http {
            Some(address) => Some(bind(address).await?),
            None => None,
        };
        // A standalone coordinator has no shard node in its process, and serves no original files.
        let in_process = None;
        let http = http.map(|listener| omma_rest::server(listener, omma_desktop_routes::without_application()));
        run_coordinator(command.args, probes, in_process, http, shutdown).await
    })
}

/// Runs a shard node in this process until `shutdown`. The caller is responsible for the admin port. A coordinator in
/// the same process connects through `in_process`.
///
/// # Errors
/// Fails if the server cannot start, or ends with an error.
pub fn run_shard(
    args: omma_shard::ShardArgs,
    listener: Option<TcpListener>,
    probes: Probes,
    in_process: Option<InProcessChannel>,
    shutdown: Shutdown,
) -> LocalBoxFuture<'static, Result<(), CliError>> {
    Box::pin(async move {
        let config = omma_shard::ShardConfig {
            probes,
            in_process,
            ..args.config()
        };
        omma_shard::run(listener, config, shutdown)
            .await
            .map_err(|error| CliError::Failed(format!("the shard node ended: {error}")))
    })
}

/// Runs a coordinator in this process until `shutdown`. The caller is responsible for the admin port. `in_process`
/// connects to a shard node in the same process, and `http` serves the REST API.
///
/// # Errors
/// Fails if the server cannot start, or ends with an error.
pub fn run_coordinator(
    args: omma_coordinator::Args,
    probes: Probes,
    in_process: Option<InProcessChannel>,
    http: Option<HttpServer>,
    shutdown: Shutdown,
) -> LocalBoxFuture<'static, Result<(), CliError>> {
    Box::pin(async move {
        let grpc = bind(&args.listen).await?;
        omma_coordinator::run(
            grpc,
            http,
            omma_coordinator::Args {
                probes,
                in_process,
                ..args
            },
            shutdown,
        )
        .await
        .map_err(|error| CliError::Failed(format!("the coordinator ended: {error}")))
    })
}

/// Binds a port.
///
/// # Errors
/// Fails if the address is invalid or in use.
pub async fn bind(address: &str) -> Result<TcpListener, CliError> {
    let to_cli_error = |source: io::Error| {
        let hint = "the address is in use. Is Omma already running? To run a second `omma serve`, give it its own \
                    ports with --listen and --http";
        let source = if source.kind() == ErrorKind::AddrInUse {
            io::Error::new(source.kind(), hint)
        } else {
            source
        };
        CliError::io_error(format!("listen on {address}"))(source)
    };
    TcpListener::bind(address).await.map_err(to_cli_error)
}

/// Initializes logging, and tracing if an endpoint is configured. Keep the returned guard until the process exits.
///
/// # Errors
/// Fails if the options are invalid.
pub fn init_telemetry(service: &'static str, args: &TelemetryArgs) -> Result<Telemetry, CliError> {
    args.init(service).map_err(|error| CliError::Usage(error.to_string()))
}

/// Serves metrics and health probes until the returned guard is dropped. Returns `None` if `address` is "off".
///
/// # Errors
/// Fails if the address cannot be bound.
pub fn serve_admin<'a>(
    address: &'a str,
    probes: Vec<Probes>,
    telemetry: &'a TelemetryArgs,
) -> LocalBoxFuture<'a, Result<Option<Admin>, CliError>> {
    Box::pin(async move {
        let admin = Admin::serve(address, probes, telemetry.metrics_names).await;
        admin.map_err(|error| CliError::Usage(error.to_string()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_accept_the_generated_flags() {
        use clap::CommandFactory;

        ShardCommand::command().debug_assert();
        CoordinatorCommand::command().debug_assert();
        let encoder = EncoderArgs {
            model: Some("m".into()),
            device: "cpu".into(),
            onnxruntime: Some("lib.so".into()),
        };
        let peers = ["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()];
        let shard: ShardCommand = parse_flags(
            "omma shard",
            shard_flags(Path::new("d"), &peers[0], &peers, 3, &encoder, "warn"),
        );
        assert_eq!(
            (
                shard.shard.groups,
                shard.shard.replication,
                shard.telemetry.log.as_str()
            ),
            (Some(3), Some(2), "warn")
        );
        assert_eq!(
            (shard.shard.listen.as_str(), shard.shard.data_dir.as_path()),
            ("127.0.0.1:1", Path::new("d"))
        );

        let flags = coordinator_flags("127.0.0.1:0", &["a:1".into(), "b:2".into()], "warn");
        assert_eq!(shard.admin_listen, "off", "admin ports of local nodes must not collide");
        let coordinator: CoordinatorCommand = parse_flags("omma coordinator", flags);
        assert_eq!(coordinator.args.shard_nodes, ["a:1", "b:2"]);
    }
}
