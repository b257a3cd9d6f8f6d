//! The timeouts, retries and HTTP client that all kinds of object stores share.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use omma_common::tls::ServerTrust;
use url::Url;

use super::http::LimitedConnector;
use super::provider::Provider;
use super::store_error::{BucketDetails, StoreError};
use crate::causes::root_cause;
use crate::http_client::Settings;

/// Timeout for one request and its response. Transfers use up to four concurrent requests of 8 MiB each, so this
/// timeout is long enough for any bandwidth above 560 KB/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of retries after transient errors, and the time limit for all of them together.
const MAX_RETRIES: usize = 8;
const RETRY_TIMEOUT: Duration = Duration::from_secs(90);
/// Lower retry limits for the initial access check, so that a misconfiguration is reported quickly.
const PROBE_MAX_RETRIES: usize = 3;
const PROBE_RETRY_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct OpenBucket {
    /// The store for the initial access check, which has fewer retries.
    pub(super) probe_store: Arc<dyn ObjectStore>,
    /// The store for all other requests.
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) details: BucketDetails,
}

/// Builds the client of one provider.
type BuildClient<'a> =
    dyn Fn(ClientOptions, LimitedConnector, RetryConfig) -> object_store::Result<Box<dyn ObjectStore>> + 'a;

/// Where a bucket is, and how to connect to it.
pub(super) struct BucketConfig<'a> {
    pub(super) provider: Provider,
    pub(super) bucket: &'a str,
    /// All object names are relative to this prefix.
    pub(super) prefix: &'a str,
    pub(super) endpoint: String,
    /// Empty unless the provider is S3.
    pub(super) region: String,
    /// The value of the provider's `…_ALLOW_HTTP` variable.
    pub(super) allow_http: Option<String>,
    pub(super) ca_bundle: Option<PathBuf>,
}

impl BucketConfig<'_> {
    pub(super) fn open(self, build_client: &BuildClient<'_>) -> Result<OpenBucket, StoreError> {
        let options = ClientOptions::new()
            .with_allow_http(self.allow_http.is_some_and(|value| value.eq_ignore_ascii_case("true")))
            .with_timeout(REQUEST_TIMEOUT)
            .with_connect_timeout(CONNECT_TIMEOUT);
        let settings = Settings {
            trust: ServerTrust { ca: self.ca_bundle },
            ..Settings::default()
        };
        let via_proxy = Url::parse(&self.endpoint)
            .map(|url| settings.proxies.describe_proxy(&url))
            .unwrap_or_default();
        let connector = LimitedConnector::new(settings);

        let prefix = Path::parse(self.prefix).map_err(StoreError::invalid_settings)?;
        let build = |max_retries, retry_timeout| {
            let backoff = BackoffConfig {
                init_backoff: Duration::from_millis(100),
                max_backoff: Duration::from_secs(10),
                ..BackoffConfig::default()
            };
            let retry = RetryConfig {
                backoff,
                max_retries,
                retry_timeout,
            };
            let client = build_client(options.clone(), connector.clone(), retry)
                .map_err(|error| StoreError::invalid_settings(root_cause(&error)))?;
            Ok::<Arc<dyn ObjectStore>, StoreError>(Arc::new(PrefixStore::new(client, prefix.clone())))
        };
        Ok(OpenBucket {
            probe_store: build(PROBE_MAX_RETRIES, PROBE_RETRY_TIMEOUT)?,
            objects: build(MAX_RETRIES, RETRY_TIMEOUT)?,
            details: BucketDetails {
                provider: self.provider,
                bucket: self.bucket.to_owned(),
                endpoint: self.endpoint,
                via_proxy,
                region: self.region,
            },
        })
    }
}

/// Returns the `object_store` settings among the variables that begin with `prefix`. Empty variables count as unset.
pub(super) fn parse_variables<K: FromStr>(
    environment: impl Iterator<Item = (String, String)>,
    prefix: &str,
) -> Vec<(K, String)> {
    environment
        .filter(|(name, value)| name.starts_with(prefix) && !value.is_empty())
        .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value)))
        .collect()
}
