//! Fetches pictures from web servers. A picture that was fetched before is only sent again if the server says that it
//! has changed since.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use omma_common::tls::{Plaintext, ServerTrust};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use tokio::time::{sleep, timeout};
use url::Url;

use super::kind::{Kind, of_bytes};
use super::picture_file::{Stamp, nanos};
use crate::dial::{Dial, dial};
use crate::exit::innermost;

const MOST_BYTES: usize = 128 << 20;
const REDIRECTS: usize = 5;
/// Time limit of a connection, and of each wait for an answer or a part of it.
const CONNECT: Duration = Duration::from_secs(10);
const WAIT: Duration = Duration::from_secs(30);
/// Time limit of a whole picture.
const WHOLE: Duration = Duration::from_secs(300);
/// Further attempts after errors that may pass, and the longest pause that a server may ask for.
const RETRIES: u32 = 3;
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// After this many failed connections in a row, a server gets no more requests.
const DEAD: u32 = 5;

#[derive(Debug)]
pub(crate) struct WebClient {
    client: Client<Dial, Empty<Bytes>>,
    /// Failed connections in a row, by host.
    failed: Mutex<HashMap<String, u32>>,
    /// Pause before the second attempt. It doubles with each further one.
    pause: Duration,
}

/// Why a picture was not fetched. The texts are the same for all pictures, so that a report can count them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FetchError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Passing(String),
    #[error("{0}")]
    Lasting(String),
}

/// An error of a [`timeout`].
fn slow<T>(_: T) -> FetchError {
    FetchError::Passing(format!("the server sent nothing for {} s", WAIT.as_secs()))
}

fn unusable(why: impl std::fmt::Display) -> FetchError {
    FetchError::Lasting(format!("the URL cannot be used: {why}"))
}

impl WebClient {
    pub(crate) fn new() -> Self {
        // The user has chosen plaintext with the URL.
        let dial = dial(Plaintext::Anywhere, ServerTrust::default(), CONNECT);
        let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(dial);
        Self { client, failed: Mutex::default(), pause: Duration::from_secs(1) }
    }

    /// Fetches a picture. `known`: its stamp when it was fetched before. `None`: it has not changed since.
    pub(super) async fn get(&self, url: &str, known: Option<Stamp>) -> Result<Option<(Bytes, Stamp)>, FetchError> {
        let parsed = Url::parse(url).map_err(unusable)?;
        let host = parsed.host_str().unwrap_or_default().to_owned();
        let mut attempt = 0;
        loop {
            let mut pause = self.pause * (1 << attempt);
            let got = timeout(WHOLE, self.follow(parsed.clone(), known, &mut pause)).await;
            match got.map_err(slow).flatten() {
                Err(FetchError::Passing(_)) if attempt < RETRIES && !self.is_dead(&host) && pause <= LONGEST_PAUSE => {
                    sleep(pause).await;
                    attempt += 1;
                }
                got => return got,
            }
        }
    }

    /// Requests a picture where it is. Sets `pause` if the server asks for one.
    async fn follow(
        &self,
        mut url: Url,
        known: Option<Stamp>,
        pause: &mut Duration,
    ) -> Result<Option<(Bytes, Stamp)>, FetchError> {
        for _ in 0..=REDIRECTS {
            let answer = self.request(&url, known).await?;
            let text = |name| answer.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
            if let Some(seconds) = text(header::RETRY_AFTER).and_then(|text| text.parse().ok()) {
                *pause = Duration::from_secs(seconds).max(*pause);
            }
            match (answer.status(), text(header::LOCATION)) {
                (StatusCode::NOT_MODIFIED, _) if known.is_some() => return Ok(None),
                (status, Some(to)) if status.is_redirection() => url = url.join(&to).map_err(unusable)?,
                (status, _) if status.is_success() => return picture(answer).await.map(Some),
                (status, _) => {
                    let is_retryable = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
                    let error = if is_retryable { FetchError::Passing } else { FetchError::Lasting };
                    return Err(error(format!("the server answered {status}")));
                }
            }
        }
        Err(FetchError::Lasting(format!("the server redirected more than {REDIRECTS} times")))
    }

