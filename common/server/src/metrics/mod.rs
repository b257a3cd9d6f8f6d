//! Prometheus metrics. This is the only module that depends on the `prometheus` crate.
//!
//! Events are counted where they happen, in statics declared with [`crate::metrics!`], at the cost of an atomic
//! addition. Current state, such as queue lengths and sizes, is read at scrape time: see [`Scrape`]. Metric names start
//! with `omma_` and end with their unit. Labels have low cardinality and never contain IDs that users choose.
//!
//! Each metric type wraps an `Option`, which is `None` if the metric could not be registered. It then does nothing.

mod process;
mod scrape;

use std::sync::LazyLock;
use std::time::Duration;

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

pub use process::{ProcessUsage, process_usage};
pub use scrape::Scrape;

/// Buckets for durations in seconds: 0.25 ms to 10 s.
pub const DURATION_BUCKETS: &[f64] = &[
    0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// Buckets for counts: 1 to 1024.
pub const COUNT_BUCKETS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// All metrics of this process.
static REGISTRY: LazyLock<Registry> = LazyLock::new(Registry::new);

/// Registers a metric. An invalid or duplicate name is a bug: it is logged, and the metric becomes a no-op.
fn register<M: Collector + Clone + 'static>(name: &str, creation_result: prometheus::Result<M>) -> Option<M> {
    let registered = creation_result.and_then(|metric| REGISTRY.register(Box::new(metric.clone())).map(|()| metric));
    registered
        .inspect_err(|error| tracing::error!(name, %error, "cannot register a metric"))
        .ok()
}

/// A monotonically increasing counter.
#[derive(Debug, Clone)]
pub struct Counter(Option<IntCounter>);

impl Counter {
    /// Creates a counter. Its name must end in `_total`.
    pub fn new(name: &'static str, help: &'static str) -> Self {
        Self(register(name, IntCounter::new(name, help)))
    }

    /// Adds one.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds `n`.
    pub fn add(&self, n: u64) {
        if let Some(counter) = &self.0 {
            counter.inc_by(n);
        }
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.as_ref().map_or(0, IntCounter::get)
    }
}

/// A family of counters with different labels.
#[derive(Debug, Clone)]
pub struct Counters(Option<IntCounterVec>);

impl Counters {
    /// Creates and registers a family with the label names `labels`.
    pub fn new(name: &'static str, help: &'static str, labels: &[&str]) -> Self {
        Self(register(name, IntCounterVec::new(Opts::new(name, help), labels)))
    }

    /// Creates a family with one label, and initializes the series for all `values` to zero, so that rates include the
    /// first event.
    pub fn with_label(name: &'static str, help: &'static str, label: &str, values: &[&str]) -> Self {
        let family = Self::new(name, help, &[label]);
        for value in values {
            family.with(&[value]).add(0);
        }
        family
    }

    /// Returns the counter for these label values, given in the order of the family's label names. This takes a lock,
    /// so hot paths should call it once and cache the counter.
    pub fn with(&self, labels: &[&str]) -> Counter {
        Counter(
            self.0
                .as_ref()
                .and_then(|family| family.get_metric_with_label_values(labels).ok()),
        )
    }
}

/// A value that can go up and down.
#[derive(Debug, Clone)]
pub struct Gauge(Option<IntGauge>);

impl Gauge {
    /// Adds `n`, which may be negative.
    pub fn add(&self, n: i64) {
        if let Some(gauge) = &self.0 {
            gauge.add(n);
        }
    }

    /// Sets the value.
    pub fn set(&self, value: i64) {
        if let Some(gauge) = &self.0 {
            gauge.set(value);
        }
    }

    /// Returns the current value.
    pub fn get(&self) -> i64 {
        self.0.as_ref().map_or(0, IntGauge::get)
    }
}

/// A family of gauges with different labels.
#[derive(Debug, Clone)]
pub struct Gauges(Option<IntGaugeVec>);

