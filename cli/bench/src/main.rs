//! `omma-bench` loads a cluster with writes and searches, and prints speed, recall and cost as JSON. It is a tool for
//! developers; no release contains it.
//!
//! It measures what a client sees: latencies cover whole calls. It computes the exact answers itself, from the data
//! that it sent.

#![forbid(unsafe_code)]

mod data;
mod drive;
mod generate;
mod ingest;
mod recall;
mod report;
mod search;
mod servers;
mod vectors;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use omma_client::{Builder, Omma};
use serde_json::json;

use data::DataArgs;
use servers::ServerArgs;

/// Measures how fast a cluster stores and searches, and what it finds.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Store vectors or pictures in a collection, which is created if it is missing
    Ingest(ingest::IngestArgs),
    /// Search what `ingest` has stored with the same flags, and compare the answers with exact search
    Search(search::SearchArgs),
    /// Write the vectors into files for other programs
    Write(WriteArgs),
}

/// The cluster, and the load on it.
#[derive(Debug, Clone, Args)]
struct LoadArgs {
    /// URL of the coordinator.
    #[arg(
        long,
        value_name = "URL",
        env = "OMMA_ENDPOINT",
        default_value = "http://127.0.0.1:7700"
    )]
    endpoint: String,
    /// Certificate authorities to trust for an https endpoint, as a PEM file; those of the system if left out.
    #[arg(long, value_name = "FILE", env = "OMMA_CA")]
    ca: Option<PathBuf>,
    /// API key or token.
    #[arg(long, value_name = "KEY", env = "OMMA_API_KEY", hide_env_values = true)]
    api_key: Option<String>,
    /// Time limit of each request.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Name of the collection.
    #[arg(long, short, value_name = "NAME", default_value = "bench")]
    collection: String,
    /// Number of clients. Each waits for an answer before its next request. With --rate: the most requests that run at
    /// once.
    #[arg(long, value_name = "N", default_value_t = 4)]
    clients: usize,
    /// Start this many requests per second, even if earlier ones are still running. Latencies then count from the time
    /// at which a request was due, so that they include the wait for a slow cluster.
    #[arg(long, value_name = "PER_SECOND")]
    rate: Option<f64>,
    #[command(flatten)]
    servers: ServerArgs,
}

impl LoadArgs {
    /// One connection for each client, but at most eight.
    async fn connect(&self, settings: impl Fn(Builder) -> Builder) -> Result<Vec<Omma>> {
        let mut connections = Vec::new();
        for _ in 0..self.clients.clamp(1, 8) {
            let mut builder = settings(Omma::builder(&self.endpoint).timeout(self.timeout));
            if let Some(ca) = &self.ca {
                builder = builder.ca(ca);
            }
            if let Some(key) = &self.api_key {
                builder = builder.api_key(key);
            }
            connections.push(builder.connect().await?);
        }
        Ok(connections)
    }
}

#[derive(Debug, Args)]
struct WriteArgs {
    #[command(flatten)]
    data: DataArgs,
    /// File for the vectors to store, of unit length, in the .fvecs format.
    base: PathBuf,
    /// File for the query vectors.
    search_for: PathBuf,
}

fn write(args: &WriteArgs) -> Result<ExitCode> {
    let (stored, queries) = args.data.vectors()?;
    stored.write(&args.base)?;
    let queries = vectors::Rows::Held(queries);
    queries.write(&args.search_for)?;
    println!(
        "{}",
        json!({ "vectors": stored.len(), "queries": queries.len(), "dimension": stored.dimension() })
    );
    Ok(ExitCode::SUCCESS)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    match Cli::parse().command {
        Command::Ingest(args) => ingest::run(args).await,
        Command::Search(args) => search::run(args).await,
        Command::Write(args) => write(&args),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
