//! Conditional writes (RFC 9110, section 13). A condition that cannot be kept is refused: ignoring it could lose data.

use axum::http::{HeaderMap, Method, header};
use omma_common::error::ApiError;
use omma_proto::v1::NewImage;

/// Refuses conditions on all writes but those of one image. `path` is that of the route.
pub(super) fn check(method: &Method, path: &str, headers: &HeaderMap) -> Result<(), ApiError> {
    let is_one_image = path.ends_with("/{id}");
    let known = [
        (header::IF_MATCH, is_one_image),
        (header::IF_NONE_MATCH, is_one_image && method == Method::PUT),
        (header::IF_UNMODIFIED_SINCE, false),
    ];
    let is_ignored = |(name, is_known): &(_, bool)| headers.get_all(name).iter().count() > usize::from(*is_known);
    match known.into_iter().find(is_ignored) {
        Some((name, _)) if method != Method::GET => {
            let advice =
                "a PUT of one image takes one If-Match or If-None-Match, and a PATCH or DELETE of one image If-Match";
            Err(ApiError::field(name.as_str(), format!("cannot be kept here: {advice}")))
        }
        _ => Ok(()),
    }
}

/// Checks one etag, with or without quotation marks.
pub(super) fn etag(field: &str, text: &str) -> Result<String, ApiError> {
    let etag = text.trim_matches('"');
    if etag.is_empty() || !etag.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(ApiError::field(field, "must be the etag of one image"));
    }
    Ok(etag.to_owned())
}

/// The etag in `If-Match`, if there is that header.
pub(super) fn if_match(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    headers
        .get(header::IF_MATCH)
        .map(|value| etag("If-Match", value.to_str().unwrap_or_default()))
        .transpose()
}

/// Takes over `If-Match: "ETAG"`. `own` is the etag of the body.
pub(super) fn add_if_match(own: &mut String, headers: &HeaderMap) -> Result<(), ApiError> {
    match if_match(headers)? {
        Some(etag) if own.is_empty() => *own = etag,
        Some(etag) if *own != etag => return Err(ApiError::field("If-Match", "differs from if_match")),
        _ => {}
    }
    Ok(())
}

/// Takes over `If-Match: "ETAG"` and `If-None-Match: *`.
pub(super) fn add_to(image: &mut NewImage, headers: &HeaderMap) -> Result<(), ApiError> {
    add_if_match(&mut image.if_match, headers)?;
    match headers.get(header::IF_NONE_MATCH) {
        Some(value) if value != "*" => return Err(ApiError::field("If-None-Match", "must be *")),
        value => image.if_absent |= value.is_some(),
    }
    Ok(())
}
