//! Buckets. The environment variables `AWS_…` set credentials, region and endpoint, as for other tools.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use omma_common::tls::ServerTrust;
use url::Url;

use super::http::WebConnector;
use super::store_error::{BucketNames, StoreError};
use crate::causes::innermost;
use crate::http_client::{Settings, without_password};

/// Time limit of a request of at most 5 MiB and its response. With four at once, 350 KB/s are too slow.
const REQUEST: Duration = Duration::from_secs(60);
const CONNECT: Duration = Duration::from_secs(5);
/// Retries of a request after temporary errors, and the time limit of all of them.
const RETRIES: usize = 8;
const RETRY_FOR: Duration = Duration::from_secs(90);
/// The same for the first request.
const FIRST_RETRIES: usize = 3;
const FIRST_RETRY_FOR: Duration = Duration::from_secs(15);

pub(super) struct OpenBucket {
    /// For the first request: it has fewer retries.
    pub(super) first: Arc<dyn ObjectStore>,
    pub(super) objects: Arc<dyn ObjectStore>,
    pub(super) names: BucketNames,
}

/// The settings of the environment variables, and the file with certificate authorities that they name.
fn configure(environment: impl Iterator<Item = (String, String)>) -> (AmazonS3Builder, Option<PathBuf>) {
    // Not all servers can delete many objects with one request.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    let mut authorities = None;
    for (name, value) in environment {
        // An empty variable counts as unset, as in other tools.
        if value.is_empty() || !name.starts_with("AWS_") {
            continue;
        }
        if name == "AWS_CA_BUNDLE" {
            authorities = Some(PathBuf::from(value));
        } else if let Ok(key) = name.to_ascii_lowercase().parse::<Key>() {
            builder = builder.with_config(key, value);
        }
    }
    (builder, authorities)
}

fn endpoint(builder: &AmazonS3Builder) -> Option<String> {
    builder
        .get_config_value(&Key::S3Endpoint)
        .or_else(|| builder.get_config_value(&Key::Endpoint))
}

/// The server of all buckets, without a password, if the environment names another one than Amazon's.
pub fn other_endpoint() -> Option<String> {
    endpoint(&configure(std::env::vars()).0).map(|url| without_password(&url).trim_end_matches('/').to_owned())
}

/// Opens a bucket, as the environment variables say. All names will be relative to `prefix`.
pub(super) fn open(
    bucket: &str,
    prefix: &str,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<OpenBucket, StoreError> {
    let (builder, authorities) = configure(environment);
    let allow_http = builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp));
    let options = ClientOptions::new()
        .with_allow_http(allow_http.is_some_and(|said| said.eq_ignore_ascii_case("true")))
        .with_timeout(REQUEST)
        .with_connect_timeout(CONNECT);
    let region = builder
        .get_config_value(&Key::Region)
        .unwrap_or_else(|| "us-east-1".to_owned());
    let endpoint = endpoint(&builder).unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let settings = Settings {
        trust: ServerTrust { ca: authorities },
        ..Settings::default()
    };
    let route = Url::parse(&endpoint)
        .map(|url| settings.proxies.route(&url))
        .unwrap_or_default();
    let names = BucketNames {
        bucket: bucket.to_owned(),
        endpoint,
        route,
        region,
    };
    let connector = WebConnector::new(settings);
    let builder = builder
        .with_bucket_name(bucket)
        .with_client_options(options)
        .with_http_connector(connector);
    let prefix = Path::parse(prefix).map_err(StoreError::settings)?;
    let build = |max_retries, retry_timeout| {
        let backoff = BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(10),
            ..BackoffConfig::default()
        };
        let built = builder
            .clone()
            .with_retry(RetryConfig {
                backoff,
                max_retries,
                retry_timeout,
            })
            .build();
        let store = built.map_err(|error| StoreError::settings(innermost(&error)))?;
        Ok::<Arc<dyn ObjectStore>, StoreError>(Arc::new(PrefixStore::new(store, prefix.clone())))
    };
    Ok(OpenBucket {
        first: build(FIRST_RETRIES, FIRST_RETRY_FOR)?,
        objects: build(RETRIES, RETRY_FOR)?,
        names,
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

    fn context(variables: &[(&str, &str)]) -> (String, String) {
        let names = open(variables).unwrap().names;
        (names.endpoint, names.region)
    }

    #[test]
    fn environment_variables_set_endpoint_region_and_keys() {
        let (endpoint, region) = context(&[]);
        assert_eq!(
            (endpoint.as_str(), region.as_str()),
            ("https://s3.us-east-1.amazonaws.com", "us-east-1")
        );
        let (endpoint, region) = context(&[("AWS_REGION", "eu-west-1"), ("AWS_ENDPOINT_URL", "")]);
        assert_eq!(
            (endpoint.as_str(), region.as_str()),
            ("https://s3.eu-west-1.amazonaws.com", "eu-west-1")
        );
        let both = [
            ("AWS_ENDPOINT_URL", "http://a:1"),
            ("AWS_ENDPOINT_URL_S3", "http://b:2"),
            ("HOME", "/"),
        ];
        assert_eq!(context(&both).0, "http://b:2");
        let half = open(&[("AWS_ACCESS_KEY_ID", "a")]).err().unwrap().to_string();
        assert!(half.contains("SecretAccessKey"), "{half}");
        assert!(open(&[("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]).is_ok());
        assert!(open(&[("AWS_CA_BUNDLE", "/nowhere")]).is_ok(), "read when it is needed");
    }
}
