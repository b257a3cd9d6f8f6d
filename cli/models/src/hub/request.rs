//! HTTP requests to the Hugging Face Hub.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use omma_cli_common::causes::root_cause;
use omma_cli_common::http_client::{HttpClient, RequestError, read_at_most, without_password};
use omma_terminal::exit::CliError;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue, RANGE};
use reqwest::{Response, StatusCode};
use url::Url;

/// The maximum size of a response body that is buffered in memory.
pub(super) const MAX_BODY_BYTES: usize = 8 << 20;
/// The timeout for reading a buffered response body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the error for a failed or interrupted connection.
pub(super) fn connection_error(url: &str, reason: impl Display) -> CliError {
    let advice = "Run the command again to resume the download";
    CliError::Unavailable(format!("cannot read {}: {reason}. {advice}", without_password(url)))
}

/// Returns the error for an invalid URL or response.
pub(super) fn protocol_error(url: &str, reason: impl Display) -> CliError {
    CliError::Failed(format!(
        "{} is not a hub with Hugging Face's API: {reason}",
        without_password(url)
    ))
}

/// Requests the bytes of `url` starting at `offset`. A server without range support returns the whole file with status
/// 200.
pub(super) async fn get_from_offset(client: &HttpClient, url: &str, offset: u64) -> Result<Response, CliError> {
    // Disable compression, because a range would refer to the compressed bytes.
    let mut headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
    if offset > 0 {
        headers.insert(
            RANGE,
            format!("bytes={offset}-")
                .parse()
                .map_err(|error| protocol_error(url, error))?,
        );
    }

    let response = client
        .get(Url::parse(url).map_err(|error| protocol_error(url, error))?, &headers)
        .await;
    let response = response.map_err(|error| match error {
        RequestError::Unreachable(_) | RequestError::TooManyFailures(_) => connection_error(url, error),
        RequestError::Plaintext(_) | RequestError::Unusable(_) => {
            CliError::Failed(format!("cannot read {}: {error}", without_password(url)))
        }
    })?;
    let status = response.status();
    let final_url = response.url();
    if status.is_success() {
        return Ok(response);
    }

    let is_transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    let error_variant = if is_transient {
        CliError::Unavailable
    } else {
        CliError::Failed
    };

    // The Hub also returns 401 for a repository that does not exist.
    let advice = match status {
        StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND => {
            "; check the name and the revision of the repository, which must be public"
        }
        _ => "",
    };
    Err(error_variant(format!(
        "{} returned {status}{}{advice}",
        without_password(final_url.as_str()),
        client.describe_proxy(final_url)
    )))
}

/// Reads a small response body into memory.
pub(super) async fn get_bytes(client: &HttpClient, url: &str) -> Result<Bytes, CliError> {
    let mut response = get_from_offset(client, url, 0).await?;
    let body = tokio::time::timeout(BODY_TIMEOUT, read_at_most(&mut response, MAX_BODY_BYTES)).await;
    let body = body
        .map_err(|error| connection_error(url, error))?
        .map_err(|error| connection_error(url, root_cause(&error)))?;
    body.ok_or_else(|| protocol_error(url, format!("its response is larger than {} MiB", MAX_BODY_BYTES >> 20)))
}
