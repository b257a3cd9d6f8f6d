//! Checks that a field has only the settings of its source.

use omma_common::error::ApiError;
use omma_common::source;
use omma_proto::v1::Field;

/// Rejects settings that belong to a different source. For example, `Field.tags` requires the source `tags`.
pub(super) fn check_settings_match_source(path: &str, requested: &Field, source: &str) -> Result<(), ApiError> {
    let settings = [
        ("projection", requested.projection.is_some()),
        ("ocr", requested.ocr.is_some()),
        ("objects", requested.objects.is_some()),
        ("regions", requested.regions.is_some()),
        ("tags", requested.tags.is_some()),
        ("map", requested.map.is_some()),
        ("mislabeled", requested.mislabeled.is_some()),
    ];
    for (name, is_set) in settings {
        if is_set && name != source {
            return Err(unsupported_setting(path, name, source));
        }
    }
    if requested.query_sample.is_some() && ![source::MODEL, source::CLIENT_SUPPLIED].contains(&source) {
        return Err(unsupported_setting(path, "query_sample", source));
    }
    Ok(())
}

pub(super) fn unsupported_setting(path: &str, name: &str, source: &str) -> ApiError {
    ApiError::invalid_field(
        format!("{path}{name}"),
        format!("does not apply to a field whose source is {source:?}: omit it"),
    )
}
