//! The HTTP client for hubs, buckets and pictures with a URL: reqwest, with our TLS and the environment's proxies.

mod address_space;
mod proxies;
mod redirect;
#[cfg(test)]
mod test_server;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use omma_common::tls::{Plaintext, ServerTrust, config_without_authorities};
use parking_lot::Mutex;
use reqwest::cookie::{CookieStore, Jar};
use reqwest::header::{COOKIE, HeaderMap, LOCATION, SET_COOKIE};
use reqwest::{Client, Proxy, Response};
use url::{Origin, Url};

use crate::causes::{find, innermost};
use address_space::{AddressSpace, OutOfReach, Resolver};
pub use proxies::Proxies;

const MOST_REDIRECTS: usize = 10;
/// After this many failed connections in a row, a server gets no more requests.
const MOST_FAILURES: u32 = 5;

/// Why a request got no answer. The texts contain no passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Unreachable(String),
    /// The server was unreachable too often, so it was not asked again.
    #[error("{0}")]
    GivenUp(String),
    /// The host that must not be asked without TLS.
    #[error("{0} is not on loopback, and this connection would be plaintext")]
    Plaintext(String),
    /// The URL, a redirect, the proxy or the certificate authorities cannot be used.
    #[error("{0}")]
    Unusable(String),
}

/// How a client connects.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Which servers may be asked without TLS.
    pub plaintext: Plaintext,
    /// The certificate authorities.
    pub trust: ServerTrust,
    /// Those of the environment by default.
    pub proxies: Arc<Proxies>,
    /// Time limit for making a connection.
    pub connect_timeout: Duration,
    /// Time limit for the start of an answer, and for each further part of it.
    pub read_timeout: Duration,
    /// Whether compressed answers are decompressed. Callers must limit the bytes that they read.
    pub decompress: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            plaintext: Plaintext::Loopback,
            trust: ServerTrust::default(),
            proxies: Arc::new(Proxies::new(|name| std::env::var(name).ok())),
            connect_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(30),
            decompress: true,
        }
    }
}

/// Sends requests, follows redirects, and gives up servers that stay unreachable.
#[derive(Debug)]
pub struct HttpClient {
    /// For each address space, a client that connects to no more private one. They share no connections.
    clients: [Client; 3],
    settings: Settings,
    /// Why no certificate authorities are known. Plain HTTP works without them.
    no_tls: Option<RequestError>,
    /// The failed connections in a row of each server, and the last reason.
    failures: Mutex<HashMap<Origin, (u32, String)>>,
}

impl HttpClient {
    /// Fails if the settings cannot be used.
    pub fn new(settings: Settings) -> Result<Self, RequestError> {
        let (tls, no_tls) = match settings.trust.web_config() {
            Ok(tls) => (tls, None),
            Err(error) => (config_without_authorities().map_err(unusable)?, Some(unusable(error))),
        };
        let build = |space| {
            let proxies = settings.proxies.clone();
            Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .user_agent(concat!("omma/", env!("CARGO_PKG_VERSION")))
                .proxy(Proxy::custom(move |url| proxies.of(url).ok().flatten().cloned()))
                .dns_resolver(Resolver(space))
                // Its own redirects can neither be limited to an address space, nor lead to a path with an accent.
                .redirect(reqwest::redirect::Policy::none())
                .connect_timeout(settings.connect_timeout)
                .read_timeout(settings.read_timeout)
                .pool_idle_timeout(Duration::from_secs(30))
                .gzip(settings.decompress)
                .deflate(settings.decompress)
                .build()
                .map_err(unusable)
        };
        let clients = [
            build(AddressSpace::Local)?,
            build(AddressSpace::Private)?,
            build(AddressSpace::Public)?,
        ];
        Ok(Self {
            clients,
            settings,
            no_tls,
            failures: Mutex::default(),
        })
    }

    /// The client for a single request to a URL that the user has chosen.
    pub fn client_for(&self, url: &Url) -> Result<&Client, RequestError> {
        self.client_within(url, AddressSpace::Local)
    }

