//! Collects request statistics, and prints the report.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use omma_client::ClientError;
use serde_json::{Value, json};

use crate::servers::ResourceUsage;

/// The upper bound of the latency histogram. Higher values are clamped to it.
const MAX_LATENCY: Duration = Duration::from_secs(3600);
const HISTOGRAM_SIGNIFICANT_DIGITS: u8 = 3;

#[derive(Debug)]
pub(crate) struct Stats {
    /// Latencies of successful requests, in microseconds.
    pub(crate) latencies: Histogram<u64>,
    /// The number of stored images or completed queries.
    pub(crate) item_count: u64,
    /// The number of failed requests, keyed by gRPC status code and, if present, Omma's more specific error reason.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The longest delay between a request's scheduled time and its actual start.
    pub(crate) max_start_delay: Duration,
    /// The time from the start of the first request to the end of the last one.
    pub(crate) elapsed: Duration,
}

impl Stats {
    pub(crate) fn new() -> Result<Self> {
        let latencies = Histogram::new_with_max(MAX_LATENCY.as_micros() as u64, HISTOGRAM_SIGNIFICANT_DIGITS)?;
        Ok(Self {
            latencies,
            item_count: 0,
            errors: BTreeMap::new(),
            max_start_delay: Duration::ZERO,
            elapsed: Duration::ZERO,
        })
    }

    pub(crate) fn record_success(&mut self, item_count: u64, latency: Duration) {
        self.item_count += item_count;
        self.latencies.saturating_record(latency.as_micros() as u64);
    }

    pub(crate) fn record_failure(&mut self, error: &ClientError) {
        let code = match error.reason() {
            Some(reason) => format!("{:?} {}", error.code(), reason.name()),
            None => format!("{:?}", error.code()),
        };
        *self.errors.entry(code).or_default() += 1;
    }

    pub(crate) fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }
}

/// Prints the report as JSON, merged with the object `extra_fields`. Times are in seconds, and sizes in bytes.
/// Returns a failure exit code if any request failed.
pub(crate) fn print(stats: &Stats, usages: &[ResourceUsage], extra_fields: Value) -> ExitCode {
    let seconds = stats.elapsed.as_secs_f64();
    let latency_at = |quantile| stats.latencies.value_at_quantile(quantile) as f64 / 1e6;
    let cpu_seconds: f64 = usages.iter().map(|usage| usage.cpu_seconds).sum();
    let servers = usages.iter().map(
        |usage| json!({ "name": usage.name, "cpu_seconds": usage.cpu_seconds, "resident_bytes": usage.resident_bytes }),
    );
    let mut report = json!({
        "seconds": seconds,
        "requests": stats.latencies.len(),
        "images": stats.item_count,
        "images_per_second": stats.item_count as f64 / seconds,
        "latency": {
            "p50": latency_at(0.5),
            "p90": latency_at(0.9),
            "p99": latency_at(0.99),
            "p99_9": latency_at(0.999),
            "max": latency_at(1.0),
            "mean": stats.latencies.mean() / 1e6,
        },
        "max_start_delay": stats.max_start_delay.as_secs_f64(),
        "errors": stats.errors,
        "servers": servers.collect::<Vec<_>>(),
        "server_cpu_ms_per_item": (stats.item_count > 0).then(|| cpu_seconds * 1e3 / stats.item_count as f64),
    });
    if let Value::Object(report) = &mut report
        && let Value::Object(mut extra_fields) = extra_fields
    {
        report.append(&mut extra_fields);
    }
    println!("{report:#}");
    if stats.error_count() > 0 {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
