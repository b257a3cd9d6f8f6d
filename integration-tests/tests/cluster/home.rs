//! A fixture for command-line tests: an `omma serve` process and a working directory in which commands run.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_integration_tests::folders::{binary, repository, target_folder};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use serde_json::Value;
use tokio::time::{Instant, sleep};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of sample images in the working directory.
pub(crate) const SAMPLE_IMAGE_COUNT: u64 = 6;

/// A server and a working directory. The directory has sample images in `pictures`, and tiny models in `tiny`.
pub(crate) struct Home {
    pub(crate) folder: PathBuf,
    pub(crate) endpoint: String,
    pub(crate) server: Process,
    _watchdog: Watchdog,
}

impl Home {
    pub(crate) async fn start(name: &str) -> Result<Self> {
        Self::start_with(name, &[], &[]).await
    }

    /// Starts the server with additional `flags` and `environment` variables.
    pub(crate) async fn start_with(name: &str, flags: &[&str], environment: &[(String, String)]) -> Result<Self> {
        // `duplicates clean` looks for annotations in neighboring folders, such as the data of a test of "segments".
        let folder = target_folder()?
            .join("homes")
            .join(format!("commands-{name}-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("pictures"))?;
        let watchdog = Watchdog::start(&folder)?;
        for name in ["siglip", "clip", "dinov2", "owlvit"] {
            copy_model(name, &folder.join("tiny").join(name))?;
        }

        let address = format!("127.0.0.1:{}", free_port()?);
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--data={}", folder.join("data").display()),
            format!("--listen={address}"),
            format!("--onnxruntime={}", onnxruntime().await?.display()),
        ];
        if !flags.iter().any(|flag| flag.starts_with("--http=")) {
            arguments.push("--http=off".to_owned());
        }
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));

        let server = Process::new(
            "serve".to_owned(),
            binary("omma")?,
            arguments,
            folder.join("serve.log"),
            &folder,
        );
        let server = server.environment(environment);
        server.start()?;
        wait_for_log(&server, "Omma is listening at").await?;

        let home = Self {
            folder,
            endpoint: format!("http://{address}"),
            server,
            _watchdog: watchdog,
        };
        for n in 0..SAMPLE_IMAGE_COUNT {
            home.write_image(n)?;
        }
        Ok(home)
    }

    /// Writes sample image number `n`.
    pub(crate) fn write_image(&self, n: u64) -> Result<()> {
        Ok(std::fs::write(
            self.folder.join(format!("pictures/{n}.jpg")),
            jpeg(&draw(n, 120, 90), 90)?,
        )?)
    }

    pub(crate) async fn client(&self) -> Result<Omma> {
        Ok(Omma::connect(&self.endpoint).await?)
    }

    pub(crate) fn environment(&self) -> [(String, String); 5] {
        let cache = self.folder.join("cache").display().to_string();
        let data = self.folder.join("shared").display().to_string();
        // The user's own hub cache may hold real models, for example after running the demo.
        let hub_cache = self.folder.join("hub-cache").display().to_string();
        // Nothing listens at HF_ENDPOINT, so any attempt to download a model fails.
        [
            ("OMMA_ENDPOINT", self.endpoint.as_str()),
            ("OMMA_CACHE", &cache),
            ("XDG_DATA_HOME", &data),
            ("HF_HUB_CACHE", &hub_cache),
            ("HF_ENDPOINT", "http://127.0.0.1:1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
    }

    /// Runs `omma` with space-separated arguments. Returns whether it succeeded, its stdout and its stderr.
    pub(crate) fn run(&self, command_line: &str) -> Result<(bool, String, String)> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(command_line.split(' '))
            .current_dir(&self.folder)
            .envs(self.environment())
            .stdin(Stdio::null());
        let output = tokio::task::block_in_place(|| command.output())?;
        Ok((
            output.status.success(),
            String::from_utf8(output.stdout)?,
            String::from_utf8(output.stderr)?,
        ))
    }

    /// Runs a command, and checks its success and that it prints `expected`. Returns stderr followed by stdout.
    pub(crate) fn expect(&self, should_succeed: bool, command_line: &str, expected: &str) -> Result<String> {
        let (succeeded, stdout, stderr) = self.run(command_line)?;
        let output = stderr + &stdout;
        ensure!(
            succeeded == should_succeed && output.contains(expected),
            "omma {command_line} did not print {expected:?}:\n{output}"
        );
        Ok(output)
    }

    /// Runs a command that must succeed and print `expected`.
    pub(crate) fn expect_success(&self, command_line: &str, expected: &str) -> Result<String> {
        self.expect(true, command_line, expected)
    }

    /// Runs a command that must fail and print `expected`.
    pub(crate) fn expect_failure(&self, command_line: &str, expected: &str) -> Result<String> {
        self.expect(false, command_line, expected)
    }

    /// Runs a command with `--json`, and parses its output.
    pub(crate) fn json(&self, command_line: &str) -> Result<Value> {
        let (succeeded, stdout, stderr) = self.run(&format!("{command_line} --json"))?;
        ensure!(succeeded, "omma {command_line}: {stderr}");
        serde_json::from_str(&stdout).with_context(|| format!("omma {command_line}: {stdout}"))
    }

    /// Starts a command in the background.
    pub(crate) fn spawn(&self, name: &str, arguments: &[&str]) -> Result<Process> {
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        let log = self.folder.join(name);
        let process = Process::new(name.to_owned(), binary("omma")?, arguments, log, &self.folder);
        let process = process.environment(&self.environment());
        process.start()?;
        Ok(process)
    }

    /// Returns the names of the cluster's models.
    pub(crate) async fn models(&self) -> Result<Vec<String>> {
        Ok(self
            .client()
            .await?
            .list_models()
            .await?
            .models
            .into_iter()
            .map(|model| model.name)
            .collect())
    }
}

/// Copies a tiny model. The original folder contains symbolic links to outside files, which `omma` rejects.
pub(crate) fn copy_model(name: &str, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for file in std::fs::read_dir(repository().join("shard/encoder/models/fixtures/publishers").join(name))?.flatten() {
        std::fs::copy(file.path(), to.join(file.file_name()))?;
    }
    Ok(())
}

/// Waits until the log of `process` contains `expected`.
pub(crate) async fn wait_for_log(process: &Process, expected: &str) -> Result<()> {
    let started_at = Instant::now();
    loop {
        let has_ended = process.exit_status().is_some();
        if process.log()?.contains(expected) {
            return Ok(());
        }
        ensure!(
            !has_ended && started_at.elapsed() < TIMEOUT,
            "the log never contained {expected:?}: {}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }
}
