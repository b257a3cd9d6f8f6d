//! Chooses the proxy of a request, as `http_proxy`, `https_proxy` and `no_proxy` say.

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use url::{Position, Url};

use super::address_space::AddressSpace;
use super::{RequestError, host, unusable};

/// A proxy's URL, or why it cannot be used. That is only an error for requests that need the proxy.
type Setting = Option<Result<Url, RequestError>>;

/// The proxies that environment variables name.
pub struct Proxies {
    http: Setting,
    https: Setting,
    exempt: Vec<Exemption>,
}

/// An entry of `no_proxy`.
struct Exemption {
    /// Matches the hosts that the entry does not name; `None` if it names all. The matcher's own `*` leaves out
    /// addresses.
    others: Option<Matcher>,
    port: Option<u16>,
}

impl Exemption {
    fn new(entry: &str) -> Self {
        // The last colon of an IPv6 address is not that of a port.
        let split = entry
            .rsplit_once(':')
            .filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
        let split = split.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
        let (host, port) = split.unwrap_or((entry, None));
        let name = host.trim_start_matches("*.").trim_matches(['[', ']']);
        Self {
            others: (host != "*").then(|| Matcher::builder().all("http://any").no(name).build()),
            port,
        }
    }

    fn covers(&self, url: &Url) -> bool {
        let server = url.origin().ascii_serialization().parse::<Uri>().unwrap_or_default();
        self.port.is_none_or(|port| url.port_or_known_default() == Some(port))
            && self
                .others
                .as_ref()
                .is_none_or(|others| others.intercept(&server).is_none())
    }
}

impl Proxies {
    /// `variable` returns the value of an environment variable. Names in lower case come first, and empty values count as
    /// unset, as in curl.
    pub fn new(variable: impl Fn(&str) -> Option<String>) -> Self {
        let read = |name: &str| {
            let set = |name: String| Some((variable(&name).filter(|value| !value.trim().is_empty())?, name));
            set(name.to_owned()).or_else(|| set(name.to_uppercase()))
        };
        let proxy = |name| read(name).map(|(value, name)| parse(&name, value.trim()));
        let (exempt, _) = read("no_proxy").unwrap_or_default();
        let exempt = exempt.split(',').map(|entry| Exemption::new(entry.trim())).collect();
        Self {
            http: proxy("http_proxy"),
            https: proxy("https_proxy"),
            exempt,
        }
    }

    /// The proxy for `url`, if it has one. This machine and its link never have one: the proxy would ask its own.
    pub(super) fn of(&self, url: &Url) -> Result<Option<&Url>, RequestError> {
        let is_localhost = host(url).trim_end_matches('.').rsplit('.').next() == Some("localhost");
        let is_local = is_localhost || AddressSpace::of_literal(url) == Some(AddressSpace::Local);
        let is_proxied = !self.exempt.iter().any(|entry| entry.covers(url));
        let setting = if url.scheme() == "https" {
            &self.https
        } else {
            &self.http
        };
        setting
            .as_ref()
            .filter(|_| is_proxied && !is_local)
            .map(|set| set.as_ref().map_err(Clone::clone))
            .transpose()
    }

    /// For messages about `url`: " through the proxy http://…", without its password; empty if there is no proxy.
    pub fn route(&self, url: &Url) -> String {
        let Ok(Some(proxy)) = self.of(url) else {
            return String::new();
        };
        format!(
            " through the proxy {}://{}",
            proxy.scheme(),
            &proxy[Position::BeforeHost..Position::AfterPort]
        )
    }
}

/// Leaves out the URLs, which may have passwords.
impl std::fmt::Debug for Proxies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

/// The error does not repeat the value: nobody can tell which part of an invalid one is the password.
fn parse(name: &str, value: &str) -> Result<Url, RequestError> {
    let url = Url::parse(&if value.contains("://") {
        value.to_owned()
    } else {
        format!("http://{value}")
    });
    let is_valid = |url: &Url| {
        // What looks like a path is the rest of a password.
        let is_server = !url[Position::BeforePath..].contains('@') && url.as_str().parse::<Uri>().is_ok();
        is_server && ["http", "https"].contains(&url.scheme())
    };
    url.ok().filter(is_valid).ok_or_else(|| {
        let form = "http://HOST:PORT or https://HOST:PORT, with a percent-encoded USER:PASSWORD@ if it needs one";
        unusable(format!("the proxy in {name} cannot be used: write it as {form}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `variables`: `NAME=VALUE`, with spaces between them.
    fn proxy(variables: &str, url: &str) -> Result<String, RequestError> {
        let value = |name: &str| {
            variables
                .split(' ')
                .find_map(|one| one.strip_prefix(name)?.strip_prefix('='))
        };
        let (proxies, url) = (
            Proxies::new(|name| value(name).map(str::to_owned)),
            Url::parse(url).unwrap(),
        );
        proxies.of(&url)?;
        Ok(proxies.route(&url).replace(" through the proxy ", ""))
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
