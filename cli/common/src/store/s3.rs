//! S3 buckets. As in other tools, the `AWS_…` environment variables set the credentials, region and endpoint.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use omma_common::tls::ServerTrust;
use url::Url;

use super::http::LimitedConnector;
use super::store_error::{BucketDetails, StoreError};
use crate::causes::root_cause;
use crate::http_client::{Settings, without_password};

/// Timeout for one request and its response. Transfers use up to four concurrent requests of 5 MiB each, so this
/// timeout is long enough for any bandwidth above 350 KB/s.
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

/// Applies the `AWS_…` variables to a builder. Also returns the path in `AWS_CA_BUNDLE`, if it is set.
fn configure(environment: impl Iterator<Item = (String, String)>) -> (AmazonS3Builder, Option<PathBuf>) {
    // Not all servers support bulk deletion.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    let mut ca_bundle = None;
    for (name, value) in environment {
        // An empty variable counts as unset, as in other tools.
        if value.is_empty() || !name.starts_with("AWS_") {
            continue;
        }
        if name == "AWS_CA_BUNDLE" {
            ca_bundle = Some(PathBuf::from(value));
        } else if let Ok(key) = name.to_ascii_lowercase().parse::<Key>() {
            builder = builder.with_config(key, value);
        }
    }
    (builder, ca_bundle)
}

fn endpoint(builder: &AmazonS3Builder) -> Option<String> {
    builder
        .get_config_value(&Key::S3Endpoint)
        .or_else(|| builder.get_config_value(&Key::Endpoint))
}

/// Returns the custom S3 endpoint from the environment, without credentials, or `None` if none is set.
pub fn custom_endpoint() -> Option<String> {
    let (builder, _) = configure(std::env::vars());
    let url = endpoint(&builder)?;
    Some(without_password(&url).trim_end_matches('/').to_owned())
}

/// Opens a bucket with the settings in `environment`. All object names are relative to `prefix`.
pub(super) fn open(
    bucket: &str,
    prefix: &str,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<OpenBucket, StoreError> {
    let (builder, ca_bundle) = configure(environment);
    let allow_http = builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp));
    let options = ClientOptions::new()
        .with_allow_http(allow_http.is_some_and(|value| value.eq_ignore_ascii_case("true")))
        .with_timeout(REQUEST_TIMEOUT)
        .with_connect_timeout(CONNECT_TIMEOUT);

    let region = builder
        .get_config_value(&Key::Region)
        .unwrap_or_else(|| "us-east-1".to_owned());
    let endpoint = endpoint(&builder).unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let settings = Settings {
        trust: ServerTrust { ca: ca_bundle },
        ..Settings::default()
    };
    let via_proxy = Url::parse(&endpoint)
        .map(|url| settings.proxies.describe_proxy(&url))
        .unwrap_or_default();
    let details = BucketDetails {
        bucket: bucket.to_owned(),
        endpoint,
        via_proxy,
        region,
    };

    let connector = LimitedConnector::new(settings);
    let builder = builder
        .with_bucket_name(bucket)
        .with_client_options(options)
        .with_http_connector(connector);

    let prefix = Path::parse(prefix).map_err(StoreError::invalid_settings)?;
    let build = |max_retries, retry_timeout| {
        let backoff = BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(10),
            ..BackoffConfig::default()
        };
        let build_result = builder
            .clone()
            .with_retry(RetryConfig {
                backoff,
                max_retries,
                retry_timeout,
            })
            .build();
        let store = build_result.map_err(|error| StoreError::invalid_settings(root_cause(&error)))?;
        Ok::<Arc<dyn ObjectStore>, StoreError>(Arc::new(PrefixStore::new(store, prefix.clone())))
    };
    Ok(OpenBucket {
        probe_store: build(PROBE_MAX_RETRIES, PROBE_RETRY_TIMEOUT)?,
        objects: build(MAX_RETRIES, RETRY_TIMEOUT)?,
        details,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(variables: &[(&str, &str)]) -> Result<OpenBucket, StoreError> {
        super::open(
            "abc",
            "",
            variables
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        )
    }

    fn endpoint_and_region(variables: &[(&str, &str)]) -> (String, String) {
        let details = open(variables).unwrap().details;
        (details.endpoint, details.region)
    }

    #[test]
    fn environment_variables_set_endpoint_region_and_keys() {
        let (endpoint, region) = endpoint_and_region(&[]);
        assert_eq!(
            (endpoint.as_str(), region.as_str()),
            ("https://s3.us-east-1.amazonaws.com", "us-east-1")
        );
        let (endpoint, region) = endpoint_and_region(&[("AWS_REGION", "eu-west-1"), ("AWS_ENDPOINT_URL", "")]);
        assert_eq!(
            (endpoint.as_str(), region.as_str()),
            ("https://s3.eu-west-1.amazonaws.com", "eu-west-1")
        );
        let both_endpoints = [
            ("AWS_ENDPOINT_URL", "http://a:1"),
            ("AWS_ENDPOINT_URL_S3", "http://b:2"),
            ("HOME", "/"),
        ];
        assert_eq!(endpoint_and_region(&both_endpoints).0, "http://b:2");
        let missing_secret = open(&[("AWS_ACCESS_KEY_ID", "a")]).err().unwrap().to_string();
        assert!(missing_secret.contains("SecretAccessKey"), "{missing_secret}");
        assert!(open(&[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]).is_ok());
        assert!(
            open(&[("AWS_CA_BUNDLE", "/nowhere")]).is_ok(),
            "the bundle is read only when TLS is needed"
        );
    }
}
