//! Validates new derived fields, whose values are attributes that are computed from the embeddings of an input field.
//! A field's source says what is computed: tags, positions on a 2D map, outlier scores, or whether a label is wrong.
//!
//! Tags and map fields have weights: a matrix that holds the embeddings of the tags, or the layout of the map. Their
//! class names are the names of the tags, or of the map's clusters.
//!
//! In all functions, `path` is the prefix for field paths in errors: empty, or ending with a dot.

use std::collections::BTreeSet;

use omma_cluster::schema::{FieldView, Schema};
use omma_common::error::ApiError;
use omma_common::limits::{
    MAX_ATTRIBUTE_NAME_BYTES, MAX_CLASS_NAME_BYTES, MAX_CLASS_NAMES, MAX_PROJECTION_INPUT_DIMENSION,
};
use omma_common::source;
use omma_proto::v1::Field;
use omma_proto_internal::v1::FieldSource;

use super::source_settings::check_settings_match_source;
use super::{NamedLimit, attribute_name, bytes_at_most, check_entry_count, min_score, projection};

/// Validates the settings in `requested_field` that apply to `field_source`, and copies them into `field`.
pub(super) fn apply_settings(
    path: &str,
    requested_field: Field,
    mut field: Field,
    field_source: &FieldSource,
    schema: Schema,
) -> Result<Field, ApiError> {
    field.input = resolve_input(path, &requested_field, schema)?.name.clone();
    // A value that depends on an image's nearest neighbors can only be computed by a background job.
    field.background = field_source.uses_neighbors;
    if field_source.uses_labels {
        attribute_name(
            &format!("{path}mislabeled.label_attribute"),
            requested_field.label_attribute(),
        )?;
        field.mislabeled.clone_from(&requested_field.mislabeled);
    }

    match requested_field.source.as_str() {
        source::TAGS => {
            check_tags_or_map_settings(path, &requested_field, schema)?;
            let mut tags = requested_field.tags.unwrap_or_default();
            min_score(&format!("{path}tags.min_score"), tags.min_score)?;
            // Store the default explicitly if the request has no minimum score.
            tags.min_score = Some(tags.min_score());
            field.tags = Some(tags);
            validate_weights(&format!("{path}tags.embeddings"), &mut field, schema)?;
        }
        source::MAP => {
            check_tags_or_map_settings(path, &requested_field, schema)?;
            field.map = requested_field.map;
            validate_weights(&format!("{path}map.layout"), &mut field, schema)?;
        }
        _ => {}
    }
    Ok(field)
}

/// Checks the weights of a tags or map field, and sets their digest and size.
fn validate_weights(weights_path: &str, field: &mut Field, schema: Schema) -> Result<(), ApiError> {
    let float_count = field
        .weights()
        .map_or(0, |weights| weights.data.len() / size_of::<f32>());
    let has_valid_shape = !field.class_names().is_empty() && schema.view(field).is_valid_weight_count(float_count);

    // When a field is added to an existing collection, the coordinator computes missing weights before this check.
    // When a collection is created, the request must supply them.
    let Some(weights) = field.weights_mut() else {
        return Err(ApiError::invalid_field(
            weights_path,
            "must be set, unless the field is added to an existing collection",
        ));
    };
    if !has_valid_shape {
        return Err(ApiError::invalid_field(
            format!("{weights_path}.data"),
            "must match the dimension of the input field and the number of names",
        ));
    }
    projection::decode_weights(weights_path, weights)?;
    projection::set_digest_and_size(weights);
    Ok(())
}

/// Returns the input field that the request names. The default is the collection's default field or, if that is a
/// projection (a learned transform of another field's embeddings), the field that it transforms.
fn resolve_input<'a>(path: &str, requested_field: &Field, schema: Schema<'a>) -> Result<FieldView<'a>, ApiError> {
    let name = match schema.default_field() {
        Some(default) if requested_field.input.is_empty() => &default.base_field().definition().name,
        _ => &requested_field.input,
    };
    projection::input_field(path, name, schema)
}

/// Checks the number and the length of the tag, cluster and attribute names in a new field, whatever its source is.
pub(super) fn check_name_sizes(path: &str, requested_field: &Field) -> Result<(), ApiError> {
    let check_list = |name: &str, entries: &[String], max_entries, max_bytes| -> Result<(), ApiError> {
        let list_path = format!("{path}{name}");
        check_entry_count(
            &list_path,
            entries.len(),
            NamedLimit {
                name: "entries of a field",
                max: max_entries,
            },
        )?;
        for entry in entries {
            bytes_at_most(&list_path, entry.len(), "entry bytes", max_bytes)?;
        }
        Ok(())
    };

    if let Some(tags) = &requested_field.tags {
        check_list("tags.names", &tags.names, MAX_CLASS_NAMES, MAX_CLASS_NAME_BYTES)?;
    }
    if let Some(map) = &requested_field.map {
        check_list(
            "map.cluster_names",
            &map.cluster_names,
            MAX_CLASS_NAMES,
            MAX_CLASS_NAME_BYTES,
        )?;
    }
    check_list(
        "attributes",
        &requested_field.attributes,
        MAX_CLASS_NAMES,
        MAX_ATTRIBUTE_NAME_BYTES,
    )?;
    bytes_at_most(
        &format!("{path}mislabeled.label_attribute"),
        requested_field.label_attribute().len(),
        "attribute name bytes",
        MAX_ATTRIBUTE_NAME_BYTES,
    )
}

/// Checks that the names in the list at `list_path` are distinct and printable.
pub(super) fn check_class_names(list_path: &str, names: &[String]) -> Result<(), ApiError> {
    let mut seen_names = BTreeSet::new();
    for name in names {
        if name.trim().is_empty() || name.contains(char::is_control) || !seen_names.insert(name) {
            let problem = format!("has {name:?}, which is empty, appears twice, or contains a control character");
            return Err(ApiError::invalid_field(list_path, problem));
        }
    }
    Ok(())
}

/// Checks the settings of a tags or map field apart from its weights, which may not have been computed yet. Returns the
/// input field.
pub fn check_tags_or_map_settings<'a>(
    path: &str,
    requested_field: &Field,
    schema: Schema<'a>,
) -> Result<FieldView<'a>, ApiError> {
    check_name_sizes(path, requested_field)?;
    check_settings_match_source(path, requested_field, &requested_field.source)?;

    let names_path = if requested_field.source == source::TAGS {
        "tags.names"
    } else {
        "map.cluster_names"
    };
    check_class_names(&format!("{path}{names_path}"), requested_field.class_names())?;

    let input = resolve_input(path, requested_field, schema)?;
    if input.dimension() > MAX_PROJECTION_INPUT_DIMENSION {
        let problem = format!(
            "has {} dimensions; at most {MAX_PROJECTION_INPUT_DIMENSION} are allowed",
            input.dimension()
        );
        return Err(ApiError::invalid_field(format!("{path}input"), problem));
    }
    Ok(input)
}
