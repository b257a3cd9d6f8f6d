//! Fetches pictures from web servers. A picture that was fetched before is only sent again if the server says that it
//! has changed since.

use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use omma_cli_common::causes::innermost;
use omma_cli_common::http_client::{HttpClient, RequestError, Settings};
use omma_common::tls::Plaintext;
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Response, StatusCode};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use url::{Position, Url};

use super::stamp::{Stamp, nanos};
use crate::error::SyncError;
use crate::kind::{Kind, of_bytes};

const MOST_BYTES: usize = 128 << 20;
/// Time limit of a whole picture. There is no second attempt after it.
const WHOLE: Duration = Duration::from_secs(300);
/// A download ends early if it has lasted for `GRACE`, and one more second for each `LEAST_RATE` bytes that have come.
const GRACE: Duration = Duration::from_secs(20);
const LEAST_RATE: usize = 4 << 10;
/// Further attempts after errors that may pass.
const RETRIES: u32 = 3;
/// Pause before the second attempt, which doubles with each further one, and the longest that a server may ask for.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct WebClient {
    http: HttpClient,
    time_limit: Duration,
    grace: Duration,
}

/// Why a picture was not fetched. The texts are the same for all pictures, so that a report can count them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FetchError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Passing(String),
    #[error("{0}")]
    Lasting(String),
}

impl From<RequestError> for FetchError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Unreachable(reason) => Self::Passing(reason),
            lasting => Self::Lasting(lasting.to_string()),
        }
    }
}

impl WebClient {
    pub(crate) fn new() -> Result<Self, SyncError> {
        // The user has chosen plaintext with the URL.
        let client = HttpClient::new(Settings {
            plaintext: Plaintext::Anywhere,
            ..Settings::default()
        });
        client
            .map(|http| Self {
                http,
                time_limit: WHOLE,
                grace: GRACE,
            })
            .map_err(|error| SyncError::Failed(error.to_string()))
    }

    /// Fetches a picture. `known`: its stamp when it was fetched before. `None`: it has not changed since.
    pub(crate) async fn get(&self, url: &str, known: Option<Stamp>) -> Result<Option<(Bytes, Stamp)>, FetchError> {
        let url = Url::parse(url).map_err(|e| FetchError::Lasting(format!("the URL cannot be used: {e}")))?;
        let slow = |_| FetchError::Lasting(format!("the server took more than {} s", self.time_limit.as_secs()));
        let mut attempt = 0;
        loop {
            let mut pause = FIRST_PAUSE * (1 << attempt);
            let got = timeout(self.time_limit, self.attempt(url.clone(), known, &mut pause)).await;
            match got.map_err(slow).flatten() {
                Err(FetchError::Passing(_)) if attempt < RETRIES && pause <= LONGEST_PAUSE => {
                    sleep(pause).await;
                    attempt += 1;
                }
                got => return got,
            }
        }
    }

    /// Sets `pause` if the server asks for one.
    async fn attempt(
        &self,
        url: Url,
        known: Option<Stamp>,
        pause: &mut Duration,
    ) -> Result<Option<(Bytes, Stamp)>, FetchError> {
        let mut headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static("image/*, */*;q=0.5"))]);
        if let Some(stamp) = known.filter(|stamp| stamp.modified > 0) {
            let time = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_nanos(stamp.modified));
            headers.extend(HeaderValue::try_from(time).map(|time| (header::IF_MODIFIED_SINCE, time)));
        }
        let mut answer = self.http.get(url.clone(), &headers).await?;
        // The time may be that of another file, to which a redirect led before.
        let place = Position::BeforeHost..Position::AfterQuery;
        if answer.status() == StatusCode::NOT_MODIFIED && answer.url()[place.clone()] != url[place] {
            headers.remove(header::IF_MODIFIED_SINCE);
            answer = self.http.get(url, &headers).await?;
        }
        if let Some(seconds) = text(&answer, header::RETRY_AFTER).and_then(|text| text.parse().ok()) {
            *pause = Duration::from_secs(seconds).max(*pause);
        }
        match answer.status() {
            StatusCode::NOT_MODIFIED if known.is_some() => Ok(None),
            status if status.is_success() => {
                // A task goes on while the caller waits for the cluster, so that time does not count against the server.
                let mut task = JoinSet::from_iter([picture(answer, self.grace)]);
                let read = task.join_next().await.and_then(Result::ok);
                read.unwrap_or_else(|| Err(FetchError::Lasting("its download crashed".into())))
                    .map(Some)
            }
            status => {
                let is_retryable = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
                let error = if is_retryable {
                    FetchError::Passing
                } else {
                    FetchError::Lasting
                };
                Err(error(format!(
                    "the server answered {status}{}",
                    self.http.route(answer.url())
                )))
            }
        }
    }
}

fn text(answer: &Response, name: HeaderName) -> Option<&str> {
    answer.headers().get(name)?.to_str().ok()
}

async fn body(answer: &mut Response, grace: Duration) -> Result<Bytes, FetchError> {
    let mut body = BytesMut::new();
    let begun = Instant::now();
    let cut_off = |e: reqwest::Error| FetchError::Passing(format!("the answer was cut off: {}", innermost(&e)));
    while let Some(chunk) = answer.chunk().await.map_err(cut_off)? {
        if body.len() + chunk.len() > MOST_BYTES {
            return Err(FetchError::Lasting(format!("is larger than {} MiB", MOST_BYTES >> 20)));
        }
        body.extend_from_slice(&chunk);
        if begun.elapsed() > grace + Duration::from_secs((body.len() / LEAST_RATE) as u64) {
            return Err(FetchError::Lasting(format!(
                "the server sent less than {} KiB/s",
                LEAST_RATE >> 10
            )));
        }
    }
    Ok(body.freeze())
}

async fn picture(mut answer: Response, grace: Duration) -> Result<(Bytes, Stamp), FetchError> {
    let bytes = body(&mut answer, grace).await?;
    // Many servers answer a page that says that there is no such picture.
    if of_bytes(&bytes) == Kind::Other {
        // Answers that were decompressed have lost this header.
        if let Some(coding) = text(&answer, header::CONTENT_ENCODING).filter(|coding| *coding != "identity") {
            return Err(FetchError::Lasting(format!(
                "has the Content-Encoding {coding:?}, which is not supported"
            )));
        }
        let is_page = bytes.trim_ascii_start().starts_with(b"<");
        // Servers go by the name, too.
        let kind = match text(&answer, header::CONTENT_TYPE).filter(|kind| !kind.starts_with("image/")) {
            Some(kind) => kind,
            None if is_page => "a web page",
            None => "something else",
        };
        return Err(FetchError::Lasting(format!("is not a picture, but {kind}")));
    }
    let modified = text(&answer, header::LAST_MODIFIED).and_then(|text| httpdate::parse_http_date(text).ok());
    let stamp = Stamp {
        bytes: bytes.len() as u64,
        modified: modified.map_or(0, nanos),
    };
    Ok((bytes, stamp))
}

#[cfg(test)]
mod tests;
