//! Counts the results of requests, and makes the report.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use omma_client::ClientError;
use serde_json::{Value, json};

use crate::servers::Cost;

/// Longer latencies count as this.
const LONGEST: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(crate) struct Tally {
    /// Latencies of successful requests, in microseconds.
    pub(crate) latencies: Histogram<u64>,
    /// Images that were stored, or queries that were answered.
    pub(crate) images: u64,
    /// Number of errors by code, with the reason if there is one.
    pub(crate) errors: BTreeMap<String, u64>,
    /// Longest delay between the time at which a request was due and its start.
    pub(crate) latest_start: Duration,
    /// From the start of the first request to the end of the last one.
    pub(crate) took: Duration,
}

impl Tally {
    pub(crate) fn new() -> Result<Self> {
        let (latest_start, took) = Default::default();
        let latencies = Histogram::new_with_max(LONGEST.as_micros() as u64, 3)?;
        Ok(Self {
            latencies,
            images: 0,
            errors: BTreeMap::new(),
            latest_start,
            took,
        })
    }

    pub(crate) fn succeeded(&mut self, images: u64, latency: Duration) {
        self.images += images;
        self.latencies.saturating_record(latency.as_micros() as u64);
    }

    pub(crate) fn failed(&mut self, error: &ClientError) {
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

/// Prints the report: times in seconds, sizes in bytes, and what `more` has. The exit code says whether requests
/// failed.
pub(crate) fn print(tally: &Tally, costs: &[Cost], more: Value) -> ExitCode {
    let seconds = tally.took.as_secs_f64();
    let at = |quantile| tally.latencies.value_at_quantile(quantile) as f64 / 1e6;
    let cpu: f64 = costs.iter().map(|cost| cost.cpu_seconds).sum();
    let servers = costs.iter().map(
        |cost| json!({ "name": cost.name, "cpu_seconds": cost.cpu_seconds, "resident_bytes": cost.resident_bytes }),
    );
    let mut report = json!({
        "seconds": seconds,
        "requests": tally.latencies.len(),
        "images": tally.images,
        "images_per_second": tally.images as f64 / seconds,
        "latency": {
            "p50": at(0.5), "p90": at(0.9), "p99": at(0.99), "p99_9": at(0.999), "max": at(1.0),
            "mean": tally.latencies.mean() / 1e6,
        },
        "latest_start": tally.latest_start.as_secs_f64(),
        "errors": tally.errors,
        "servers": servers.collect::<Vec<_>>(),
        "server_cpu_milliseconds_each": (tally.images > 0).then(|| cpu * 1e3 / tally.images as f64),
    });
    if let (Value::Object(report), Value::Object(mut more)) = (&mut report, more) {
        report.append(&mut more);
    }
    println!("{report:#}");
    ExitCode::from(u8::from(tally.error_count() > 0))
}
