//! Google Cloud Storage. The `GOOGLE_…` environment variables set the credentials and the endpoint.

use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Key};
use object_store::{ClientConfigKey, ClientOptions};

use super::bucket::{BucketConfig, OpenBucket, parse_variables};
use super::provider::Provider;
use super::store_error::StoreError;

/// Opens a bucket with the settings in `environment`. All object names are relative to `prefix`.
pub(super) fn open(
    bucket: &str,
    prefix: &str,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<OpenBucket, StoreError> {
    // Replace the builder's default options, which allow plain HTTP.
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(ClientOptions::new());
    for (key, value) in parse_variables(environment, "GOOGLE_") {
        builder = builder.with_config(key, value);
    }

    let config = BucketConfig {
        provider: Provider::Gcs,
        bucket,
        prefix,
        endpoint: builder
            .get_config_value(&Key::BaseUrl)
            .unwrap_or_else(|| "https://storage.googleapis.com".to_owned()),
        region: String::new(),
        allow_http: builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp)),
        ca_bundle: None,
    };
    config.open(&|options, connector, retry| {
        let builder = builder.clone().with_bucket_name(bucket).with_client_options(options);
        Ok(Box::new(
            builder.with_http_connector(connector).with_retry(retry).build()?,
        ))
    })
}
