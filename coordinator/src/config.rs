//! Flags of a coordinator, which are its configuration.

mod quotas;

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use omma_common::admin::Probes;
use omma_common::limits::{
    DEFAULT_MAX_IMAGE_BYTES, MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES, MAX_ID_BYTES, MAX_K, MAX_LIST_STRINGS,
    MAX_MESSAGE_BYTES, MAX_QUERIES, MAX_UPSERT_IMAGES,
};
use omma_common::rpc::InProcess;
use omma_common::serve::ConnectionLimits;
use omma_common::tls::args::{PeerTlsArgs, PublicTlsArgs};

use self::quotas::QuotaArgs;
use crate::access::JwtConfig;
use crate::http::originals::Originals;

/// Smallest limit of a message's bytes. Clients send pictures of the default size, and a message that is too large would end
/// their whole stream.
const MIN_MESSAGE_BYTES: usize = DEFAULT_MAX_IMAGE_BYTES + (1 << 20);
/// Smallest memory for requests, in MiB. One client may use half of it, which must hold the largest message and its
/// answer.
const MIN_REQUEST_MEMORY_MIB: usize = (4 * MAX_MESSAGE_BYTES) >> 20;

/// Flags of the coordinator.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Address of the public gRPC API. Port 0 takes a free port.
    #[arg(
        long,
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7700",
        env = "OMMA_LISTEN"
    )]
    pub listen: String,
    /// Address of the REST API and the web page; none if left out. With --tls-cert it serves HTTPS. Port 0 takes a free port.
    #[arg(long, value_name = "HOST:PORT", env = "OMMA_HTTP")]
    pub http: Option<String>,
    /// Who may use the HTTP port.
    #[command(flatten)]
    pub allowed: HttpArgs,
    /// Shard nodes to ask for the cluster map. One node that answers is enough: it names the others.
    #[arg(
        long,
        value_name = "HOST:PORT,…",
        env = "OMMA_SHARD_NODES",
        value_delimiter = ',',
        required = true
    )]
    pub shard_nodes: Vec<String>,
    /// Limits of requests.
    #[command(flatten)]
    pub limits: Limits,
    /// TLS of the public port.
    #[command(flatten)]
    pub public_tls: PublicTlsArgs,
    /// TLS for connections to shard nodes.
    #[command(flatten)]
    pub peer_tls: PeerTlsArgs,
    /// Authentication of clients.
    #[command(flatten)]
    pub access: AccessArgs,
    /// Limits of clients' connections.
    #[command(flatten)]
    pub connections: ConnectionLimits,
    /// Interval between two requests for the cluster map.
    #[arg(skip = Duration::from_secs(1))]
    pub poll_interval: Duration,
    /// In-process connection to a shard node in the same process.
    #[arg(skip)]
    pub in_process: Option<InProcess>,
    /// The files of the pictures, if this process has them.
    #[arg(skip)]
    pub originals: Option<Arc<dyn Originals>>,
    /// Health of this coordinator for the admin port.
    #[arg(skip)]
    pub probes: Probes,
}

impl Args {
    /// The shard nodes, without the spaces and empty entries that a list may have.
    pub(crate) fn seeds(&self) -> Vec<String> {
        self.shard_nodes
            .iter()
            .map(|node| node.trim().to_owned())
            .filter(|node| !node.is_empty())
            .collect()
    }
}

/// Flags for the HTTP port.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct HttpArgs {
    /// Host name under which browsers may open the HTTP port, in addition to its addresses and localhost.
    #[arg(long, value_name = "NAME,…", env = "OMMA_HTTP_HOST", value_delimiter = ',')]
    pub http_host: Vec<String>,
    /// Web site whose pages may use the REST API from browsers, such as https://app.example.
    #[arg(long, value_name = "ORIGIN,…", env = "OMMA_HTTP_ORIGIN", value_delimiter = ',')]
    pub http_origin: Vec<String>,
}

