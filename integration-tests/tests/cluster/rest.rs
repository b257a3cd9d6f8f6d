//! Tests the REST API of `omma serve`, with the kinds of requests that curl and the web UI send.

pub(crate) mod client;
mod cluster;
mod errors;
mod images;
mod models;
mod pagination;
mod search;
mod uploads;
mod versions;
mod web_ui;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use tokio::time::{Instant, sleep};

use self::client::RestClient;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn images_can_be_stored_and_searched_over_http() -> Result<()> {
    let run_folder = target_folder()?
        .join("cluster-data")
        .join(format!("rest-{}", std::process::id()));
    std::fs::create_dir_all(&run_folder)?;
    let _watchdog = Watchdog::start(&run_folder)?;
    let port = free_port()?;
    let grpc_port = free_port()?;
    let arguments = [
        ("--data", run_folder.join("data").display().to_string()),
        ("--listen", format!("127.0.0.1:{grpc_port}")),
        ("--http", format!("127.0.0.1:{port}")),
        ("--onnxruntime", onnxruntime().await?.display().to_string()),
    ];
    let arguments = arguments
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
    let arguments = [vec!["serve".to_owned()], arguments].concat();
    let process = Process::new(
        "rest".to_owned(),
        binary("omma")?,
        arguments,
        run_folder.join("rest.log"),
        &run_folder,
    );
    process.start()?;

    let start = Instant::now();
    while !process.log()?.contains(&format!("web UI at http://127.0.0.1:{port}")) {
        ensure!(
            process.exit_status().is_none() && start.elapsed() < TIMEOUT,
            "{}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }

    let rest = RestClient::connect(port, grpc_port).await?;

    images::check(&rest).await.with_context(|| process.log_tail(2_000))?;
    uploads::check(&rest).await.with_context(|| process.log_tail(2_000))?;
    cluster::check(&rest).await?;
    errors::check(&rest).await?;
    versions::check(&rest).await?;
    web_ui::check(&rest).await?;
    models::check(&rest).await.with_context(|| process.log_tail(2_000))?;
    crate::nginx::check(port, &run_folder).await?;
    process.terminate(Duration::from_secs(20))
}
