//! Tests the CLI commands for models and jobs against `omma serve`, with tiny models.

mod adding;
mod backups;
mod data_retention;

use crate::home::{Home, PATIENCE, PICTURES, copy_model, said};

const BUILT_IN: &str = "efficientnet-lite0";
