//! `omma serve`: a coordinator and a shard node in one process, with all data in one folder.
//!
//! The coordinator serves the public API. The shard node stores and searches the images, in Raft groups that are called
//! shard groups. One more Raft group, the metadata group, stores the list of nodes and collections.

mod args;
mod data_folder;
mod folder;
mod readiness;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use args::ServeArgs;
use folder::ServedFolder;
use futures::future::{LocalBoxFuture, OptionFuture};
use omma_common::shutdown::{self, Shutdown};
use omma_desktop_routes::Activities;
use omma_models::fetch::fetch_missing;
use omma_processes::{bind, init_telemetry, run_coordinator, run_shard, serve_admin};
use omma_server::admin::{self, Probes};
use omma_server::rpc::InProcessChannel;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use readiness::wait_until_ready;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::originals::OriginalsFolders;

const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:8080";
const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";
/// How long a shutdown waits for the indexer to finish its uploads and to save its progress.
const INDEXER_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `omma serve` until SIGINT or SIGTERM.
///
/// # Errors
/// Fails if the options are invalid, or if a server cannot start or ends with an error.
pub fn run(context: &Context, mut args: ServeArgs) -> LocalBoxFuture<'_, Result<(), CliError>> {
    Box::pin(async move {
        let data_folder = args.data_folder()?;
        std::fs::create_dir_all(&data_folder).map_err(CliError::write_error(&data_folder))?;
        args.close_unprotected_shard_port(&data_folder);
        let activities = Activities::default();
        let originals = Arc::new(args.originals_folders());
        let served_folder = ServedFolder::from_args(context, &args, &data_folder, &activities, &originals)?;

        let mut telemetry = args.telemetry();
        telemetry.log_json |= context.global.json;
        let _telemetry = init_telemetry("omma", &telemetry)?;
        let probes = [Probes::default(), Probes::default()];
        let _admin = serve_admin(&args.admin_listen, probes.to_vec(), &telemetry).await?;

        args.encoder = tokio::select! {
            encoder = fetch_missing(args.encoder.clone()) => encoder?,
            () = wait_for_stdin_eof(), if args.exit_on_stdin_eof => return Ok(()),
        };
        let http = bind_http(&args).await?;
        let web_ui_address = http.as_ref().and_then(|http| http.local_addr().ok());
        let web_ui_url = web_ui_address.map(|address| {
            let address = browser_address(args.http.as_deref(), address);
            format!("{}://{address}", args.security.public_tls.scheme())
        });

        let channel = InProcessChannel::new(args.shard_listen.as_deref());
        let (request_stop, stop) = shutdown::channel();
        let handle_signals = async {
            tokio::select! {
                () = Shutdown::on_signals().wait() => {}
                () = wait_for_stdin_eof(), if args.exit_on_stdin_eof => {}
            }
            print_note("omma: stopping …");
            request_stop.fire();
            tokio::time::sleep(INDEXER_STOP_TIMEOUT).await;
        };
        let serve_until_stopped = async {
            tokio::select! {
                () = wait_until_ready(channel.clone(), &probes) => {}
                () = stop.clone().wait() => return Ok(()),
            }
            // Ignore a failure to print, because the servers should keep running even if standard output is closed.
            let _ = context
                .output
                .print_status(ready_message(&args, &data_folder, web_ui_url.as_deref()));
            if let Some(folder) = served_folder {
                folder.run(web_ui_url.as_deref(), &stop).await;
            }
            stop.wait().await;
            Ok(())
        };
        let foreground = async {
            tokio::select! {
                result = serve_until_stopped => result,
                () = handle_signals => Ok(()),
            }
        };
        let endpoints = Endpoints {
            channel: channel.clone(),
            shard: OptionFuture::from(args.shard_listen.as_deref().map(bind))
                .await
                .transpose()?,
            http,
        };
        run_servers(
            &args,
            &data_folder,
            probes.clone(),
            activities,
            originals,
            endpoints,
            foreground,
        )
        .await
    })
}

/// The ways to reach the servers, besides the coordinator's gRPC port.
struct Endpoints {
    /// The connection to the shard node within this process.
    channel: InProcessChannel,
    shard: Option<TcpListener>,
    http: Option<TcpListener>,
}

