//! Types the commands for models and jobs as a user does, against `omma serve` with tiny models.

mod adding;
mod backups;
mod nothing_lost;

use crate::home::{Home, PATIENCE, PICTURES, copy_model, said};

const BUILT_IN: &str = "efficientnet-lite0";
