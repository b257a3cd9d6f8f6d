//! Command-line options that several commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use omma_cli_common::flags::parse_timeout;

/// Options that every command accepts, before or after the command name.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalArgs {
    /// URL of the coordinator.
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "OMMA_ENDPOINT",
        default_value = "http://127.0.0.1:7700"
    )]
    pub endpoint: String,
    /// PEM file with the CA certificates to trust for an HTTPS endpoint. Defaults to the system's certificates.
    #[arg(long, global = true, value_name = "FILE", env = "OMMA_CA")]
    pub ca: Option<PathBuf>,
    /// API key or token. Prefer the environment variable, because other users of this machine can see command lines.
    #[arg(
        long,
        global = true,
        value_name = "KEY",
        env = "OMMA_API_KEY",
        hide_env_values = true
    )]
    pub api_key: Option<String>,
    /// Print results as JSON on standard output.
    ///
    /// Field names match the API. Node IDs are strings, digests are hexadecimal, and durations are in seconds.
    #[arg(long, global = true)]
    pub json: bool,
    /// Timeout for each request, including its retries.
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", value_parser = parse_timeout)]
    pub timeout: Duration,
}

/// Options that select the embedding model and how it is run.
#[derive(Debug, Clone, Args)]
pub struct EncoderArgs {
    /// Default model for new collections: a name from `omma model list`, or a model folder.
    ///
    /// Named models are downloaded on first use. Defaults to the built-in model. This setting cannot be changed after
    /// the first start, but you can add other models at any time with `omma collection add-model`.
    #[arg(long, value_name = "NAME|FOLDER", env = "OMMA_MODEL")]
    pub model: Option<PathBuf>,
    /// Device to run the model on: auto, cpu, or cuda:N.
    #[arg(long, default_value = "auto")]
    pub device: String,
    /// Path to the ONNX Runtime library. Defaults to OMMA_ONNXRUNTIME, or to a copy downloaded from PyPI on first use.
    #[arg(long, value_name = "FILE")]
    pub onnxruntime: Option<PathBuf>,
}
