//! Flags that several commands have.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
pub(crate) use omma_cli_common::flags::{InCollection, parse_timeout};

/// Options of every command. They may stand before or after its name.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// URL of the coordinator.
    #[arg(
        long,
        global = true,
        value_name = "URL",
        env = "OMMA_ENDPOINT",
        default_value = "http://127.0.0.1:7700"
    )]
    pub(crate) endpoint: String,
    /// Certificate authorities to trust for an https endpoint, as a PEM file; those of the system if left out.
    #[arg(long, global = true, value_name = "FILE", env = "OMMA_CA")]
    pub(crate) ca: Option<PathBuf>,
    /// API key or token. Better set the environment variable: other users of this machine can see command lines.
    #[arg(
        long,
        global = true,
        value_name = "KEY",
        env = "OMMA_API_KEY",
        hide_env_values = true
    )]
    pub(crate) api_key: Option<String>,
    /// Print results as JSON on standard output.
    ///
    /// Field names are those of the protocol. Node ids are strings, digests are hexadecimal, durations are in seconds.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Time limit of each request that this command sends, including its retries.
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", value_parser = parse_timeout)]
    pub(crate) timeout: Duration,
}

/// Settings of the encoder.
#[derive(Debug, Clone, Args)]
pub(crate) struct EncoderArgs {
    /// The model that new collections begin with: a name of `omma model list`, which is downloaded once; or a model's
    /// folder. If left out: the built-in model. It is fixed at the first start; `omma collection add-model` adds others
    /// at any time.
    #[arg(long, value_name = "NAME|FOLDER", env = "OMMA_MODEL")]
    pub(crate) model: Option<PathBuf>,
    /// Device that runs the model: auto, cpu, or cuda:N.
    #[arg(long, default_value = "auto")]
    pub(crate) device: String,
    /// The ONNX Runtime library. If left out: OMMA_ONNXRUNTIME, or else a copy that is downloaded from PyPI once.
    #[arg(long, value_name = "FILE")]
    pub(crate) onnxruntime: Option<PathBuf>,
}
