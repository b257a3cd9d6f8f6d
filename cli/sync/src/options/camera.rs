//! The flags of `omma index` that apply only to cameras.

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use omma_cli_common::flags::parse_timeout;

/// The settings for indexing a camera stream.
#[derive(Debug, Clone, PartialEq, Eq, Parser)]
pub struct CameraOptions {
    /// The camera's name in IDs and in the attribute "video". Defaults to the host and path of its URL.
    #[arg(long = "camera", value_name = "NAME", help_heading = "Cameras")]
    pub(crate) name: Option<String>,
    /// How long to keep the camera's frames.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = parse_timeout, help_heading = "Cameras")]
    pub(crate) retention: Duration,
    /// Keep the camera's frames until you delete them.
    #[arg(long, conflicts_with = "retention", help_heading = "Cameras")]
    pub(crate) no_expiry: bool,
    /// The maximum number of frames that wait for the server. Beyond it, the most redundant frame is dropped.
    #[arg(long, value_name = "FRAMES", default_value_t = 16, help_heading = "Cameras",
        value_parser = clap::value_parser!(u16).range(2..=1024))]
    pub(crate) backlog: u16,
    /// Reconnect if the camera sends no video for this long.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = parse_timeout, help_heading = "Cameras")]
    pub(crate) stall_timeout: Duration,
    /// PEM file with the certificates to trust for an rtsps:// camera. Defaults to the system's certificates.
    #[arg(long, value_name = "FILE", value_parser = parse_ca_path, help_heading = "Cameras")]
    pub(crate) camera_ca: Option<String>,
    /// Do not verify the certificate of an rtsps:// camera.
    #[arg(long, conflicts_with = "camera_ca", help_heading = "Cameras")]
    pub(crate) camera_insecure: bool,
}

fn parse_ca_path(path: &str) -> Result<String, String> {
    if path.contains(char::is_control) {
        return Err("must not contain control characters".into());
    }
    if !Path::new(path).is_file() {
        return Err("no such file".into());
    }
    Ok(path.to_owned())
}

impl Default for CameraOptions {
    fn default() -> Self {
        Self::parse_from(["index"])
    }
}
