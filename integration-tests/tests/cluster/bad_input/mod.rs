//! Invalid requests. Each must be rejected with the right code, reason and field, and store nothing.

mod bounds;
mod images;
mod messages;
mod model_folder;
mod queries;
mod requests;

use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