impl Gauges {
    /// Creates and registers a family with the label names `labels`.
    pub fn new(name: &'static str, help: &'static str, labels: &[&str]) -> Self {
        Self(register(name, IntGaugeVec::new(Opts::new(name, help), labels)))
    }

    /// Creates a family with one label, and initializes the series for all `values` to zero.
    pub fn with_label(name: &'static str, help: &'static str, label: &str, values: &[&str]) -> Self {
        let family = Self::new(name, help, &[label]);
        for value in values {
            family.with(&[value]).set(0);
        }
        family
    }

    /// Returns the gauge for these label values. Takes a lock, like [`Counters::with`].
    pub fn with(&self, labels: &[&str]) -> Gauge {
        Gauge(
            self.0
                .as_ref()
                .and_then(|family| family.get_metric_with_label_values(labels).ok()),
        )
    }
}

/// The distribution of a value.
#[derive(Debug, Clone)]
pub struct Histogram(Option<prometheus::Histogram>);

impl Histogram {
    /// Creates a histogram with these upper bounds, such as [`DURATION_BUCKETS`] or [`COUNT_BUCKETS`].
    pub fn new(name: &'static str, help: &'static str, bounds: &[f64]) -> Self {
        let options = HistogramOpts::new(name, help).buckets(bounds.to_vec());
        Self(register(name, prometheus::Histogram::with_opts(options)))
    }

    /// Records an observation.
    pub fn observe(&self, value: f64) {
        if let Some(histogram) = &self.0 {
            histogram.observe(value);
        }
    }

    /// Records a duration in seconds.
    pub fn observe_duration(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }
}

/// A family of histograms with different labels.
#[derive(Debug, Clone)]
pub struct Histograms(Option<HistogramVec>);

impl Histograms {
    /// Creates and registers a family with the label names `labels`.
    pub fn new(name: &'static str, help: &'static str, labels: &[&str], bounds: &[f64]) -> Self {
        let options = HistogramOpts::new(name, help).buckets(bounds.to_vec());
        Self(register(name, HistogramVec::new(options, labels)))
    }

    /// Returns the histogram for these label values. Takes a lock, like [`Counters::with`].
    pub fn with(&self, labels: &[&str]) -> Histogram {
        Histogram(
            self.0
                .as_ref()
                .and_then(|family| family.get_metric_with_label_values(labels).ok()),
        )
    }

    /// Returns a snapshot of each histogram, sorted by label value. Intended for families with a single label.
    pub fn distributions(&self) -> Vec<Distribution> {
        let families = self.0.iter().flat_map(Collector::collect).collect::<Vec<_>>();
        let snapshot = |metric: &prometheus::proto::Metric| {
            let histogram = metric.get_histogram();
            Distribution {
                label: metric
                    .get_label()
                    .first()
                    .map(|label| label.value().to_owned())
                    .unwrap_or_default(),
                count: histogram.get_sample_count(),
                buckets: histogram
                    .get_bucket()
                    .iter()
                    .map(|b| (b.upper_bound(), b.cumulative_count()))
                    .collect(),
            }
        };

        let mut distributions: Vec<_> = families
            .iter()
            .flat_map(|family| family.get_metric())
            .map(snapshot)
            .collect();
        distributions.sort_unstable_by(|a, b| a.label.cmp(&b.label));
        distributions
    }
}

/// A snapshot of a histogram.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Distribution {
    /// The value of the histogram's label.
    pub label: String,
    /// The total number of observations.
    pub count: u64,
    /// The upper bound and the cumulative count of each bucket.
    pub buckets: Vec<(f64, u64)>,
}

