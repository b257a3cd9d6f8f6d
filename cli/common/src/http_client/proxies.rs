//! Chooses the proxy for a request from `http_proxy`, `https_proxy` and `no_proxy`.

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use url::{Position, Url};

use super::address_space::AddressSpace;
use super::{RequestError, host, permanent_error};

/// A placeholder for [`NoProxyEntry::matcher`]. No request is ever sent to this URL.
const DUMMY_PROXY_URL: &str = "http://any";

/// A proxy's URL, if one is set. An invalid URL is an error only for requests that need the proxy.
type ProxySetting = Option<Result<Url, RequestError>>;

/// The proxy configuration from environment variables.
pub struct Proxies {
    http: ProxySetting,
    https: ProxySetting,
    no_proxy: Vec<NoProxyEntry>,
}

/// An entry of `no_proxy`.
struct NoProxyEntry {
    /// Tests whether a host matches this entry. hyper's `Matcher` can only answer whether a URL should be proxied, so
    /// it is configured to send everything to a dummy proxy, except for this entry. A host therefore matches the entry
    /// if `Matcher::intercept` returns no proxy for it.
    ///
    /// `None` stands for `*` and matches all hosts. The matcher's own `*` would miss IP addresses.
    matcher: Option<Matcher>,
    port: Option<u16>,
}

impl NoProxyEntry {
    fn new(entry: &str) -> Self {
        // Split off the port. In an IPv6 address without brackets, the last colon does not start a port.
        let (host, port) = if let Some((host, port)) = entry.rsplit_once(':')
            && (!host.contains(':') || host.ends_with(']'))
            && let Ok(port) = port.parse::<u16>()
        {
            (host, Some(port))
        } else {
            (entry, None)
        };
        let name = host.trim_start_matches("*.").trim_matches(['[', ']']);
        Self {
            matcher: (host != "*").then(|| Matcher::builder().all(DUMMY_PROXY_URL).no(name).build()),
            port,
        }
    }

    fn matches_url(&self, url: &Url) -> bool {
        let server = url.origin().ascii_serialization().parse::<Uri>().unwrap_or_default();
        self.port.is_none_or(|port| url.port_or_known_default() == Some(port))
            && self
                .matcher
                .as_ref()
                .is_none_or(|matcher| matcher.intercept(&server).is_none())
    }
}

impl Proxies {
    /// Reads the configuration through `get_env`, which returns the value of an environment variable. As in curl,
    /// lowercase names take precedence and empty values count as unset.
    pub fn new(get_env: impl Fn(&str) -> Option<String>) -> Self {
        // Returns the variable's value, and the spelling of its name that was found, for use in error messages.
        let read_variable = |name: &str| {
            let lookup = |name: String| Some((get_env(&name).filter(|value| !value.trim().is_empty())?, name));
            lookup(name.to_owned()).or_else(|| lookup(name.to_uppercase()))
        };
        let proxy = |name| read_variable(name).map(|(value, name)| parse_proxy_url(&name, value.trim()));
        let (no_proxy, _) = read_variable("no_proxy").unwrap_or_default();
        let no_proxy = no_proxy
            .split(',')
            .map(|entry| NoProxyEntry::new(entry.trim()))
            .collect();
        Self {
            http: proxy("http_proxy"),
            https: proxy("https_proxy"),
            no_proxy,
        }
    }

    /// Returns the proxy for `url`, if any. Loopback and link-local hosts are never proxied, because the proxy would
    /// resolve them to its own machine.
    pub(super) fn for_url(&self, url: &Url) -> Result<Option<&Url>, RequestError> {
        let is_localhost = host(url).trim_end_matches('.').rsplit('.').next() == Some("localhost");
        let is_local = is_localhost || AddressSpace::from_url_literal(url) == Some(AddressSpace::Local);
        let is_proxied = !self.no_proxy.iter().any(|entry| entry.matches_url(url));
        let setting = if url.scheme() == "https" {
            &self.https
        } else {
            &self.http
        };

        match setting {
            Some(proxy) if is_proxied && !is_local => proxy.as_ref().map(Some).map_err(Clone::clone),
            _ => Ok(None),
        }
    }

