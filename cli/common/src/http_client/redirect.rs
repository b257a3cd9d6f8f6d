//! Decides which redirects may be followed. The redirecting server is often untrusted.

use percent_encoding::{CONTROLS, percent_encode};
use url::{Position, Url};

use super::address_space::AddressSpace;
use super::{RequestError, permanent_error};

/// Resolves the `location` header of a redirect. `space` is the address space (local, private or public) of the server
/// that responded to `request_url`.
///
/// Returns the target URL and the most private address space that the next request may reach. Spaces are ordered
/// `Local < Private < Public`, and a server may redirect to its own space or a more public one. In addition, a local
/// (loopback or link-local) server may not redirect to any local server other than itself.
///
/// # Errors
/// Fails if the location is not a valid URL, or if it downgrades from HTTPS to HTTP.
pub(super) fn follow(
    request_url: &Url,
    space: AddressSpace,
    location: &[u8],
) -> Result<(Url, AddressSpace), RequestError> {
    // Some servers send non-ASCII bytes unescaped. Percent-encode them, as browsers do.
    let target_url = request_url
        .join(&percent_encode(location, CONTROLS).to_string())
        .map_err(|error| permanent_error(format!("the server redirected to an invalid URL: {error}")))?;
    if request_url.scheme() == "https" && target_url.scheme() == "http" {
        return Err(permanent_error(
            "the server redirected from https to http, which is not followed",
        ));
    }

    let is_same_server = (request_url.host(), request_url.port()) == (target_url.host(), target_url.port());
    let most_private_allowed = if is_same_server {
        space
    } else {
        space.max(AddressSpace::Private)
    };
    Ok((target_url, most_private_allowed))
}

/// Returns the error for a redirect to a blocked address. It omits the URL's credentials and query.
pub(super) fn blocked_error(target_url: &Url) -> RequestError {
    let advice = "use that URL directly if you trust it";
    let target = format!(
        "{}://{}",
        target_url.scheme(),
        &target_url[Position::BeforeHost..Position::AfterPath]
    );
    permanent_error(format!(
        "the server redirected to {target}, which is on this machine or a private network; {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::AddressSpace::*;
    use super::*;

    #[test]
    fn redirects_cannot_reach_more_private_addresses_or_downgrade_tls() {
        for (request_url, space, location, expected) in [
            ("https://a/b?c=1", Public, "/x?y=2", Some(("https://a/x?y=2", Public))),
            ("https://a/", Public, "//cdn/z", Some(("https://cdn/z", Public))),
            (
                "https://a/",
                Public,
                "/café x",
                Some(("https://a/caf%C3%A9%20x", Public)),
            ),
            (
                "https://a/",
                Public,
                "https://bücher/",
                Some(("https://xn--bcher-kva/", Public)),
            ),
            ("https://me:secret@a/", Public, "//b/", Some(("https://b/", Public))),
            ("https://a/", Private, "https://b/", Some(("https://b/", Private))),
            ("http://a/", Local, "https://a/", Some(("https://a/", Local))),
            ("http://a:1/", Local, "http://a:2/", Some(("http://a:2/", Private))),
            ("https://a/", Public, "http://a/", None),
            ("https://a/", Public, "https://[/", None),
        ] {
            let redirect = follow(&Url::parse(request_url).unwrap(), space, location.as_bytes()).ok();
            assert_eq!(
                redirect
                    .as_ref()
                    .map(|(target_url, most_private_allowed)| (target_url.as_str(), *most_private_allowed)),
                expected,
                "{request_url} {location}"
            );
        }
    }
}
