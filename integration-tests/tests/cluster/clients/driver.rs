//! Drivers execute the commands of `scenarios.rs` with a client library, and add no retries of their own. They report
//! an error as the response `{"error": REASON}`.
//!
//! The drivers for other languages are separate programs. They read `OMMA_ADDRESS`, `OMMA_CA` and `OMMA_API_KEY` from
//! the environment, and write one line of JSON for each line of JSON that they read.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result};
use omma_client::Omma;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::{TIMEOUT, rust};

#[derive(Clone, PartialEq)]
pub(super) enum Kind {
    Rust,
    /// A deliberate bug: each retry has a new request ID.
    DuplicatesWrites,
    /// A deliberate bug: an upload reports its last image as stored without sending it.
    LosesWrites,
    Program(PathBuf),
}

pub(super) enum Driver {
    Rust(Box<Omma>, Kind),
    Program(Box<Child>),
}

impl Driver {
    pub(super) fn start(kind: &Kind, address: &str, ca: &Path, key: &str) -> Result<Self> {
        if let Kind::Program(path) = kind {
            let mut command = Command::new(path);
            command
                .env("OMMA_ADDRESS", address)
                .env("OMMA_CA", ca)
                .env("OMMA_API_KEY", key);
            let child = command
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn();
            return Ok(Self::Program(Box::new(
                child.with_context(|| format!("cannot start {}", path.display()))?,
            )));
        }

        let builder = Omma::builder(format!("https://{address}"))
            .ca(ca)
            .api_key(key)
            .timeout(TIMEOUT);
        let builder = if *kind == Kind::DuplicatesWrites {
            builder.retries(0)
        } else {
            builder
        };
        Ok(Self::Rust(Box::new(builder.connect_lazily()?), kind.clone()))
    }

    pub(super) async fn execute(&mut self, mut command: Value) -> Result<Value> {
        let child = match self {
            Self::Program(child) => child,
            Self::Rust(omma, Kind::LosesWrites) if command["op"] == "upload" => {
                let images = command["images"].as_array_mut().context("no images")?;
                let count = images.len();
                images.pop();
                rust::execute(omma, &command).await?;
                return Ok(json!({ "created": count, "count": count }));
            }
            Self::Rust(omma, kind) => loop {
                let response = rust::execute(omma, &command).await?;
                if *kind != Kind::DuplicatesWrites || response["is_temporary"] != true {
                    return Ok(response);
                }
            },
        };
        child
            .stdin
            .as_mut()
            .context("no input")?
            .write_all(format!("{command}\n").as_bytes())
            .await?;

        let line = BufReader::new(child.stdout.as_mut().context("no output")?)
            .lines()
            .next_line()
            .await?;
        Ok(serde_json::from_str(&line.context("the driver has ended")?)?)
    }
}