/// Flags for authentication. Without any of them everybody has access.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct AccessArgs {
    /// File with hashed API keys; `omma keys new` makes its lines. Reloaded when it changes.
    #[arg(long, env = "OMMA_API_KEYS", value_name = "FILE")]
    pub api_keys: Option<PathBuf>,
    /// Issuer whose tokens (JWT) are accepted: their "iss" claim.
    #[arg(long, env = "OMMA_JWT_ISSUER", value_name = "TEXT", requires_all = ["jwt_audience", "jwt_jwks"])]
    pub jwt_issuer: Option<String>,
    /// Audience that tokens must name: their "aud" claim.
    #[arg(long, env = "OMMA_JWT_AUDIENCE", value_name = "TEXT", requires_all = ["jwt_issuer", "jwt_jwks"])]
    pub jwt_audience: Option<String>,
    /// The issuer's public keys, as a JSON Web Key Set. Reloaded when it changes.
    #[arg(long, env = "OMMA_JWT_JWKS", value_name = "FILE", requires_all = ["jwt_issuer", "jwt_audience"])]
    pub jwt_jwks: Option<PathBuf>,
}

impl AccessArgs {
    /// Which tokens are accepted, if any.
    pub(crate) fn jwt(&self) -> Option<JwtConfig> {
        let issuer = self.jwt_issuer.clone()?;
        let audience = self.jwt_audience.clone()?;
        Some(JwtConfig {
            issuer,
            audience,
            jwks: self.jwt_jwks.clone()?,
        })
    }
}

/// Parses a limit between `least` and `most`: flags may not raise it above what the whole cluster agrees on.
fn within(least: usize, most: usize) -> impl Fn(&str) -> Result<usize, String> + Clone {
    move |text| match text.parse() {
        Ok(n) if (least..=most).contains(&n) => Ok(n),
        _ => Err(format!("{least} to {most} are allowed")),
    }
}

/// Parses a limit; a smaller one counts as `least`.
fn at_least<T: FromStr + Ord + Copy>(least: T) -> impl Fn(&str) -> Result<T, T::Err> + Clone {
    move |text| text.parse().map(|limit: T| limit.max(least))
}

/// Limits of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct Limits {
    /// Largest accepted picture, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = DEFAULT_MAX_IMAGE_BYTES)]
    pub max_image_bytes: usize,
    /// Largest message, in bytes. At least 17 MiB, which a picture may need.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_MESSAGE_BYTES,
          value_parser = within(MIN_MESSAGE_BYTES, MAX_MESSAGE_BYTES))]
    pub max_message_bytes: usize,
    /// Most hits per query.
    #[arg(long, value_name = "HITS", default_value_t = MAX_K as usize, value_parser = within(1, MAX_K as usize))]
    pub max_k: usize,
    /// Most queries per batch.
    #[arg(long, value_name = "QUERIES", default_value_t = MAX_QUERIES, value_parser = within(1, MAX_QUERIES))]
    pub max_queries: usize,
    /// Most images per UpsertImages request.
    #[arg(long, value_name = "IMAGES", default_value_t = MAX_UPSERT_IMAGES, value_parser = within(1, MAX_UPSERT_IMAGES))]
    pub max_upsert_images: usize,
    /// Longest id of a new image, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_ID_BYTES, value_parser = within(1, MAX_ID_BYTES))]
    pub max_id_bytes: usize,
    /// Most attributes per image.
    #[arg(long, value_name = "ATTRIBUTES", default_value_t = MAX_ATTRIBUTES, value_parser = within(0, MAX_ATTRIBUTES))]
    pub max_attributes: usize,
    /// Most bytes for the attributes of one image, names and values together.
    #[arg(long, value_name = "BYTES", default_value_t = MAX_ATTRIBUTE_BYTES,
          value_parser = within(0, MAX_ATTRIBUTE_BYTES))]
    pub max_attribute_bytes: usize,
    /// Most strings in the lists of one image's attributes, all lists together.
    #[arg(long, value_name = "STRINGS", default_value_t = MAX_LIST_STRINGS, value_parser = within(0, MAX_LIST_STRINGS))]
    pub max_list_strings: usize,
    /// What all tenants may have together.
    #[command(flatten)]
    pub quotas: QuotaArgs,
    /// Most images of one ingest stream that are unanswered at once.
    #[arg(long, value_name = "IMAGES", default_value_t = 64, value_parser = at_least(1_usize))]
    pub ingest_window: usize,
    /// Most bytes of unanswered images in one ingest stream. A single image may be larger.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20)]
    pub ingest_bytes: usize,
    /// Memory for requests, in MiB: for their messages until they are answered, and for the answers of shard nodes. One
    /// client gets at most half. At least 128.
    #[arg(long, value_name = "MIB", default_value_t = 256, value_parser = at_least(MIN_REQUEST_MEMORY_MIB))]
    pub request_memory_mib: usize,
    /// Most requests served at once, over all connections. A stream counts as one. One client gets at most half. A
    /// client is one tenant, or a key or token that names none, or without these
    /// one address (for IPv6 its first 64 bits).
    #[arg(long, value_name = "REQUESTS", default_value_t = 1024, value_parser = at_least(1_usize))]
    pub max_requests: usize,
    /// Longest time from a request's first byte to the start of its answer, in seconds. Within it, the caller's deadline
    /// holds, or without one 30 s. Keep it within the shard nodes' --retry-window.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = at_least(1_u64))]
    pub max_request_seconds: u64,
    /// Close an ingest stream that for this many seconds sends nothing or reads none of its answers.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = at_least(1_u64))]
    pub idle_stream_seconds: u64,
}

