//! `omma-coordinator`: serves the public API. This package only assembles the executable from `omma-coordinator`,
//! `omma-rest` and `omma-desktop-routes`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser;
use futures::future::OptionFuture;
use omma_common::shutdown::Shutdown;
use omma_server::admin::{Admin, Probes};
use omma_server::telemetry::TelemetryArgs;
use tokio::net::TcpListener;
use tower::BoxError;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs an Omma coordinator: serves the public API of a cluster of shard nodes.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(flatten)]
    args: omma_coordinator::Args,
    /// Address for metrics and health probes, or "off" to disable them. Use port 0 to pick a free port.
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

#[tokio::main]
async fn main() -> ExitCode {
    match serve(Cli::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("omma-coordinator: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(cli: Cli) -> Result<(), BoxError> {
    let _telemetry = cli.telemetry.init("omma-coordinator")?;
    let shutdown = Shutdown::on_signals();
    let probes = Probes::default();
    let _admin = Admin::serve(&cli.admin_listen, vec![probes.clone()], cli.telemetry.metrics_names).await?;
    let grpc = bind(&cli.args.listen).await?;
    let http = OptionFuture::from(cli.args.http.as_deref().map(bind))
        .await
        .transpose()?;

    // Print the bound addresses, so that a parent process that passed port 0 can find out the actual ports. The parent
    // can parse these lines, because nothing else is written to standard output.
    let mut output = format!("omma-coordinator listening on {}\n", grpc.local_addr()?);
    if let Some(http) = &http {
        let scheme = cli.args.public_tls.scheme();
        output.push_str(&format!(
            "omma-coordinator listening for HTTP on {scheme}://{}\n",
            http.local_addr()?
        ));
    }
    print!("{output}");

    let http = http.map(|listener| omma_rest::server(listener, omma_desktop_routes::without_application()));
    omma_coordinator::run(grpc, http, omma_coordinator::Args { probes, ..cli.args }, shutdown).await
}

async fn bind(address: &str) -> Result<TcpListener, String> {
    TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on {address}: {error}"))
}
