//! Azure Blob Storage. The `AZURE_…` environment variables set the credentials and the endpoint.

use object_store::ClientConfigKey;
use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};

use super::bucket::{BucketConfig, OpenBucket, parse_variables};
use super::provider::Provider;
use super::store_error::StoreError;

/// Opens a container with the settings in `environment`. All object names are relative to `prefix`.
pub(super) fn open(
    container: &str,
    prefix: &str,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<OpenBucket, StoreError> {
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in parse_variables(environment, "AZURE_") {
        builder = builder.with_config(key, value);
    }
    let Some(account) = builder.get_config_value(&Key::AccountName) else {
        return Err(StoreError::invalid_settings("set AZURE_STORAGE_ACCOUNT_NAME"));
    };

    let config = BucketConfig {
        provider: Provider::Azure,
        bucket: container,
        prefix,
        endpoint: builder
            .get_config_value(&Key::Endpoint)
            .unwrap_or_else(|| format!("https://{account}.blob.core.windows.net")),
        region: String::new(),
        allow_http: builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp)),
        ca_bundle: None,
    };
    config.open(&|options, connector, retry| {
        let builder = builder
            .clone()
            .with_container_name(container)
            .with_client_options(options);
        Ok(Box::new(
            builder.with_http_connector(connector).with_retry(retry).build()?,
        ))
    })
}
