//! Sets up logs and traces as command-line flags say, the same for every server.

use std::io::IsTerminal;

use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::WithExportConfig;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing::Level;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::TRACER;
use super::library_log_limit::is_written;

/// Default log filter: Omma's own events, but few of its libraries, which only help to find faults.
pub const DEFAULT_FILTER: &str = "info,openraft=error,ort=warn,opentelemetry=warn,fjall=warn,lsm_tree=warn";

/// Environment variable that OpenTelemetry defines for the endpoint.
const STANDARD_ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// Flags for logs and traces.
#[derive(Debug, Clone, clap::Args)]
pub struct TelemetryArgs {
    /// What to log, such as info or omma_shard=debug.
    #[arg(long, env = "OMMA_LOG", value_name = "FILTER", default_value = DEFAULT_FILTER)]
    pub log: String,
    /// Log as JSON, one object per line.
    #[arg(long, env = "OMMA_LOG_JSON")]
    pub log_json: bool,
    /// Send traces to this OTLP/gRPC endpoint; OTEL_EXPORTER_OTLP_ENDPOINT if left out.
    #[arg(long, env = "OMMA_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// Share of requests to trace, 0 to 1. For a request that is part of a trace already, its sender decides.
    #[arg(long, env = "OMMA_TRACE_SAMPLE", value_name = "SHARE", default_value_t = 0.1, value_parser = share)]
    pub trace_sample: f64,
}

fn share(text: &str) -> Result<f64, String> {
    let share: f64 = text.parse().map_err(|e| format!("{e}"))?;
    if (0.0..=1.0).contains(&share) {
        Ok(share)
    } else {
        Err("must be between 0 and 1".to_owned())
    }
}

/// Why logs and traces could not be set up.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TelemetryError(String);

/// Keeps telemetry running, and flushes it when dropped.
#[derive(Debug)]
#[must_use = "traces are flushed when this is dropped"]
pub struct Telemetry(Option<SdkTracerProvider>);

impl Telemetry {
    /// Sends the spans recorded so far. Blocks.
    pub fn flush(&self) {
        if let Some(provider) = &self.0 {
            // If this fails, there is nowhere to report it.
            let _ = provider.force_flush();
        }
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if let Some(provider) = &self.0 {
            // If this fails, there is nowhere to report it.
            let _ = provider.shutdown();
        }
    }
}

impl TelemetryArgs {
    /// Starts logging and tracing for the process `service`. Needs a tokio runtime.
    pub fn init(&self, service: &'static str) -> Result<Telemetry, TelemetryError> {
        let filter: Targets = self
            .log
            .parse()
            .map_err(|error| TelemetryError(format!("the log filter {:?} is not valid: {error}", self.log)))?;
        // Colours only for terminals, not for files.
        let plain = tracing_subscriber::fmt::layer()
            .with_ansi(std::io::stderr().is_terminal())
            .with_writer(std::io::stderr.with_filter(is_written));
        // The list of spans ends with the current one.
        let logs = if self.log_json {
            plain.json().with_current_span(false).boxed()
        } else {
            plain.boxed()
        };
        let mut layers = vec![logs.with_filter(filter).boxed()];

        let endpoint = self
            .otlp_endpoint
            .clone()
            .or_else(|| std::env::var(STANDARD_ENDPOINT).ok());
        let endpoint = endpoint.filter(|endpoint| !endpoint.is_empty());
        let provider = endpoint.map(|endpoint| self.exporter(service, &endpoint)).transpose()?;
        // Without this layer no spans are created.
        if let Some(provider) = &provider {
            // The transport's own spans are many, and say nothing about Omma.
            let ours = filter_fn(|m| m.target().starts_with("omma") && (m.is_span() || *m.level() <= Level::WARN));
            let spans = tracing_opentelemetry::layer().with_location(false).with_threads(false);
            layers.push(spans.with_tracer(provider.tracer(TRACER)).with_filter(ours).boxed());
        }
        let subscriber = tracing_subscriber::registry().with(layers);
        subscriber
            .try_init()
            .map_err(|_| TelemetryError("logging is set up already".to_owned()))?;
        if let Some(provider) = &provider {
            opentelemetry::global::set_tracer_provider(provider.clone());
        }
        Ok(Telemetry(provider))
    }

    fn exporter(&self, service: &'static str, endpoint: &str) -> Result<SdkTracerProvider, TelemetryError> {
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_tonic()
            .with_endpoint(endpoint)
            .build()
            .map_err(|error| TelemetryError(format!("cannot export traces to {endpoint}: {error}")))?;
        Ok(SdkTracerProvider::builder()
            .with_batch_exporter(exporter)
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(
                self.trace_sample,
            ))))
            .with_resource(Resource::builder().with_service_name(service).build())
            .build())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        telemetry: TelemetryArgs,
    }

    #[test]
    fn the_sampled_share_is_between_0_and_1() {
        let share = |text: &str| {
            Cli::try_parse_from(["x", "--trace-sample", text])
                .map(|c| c.telemetry.trace_sample)
                .ok()
        };
        assert_eq!(
            (share("0"), share("0.25"), share("1")),
            (Some(0.0), Some(0.25), Some(1.0))
        );
        assert_eq!((share("1.5"), share("NaN"), share("all")), (None, None, None));
    }
}
