//! Protects against other web sites. Any page in a browser can send requests to this port, and its owner can point a
//! host name here, so that they look like requests of our own page.

use std::net::IpAddr;

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, header};
use tonic::Code;

use super::failure::RestError;
use crate::config::HttpArgs;

/// Why a page of another web site gets nothing. Our own page looks like one if a proxy replaces `Host`.
const FOREIGN: &str = "pages of other origins may not use this port without --http-origin; a proxy in front of it must \
                       pass the Host header on";

/// What browsers say of a request: which site's page makes it, and whether somebody follows a link.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// Tells browsers which sites may embed an answer. To a plain HTTP address, they do not say which site asks.
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// What pages of other web sites may send and see.
const SHARED: [(HeaderName, &str); 5] = [
    (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, PUT, POST, PATCH, DELETE"),
    (
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "authorization, content-type, grpc-timeout, idempotency-key, if-match, if-none-match, last-event-id, \
         omma-session-token, traceparent, tracestate",
    ),
    (header::ACCESS_CONTROL_EXPOSE_HEADERS, "omma-session-token, retry-after"),
    // Otherwise browsers ask again after five seconds. The origin of each request is checked anyway.
    (header::ACCESS_CONTROL_MAX_AGE, "600"),
    (RESOURCE_POLICY, "cross-origin"),
];

/// Lets pages of `origin`, which [`check`] has returned, see an answer, and no other site.
pub(super) fn share(response: &mut Response<Body>, origin: Option<HeaderValue>) {
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("origin"));
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    let Some(origin) = origin else { return };
    for (name, value) in SHARED {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
}

/// Refuses a request with a foreign `Host` or `Origin`. Returns the origin if it is another web site that is allowed.
pub(super) fn check(headers: &HeaderMap, allowed: &HttpArgs) -> Result<Option<HeaderValue>, RestError> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let refused = |status, message: String| Err(RestError::http(status, Code::PermissionDenied, message));
    let Some(host) = text(header::HOST).and_then(|host| host.parse::<Authority>().ok()) else {
        return refused(StatusCode::BAD_REQUEST, "the request names no host".to_owned());
    };
    let name = host.host().trim_start_matches('[').trim_end_matches(']');
    let own = |own: &str| name.eq_ignore_ascii_case(own);
    if name.parse::<IpAddr>().is_err() && !own("localhost") && !allowed.http_host.iter().any(|host| own(host)) {
        let message = format!("this port does not serve the host {name:?}: --http-host {name} allows it");
        return refused(StatusCode::MISDIRECTED_REQUEST, message);
    }
    let named = |origin: &str| {
        let is_named = allowed
            .http_origin
            .iter()
            .any(|one| origin.eq_ignore_ascii_case(one.trim_end_matches('/')));
        HeaderValue::from_str(origin).ok().filter(|_| is_named)
    };
    // Browsers send `Origin` with every request that can change something.
    let (is_foreign, admitted) = if headers.contains_key(header::ORIGIN) {
        let origin = text(header::ORIGIN).unwrap_or_default();
        if origin
            .parse::<Uri>()
            .is_ok_and(|origin| origin.authority() == Some(&host))
        {
            return Ok(None);
        }
        (true, named(origin))
    } else {
        // Without it another site's page may show pictures or follow links. Links are fine.
        let is_other_site = matches!(text(FETCH_SITE), Some("cross-site" | "same-site"));
        let page = text(header::REFERER).and_then(origin_of);
        (
            is_other_site && text(FETCH_MODE) != Some("navigate"),
            page.as_deref().and_then(named),
        )
    };
    if is_foreign && admitted.is_none() {
        return refused(StatusCode::FORBIDDEN, FOREIGN.to_owned());
    }
    Ok(admitted)
}

fn origin_of(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    Some(format!("{}://{}", url.scheme()?, url.authority()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_sites_are_kept_out() {
        let http_host = vec!["omma.example".to_owned()];
        let http_origin = vec!["https://app.example/".to_owned()];
        let allowed = HttpArgs { http_host, http_origin };
        for (host, origin, passes) in [
            ("127.0.0.1:8080", None, true),
            ("[::1]:8080", Some("http://[::1]:8080"), true),
            ("localhost:8080", Some("http://localhost:8080"), true),
            ("Omma.example", Some("https://omma.example"), true),
            ("evil.example:8080", None, false),
            ("127.0.0.1.evil.example", None, false),
            ("localhost:8080", Some("https://app.example"), true),
            ("localhost:8080", Some("http://app.example"), false),
            ("evil.example", Some("https://app.example"), false),
            ("localhost:8080", Some("http://localhost:3000"), false),
            ("localhost:8080", Some("http://evil.example"), false),
            ("localhost:8080", Some("null"), false),
            ("", None, false),
        ] {
            let mut headers = HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(host))]);
            headers.extend(origin.map(|origin| (header::ORIGIN, HeaderValue::from_static(origin))));
            assert_eq!(check(&headers, &allowed).is_ok(), passes, "{host} {origin:?}");
        }
        assert!(check(&HeaderMap::new(), &allowed).is_err());
    }

    #[test]
    fn only_the_named_site_shows_pictures_of_ours() {
        let allowed = HttpArgs {
            http_origin: vec!["https://app.example".to_owned()],
            ..HttpArgs::default()
        };
        // The policy of the answer; `None`: the request is refused.
        for (site, mode, page, policy) in [
            ("cross-site", "no-cors", "https://app.example/a?b", Some("cross-origin")),
            (
                "cross-site",
                "no-cors",
                "https://evil.example/https://app.example",
                None,
            ),
            ("cross-site", "no-cors", "https://app.example.evil.example/", None),
            ("cross-site", "no-cors", "", None),
            ("same-site", "no-cors", "http://localhost:3000/", None),
            ("cross-site", "navigate", "https://evil.example/", Some("same-origin")),
            ("same-origin", "no-cors", "", Some("same-origin")),
            ("none", "navigate", "", Some("same-origin")),
            ("", "", "https://evil.example/", Some("same-origin")),
            ("", "", "https://app.example/", Some("cross-origin")),
        ] {
            let headers = [
                (header::HOST, "localhost:8080"),
                (FETCH_SITE, site),
                (FETCH_MODE, mode),
                (header::REFERER, page),
            ];
            let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
            let sent = check(&headers, &allowed)
                .ok()
                .map(|origin| shared(origin)[RESOURCE_POLICY].clone());
            assert_eq!(sent, policy.map(HeaderValue::from_static), "{site} {mode} {page}");
        }
    }

    #[test]
    fn the_named_site_may_use_every_route() {
        let headers = shared(Some(HeaderValue::from_static("https://app.example")));
        let methods = headers[header::ACCESS_CONTROL_ALLOW_METHODS].to_str().unwrap();
        for route in &crate::api::CALLS.routes {
            assert!(
                methods.split(", ").any(|method| route.method == method),
                "{} {}",
                route.method,
                route.path
            );
        }
    }

    fn shared(origin: Option<HeaderValue>) -> HeaderMap {
        let mut response = Response::default();
        share(&mut response, origin);
        response.into_parts().0.headers
    }
}
