//! Supports unescaped slashes in image IDs in URL paths, because proxies such as nginx decode `%2F` to `/`.

use axum::http::Uri;

use super::endpoint::Route;

const IMAGE_PATH: &str = "/v1/collections/{collection}/images/{id}";

/// Returns what follows the image ID in the paths of `routes`, such as `/thumbnail`.
pub(super) fn id_suffixes(routes: &[Route]) -> Vec<&'static str> {
    routes
        .iter()
        .filter_map(|route| route.path.strip_prefix(IMAGE_PATH))
        .filter(|suffix| !suffix.is_empty())
        .collect()
}

/// Escapes the slashes in an image ID, so that the router sees one path segment. An ending that is one of
/// `suffixes` is not part of the ID.
pub(super) fn escape_id(uri: &mut Uri, suffixes: &[&str]) {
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

    let (id, suffix) = suffixes
        .iter()
        .find_map(|suffix| Some((rest.strip_suffix(suffix)?, *suffix)))
        .unwrap_or((rest, ""));
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let escaped_id = id.replace('/', "%2F");

    // Parsing fails only if escaping made the URI too long, in which case the ID is invalid anyway.
    if let Ok(escaped) = format!("/v1/collections/{collection}/images/{escaped_id}{suffix}{query}").parse() {
        *uri = escaped;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::built_in_routes;

    fn escape(path: &str) -> String {
        let mut uri = path.parse().unwrap();
        let suffixes = [id_suffixes(&built_in_routes()), vec!["/original"]].concat();
        escape_id(&mut uri, &suffixes);
        uri.to_string()
    }

    #[test]
    fn an_id_becomes_one_segment() {
        for (input, expected) in [
            ("2024/cup.jpg?a=b/c", "2024%2Fcup.jpg?a=b/c"),
            ("a/b/thumbnail", "a%2Fb/thumbnail"),
            ("a/b/original?size=300", "a%2Fb/original?size=300"),
            ("a/thumbnail/thumbnail", "a%2Fthumbnail/thumbnail"),
            ("a%2Fthumbnail", "a%2Fthumbnail"),
            ("thumbnail", "thumbnail"),
            ("https://a/images/b/", "https:%2F%2Fa%2Fimages%2Fb%2F"),
        ] {
            let path = |id| format!("/v1/collections/images/images/{id}");
            assert_eq!(escape(&path(input)), path(expected));
        }
    }

    #[test]
    fn no_route_is_mistaken_for_an_id() {
        for route in built_in_routes() {
            let path = route.path.replace(['{', '}'], "");
            assert_eq!(escape(&path), path);
        }
    }
}
