//! Benchmarks and repetitions that `.ci/nightly` runs. Neither `cargo test --workspace` nor `.ci/run` builds them, so no guarantee
//! may be tested only here.

mod alerts;
mod broken;
mod disk_space;
mod elections;
mod gpu_feed;
mod index_rate;
mod job_share;
mod leader_kills;
mod overload;
mod probes;
mod quality;
mod restart_100k;
mod update_cost;
mod words_cost;