#[cfg(any(test, fuzzing))]
impl Default for Limits {
    /// The limits without any flag.
    fn default() -> Self {
        let matches = <Self as clap::Args>::augment_args(clap::Command::new("omma")).get_matches_from(["omma"]);
        clap::FromArgMatches::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    fn parse(flags: &[&str]) -> Result<Args, clap::Error> {
        Cli::try_parse_from([&["x", "--shard-nodes", "a:1, b:2,"][..], flags].concat()).map(|cli| cli.args)
    }

    #[test]
    fn flags_are_the_configuration() {
        let args = parse(&["--ingest-window", "0"]).unwrap();
        assert_eq!(args.seeds(), ["a:1", "b:2"]);
        assert_eq!(
            args.limits,
            Limits {
                ingest_window: 1,
                ..Limits::default()
            }
        );
        assert_eq!(
            (args.limits.max_image_bytes, args.poll_interval),
            (16 << 20, Duration::from_secs(1))
        );
    }

    #[test]
    fn bounds_can_be_lowered_and_not_raised() {
        assert_eq!(
            parse(&["--max-k", "7"]).unwrap().limits,
            Limits {
                max_k: 7,
                ..Limits::default()
            }
        );
        for [flag, bad] in [
            ["--max-k", "1001"],
            ["--max-k", "0"],
            ["--max-queries", "x"],
            ["--max-message-bytes", "17825791"],
        ] {
            let error = parse(&[flag, bad]).unwrap_err().to_string();
            assert!(error.contains(flag) && error.contains("are allowed"), "{error}");
        }
    }

    /// Every limit has a unit, is on by default, and is listed in docs/reference/limits.md.
    #[test]
    fn every_limit_has_a_unit_a_default_and_a_row() {
        const SIZES: [&str; 4] = ["BYTES", "MIB", "SECONDS", "HITS"];
        const COUNTS: [&str; 12] = [
            "REQUESTS",
            "CONNECTIONS",
            "IMAGES",
            "QUERIES",
            "ATTRIBUTES",
            "STRINGS",
            "COLLECTIONS",
            "ALIASES",
            "JOBS",
            "FIELDS",
            "PROJECTIONS",
            "SUBSCRIPTIONS",
        ];
        let table = include_str!("../../docs/reference/limits.md");
        let mut limits = 0;
        for flag in <Cli as clap::CommandFactory>::command().get_arguments() {
            let long = flag.get_long().unwrap_or_default();
            if !["max-", "ingest-", "idle-", "handshake-", "request-"]
                .iter()
                .any(|start| long.starts_with(start))
            {
                continue;
            }
            let unit = flag
                .get_value_names()
                .map(|names| names[0].as_str())
                .unwrap_or_default();
            assert!(
                SIZES.contains(&unit) || COUNTS.contains(&unit),
                "--{long} has the unit {unit:?}"
            );
            assert!(!flag.get_default_values().is_empty(), "--{long} is off");
            assert!(table.contains(&format!("`--{long}`")), "--{long} is not in limits.md");
            limits += 1;
        }
        assert!(limits >= 18, "{limits}");
    }
}
