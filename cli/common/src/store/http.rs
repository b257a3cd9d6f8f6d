//! Hands our HTTP client to `object_store`, with limits that it does not have.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use object_store::client::{self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientConfigKey, ClientOptions};
use omma_common::tls::Plaintext;
use tokio::sync::Semaphore;
use url::Url;

use super::odd_keys;
use crate::http_client::{HttpClient, Settings};

/// Concurrent requests of all clients together. More would share a slow uplink until all of them time out.
const CONCURRENT_REQUESTS: usize = 4;
const LARGEST_ANSWER: usize = 8 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Makes HTTP clients that share one limit of concurrent requests.
#[derive(Debug, Clone)]
pub(super) struct WebConnector {
    settings: Settings,
    permits: Arc<Semaphore>,
}

impl WebConnector {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            permits: Arc::new(Semaphore::new(CONCURRENT_REQUESTS)),
        }
    }
}

impl HttpConnector for WebConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        let duration = |key| {
            options
                .get_config_value(&key)
                .and_then(|text| humantime::parse_duration(&text).ok())
        };
        let allow_http = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .is_some_and(|said| said == "true");
        let timeout = duration(ClientConfigKey::Timeout).unwrap_or(TIMEOUT);
        let client = HttpClient::new(Settings {
            plaintext: Plaintext::from_flag(allow_http),
            connect_timeout: duration(ClientConfigKey::ConnectTimeout).unwrap_or(TIMEOUT),
            read_timeout: timeout,
            // Sizes and ranges are those of the stored bytes.
            decompress: false,
            ..self.settings.clone()
        });
        let client = client.map_err(|error| object_store::Error::Generic {
            store: "S3",
            source: error.into(),
        })?;
        Ok(client::HttpClient::new(Web {
            client,
            timeout,
            permits: self.permits.clone(),
        }))
    }
}

#[derive(Debug)]
struct Web {
    client: HttpClient,
    timeout: Duration,
    permits: Arc<Semaphore>,
}

#[async_trait::async_trait]
impl HttpService for Web {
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
            // The limits of time and size apply to the body, too. A partial response is an error.
            let body = Limited::new(body, LARGEST_ANSWER).collect().await;
            let body = body
                .map_err(|e| HttpError::new_boxed(HttpErrorKind::Interrupted, e))?
                .to_bytes();
            if !url.query().is_some_and(|query| query.contains("list-type=2")) {
                return Ok(HttpResponse::from_parts(parts, body.into()));
            }
            let page = String::from_utf8_lossy(&body);
            if is_cut_off(&page) {
                let why = "its list is incomplete, and the server does not say how to continue it";
                return Err(HttpError::new_boxed(HttpErrorKind::Unknown, why.into()));
            }
            Ok(HttpResponse::from_parts(parts, odd_keys::escape_page(&page).into()))
        };
        let late = |_| {
            HttpError::new_boxed(
                HttpErrorKind::Timeout,
                format!("no answer within {:?}", self.timeout).into(),
            )
        };
        tokio::time::timeout(self.timeout, call).await.map_err(late)?
    }
}

/// Whether a page of a list is not the last one, although `object_store` would take it for that. Servers that only know
/// the first version of S3's lists answer so.
fn is_cut_off(page: &str) -> bool {
    page.contains("<IsTruncated>true</") && !page.contains("<NextContinuationToken>")
}
