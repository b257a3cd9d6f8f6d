//! Measures the CPU time and memory of server processes during a benchmark, from their metrics or from `/proc`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use omma_server::metrics::process_usage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The timeout for scraping the Prometheus metrics from a server's admin port.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);

/// Server processes to measure.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServerArgs {
    /// Comma-separated admin addresses of the servers whose CPU time and memory to report.
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    admin: Vec<String>,
    /// Comma-separated process IDs of local servers. Like --admin, but reads /proc.
    #[arg(long, value_name = "PID,…", value_delimiter = ',')]
    pid: Vec<u32>,
}

#[derive(Debug, Clone)]
pub(crate) struct ResourceUsage {
    pub(crate) name: String,
    pub(crate) cpu_seconds: f64,
    /// The resident memory at the time of the measurement.
    pub(crate) resident_bytes: f64,
}

impl ServerArgs {
    /// Returns the resources that each process has used since it started.
    pub(crate) async fn resource_usage(&self) -> Result<Vec<ResourceUsage>> {
        let mut usages = Vec::new();
        for address in &self.admin {
            let address = address.trim_start_matches("http://").trim_end_matches('/');
            let text = tokio::time::timeout(SCRAPE_TIMEOUT, fetch_metrics(address)).await;
            let text = text
                .map_err(Into::into)
                .flatten()
                .with_context(|| format!("no metrics at {address}"))?;
            usages.push(ResourceUsage {
                name: address.to_owned(),
                cpu_seconds: sum_metric(&text, "omma_process_cpu_seconds_total"),
                resident_bytes: sum_metric(&text, "omma_process_resident_memory_bytes"),
            });
        }

        for &pid in &self.pid {
            let usage = process_usage(pid).with_context(|| format!("cannot measure process {pid}"))?;
            usages.push(ResourceUsage {
                name: format!("process {pid}"),
                cpu_seconds: usage.cpu_seconds,
                resident_bytes: usage.resident_bytes,
            });
        }
        Ok(usages)
    }

    /// Returns the resources that each process has used since `before`.
    pub(crate) async fn resource_usage_since(&self, before: &[ResourceUsage]) -> Result<Vec<ResourceUsage>> {
        let mut usages = self.resource_usage().await?;
        for (usage, before) in usages.iter_mut().zip(before) {
            usage.cpu_seconds -= before.cpu_seconds;
        }
        Ok(usages)
    }
}

async fn fetch_metrics(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream
        .write_all(format!("GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n").as_bytes())
        .await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    ensure!(
        response.split(' ').nth(1) == Some("200"),
        "unexpected response: {:?}",
        response.lines().next()
    );
    Ok(response)
}

/// Sums all samples of a metric in the Prometheus text format. Returns 0 if the metric is missing.
fn sum_metric(text: &str, name: &str) -> f64 {
    let parse_matching_sample = |line: &str| {
        // A sample has the form `metric_name{labels} value`.
        let (series, value) = line.rsplit_once(' ')?;
        if series.split('{').next() != Some(name) {
            return None;
        }
        value.parse::<f64>().ok()
    };
    text.lines().filter_map(parse_matching_sample).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_summed_over_labels() {
        let text = "# HELP omma_x X.\nomma_x{a=\"1 2\"} 3\nomma_x{a=\"b\"} 4.5\nomma_x_count 9\nomma_y 1e3\n";
        assert_eq!(
            (
                sum_metric(text, "omma_x"),
                sum_metric(text, "omma_y"),
                sum_metric(text, "omma_z")
            ),
            (7.5, 1000.0, 0.0)
        );
    }
}