    /// The client for a request that may not reach a more private address space than `limit`.
    fn client_within(&self, url: &Url, limit: AddressSpace) -> Result<&Client, RequestError> {
        let address = format!("{}:{}", host(url), url.port_or_known_default().unwrap_or_default());
        match url.scheme() {
            "https" => {}
            "http" => self
                .settings
                .plaintext
                .check("", &address, "")
                .map_err(|_| RequestError::Plaintext(address))?,
            other => return Err(unusable(format!("the URL cannot be used: {other} is not supported"))),
        }
        // Addresses are checked here, and names when they are resolved.
        if AddressSpace::of_literal(url).is_some_and(|space| space < limit) {
            return Err(redirect::out_of_reach(url));
        }
        let proxy = self.settings.proxies.of(url)?;
        let needs_tls = url.scheme() == "https" || proxy.is_some_and(|proxy| proxy.scheme() == "https");
        if let Some(error) = self.no_tls.as_ref().filter(|_| needs_tls) {
            return Err(error.clone());
        }
        // A proxy resolves the name, and may itself have any address.
        let limit = if proxy.is_some() { AddressSpace::Local } else { limit };
        Ok(&self.clients[limit as usize])
    }

    /// Sends a GET request, and follows the redirects that [`redirect`] allows. Cookies last until the last of them. The
    /// answer may have any status.
    pub async fn get(&self, mut url: Url, headers: &HeaderMap) -> Result<Response, RequestError> {
        let (cookies, mut limit) = (Jar::default(), AddressSpace::Local);
        for _ in 0..=MOST_REDIRECTS {
            let mut headers = headers.clone();
            headers.extend(cookies.cookies(&url).map(|value| (COOKIE, value)));
            let answer = self.send(&url, headers, limit).await?;
            let location = answer
                .headers()
                .get(LOCATION)
                .filter(|_| answer.status().is_redirection());
            let Some(location) = location else { return Ok(answer) };
            cookies.set_cookies(&mut answer.headers().get_all(SET_COOKIE).iter(), &url);
            let space = match self.settings.proxies.of(&url)? {
                Some(_) => AddressSpace::of_literal(&url),
                None => answer.remote_addr().map(|address| AddressSpace::of(address.ip())),
            };
            (url, limit) = redirect::follow(&url, space.unwrap_or(AddressSpace::Public), location.as_bytes())?;
        }
        Err(unusable(format!(
            "the server redirected more than {MOST_REDIRECTS} times"
        )))
    }

    async fn send(&self, url: &Url, headers: HeaderMap, limit: AddressSpace) -> Result<Response, RequestError> {
        let request = self.client_within(url, limit)?.get(url.clone()).headers(headers);
        if let Some((MOST_FAILURES.., reason)) = self.failures.lock().get(&url.origin()) {
            return Err(RequestError::GivenUp(reason.clone()));
        }
        let error = match request.send().await {
            Ok(answer) => {
                self.failures.lock().remove(&url.origin());
                return Ok(answer);
            }
            Err(error) if find::<OutOfReach>(&error).is_some() => return Err(redirect::out_of_reach(url)),
            Err(error) => error.without_url(),
        };
        if error.is_builder() {
            return Err(unusable(format!("the URL cannot be used: {}", innermost(&error))));
        }
        let reason = format!(
            "{} cannot be reached{}: {}",
            host(url),
            self.route(url),
            innermost(&error)
        );
        if error.is_connect() {
            let mut failures = self.failures.lock();
            let (count, last) = failures.entry(url.origin()).or_default();
            (*count, *last) = (*count + 1, reason.clone());
        }
        Err(RequestError::Unreachable(reason))
    }

    /// See [`Proxies::route`].
    pub fn route(&self, url: &Url) -> String {
        self.settings.proxies.route(url)
    }
}

/// The body of an answer; `None` if it has more than `most` bytes. They are counted as they are decompressed.
pub async fn read_at_most(answer: &mut Response, most: usize) -> reqwest::Result<Option<Bytes>> {
    let mut body = BytesMut::new();
    while let Some(chunk) = answer.chunk().await? {
        if body.len() + chunk.len() > most {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body.freeze()))
}

/// A URL without user name and password, for ids and messages.
pub fn without_password(url: &str) -> String {
    match Url::parse(url) {
        Ok(mut parsed) if !parsed.username().is_empty() || parsed.password().is_some() => {
            // They only fail for URLs without a host, which have neither.
            let _ = (parsed.set_username(""), parsed.set_password(None));
            parsed.into()
        }
        // As it was written: parsing may change other parts.
        _ => url.to_owned(),
    }
}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default()
}

fn unusable(reason: impl ToString) -> RequestError {
    RequestError::Unusable(reason.to_string())
}
