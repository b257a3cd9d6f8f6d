//! Implements CORS, and validates `Origin` and `Host` to prevent cross-site request forgery and DNS rebinding.

use std::net::IpAddr;

use axum::body::Body;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, header};
use omma_coordinator::HttpArgs;
use tonic::Code;

use super::error::RestError;

/// The error for a cross-origin request. The web UI's own requests also fail with it if a proxy rewrites `Host`.
const CROSS_ORIGIN_MESSAGE: &str = "cross-origin requests are not allowed without --http-origin; a reverse proxy must \
                                    forward the Host header";

/// Fetch metadata headers, which tell whether a request is cross-site and whether it is a navigation.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// Tells browsers which sites may embed a response. Over plain HTTP, browsers send no fetch metadata, so the
/// server cannot recognize a cross-site request for an image. This header makes the browser block the response instead.
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// The response headers for allowed origins.
const CORS_HEADERS: [(HeaderName, &str); 5] = [
    (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, PUT, POST, PATCH, DELETE"),
    (
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "authorization, content-encoding, content-type, grpc-timeout, idempotency-key, if-match, if-none-match, \
         last-event-id, omma-session-token, traceparent, tracestate",
    ),
    (header::ACCESS_CONTROL_EXPOSE_HEADERS, "omma-session-token, retry-after"),
    // Cache preflights for ten minutes instead of the default five seconds. This is safe, because the server checks the
    // origin of every request again.
    (header::ACCESS_CONTROL_MAX_AGE, "600"),
    (RESOURCE_POLICY, "cross-origin"),
];

/// Makes the response readable by `origin`, which [`check_host_and_origin`] has allowed, and by no other site.
pub(super) fn add_cors_headers(response: &mut Response<Body>, origin: Option<HeaderValue>) {
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    let Some(origin) = origin else { return };
    for (name, value) in CORS_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
}

/// Rejects a request whose `Host` or `Origin` is not allowed. Returns the origin of an allowed cross-origin request.
pub(super) fn check_host_and_origin(headers: &HeaderMap, config: &HttpArgs) -> Result<Option<HeaderValue>, RestError> {
    let header_value = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let reject = |status, message: String| Err(RestError::with_http_status(status, Code::PermissionDenied, message));

    let Some(host) = header_value(header::HOST).and_then(|host| host.parse::<Authority>().ok()) else {
        return reject(
            StatusCode::BAD_REQUEST,
            "the request has no valid Host header".to_owned(),
        );
    };
    let name = host.host().trim_start_matches('[').trim_end_matches(']');
    let matches_host = |candidate: &str| name.eq_ignore_ascii_case(candidate);
    // DNS rebinding needs a domain that the attacker controls, so IP addresses and localhost are always allowed.
    if name.parse::<IpAddr>().is_err()
        && !matches_host("localhost")
        && !config.http_host.iter().any(|host| matches_host(host))
    {
        let message = format!("the host {name:?} is not allowed: start the server with --http-host {name}");
        return reject(StatusCode::MISDIRECTED_REQUEST, message);
    }

    let find_allowed_origin = |origin: &str| {
        let is_allowed = config
            .http_origin
            .iter()
            .any(|candidate| origin.eq_ignore_ascii_case(candidate.trim_end_matches('/')));
        if is_allowed {
            HeaderValue::from_str(origin).ok()
        } else {
            None
        }
    };
    // Browsers send `Origin` with every state-changing request, so checking it prevents cross-site request forgery.
    let (is_cross_origin, allowed_origin) = if headers.contains_key(header::ORIGIN) {
        let origin = header_value(header::ORIGIN).unwrap_or_default();
        if origin
            .parse::<Uri>()
            .is_ok_and(|origin| origin.authority() == Some(&host))
        {
            return Ok(None);
        }
        (true, find_allowed_origin(origin))
    } else {
        // Requests without `Origin` include embedded images and link navigation. Navigation is always allowed.
        // "same-site" means another origin on the same site, such as another port or subdomain.
        let is_other_origin = matches!(header_value(FETCH_SITE), Some("cross-site" | "same-site"));
        let referrer = header_value(header::REFERER).and_then(parse_origin);
        (
            is_other_origin && header_value(FETCH_MODE) != Some("navigate"),
            referrer.as_deref().and_then(find_allowed_origin),
        )
    };
    if is_cross_origin && allowed_origin.is_none() {
        return reject(StatusCode::FORBIDDEN, CROSS_ORIGIN_MESSAGE.to_owned());
    }
    Ok(allowed_origin)
}

fn parse_origin(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    Some(format!("{}://{}", url.scheme()?, url.authority()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cors_headers_keep_an_existing_vary_header() {
        let mut response = Response::<Body>::default();
        let accept_encoding = HeaderValue::from_static("accept-encoding");
        response.headers_mut().insert(header::VARY, accept_encoding);

        add_cors_headers(&mut response, None);

        let vary: Vec<_> = response.headers().get_all(header::VARY).iter().collect();
        assert_eq!(vary, ["accept-encoding", "origin"]);
    }

    #[test]
    fn rejects_unknown_hosts_and_origins() {
        let http_host = vec!["omma.example".to_owned()];
        let http_origin = vec!["https://app.example/".to_owned()];
        let config = HttpArgs { http_host, http_origin };
        for (host, origin, is_allowed) in [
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
            if let Some(origin) = origin {
                headers.insert(header::ORIGIN, HeaderValue::from_static(origin));
            }
            assert_eq!(
                check_host_and_origin(&headers, &config).is_ok(),
                is_allowed,
                "{host} {origin:?}"
            );
        }
        assert!(check_host_and_origin(&HeaderMap::new(), &config).is_err());
    }

    #[test]
    fn only_allowed_origins_can_embed_images() {
        let config = HttpArgs {
            http_origin: vec!["https://app.example".to_owned()],
            ..HttpArgs::default()
        };
        // `policy` is the expected Cross-Origin-Resource-Policy, or `None` if the request must be rejected.
        for (site, mode, referrer, policy) in [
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
                (header::REFERER, referrer),
            ];
            let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
            let actual = check_host_and_origin(&headers, &config)
                .ok()
                .map(|origin| cors_headers(origin)[RESOURCE_POLICY].clone());
            assert_eq!(actual, policy.map(HeaderValue::from_static), "{site} {mode} {referrer}");
        }
    }

    #[test]
    fn allowed_origins_can_use_every_route() {
        let headers = cors_headers(Some(HeaderValue::from_static("https://app.example")));
        let methods = headers[header::ACCESS_CONTROL_ALLOW_METHODS].to_str().unwrap();
        for route in crate::routes::built_in_routes() {
            assert!(
                methods.split(", ").any(|method| route.method == method),
                "{} {}",
                route.method,
                route.path
            );
        }
    }

    fn cors_headers(origin: Option<HeaderValue>) -> HeaderMap {
        let mut response = Response::default();
        add_cors_headers(&mut response, origin);
        response.into_parts().0.headers
    }

    #[test]
    fn allowed_origins_can_compress_request_bodies() {
        let headers = cors_headers(Some(HeaderValue::from_static("https://app.example")));
        let names = headers[header::ACCESS_CONTROL_ALLOW_HEADERS].to_str().unwrap();
        assert!(names.split(", ").any(|name| name == "content-encoding"));
    }
}