/// Runs the coordinator and the shard node until `foreground` completes, or one of the servers exits.
///
/// The coordinator stops before the shard node, because its in-flight requests need the shard node.
async fn run_servers(
    args: &ServeArgs,
    data_folder: &Path,
    [shard_probes, coordinator_probes]: [Probes; 2],
    activities: Activities,
    originals: Arc<OriginalsFolders>,
    endpoints: Endpoints,
    foreground: impl Future<Output = Result<(), CliError>>,
) -> Result<(), CliError> {
    let (stop_coordinator, coordinator_shutdown) = shutdown::channel();
    let (stop_shard, shard_shutdown) = shutdown::channel();
    let shard = run_shard(
        args.shard_args(data_folder),
        endpoints.shard,
        shard_probes,
        Some(endpoints.channel.clone()),
        shard_shutdown,
    );
    let routes = omma_desktop_routes::with_application(originals, activities);
    let coordinator = run_coordinator(
        args.coordinator_args(),
        coordinator_probes,
        Some(endpoints.channel),
        endpoints.http.map(|listener| omma_rest::server(listener, routes)),
        coordinator_shutdown.clone(),
    );
    let foreground = async {
        tokio::select! {
            result = foreground => result,
            () = coordinator_shutdown.wait() => Ok(()),
        }
    };

    let (shard_result, coordinator_result, foreground_result) = tokio::join!(
        run_then_signal_stop(shard, &stop_coordinator),
        run_then_signal_stop(coordinator, &stop_shard),
        run_then_signal_stop(foreground, &stop_coordinator),
    );
    shard_result.and(coordinator_result).and(foreground_result)
}

/// Runs `task`, and fires `stop` when it completes.
async fn run_then_signal_stop(
    task: impl Future<Output = Result<(), CliError>>,
    stop: &shutdown::Trigger,
) -> Result<(), CliError> {
    let result = task.await;
    stop.fire();
    result
}

/// Returns the address at which a browser on this machine reaches the web UI.
///
/// Uses `localhost` if `--http` names it or a wildcard address, because the certificate may be valid only for that
/// name. Any other host name is replaced with its IP address, because the name would need `--http-host`.
fn browser_address(http_flag: Option<&str>, bound_address: SocketAddr) -> String {
    let is_localhost = http_flag.is_some_and(|address| address.starts_with("localhost:"));
    if is_localhost || bound_address.ip().is_unspecified() {
        format!("localhost:{}", bound_address.port())
    } else {
        bound_address.to_string()
    }
}

fn ready_message(args: &ServeArgs, data_folder: &Path, web_ui_url: Option<&str>) -> String {
    let web_ui = web_ui_url
        .map(|url| format!(", with the web UI at {url}"))
        .unwrap_or_default();
    format!(
        "Omma is listening at {}://{}{web_ui}; its data is in {}. Press Ctrl-C to stop.",
        args.security.public_tls.scheme(),
        args.listen,
        data_folder.display()
    )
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

/// Binds the HTTP port, unless it is disabled. If the default port is in use, falls back to a free one.
async fn bind_http(args: &ServeArgs) -> Result<Option<TcpListener>, CliError> {
    let listener = match args.http.as_deref() {
        Some(admin::OFF) => return Ok(None),
        Some(address) => bind(address).await?,
        None => match bind(DEFAULT_HTTP_ADDRESS).await {
            Ok(listener) => listener,
            Err(error) => {
                print_note(format!(
                    "omma: {error}; the web UI uses a free port instead, unless you set --http"
                ));
                bind(ANY_LOOPBACK_PORT).await?
            }
        },
    };
    Ok(Some(listener))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_browser_uses_localhost_if_requested_or_for_a_wildcard_address() {
        for (flag, bound_address, expected) in [
            (None, "127.0.0.1:8080", "127.0.0.1:8080"),
            (Some("localhost:0"), "127.0.0.1:4000", "localhost:4000"),
            (Some("0.0.0.0:8080"), "0.0.0.0:8080", "localhost:8080"),
        ] {
            assert_eq!(browser_address(flag, bound_address.parse().unwrap()), expected);
        }
    }
}