    /// Returns the phrase " through the proxy http://…" for messages about `url`, without the proxy's password. Returns
    /// an empty string if there is no proxy.
    pub fn describe_proxy(&self, url: &Url) -> String {
        let Ok(Some(proxy)) = self.for_url(url) else {
            return String::new();
        };
        format!(
            " through the proxy {}://{}",
            proxy.scheme(),
            &proxy[Position::BeforeHost..Position::AfterPort]
        )
    }
}

/// Omits the URLs, which may contain passwords.
impl std::fmt::Debug for Proxies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

/// Parses the `value` of the proxy variable `name`. The error omits the value, because any part of an invalid URL could
/// be the password.
fn parse_proxy_url(name: &str, value: &str) -> Result<Url, RequestError> {
    let url = Url::parse(&if value.contains("://") {
        value.to_owned()
    } else {
        format!("http://{value}")
    });
    let is_valid = |url: &Url| {
        // An `@` in the path means that an unescaped password was mistaken for a path.
        let is_well_formed = !url[Position::BeforePath..].contains('@') && url.as_str().parse::<Uri>().is_ok();
        is_well_formed && ["http", "https"].contains(&url.scheme())
    };
    url.ok().filter(is_valid).ok_or_else(|| {
        let form = "http://HOST:PORT or https://HOST:PORT, with a percent-encoded USER:PASSWORD@ if it needs one";
        permanent_error(format!("the proxy in {name} cannot be used: write it as {form}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the proxy for `url` under `variables`, a space-separated list of `NAME=VALUE`.
    fn proxy(variables: &str, url: &str) -> Result<String, RequestError> {
        let value = |name: &str| {
            variables
                .split(' ')
                .find_map(|assignment| assignment.strip_prefix(name)?.strip_prefix('='))
        };
        let proxies = Proxies::new(|name| value(name).map(str::to_owned));
        let url = Url::parse(url).unwrap();
        proxies.for_url(&url)?;
        Ok(proxies.describe_proxy(&url).replace(" through the proxy ", ""))
    }

    #[test]
    fn variables_choose_the_proxy() {
        for (variables, url, expected) in [
            ("http_proxy=http://p:1", "http://me:secret@a/", "http://p:1"),
            ("HTTP_PROXY=p:1", "http://a/", "http://p:1"),
            ("http_proxy=p:1", "https://a/", ""),
            (
                "https_proxy=https://me:se@cret@p:1/ HTTPS_PROXY=q:2",
                "https://a/",
                "https://p:1",
            ),
            ("https_proxy= HTTPS_PROXY=q:2", "https://a/", "http://q:2"),
            ("http_proxy=p:1 no_proxy=b,.example", "http://a.example/", ""),
            ("http_proxy=p:1 NO_PROXY=example", "http://a.example:8/", ""),
            ("http_proxy=p:1 NO_PROXY=example", "http://anexample/", "http://p:1"),
            ("http_proxy=p:1 no_proxy=*.example", "http://a.example/", ""),
            ("http_proxy=p:1 no_proxy=a:80", "http://a/", ""),
            ("http_proxy=p:1 no_proxy=a:80", "http://a:8/", "http://p:1"),
            ("http_proxy=p:1 no_proxy=fd00::1", "http://[fd00::1]:8/", ""),
            ("http_proxy=p:1 no_proxy=[fd00::1]:8", "http://[fd00::1]:8/", ""),
            ("http_proxy=p:1 no_proxy=10.0.0.0/8", "http://10.1.2.3/", ""),
            ("http_proxy=p:1 no_proxy=*", "http://10.1.2.3/", ""),
            ("http_proxy=p:1", "http://10.1.2.3/", "http://p:1"),
            ("http_proxy=p:1", "http://localhost:8/", ""),
            ("http_proxy=p:1", "http://169.254.169.254/", ""),
            ("http_proxy=socks5://p:1", "http://127.0.0.1/", ""),
        ] {
            assert_eq!(proxy(variables, url).as_deref(), Ok(expected), "{variables} {url}");
        }
    }

    #[test]
    fn an_invalid_proxy_is_neither_bypassed_nor_printed() {
        for value in [
            "socks5://me:secret@p:1",
            "http://me:secret@p:x",
            "me:1/secret@p:1",
            "http://me:1#secret@p",
        ] {
            let error = proxy(&format!("HTTPS_PROXY={value}"), "https://a/")
                .unwrap_err()
                .to_string();
            assert!(error.contains("HTTPS_PROXY") && !error.contains("secret"), "{error}");
        }
    }
}
