//! Reads the probes and metrics of a server from its admin port.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a GET request, and returns the status code and the body.
pub async fn get(address: &str, path: &str) -> Result<(u16, String)> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream
            .write_all(format!("GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n").as_bytes())
            .await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        anyhow::Ok(String::from_utf8_lossy(&response).into_owned())
    };

    let response = tokio::time::timeout(TIMEOUT, exchange)
        .await
        .with_context(|| format!("{path} timed out"))??;
    let (head, body) = response.split_once("\r\n\r\n").context("invalid HTTP response")?;
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|sample| sample.parse().ok())
        .context("no status in the response")?;
    Ok((status, body.to_owned()))
}

/// A sample of a metric.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// The metric name. For histograms, it ends in `_bucket`, `_sum` or `_count`.
    pub name: String,
    /// Labels by name.
    pub labels: BTreeMap<String, String>,
    /// Value, which may be NaN.
    pub value: f64,
}

/// Scrapes all metrics from the admin port at `address`.
pub async fn metrics(address: &str) -> Result<Vec<Sample>> {
    let (status, body) = get(address, "/metrics").await?;
    if status != 200 {
        bail!("/metrics returned {status}: {body}");
    }
    body.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(parse)
        .collect()
}

/// Returns the sum of all samples with this name and these labels, or `None` if there are none.
pub fn sum(samples: &[Sample], name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let matches = |sample: &&Sample| {
        labels
            .iter()
            .all(|(name, value)| sample.labels.get(*name).is_some_and(|v| v == value))
    };
    samples
        .iter()
        .filter(|sample| sample.name == name)
        .filter(matches)
        .map(|sample| sample.value)
        .reduce(|a, b| a + b)
}

fn parse(line: &str) -> Result<Sample> {
    let (series, value) = line.rsplit_once(' ').with_context(|| format!("no value: {line}"))?;
    let value = value.parse().with_context(|| format!("invalid value: {line}"))?;
    let (name, labels) = match series.split_once('{') {
        None => (series, BTreeMap::new()),
        Some((name, rest)) => {
            let label_list = rest
                .strip_suffix('}')
                .with_context(|| format!("unterminated labels: {line}"))?;
            // No label value of Omma contains a comma or a quote.
            let pair = |pair: &str| {
                let (name, value) = pair.split_once('=').with_context(|| format!("no label: {line}"))?;
                anyhow::Ok((name.to_owned(), value.trim_matches('"').to_owned()))
            };
            (
                name,
                label_list
                    .split(',')
                    .filter(|p| !p.is_empty())
                    .map(pair)
                    .collect::<Result<_>>()?,
            )
        }
    };
    Ok(Sample {
        name: name.to_owned(),
        labels,
        value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_text_format() {
        let sample = parse("omma_rpc_requests_total{code=\"OK\",rpc=\"omma.v1.SearchService/Search\"} 7").unwrap();
        assert_eq!((sample.name.as_str(), sample.value), ("omma_rpc_requests_total", 7.0));
        assert_eq!(sample.labels["rpc"], "omma.v1.SearchService/Search");
        let samples = vec![
            sample,
            parse("omma_rpc_requests_total{code=\"UNAVAILABLE\",rpc=\"x\"} 2").unwrap(),
        ];
        assert_eq!(sum(&samples, "omma_rpc_requests_total", &[]), Some(9.0));
        assert_eq!(sum(&samples, "omma_rpc_requests_total", &[("code", "OK")]), Some(7.0));
        assert_eq!(sum(&samples, "omma_x", &[]), None);
        assert_eq!(parse("omma_up 1").unwrap().labels.len(), 0);
        assert!(parse("omma_up").is_err());
    }
}
