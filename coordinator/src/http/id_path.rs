//! Lets an id with `/` stand in a path as it is, because proxies such as nginx turn `%2F` into `/`.

use axum::http::Uri;

/// Escapes the slashes of an image's id, so that the router sees one segment. A final `/thumbnail` or `/original` is no part of the id.
pub(super) fn escape_id(uri: &mut Uri) {
    let Some((collection, rest)) = uri
        .path()
        .strip_prefix("/v1/collections/")
        .and_then(|path| path.split_once('/'))
    else {
        return;
    };
    let Some(rest) = rest.strip_prefix("images/") else {
        return;
    };
    let (id, end) = ["/thumbnail", "/original"]
        .iter()
        .find_map(|end| Some((rest.strip_suffix(end)?, *end)))
        .unwrap_or((rest, ""));
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    // It only fails if the path has become too long, and no route has such a path.
    if let Ok(escaped) = format!(
        "/v1/collections/{collection}/images/{}{end}{query}",
        id.replace('/', "%2F")
    )
    .parse()
    {
        *uri = escaped;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(path: &str) -> String {
        let mut uri = path.parse().unwrap();
        escape_id(&mut uri);
        uri.to_string()
    }

    #[test]
    fn an_id_becomes_one_segment() {
        for (sent, routed) in [
            ("2024/cup.jpg?a=b/c", "2024%2Fcup.jpg?a=b/c"),
            ("a/b/thumbnail", "a%2Fb/thumbnail"),
            ("a/b/original?size=300", "a%2Fb/original?size=300"),
            ("a/thumbnail/thumbnail", "a%2Fthumbnail/thumbnail"),
            ("a%2Fthumbnail", "a%2Fthumbnail"),
            ("thumbnail", "thumbnail"),
            ("https://a/images/b/", "https:%2F%2Fa%2Fimages%2Fb%2F"),
        ] {
            let path = |id| format!("/v1/collections/images/images/{id}");
            assert_eq!(escaped(&path(sent)), path(routed));
        }
    }

    #[test]
    fn no_route_is_mistaken_for_an_id() {
        for route in &crate::api::CALLS.routes {
            let path = route.path.replace(['{', '}'], "");
            assert_eq!(escaped(&path), path);
        }
    }
}
