//! Tests `omma serve`: a coordinator and a shard node in one process, without a network connection between them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, vector_image};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use omma_proto::v1::query::Target;
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::observability::until;

const TIMEOUT: Duration = Duration::from_secs(60);
const DIMENSION: usize = 8;

/// Number of established TCP connections from or to `port`.
fn connections(port: u16) -> Result<usize> {
    const ESTABLISHED: &str = "01";
    let table = std::fs::read_to_string("/proc/net/tcp")?;
    let port = format!(":{port:04X}");
    let mut count = 0;
    for line in table.lines().skip(1) {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [_, local, remote, state, ..] = fields.as_slice() else {
            continue;
        };
        count += usize::from(*state == ESTABLISHED && (local.ends_with(&port) || remote.ends_with(&port)));
    }
    Ok(count)
}

pub(crate) async fn wait_for_log(process: &Process, message: &str, times: usize) -> Result<()> {
    let started_at = Instant::now();
    while process.log()?.matches(message).count() < times {
        ensure!(
            process.exit_status().is_none(),
            "the process exited: {}",
            process.log_tail(2_000)
        );
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "the process never logged {message:?}: {}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_process_serves_stops_and_serves_again() -> Result<()> {
    let run_folder = target_folder()?
        .join("cluster-data")
        .join(format!("serve-{}", std::process::id()));
    std::fs::create_dir_all(&run_folder)?;
    let _watchdog = Watchdog::start(&run_folder)?;
    let public_port = free_port()?;
    let shard_port = free_port()?;
    let arguments = [
        ("--data", run_folder.join("data").display().to_string()),
        ("--listen", format!("127.0.0.1:{public_port}")),
        ("--shard-listen", format!("127.0.0.1:{shard_port}")),
        ("--onnxruntime", onnxruntime().await?.display().to_string()),
        ("--shard-flag", "max-image-pixels=70000".to_owned()),
        ("--coordinator-flag", "max-k=5".to_owned()),
    ];
    let arguments = arguments
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
    let arguments = [vec!["serve".to_owned()], arguments].concat();
    let process = Process::new(
        "serve".to_owned(),
        binary("omma")?,
        arguments,
        run_folder.join("serve.log"),
        &run_folder,
    );

    process.start()?;
    wait_for_log(&process, "Omma is listening at", 1).await?;
    let client = Client::new(&format!("127.0.0.1:{public_port}"))?;
    client.create("pictures", None).await?;
    client.create("vectors", Some(DIMENSION as u32)).await?;
    let image_file = jpeg(&draw(1, 300, 200), 90)?;
    client
        .store("pictures", vec![image_with_content("p", image_file.clone())], TIMEOUT)
        .await?;
    let vector = |i: usize| {
        (0..DIMENSION)
            .map(|d| if d == i { 1.0 } else { 0.01 })
            .collect::<Vec<f32>>()
    };

    let images = (0..DIMENSION)
        .map(|i| vector_image(&format!("v{i}"), vector(i)))
        .collect();
    client.store("vectors", images, TIMEOUT).await?;
    check_searches(&client, &image_file, &vector(3)).await?;

    // The flags of both servers take effect.
    let large = Target::Image(jpeg(&draw(1, 400, 300), 90)?);
    for (collection, target, k) in [("vectors", by_vector(&vector(3)), 6), ("pictures", large, 1)] {
        let outcome = client
            .search(collection, target, k)
            .await
            .map_err(|status| status.code());
        ensure!(outcome == Err(Code::InvalidArgument), "{collection}: {outcome:?}");
    }

    until("only the client is connected", async || {
        ensure!(connections(public_port)? > 0, "the table of connections cannot be read");
        ensure!(
            connections(shard_port)? == 0,
            "the coordinator is connected to the shard node of its own process"
        );
        Ok(())
    })
    .await?;

    process.terminate(Duration::from_secs(20))?;
    process.start()?;
    wait_for_log(&process, "Omma is listening at", 2).await?;
    check_searches(&client, &image_file, &vector(3))
        .await
        .context("after a restart")?;
    process.terminate(Duration::from_secs(20))
}

async fn check_searches(client: &Client, image_file: &bytes::Bytes, vector: &[f32]) -> Result<()> {
    let result = client.search("pictures", Target::Image(image_file.clone()), 1).await?;
    ensure!(ids(&result) == ["p"], "{result:?}");

    let result = client.search("vectors", by_vector(vector), 1).await?;
    ensure!(ids(&result) == ["v3"], "{result:?}");
    Ok(())
}
