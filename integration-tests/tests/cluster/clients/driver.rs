//! A driver turns a command of `scenarios.rs` into a call of its client, and has no retries of its own. An error is the answer
//! `{"error": REASON}`.
//!
//! That of another language is a program. It finds `OMMA_ADDRESS`, `OMMA_CA` and `OMMA_API_KEY` in its environment, and answers each
//! line of JSON with one.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result};
use omma_client::Omma;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::{PATIENCE, rust};

#[derive(Clone, PartialEq)]
pub(super) enum Kind {
    Rust,
    /// A deliberate bug: each retry has a new request id.
    Doubling,
    /// A deliberate bug: an upload reports its last image as stored without sending it.
    Losing,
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
            .timeout(PATIENCE);
        let builder = if *kind == Kind::Doubling {
            builder.retries(0)
        } else {
            builder
        };
        Ok(Self::Rust(Box::new(builder.connect_lazily()?), kind.clone()))
    }

    pub(super) async fn ask(&mut self, mut command: Value) -> Result<Value> {
        let child = match self {
            Self::Program(child) => child,
            Self::Rust(omma, Kind::Losing) if command["op"] == "upload" => {
                let images = command["images"].as_array_mut().context("no images")?;
                let count = images.len();
                images.pop();
                rust::answer(omma, &command).await?;
                return Ok(json!({ "created": count, "count": count }));
            }
            Self::Rust(omma, kind) => loop {
                let answer = rust::answer(omma, &command).await?;
                if *kind != Kind::Doubling || answer["is_temporary"] != true {
                    return Ok(answer);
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
