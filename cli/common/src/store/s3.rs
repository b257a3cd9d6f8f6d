//! S3 buckets. As in other tools, the `AWS_…` environment variables set the credentials, region and endpoint.

use std::path::PathBuf;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

use super::bucket::{BucketConfig, OpenBucket};
use super::provider::Provider;
use super::store_error::StoreError;
use crate::http_client::without_password;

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
    let region = builder
        .get_config_value(&Key::Region)
        .unwrap_or_else(|| "us-east-1".to_owned());
    let config = BucketConfig {
        provider: Provider::S3,
        bucket,
        prefix,
        endpoint: endpoint(&builder).unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com")),
        region,
        allow_http: builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp)),
        ca_bundle,
    };
    config.open(&|options, connector, retry| {
        let builder = builder.clone().with_bucket_name(bucket).with_client_options(options);
        Ok(Box::new(
            builder.with_http_connector(connector).with_retry(retry).build()?,
        ))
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
