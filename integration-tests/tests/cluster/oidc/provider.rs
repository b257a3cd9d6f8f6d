//! Runs `integration-tests/oidc-provider` as a separate process, over HTTPS with a private certificate authority.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::target_folder;
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::watchdog::Watchdog;
use omma_server::tls::issue::CertificateAuthority;
use omma_test_support::{repository, skip};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::process::Command;

use super::TIMEOUT;

const DAY: Duration = Duration::from_hours(24);

pub(super) struct Provider {
    pub(super) process: Process,
    pub(super) ca_file: PathBuf,
    port: u16,
    _watchdog: Watchdog,
}

/// Installs the provider's packages on first use, and returns the path of its script. Returns `None` if npm fails.
async fn install() -> Result<Option<PathBuf>> {
    let source = repository().join("integration-tests/oidc-provider");
    let version = blake3::hash(&std::fs::read(source.join("package-lock.json"))?).to_hex();
    let folder = target_folder()?.join(format!("oidc-provider-{}", &version[..16]));
    std::fs::create_dir_all(&folder)?;
    for name in ["package.json", "package-lock.json", "provider.mjs"] {
        std::fs::copy(source.join(name), folder.join(name))?;
    }

    let marker = folder.join(".complete");
    if !marker.exists() {
        let arguments = ["ci", "--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund"];
        let status = Command::new("npm").args(arguments).current_dir(&folder).status().await;
        if !status.is_ok_and(|status| status.success()) {
            return Ok(None);
        }
        std::fs::write(marker, "")?;
    }
    Ok(Some(folder.join("provider.mjs")))
}

impl Provider {
    /// Prepares a provider, without starting it. Skips the test and returns `None` if it cannot be installed.
    pub(super) async fn new() -> Result<Option<Self>> {
        let Some(script) = install().await? else {
            skip("npm");
            return Ok(None);
        };
        let folder = target_folder()?.join(format!("cluster-data/oidc-provider-{}", std::process::id()));
        std::fs::create_dir_all(&folder)?;

        let authority = CertificateAuthority::new(DAY)?;
        let issued = authority.issue("issuer", None, &["127.0.0.1".to_owned()], SystemTime::now(), DAY)?;
        let ca_file = folder.join("ca.pem");
        std::fs::write(&ca_file, authority.cert())?;
        std::fs::write(folder.join("server.pem"), &issued.cert)?;
        std::fs::write(folder.join("server.key"), &issued.key)?;

        let port = free_port()?;
        let arguments = vec![
            script.display().to_string(),
            folder.display().to_string(),
            port.to_string(),
        ];
        Ok(Some(Self {
            process: Process::new(
                "provider".into(),
                "node".into(),
                arguments,
                folder.join("provider.log"),
                &folder,
            ),
            ca_file,
            port,
            _watchdog: Watchdog::start(&folder)?,
        }))
    }

    pub(super) fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// Starts or restarts the provider, so that it publishes these keys and signs with the first.
    pub(super) async fn start_with_keys(&self, key_ids: &[&str]) -> Result<()> {
        self.process.kill();
        self.process.start_with(key_ids)?;
        let started_at = Instant::now();
        while TcpStream::connect(("127.0.0.1", self.port)).await.is_err() {
            let is_starting = started_at.elapsed() < TIMEOUT && self.process.exit_status().is_none();
            ensure!(is_starting, "the provider does not start: {}", self.process.log()?);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Requests a new access token. `parameters` are form fields, such as `scope=search`.
    pub(super) async fn issue_token(&self, client_id: &str, parameters: &str) -> Result<String> {
        let output = Command::new("curl")
            .args([
                "--silent",
                "--show-error",
                "--noproxy",
                "*",
                "--max-time",
                "60",
                "--cacert",
            ])
            .arg(&self.ca_file)
            .args(["--user", &format!("{client_id}:secret")])
            .args(["--data", &format!("grant_type=client_credentials&{parameters}")])
            .arg(format!("{}/token", self.url()))
            .output()
            .await?;
        let response: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
        let token = response["access_token"]
            .as_str()
            .with_context(|| response.to_string())?;
        Ok(token.to_owned())
    }
}
