//! Conditional writes (RFC 9110, section 13). Unsupported preconditions are rejected, since ignoring them could lose
//! data.

use axum::http::{HeaderMap, Method, header};
use omma_common::error::ApiError;
use omma_proto::v1::NewImage;

/// Rejects a write that repeats a precondition header, or has a precondition header that its route does not support.
pub(super) fn check_preconditions_supported(
    method: &Method,
    route_path: &str,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    if method == Method::GET {
        return Ok(());
    }

    let is_single_image = route_path.ends_with("/{id}");
    let preconditions = [
        (header::IF_MATCH, is_single_image),
        (header::IF_NONE_MATCH, is_single_image && method == Method::PUT),
        (header::IF_UNMODIFIED_SINCE, false),
    ];
    for (name, is_supported) in preconditions {
        let header_count = headers.get_all(&name).iter().count();
        if header_count > 1 || (header_count == 1 && !is_supported) {
            let message = "is not supported here: for a single image, PUT accepts one If-Match or If-None-Match \
                           header, and PATCH and DELETE accept one If-Match header";
            return Err(ApiError::invalid_field(name.as_str(), message));
        }
    }
    Ok(())
}

/// Parses a single ETag, with or without quotation marks. `field` is the header or JSON field to name in errors.
pub(super) fn parse_etag(field: &str, text: &str) -> Result<String, ApiError> {
    let etag = text.trim_matches('"');
    if etag.is_empty() || !etag.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(ApiError::invalid_field(field, "must be the etag of one image"));
    }
    Ok(etag.to_owned())
}

/// Returns the ETag in the `If-Match` header, if present.
pub(super) fn if_match(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    headers
        .get(header::IF_MATCH)
        .map(|value| parse_etag("If-Match", value.to_str().unwrap_or_default()))
        .transpose()
}

/// Copies the `If-Match` header to `body_etag`. Fails if the body specifies a different ETag.
pub(super) fn apply_if_match(body_etag: &mut String, headers: &HeaderMap) -> Result<(), ApiError> {
    match if_match(headers)? {
        Some(etag) if body_etag.is_empty() => *body_etag = etag,
        Some(etag) if *body_etag != etag => return Err(ApiError::invalid_field("If-Match", "differs from if_match")),
        _ => {}
    }
    Ok(())
}

/// Copies the preconditions `If-Match: "ETAG"` and `If-None-Match: *` to `image`.
pub(super) fn apply_preconditions(image: &mut NewImage, headers: &HeaderMap) -> Result<(), ApiError> {
    apply_if_match(&mut image.if_match, headers)?;
    match headers.get(header::IF_NONE_MATCH) {
        Some(value) if value != "*" => return Err(ApiError::invalid_field("If-None-Match", "must be *")),
        Some(_) => image.if_absent = true,
        None => {}
    }
    Ok(())
}
