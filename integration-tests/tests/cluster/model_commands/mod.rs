//! Tests the CLI commands for models and jobs against `omma serve`, with tiny models.

mod adding;
mod backups;
mod data_retention;

use crate::home::{Home, SAMPLE_IMAGE_COUNT, TIMEOUT, copy_model, wait_for_log};

const BUILT_IN: &str = "efficientnet-lite0";
