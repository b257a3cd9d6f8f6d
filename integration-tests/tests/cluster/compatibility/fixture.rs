//! Unpacks a fixture, and runs the current version of Omma on it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::folders::{binary, repository, target_folder};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use tokio::time::{Instant, sleep};

use crate::rest::client::RestClient;

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the archives of all versions. Fails if there are none.
pub(super) fn archives() -> Result<Vec<PathBuf>> {
    let folder = repository().join("integration-tests/compatibility");
    let mut archives = Vec::new();
    for entry in std::fs::read_dir(&folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "xz") {
            archives.push(path);
        }
    }
    ensure!(!archives.is_empty(), "{} has no fixtures", folder.display());
    Ok(archives)
}

/// A temporary copy of the files that one version wrote.
pub(super) struct Fixture {
    folder: PathBuf,
    _watchdog: Watchdog,
}

impl Fixture {
    pub(super) fn unpack(archive: &Path) -> Result<Self> {
        let name = format!("cluster-data/compatibility-{:x}", rand::random::<u64>());
        let folder = target_folder()?.join(name);
        println!("unpacking {} into {}", archive.display(), folder.display());
        std::fs::create_dir_all(&folder)?;
        let watchdog = Watchdog::start(&folder)?;

        let status = Command::new("tar")
            .arg("-xmf")
            .arg(archive)
            .current_dir(&folder)
            .status()?;
        ensure!(
            status.success(),
            "cannot unpack the fixture: check that xz is installed"
        );
        Ok(Self {
            folder,
            _watchdog: watchdog,
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Starts `omma serve` on free ports, and waits until it is ready. `data_folder` is relative to the fixture.
    pub(super) async fn serve(&self, data_folder: &str, flags: &[&str]) -> Result<Server> {
        let grpc_port = free_port()?;
        let http_port = free_port()?;
        let admin_address = format!("127.0.0.1:{}", free_port()?);
        let arguments = vec![
            "serve".to_owned(),
            format!("--data={}", self.path(data_folder).display()),
            format!("--listen=127.0.0.1:{grpc_port}"),
            format!("--http=127.0.0.1:{http_port}"),
            format!("--admin-listen={admin_address}"),
            format!("--onnxruntime={}", onnxruntime().await?.display()),
        ];
        let log = self.path("serve.log");
        let process = Process::new("serve".to_owned(), binary("omma")?, arguments, log, &self.folder);
        process.start_with(flags)?;

        let start = Instant::now();
        while !process.log()?.contains("web UI at") {
            let is_starting = process.exit_status().is_none() && start.elapsed() < START_TIMEOUT;
            ensure!(is_starting, "the server did not start: {}", process.log_tail(2_000));
            sleep(Duration::from_millis(20)).await;
        }

        Ok(Server {
            process,
            rest: RestClient::connect(http_port, grpc_port).await?,
            admin_address,
            endpoint: format!("http://127.0.0.1:{grpc_port}"),
            folder: self.folder.clone(),
        })
    }
}

/// A running `omma serve`.
pub(super) struct Server {
    pub(super) process: Process,
    pub(super) rest: RestClient,
    pub(super) admin_address: String,
    endpoint: String,
    folder: PathBuf,
}

impl Server {
    /// Runs a CLI command in the fixture's folder, and fails unless it succeeds.
    pub(super) async fn run_cli(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(arguments)
            .env("OMMA_ENDPOINT", &self.endpoint)
            .current_dir(&self.folder);

        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments:?} failed: {stderr}");
        Ok(())
    }
}
