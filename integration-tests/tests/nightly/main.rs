//! Benchmarks and long-running tests for `.ci/nightly`. Neither `cargo test --workspace` nor `.ci/run` runs them, so
//! every guarantee also needs a test elsewhere.

mod alerts;
mod broken;
mod disk_space;
mod elections;
mod index_rate;
mod job_share;
mod leader_kills;
mod namespaces;
mod overload;
mod probes;
mod quality;
mod ratio;
mod restart_100k;
mod search_cost;
mod update_cost;
mod upgrade;
