//! Requests to a hub, and their errors.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue, RANGE};
use reqwest::{Response, StatusCode};
use url::Url;

use crate::causes::innermost;
use crate::exit::CliError;
use crate::http_client::{HttpClient, RequestError, read_at_most, without_password};

/// Size limit of an answer that is read as a whole.
pub(super) const MOST_BYTES: usize = 8 << 20;
/// Time limit for the body of such an answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The connection failed or broke.
pub(super) fn broken(url: &str, reason: impl Display) -> CliError {
    let advice = "What was fetched is kept: run the command again to go on";
    CliError::Unavailable(format!("cannot read {}: {reason}. {advice}", without_password(url)))
}

/// The answer is not valid.
pub(super) fn no_hub(url: &str, reason: impl Display) -> CliError {
    CliError::Failed(format!(
        "{} is not a hub with Hugging Face's API: {reason}",
        without_password(url)
    ))
}

/// The answer to a request for all bytes of `url` from `begin` on. Its status may be 200 where ranges are not
/// supported.
pub(super) async fn get(client: &HttpClient, url: &str, begin: u64) -> Result<Response, CliError> {
    // Of a compressed answer, a range would count the compressed bytes.
    let mut headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
    if begin > 0 {
        headers.insert(RANGE, format!("bytes={begin}-").parse().map_err(|e| no_hub(url, e))?);
    }
    let answer = client.get(Url::parse(url).map_err(|e| no_hub(url, e))?, &headers).await;
    let answer = answer.map_err(|error| match error {
        RequestError::Unreachable(_) | RequestError::GivenUp(_) => broken(url, error),
        RequestError::Plaintext(_) | RequestError::Unusable(_) => {
            CliError::Failed(format!("cannot read {}: {error}", without_password(url)))
        }
    })?;
    let status = answer.status();
    let at = answer.url();
    if status.is_success() {
        return Ok(answer);
    }
    let is_passing = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    let error = if is_passing {
        CliError::Unavailable
    } else {
        CliError::Failed
    };
    // The hub answers 401 for a repository that does not exist, too.
    let advice = match status {
        StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND => {
            "; check the name and the revision of the repository, which must be public"
        }
        _ => "",
    };
    Err(error(format!(
        "{} answered {status}{}{advice}",
        without_password(at.as_str()),
        client.route(at)
    )))
}

/// The whole of a small answer.
pub(super) async fn read(client: &HttpClient, url: &str) -> Result<Bytes, CliError> {
    let mut answer = get(client, url, 0).await?;
    let body = tokio::time::timeout(TIMEOUT, read_at_most(&mut answer, MOST_BYTES)).await;
    let body = body
        .map_err(|late| broken(url, late))?
        .map_err(|error| broken(url, innermost(&error)))?;
    body.ok_or_else(|| no_hub(url, format!("its answer is larger than {} MiB", MOST_BYTES >> 20)))
}
