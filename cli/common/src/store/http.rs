//! Adapts Omma's HTTP client to `object_store`, and adds limits on concurrency, response size and total time.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use object_store::client::{self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientConfigKey, ClientOptions};
use omma_common::tls::PlaintextPolicy;
use tokio::sync::Semaphore;
use url::Url;

use super::unsupported_keys;
use crate::http_client::{HttpClient, Settings};

/// Maximum number of concurrent requests across all clients. If too many requests share a slow uplink, they all time
/// out.
const MAX_CONCURRENT_REQUESTS: usize = 4;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates HTTP clients that share one limit of concurrent requests.
#[derive(Debug, Clone)]
pub(super) struct LimitedConnector {
    settings: Settings,
    permits: Arc<Semaphore>,
}

impl LimitedConnector {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS)),
        }
    }
}

impl HttpConnector for LimitedConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        let duration_option = |key| {
            options
                .get_config_value(&key)
                .and_then(|text| humantime::parse_duration(&text).ok())
        };
        let allow_http = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .is_some_and(|value| value == "true");
        let timeout = duration_option(ClientConfigKey::Timeout).unwrap_or(DEFAULT_TIMEOUT);

        let client = HttpClient::new(Settings {
            plaintext: PlaintextPolicy::from_flag(allow_http),
            connect_timeout: duration_option(ClientConfigKey::ConnectTimeout).unwrap_or(DEFAULT_TIMEOUT),
            read_timeout: timeout,
            // Object sizes and byte ranges refer to the stored bytes, so a decompressed body would not match them.
            decompress: false,
            ..self.settings.clone()
        });
        let client = client.map_err(|error| object_store::Error::Generic {
            store: "HTTP",
            source: error.into(),
        })?;
        Ok(client::HttpClient::new(LimitedClient {
            client,
            timeout,
            permits: self.permits.clone(),
        }))
    }
}

#[derive(Debug)]
struct LimitedClient {
    client: HttpClient,
    timeout: Duration,
    permits: Arc<Semaphore>,
}

#[async_trait::async_trait]
impl HttpService for LimitedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = Url::parse(&request.uri().to_string()).map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;
        let client = self
            .client
            .client_for(&url)
            .map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;

        // Fails only if the semaphore is closed, which never happens.
        let _permit = self
            .permits
            .acquire()
            .await
            .map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;

        let call = async {
            let (parts, body) = client.call(request).await?.into_parts();
            // Read the body here, so that the timeout and the size limit cover it. A partial response is an error.
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
            let body = body
                .map_err(|e| HttpError::new_boxed(HttpErrorKind::Interrupted, e))?
                .to_bytes();
            // `list-type=2` identifies a ListObjectsV2 request. Only its responses need the workarounds below.
            let is_listing = url.query().is_some_and(|query| query.contains("list-type=2"));
            if !is_listing {
                return Ok(HttpResponse::from_parts(parts, body.into()));
            }

            let page = String::from_utf8_lossy(&body);
            if is_truncated_without_token(&page) {
                let reason = "its list is incomplete, and the server does not say how to continue it";
                return Err(HttpError::new_boxed(HttpErrorKind::Unknown, reason.into()));
            }
            // `object_store` rejects a whole listing if it contains a key such as `a//b`, so escape those keys.
            Ok(HttpResponse::from_parts(
                parts,
                unsupported_keys::escape_page(&page).into(),
            ))
        };

        let timeout_error = |_| {
            HttpError::new_boxed(
                HttpErrorKind::Timeout,
                format!("no response within {:?}", self.timeout).into(),
            )
        };
        tokio::time::timeout(self.timeout, call).await.map_err(timeout_error)?
    }
}

/// Returns whether a page of a listing is truncated but has no continuation token, so that `object_store` would mistake
/// it for the last page. Servers that support only version 1 of ListObjects respond this way.
fn is_truncated_without_token(page: &str) -> bool {
    page.contains("<IsTruncated>true</") && !page.contains("<NextContinuationToken>")
}
