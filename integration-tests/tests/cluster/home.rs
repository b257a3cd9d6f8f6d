//! `omma serve`, and a user who types commands for it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_integration_tests::folders::{binary, repository, target_folder};
use omma_integration_tests::pictures::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use serde_json::Value;
use tokio::time::{Instant, sleep};

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const PICTURES: u64 = 6;

/// A server, and the home of its user. That has the folder `pictures`, and the tiny models in `tiny`.
pub(crate) struct Home {
    pub(crate) folder: PathBuf,
    endpoint: String,
    pub(crate) server: Process,
    _watchdog: Watchdog,
}

impl Home {
    pub(crate) async fn start(name: &str) -> Result<Self> {
        Self::start_with(name, &[], &[]).await
    }

    /// Starts the server with additional `flags` and `environment` variables.
    pub(crate) async fn start_with(name: &str, flags: &[&str], environment: &[(String, String)]) -> Result<Self> {
        let folder = target_folder()?
            .join("cluster-data")
            .join(format!("commands-{name}-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("pictures"))?;
        let watchdog = Watchdog::over(&folder)?;
        for name in ["siglip", "clip", "dinov2"] {
            copy_model(name, &folder.join("tiny").join(name))?;
        }
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--data={}", folder.join("data").display()),
            format!("--listen={address}"),
            format!("--shard-listen=127.0.0.1:{}", free_port()?),
            format!("--onnxruntime={}", onnxruntime().await?.display()),
            "--http=off".to_owned(),
        ];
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
        said(&server, "Omma answers at").await?;
        let home = Self {
            folder,
            endpoint: format!("http://{address}"),
            server,
            _watchdog: watchdog,
        };
        (0..PICTURES).try_for_each(|n| home.draw(n))?;
        Ok(home)
    }

    pub(crate) fn draw(&self, n: u64) -> Result<()> {
        Ok(std::fs::write(
            self.folder.join(format!("pictures/{n}.jpg")),
            jpeg(&draw(n, 120, 90), 90)?,
        )?)
    }

    pub(crate) async fn client(&self) -> Result<Omma> {
        Ok(Omma::connect(&self.endpoint).await?)
    }

    pub(crate) fn environment(&self) -> [(String, String); 4] {
        let cache = self.folder.join("cache").display().to_string();
        let data = self.folder.join("shared").display().to_string();
        // Nothing answers there, so a command that wants to download fails.
        [
            ("OMMA_ENDPOINT", self.endpoint.as_str()),
            ("OMMA_CACHE", &cache),
            ("XDG_DATA_HOME", &data),
            ("HF_ENDPOINT", "http://127.0.0.1:1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
    }

    /// Whether the command succeeded, its output, and its messages.
    pub(crate) fn run(&self, words: &str) -> Result<(bool, String, String)> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(words.split(' '))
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

    /// Runs a command that must end as `succeeds` says, and print `part`. Returns all that it printed.
    pub(crate) fn expect(&self, succeeds: bool, words: &str, part: &str) -> Result<String> {
        let (succeeded, output, messages) = self.run(words)?;
        let all = messages + &output;
        ensure!(
            succeeded == succeeds && all.contains(part),
            "omma {words} did not say {part:?}:\n{all}"
        );
        Ok(all)
    }

    pub(crate) fn says(&self, words: &str, part: &str) -> Result<String> {
        self.expect(true, words, part)
    }

    pub(crate) fn fails(&self, words: &str, part: &str) -> Result<String> {
        self.expect(false, words, part)
    }

    pub(crate) fn json(&self, words: &str) -> Result<Value> {
        let (succeeded, output, messages) = self.run(&format!("{words} --json"))?;
        ensure!(succeeded, "omma {words}: {messages}");
        serde_json::from_str(&output).with_context(|| format!("omma {words}: {output}"))
    }

    /// Starts a command that goes on running.
    pub(crate) fn spawn(&self, name: &str, arguments: &[&str]) -> Result<Process> {
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        let log = self.folder.join(name);
        let process = Process::new(name.to_owned(), binary("omma")?, arguments, log, &self.folder);
        let process = process.environment(&self.environment());
        process.start()?;
        Ok(process)
    }

    /// The names of the cluster's models.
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

/// Copies a tiny model. Its own folder has links to elsewhere, which the command refuses.
pub(crate) fn copy_model(name: &str, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for file in std::fs::read_dir(repository().join("shard/encoder/models/fixtures/publishers").join(name))?.flatten() {
        std::fs::copy(file.path(), to.join(file.file_name()))?;
    }
    Ok(())
}

pub(crate) async fn said(process: &Process, what: &str) -> Result<()> {
    let begun = Instant::now();
    loop {
        let has_ended = process.ended().is_some();
        if process.log()?.contains(what) {
            return Ok(());
        }
        ensure!(
            !has_ended && begun.elapsed() < PATIENCE,
            "it never said {what:?}: {}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }
}
