//! `omma-bench` generates write and search load, and prints throughput, latency, recall and resource usage as JSON. It
//! is a developer tool, and is not included in releases. Of Omma's crates, it may use only `omma-client`, `omma-index`
//! and the layers below them.
//!
//! Latencies are measured end to end at the client. The ground truth for recall is computed locally from the dataset.

#![forbid(unsafe_code)]

mod bucket;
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

/// If there are more clients than this, they share connections.
const MAX_CONNECTIONS: usize = 8;

/// Measure a cluster's throughput, latency and recall.
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Store vectors or images in a collection, creating it if necessary
    Ingest(ingest::IngestArgs),
    /// Search the data that `ingest` stored with the same flags, and measure recall against an exact search
    Search(search::SearchArgs),
    /// Export the vectors as .fvecs files for other programs
    Write(WriteArgs),
}

/// Options for the connection and the amount of load.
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
    /// PEM file with the CA certificates to trust for an HTTPS endpoint. Defaults to the system's certificates.
    #[arg(long, value_name = "FILE", env = "OMMA_CA")]
    ca: Option<PathBuf>,
    /// API key or token.
    #[arg(long, value_name = "KEY", env = "OMMA_API_KEY", hide_env_values = true)]
    api_key: Option<String>,
    /// Timeout for each request.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Name of the collection.
    #[arg(long, short, value_name = "NAME", default_value = "bench")]
    collection: String,
    /// Number of clients, each with one request in flight. With --rate, this limits the number of concurrent requests.
    #[arg(long, value_name = "N", default_value_t = 4)]
    clients: usize,
    /// Send requests at this fixed rate (open loop). Latency is then measured from each request's scheduled time, so it
    /// includes queuing delay.
    #[arg(long, value_name = "PER_SECOND")]
    rate: Option<f64>,
    #[command(flatten)]
    servers: ServerArgs,
}

impl LoadArgs {
    /// Opens one connection per client, up to [`MAX_CONNECTIONS`].
    async fn connect(&self, configure: impl Fn(Builder) -> Builder) -> Result<Vec<Omma>> {
        let mut connections = Vec::new();
        for _ in 0..self.clients.clamp(1, MAX_CONNECTIONS) {
            let mut builder = configure(Omma::builder(&self.endpoint).timeout(self.timeout));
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
    /// Output file for the normalized base vectors.
    base_file: PathBuf,
    /// Output file for the query vectors.
    query_file: PathBuf,
}

fn export_vectors(args: &WriteArgs) -> Result<ExitCode> {
    let (dataset, queries) = args.data.load_vectors()?;
    dataset.write(&args.base_file)?;
    let queries = vectors::VectorSource::InMemory(queries);
    queries.write(&args.query_file)?;
    println!(
        "{}",
        json!({ "vectors": dataset.len(), "queries": queries.len(), "dimension": dataset.dimension() })
    );
    Ok(ExitCode::SUCCESS)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    match Cli::parse().command {
        Command::Ingest(args) => ingest::run(args).await,
        Command::Search(args) => search::run(args).await,
        Command::Write(args) => export_vectors(&args),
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