    async fn request(&self, url: &Url, known: Option<Stamp>) -> Result<Response<Incoming>, FetchError> {
        let host = url.host_str().unwrap_or_default().to_owned();
        if !["http", "https"].contains(&url.scheme()) {
            return Err(unusable(format!("{} is not supported", url.scheme())));
        }
        let unreachable = |why: &str| FetchError::Passing(format!("{host} cannot be reached: {why}"));
        if self.is_dead(&host) {
            return Err(unreachable("earlier attempts failed"));
        }
        let (plain, credentials) = credentials(url);
        let mut request = Request::get(&plain[..url::Position::AfterQuery])
            .header(header::USER_AGENT, concat!("omma/", env!("CARGO_PKG_VERSION")))
            .header(header::ACCEPT, "image/*, */*;q=0.5");
        if let Some(credentials) = credentials {
            request = request.header(header::AUTHORIZATION, credentials);
        }
        if let Some(stamp) = known.filter(|stamp| stamp.modified > 0) {
            let time = UNIX_EPOCH + Duration::from_nanos(stamp.modified);
            request = request.header(header::IF_MODIFIED_SINCE, httpdate::fmt_http_date(time));
        }
        let request = request.body(Empty::new()).map_err(unusable)?;
        let answer = timeout(WAIT, self.client.request(request)).await.map_err(slow)?;
        let mut failed = self.failed.lock();
        match answer {
            Ok(answer) => {
                failed.remove(&host);
                Ok(answer)
            }
            Err(error) => {
                *failed.entry(host.clone()).or_default() += u32::from(error.is_connect());
                Err(unreachable(&innermost(&error)))
            }
        }
    }

    fn is_dead(&self, host: &str) -> bool {
        self.failed.lock().get(host).is_some_and(|failed| *failed >= DEAD)
    }
}

/// A URL without user name and password, and the header that contains them, if there are any.
fn credentials(url: &Url) -> (Url, Option<String>) {
    let (mut plain, password) = (url.clone(), url.password().unwrap_or_default());
    if url.username().is_empty() && password.is_empty() {
        return (plain, None);
    }
    // They only fail for URLs without a host, which have neither.
    let _ = (plain.set_username(""), plain.set_password(None));
    let both = percent_decode_str(url.username()).chain(*b":").chain(percent_decode_str(password));
    (plain, Some(format!("Basic {}", STANDARD.encode(both.collect::<Vec<u8>>()))))
}

/// The URL as an id, which everybody sees.
pub(super) fn without_password(url: &str) -> String {
    match Url::parse(url).map(|parsed| credentials(&parsed)) {
        Ok((plain, Some(_))) => plain.to_string(),
        // As it was written: parsing may change other parts.
        _ => url.to_owned(),
    }
}

async fn picture(answer: Response<Incoming>) -> Result<(Bytes, Stamp), FetchError> {
    let (parts, mut body) = answer.into_parts();
    let mut bytes = BytesMut::new();
    while let Some(frame) = timeout(WAIT, body.frame()).await.map_err(slow)? {
        let frame = frame.map_err(|_| FetchError::Passing("the answer was cut off".into()))?;
        if let Ok(data) = frame.into_data() {
            if bytes.len() + data.len() > MOST_BYTES {
                return Err(FetchError::Lasting(format!("is larger than {} MiB", MOST_BYTES >> 20)));
            }
            bytes.extend_from_slice(&data);
        }
    }
    let text = |name| parts.headers.get(name).and_then(|value| value.to_str().ok());
    // Many servers answer a page that says that there is no such picture.
    if of_bytes(&bytes) == Kind::Other {
        let is_page = bytes.trim_ascii_start().starts_with(b"<");
        // Servers go by the name, too.
        let kind = match text(header::CONTENT_TYPE).filter(|kind| !kind.starts_with("image/")) {
            Some(kind) => kind,
            None if is_page => "a web page",
            None => "something else",
        };
        return Err(FetchError::Lasting(format!("is not a picture, but {kind}")));
    }
    let modified = text(header::LAST_MODIFIED).and_then(|text| httpdate::parse_http_date(text).ok());
    let stamp = Stamp { bytes: bytes.len() as u64, modified: modified.map_or(0, nanos) };
    Ok((bytes.freeze(), stamp))
}

#[cfg(test)]
#[path = "web_tests.rs"]
mod tests;