/// Declares metrics as statics, and a function `init` that registers them, so that they are exported before their first
/// event:
///
/// ```
/// omma_server::metrics! {
///     /// Doors opened.
///     DOORS: Counter = Counter::new("omma_doors_total", "Doors opened.");
/// }
/// init();
/// DOORS.inc();
/// assert_eq!(DOORS.get(), 1);
/// ```
#[macro_export]
macro_rules! metrics {
    ($($(#[$doc:meta])* $name:ident: $kind:ident = $make:expr;)*) => {
        use $crate::metrics::*;
        $($(#[$doc])* pub(crate) static $name: std::sync::LazyLock<$kind> = std::sync::LazyLock::new(|| $make);)*
        /// Registers all metrics of this module.
        #[allow(unreachable_pub)]
        pub fn init() {
            $(std::sync::LazyLock::force(&$name);)*
        }
    };
}

/// The labels whose values are names that users have chosen.
const NAME_LABELS: [&str; 2] = ["collection", "tenant"];

/// Which metrics a reader gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    All,
    /// Only the metrics that name no collection and no tenant.
    WithoutNames,
}

fn has_names(family: &MetricFamily) -> bool {
    let mut labels = family.get_metric().iter().flat_map(|metric| metric.get_label());
    labels.any(|label| NAME_LABELS.contains(&label.name()))
}

/// Renders the registered metrics, the process metrics and `scrape` in Prometheus's text format.
pub(crate) fn render(mut scrape: Scrape, selection: Selection) -> String {
    process::scrape(&mut scrape);
    let mut families = REGISTRY.gather();
    families.retain(|family| !family.get_metric().is_empty());
    families.extend(scrape.into_families());
    families.retain(|family| selection == Selection::All || !has_names(family));
    prometheus::TextEncoder::new()
        .encode_to_string(&families)
        .unwrap_or_else(|error| {
            tracing::error!(%error, "the metrics cannot be written");
            String::new()
        })
}

/// `Content-Type` of [`render`].
pub(crate) const TEXT_FORMAT: &str = prometheus::TEXT_FORMAT;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_kinds_of_metrics_are_rendered() {
        let family = Counters::new("omma_test_things_total", "Things.", &["kind"]);
        family.with(&["a"]).add(3);
        let seconds = Histogram::new("omma_test_seconds", "Time.", DURATION_BUCKETS);
        seconds.observe_duration(Duration::from_millis(3));
        let mut scrape = Scrape::default();
        scrape.gauge("omma_test_now", "Now.", &[("group", "2")], 1.5);
        scrape.gauge("omma_test_now", "Now.", &[("group", "3")], 2.0);

        let text = render(scrape, Selection::All);
        for line in [
            "omma_test_things_total{kind=\"a\"} 3",
            "omma_test_seconds_bucket{le=\"0.0025\"} 0",
            "omma_test_seconds_bucket{le=\"0.005\"} 1",
            "omma_test_seconds_count 1",
            "# TYPE omma_test_now gauge",
            "omma_test_now{group=\"2\"} 1.5",
            "omma_test_now{group=\"3\"} 2",
        ] {
            assert!(text.lines().any(|l| l == line), "no {line} in:\n{text}");
        }
        assert_eq!(text.matches("# TYPE omma_test_now gauge").count(), 1);
    }

    #[test]
    fn a_distribution_can_be_read() {
        let family = Histograms::new("omma_test_read_seconds", "Time.", &["kind"], &[0.1, 1.0]);
        for seconds in [0.05, 0.5, 0.5, 5.0] {
            family.with(&["a"]).observe(seconds);
        }

        let expected = Distribution {
            label: "a".into(),
            count: 4,
            buckets: vec![(0.1, 1), (1.0, 3)],
        };
        assert_eq!(family.distributions(), [expected]);
    }

    #[test]
    fn a_metric_with_a_duplicate_name_counts_nothing() {
        let first = Counter::new("omma_test_twice_total", "First.");
        let second = Counter::new("omma_test_twice_total", "Second.");
        first.inc();
        second.inc();
        assert_eq!((first.get(), second.get()), (1, 0));
    }
}
