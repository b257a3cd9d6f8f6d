//! `omma-shard`: runs a shard node. This package only assembles the executable from `omma-shard` and
//! `omma-media-worker`.
//!
//! This package only parses the command line, and links `omma-shard` with `omma-media-worker`. It is separate so that
//! the library does not depend on the decoders.

#![forbid(unsafe_code)]

use clap::Parser;
use mimalloc::MiMalloc;
use omma_common::shutdown::Shutdown;
use omma_encoder::exit_process;
use omma_media_worker as _;
use omma_sandbox::ParentOnly;
use omma_server::admin::{Admin, Probes};
use omma_server::telemetry::TelemetryArgs;
use omma_shard::{EncoderNodeArgs, ShardArgs};

#[global_allocator]
static ALLOCATOR: ParentOnly<MiMalloc> = ParentOnly(MiMalloc);

/// Runs an Omma shard node, which stores, replicates and searches images, and computes their embeddings.
#[derive(Parser)]
#[command(
    name = "omma-shard",
    version,
    after_help = "`omma-shard encoder` runs a node that only runs models."
)]
struct Args {
    #[command(flatten)]
    shard: ShardArgs,
    /// Address for metrics and probes over HTTP, or off. Port 0 takes a free port.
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

/// Runs an Omma encoder node, which runs a cluster's models, usually on a GPU, and stores no data.
#[derive(Parser)]
#[command(name = "omma-shard encoder", bin_name = "omma-shard encoder", version)]
struct EncoderCommand {
    #[command(flatten)]
    node: EncoderNodeArgs,
    /// Address for metrics and probes over HTTP, or off. Port 0 takes a free port.
    #[arg(long, env = "OMMA_ADMIN_LISTEN", value_name = "HOST:PORT", default_value = "off")]
    admin_listen: String,
    #[command(flatten)]
    telemetry: TelemetryArgs,
}

/// The entry point. It is `pub(crate)` because `omma-shard-broken`, a test binary with injected bugs, also uses it.
pub(crate) fn main() -> ! {
    let runtime = omma_shard::runtime().map_err(|error| format!("cannot start the runtime: {error}").into());
    let outcome = runtime.and_then(|runtime| {
        let is_encoder_node = std::env::args_os().nth(1).is_some_and(|argument| argument == "encoder");
        let outcome = if is_encoder_node {
            runtime.block_on(run_encoder(EncoderCommand::parse_from(std::env::args_os().skip(1))))
        } else {
            runtime.block_on(run(Args::parse()))
        };
        // A thread that hangs while it closes a store must not keep the process alive.
        runtime.shutdown_background();
        outcome
    });

    match outcome {
        Ok(()) => exit_process(0),
        Err(error) => {
            eprintln!("omma-shard: {error}");
            exit_process(1)
        }
    }
}

async fn run(args: Args) -> Result<(), Box<dyn std::error::Error>> {
    let _telemetry = args.telemetry.init("omma-shard")?;
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&args.admin_listen, vec![probes.clone()], args.telemetry.metrics_names).await?;

    let listener = tokio::net::TcpListener::bind(&args.shard.listen)
        .await
        .map_err(|error| format!("cannot listen on {}: {error}", args.shard.listen))?;
    tracing::info!(address = %listener.local_addr()?, "listening");

    let config = omma_shard::ShardConfig {
        probes,
        ..args.shard.config()
    };
    omma_shard::run(Some(listener), config, shutdown).await?;
    Ok(())
}

async fn run_encoder(args: EncoderCommand) -> Result<(), Box<dyn std::error::Error>> {
    let _telemetry = args.telemetry.init("omma-encoder")?;
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&args.admin_listen, vec![probes.clone()], args.telemetry.metrics_names).await?;
    Ok(omma_shard::run_encoder_node(args.node, probes, shutdown).await?)
}
