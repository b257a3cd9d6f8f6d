//! The HTML page of the web UI, and the security headers of all HTTP responses. [`super::assets`] serves the scripts
//! and styles of the web UI.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, Method, Request, Response, Uri, header};

use super::assets;
use super::response::cached_response;

const TEMPLATE: &str = include_str!("web_ui/index.html");

/// The content security policy, which allows only this origin. It ends with `img-src`, so that image hosts can be
/// appended.
const BASE_POLICY: &str =
    "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'; img-src 'self' blob: data:";
/// The maximum number of image hosts in the policy.
const MAX_IMAGE_SOURCES: usize = 100;
const SECURITY_HEADERS: [(HeaderName, &str); 3] = [
    (header::CONTENT_SECURITY_POLICY, BASE_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
];

/// Adds the security headers that `response` does not have yet.
pub(super) fn add_security_headers(response: &mut Response<Body>) {
    for (name, value) in SECURITY_HEADERS {
        response
            .headers_mut()
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
}

/// What the HTML page needs to know about the server.
#[derive(Debug, Clone)]
pub(super) struct WebUiConfig {
    /// The URL of the gRPC port, for the example CLI commands that the web UI shows.
    pub(super) endpoint: String,
    /// Whether the hosts of images are confidential. Browsers request the page without credentials.
    pub(super) hides_image_hosts: bool,
}

impl WebUiConfig {
    /// Returns the HTML page. Its content security policy allows external images and videos only from the hosts in
    /// the collections' `image_url` templates, or from all hosts with their schemes if the hosts are confidential.
    pub(super) fn index_page(&self, image_urls: &[String]) -> Response<Body> {
        let to_source = if self.hides_image_hosts {
            scheme_source
        } else {
            policy_source
        };
        let image_sources: BTreeSet<String> = image_urls.iter().filter_map(|template| to_source(template)).collect();
        let mut policy = BASE_POLICY.to_owned();
        if !image_sources.is_empty() {
            let sources: Vec<String> = image_sources.into_iter().take(MAX_IMAGE_SOURCES).collect();
            let sources = sources.join(" ");
            policy.push_str(&format!(" {sources}; media-src 'self' {sources}"));
        }

        let mut response = render(&self.endpoint);
        if let Ok(policy) = HeaderValue::try_from(policy) {
            response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
        }
        response
    }
}

fn render(endpoint: &str) -> Response<Body> {
    let html = TEMPLATE
        .replace("<!-- preload links -->\n", &assets::preload_links())
        .replace("{endpoint}", endpoint);
    cached_response(html.into(), "text/html; charset=utf-8", None)
}

/// Returns the origin of a URL template as a source expression of a content security policy. `{id}` in the host becomes
/// `*`.
fn policy_source(template: &str) -> Option<String> {
    let url: Uri = template.replace("{id}", "*").parse().ok()?;
    let scheme = url.scheme_str()?;
    let host = url.host()?;
    let is_safe = host.chars().all(|c| c.is_ascii_alphanumeric() || "*-._:[]".contains(c));
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    is_safe.then(|| format!("{scheme}://{host}{port}"))
}

/// Returns the scheme of a URL template as a source expression of a content security policy, such as `https:`.
fn scheme_source(template: &str) -> Option<String> {
    let origin = policy_source(template)?;
    Some(origin.split_once("//")?.0.to_owned())
}

/// Returns the response to a request that was rejected for its `Host` or `Origin`.
///
/// This is normally `rejection`. The static files of the web UI are still served, so that the UI can tell the user
/// which server flag would allow the request. These files reveal nothing, because they are the same on every server.
pub(super) fn rejected_origin_response(rejection: Response<Body>, request: &Request<Body>) -> Response<Body> {
    let accepted_types = request
        .headers()
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/") if accepted_types.contains("text/html") => {
            // Do not disclose the gRPC endpoint.
            let mut page = render("");
            *page.status_mut() = rejection.status();
            page
        }
        (&Method::GET, path) => path
            .strip_prefix("/assets/")
            .map_or(rejection, |name| assets::serve(name, request.headers())),
        _ => rejection,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_templates_become_policy_sources() {
        for (template, allowed) in [
            ("https://images.example/a/{id}?b=c", Some("https://images.example")),
            ("http://me:secret@[::1]:8000/{id}", Some("http://[::1]:8000")),
            ("https://{id}.cdn.example/", Some("https://*.cdn.example")),
            ("https://a;script-src/{id}", None),
            ("", None),
        ] {
            assert_eq!(policy_source(template).as_deref(), allowed, "{template}");
        }
        assert_eq!(scheme_source("https://images.example/{id}").as_deref(), Some("https:"));
        assert_eq!(scheme_source(""), None);
    }

    #[tokio::test]
    async fn the_page_has_the_endpoint_the_preload_links_and_the_policy() {
        let config = WebUiConfig {
            endpoint: "http://127.0.0.1:7".to_owned(),
            hides_image_hosts: false,
        };
        let page = config.index_page(&[]);
        assert_eq!(page.headers()[header::CONTENT_SECURITY_POLICY], BASE_POLICY);

        let html = axum::body::to_bytes(page.into_body(), usize::MAX).await.unwrap();
        let html = String::from_utf8_lossy(&html);
        assert!(html.contains(&config.endpoint));
        assert!(html.contains(&assets::preload_links()));
    }
}
