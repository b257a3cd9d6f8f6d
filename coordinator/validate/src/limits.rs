//! The flags that limit requests.

mod quotas;

use std::str::FromStr;
use std::time::Duration;

use omma_common::limits::{
    DEFAULT_MAX_IMAGE_BYTES, MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES, MAX_ID_BYTES, MAX_K, MAX_LIST_VALUES,
    MAX_MESSAGE_BYTES, MAX_QUERIES, MAX_UPSERT_IMAGES,
};

use self::quotas::QuotaArgs;

/// The lowest allowed value of `--max-message-bytes`: an image of the default maximum size, plus 1 MiB for the rest of
/// the message. Clients assume that they can send such an image. If its message exceeded the limit, gRPC would abort
/// the client's whole ingest stream instead of rejecting only that image.
const MIN_MESSAGE_BYTES: usize = DEFAULT_MAX_IMAGE_BYTES + (1 << 20);
/// The lowest allowed value of `--request-memory-mib`. One client can use half of that memory, which must hold a
/// request and a response of the maximum size. The total must therefore hold four such messages.
const MIN_REQUEST_MEMORY_MIB: usize = (4 * MAX_MESSAGE_BYTES) >> 20;

/// Returns a parser that accepts values from `min` to `max`. It is used for limits that shard nodes also enforce,
/// with their fixed limit as `max`, so that a flag can only lower the limit.
fn parse_in_range(min: usize, max: usize) -> impl Fn(&str) -> Result<usize, String> + Clone {
    move |text| match text.parse() {
        Ok(value) if (min..=max).contains(&value) => Ok(value),
        _ => Err(format!("only values from {min} to {max} are allowed")),
    }
}

/// Returns a parser that raises values below `min` to `min`.
fn parse_with_floor<T: FromStr + Ord + Copy>(min: T) -> impl Fn(&str) -> Result<T, T::Err> + Clone {
    move |text| text.parse().map(|limit: T| limit.max(min))
}

fn parse_retention(text: &str) -> Result<Duration, String> {
    const MAX_RETENTION: Duration = Duration::from_hours(365 * 24);
    match humantime::parse_duration(text) {
        Ok(retention) if retention <= MAX_RETENTION => Ok(retention),
        _ => Err("only durations from 0s to 365d are allowed, such as 12h".to_owned()),
    }
}

/// Request limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct Limits {
    /// Maximum size of an image file.
    #[arg(long, value_name = "BYTES", default_value_t = DEFAULT_MAX_IMAGE_BYTES)]
    pub max_image_bytes: usize,
    /// Maximum size of a message. Must be at least 17 MiB, so that any image file fits.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_MESSAGE_BYTES,
          value_parser = parse_in_range(MIN_MESSAGE_BYTES, MAX_MESSAGE_BYTES))]
    pub max_message_bytes: usize,
    /// Maximum number of hits per query.
    #[arg(long, value_name = "HITS", default_value_t = MAX_K as usize,
          value_parser = parse_in_range(1, MAX_K as usize))]
    pub max_k: usize,
    /// Maximum number of queries per batch.
    #[arg(long, value_name = "QUERIES", default_value_t = MAX_QUERIES, value_parser = parse_in_range(1, MAX_QUERIES))]
    pub max_queries: usize,
    /// Maximum number of images per UpsertImages request.
    #[arg(long, value_name = "IMAGES", default_value_t = MAX_UPSERT_IMAGES,
          value_parser = parse_in_range(1, MAX_UPSERT_IMAGES))]
    pub max_upsert_images: usize,
    /// Maximum length of a new image's ID.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_ID_BYTES, value_parser = parse_in_range(1, MAX_ID_BYTES))]
    pub max_id_bytes: usize,
    /// Maximum number of attributes per image.
    #[arg(long, value_name = "ATTRIBUTES", default_value_t = MAX_ATTRIBUTES,
          value_parser = parse_in_range(0, MAX_ATTRIBUTES))]
    pub max_attributes: usize,
    /// Maximum total size of an image's attribute names and values.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_ATTRIBUTE_BYTES,
          value_parser = parse_in_range(0, MAX_ATTRIBUTE_BYTES))]
    pub max_attribute_bytes: usize,
    /// Maximum total number of values in an image's list attributes.
    #[arg(long, value_name = "VALUES", default_value_t = MAX_LIST_VALUES,
          value_parser = parse_in_range(0, MAX_LIST_VALUES))]
    pub max_list_values: usize,
    /// Cluster-wide quotas.
    #[command(flatten)]
    pub quotas: QuotaArgs,
    /// Maximum number of unacknowledged messages per ingest stream.
    #[arg(long, value_name = "MESSAGES", default_value_t = 64, value_parser = parse_with_floor(1_usize))]
    pub ingest_window: usize,
    /// Maximum total size of unacknowledged images per ingest stream. A single message may exceed it.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    pub ingest_bytes: usize,
    /// Memory budget for requests in flight, including the responses of shard nodes. One client can use up to half of
    /// it. The minimum is 128.
    #[arg(long, value_name = "MIB", default_value_t = 256, value_parser = parse_with_floor(MIN_REQUEST_MEMORY_MIB))]
    pub request_memory_mib: usize,
    /// Maximum number of concurrent requests and streams across all connections. One client can use up to half of them.
    /// Clients are identified by tenant, by API key or token if there is no tenant, and by IPv4 address or IPv6 /64
    /// network if there are no credentials.
    #[arg(long, value_name = "REQUESTS", default_value_t = 1024, value_parser = parse_with_floor(1_usize))]
    pub max_requests: usize,
    /// Maximum time from the first byte of a request to the start of its response. Caps the client's deadline, which
    /// defaults to 30 s. Should not exceed the shard nodes' --retry-window.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = parse_with_floor(1_u64))]
    pub max_request_seconds: u64,
    /// Close an ingest stream if its client sends no images, or reads no responses, for this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = parse_with_floor(1_u64))]
    pub idle_stream_seconds: u64,
    /// How long a deleted collection can be undeleted, up to 365d. It keeps its memory and disk space until then. With
    /// 0s, every deletion is permanent.
    #[arg(long, env = "OMMA_DELETED_COLLECTION_RETENTION", value_name = "DURATION", default_value = "7d",
          value_parser = parse_retention)]
    pub deleted_collection_retention: Duration,
    /// Log searches and other queries that take at least this long, with the log target slow_query. 0 logs all of them.
    #[arg(
        long,
        value_name = "MILLISECONDS",
        default_value_t = 1000,
        env = "OMMA_SLOW_QUERY_MS"
    )]
    pub slow_query_ms: u64,
}

impl Default for Limits {
    /// Returns the default values of the flags.
    fn default() -> Self {
        let matches = <Self as clap::Args>::augment_args(clap::Command::new("omma")).get_matches_from(["omma"]);
        clap::FromArgMatches::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}
