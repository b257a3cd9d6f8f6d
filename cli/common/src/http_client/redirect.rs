//! Decides where a redirect may lead. Its server is often a stranger's.

use percent_encoding::{CONTROLS, percent_encode};
use url::{Position, Url};

use super::address_space::AddressSpace;
use super::{RequestError, unusable};

/// The target of a redirect from the server at `from`, whose address is in `space`, and the most private space that the
/// next request may reach. Only a server's redirects to itself may reach this machine.
pub(super) fn follow(from: &Url, space: AddressSpace, location: &[u8]) -> Result<(Url, AddressSpace), RequestError> {
    // Servers send other bytes than ASCII unescaped, and browsers escape them.
    let to = from.join(&percent_encode(location, CONTROLS).to_string());
    let to = to.map_err(|error| unusable(format!("the server redirected to an invalid URL: {error}")))?;
    if from.scheme() == "https" && to.scheme() == "http" {
        return Err(unusable(
            "the server redirected from https to http, which is not followed",
        ));
    }
    let is_same_server = (from.host(), from.port()) == (to.host(), to.port());
    Ok((
        to,
        if is_same_server {
            space
        } else {
            space.max(AddressSpace::Private)
        },
    ))
}

pub(super) fn out_of_reach(to: &Url) -> RequestError {
    let advice = "name that URL itself if you trust it";
    let place = format!("{}://{}", to.scheme(), &to[Position::BeforeHost..Position::AfterPath]);
    unusable(format!(
        "the server redirected to {place}, which is on this machine or a private network; {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::AddressSpace::*;
    use super::*;

    #[test]
    fn redirects_lead_neither_inwards_nor_out_of_tls() {
        for (from, space, location, expected) in [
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
            let followed = follow(&Url::parse(from).unwrap(), space, location.as_bytes()).ok();
            assert_eq!(
                followed.as_ref().map(|(to, limit)| (to.as_str(), *limit)),
                expected,
                "{from} {location}"
            );
        }
    }
}
