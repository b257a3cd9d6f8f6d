//! Slow tests and measurements. `.ci/nightly` runs them before a release. Plain `cargo test` neither builds nor runs them.

mod alerts;
mod broken;
mod disk_space;
mod elections;
mod gpu_feed;
mod index_rate;
mod job_share;
mod leader_kills;
mod overload;
mod power_loss;
mod probes;
mod quality;
mod restart_100k;
mod update_cost;
mod words_cost;
