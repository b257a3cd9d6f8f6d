//! Validates a new field whose source computes it from the embeddings of another one.

use std::collections::BTreeSet;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_ATTRIBUTE_NAME_BYTES, MAX_ATTRIBUTES, MAX_FIELD_WORDS, MAX_PROJECTED_DIMENSION};
use omma_common::schema::{FieldView, Schema, source};
use omma_proto::internal::v1::FieldSource;
use omma_proto::v1::Field;

use super::{at_most, attribute_name, bytes_at_most, projection};

/// `plain`, which has only the source and the kind, with the settings that it takes from `new`. `path` is empty, or its path with a dot.
pub(super) fn complete(
    path: &str,
    new: Field,
    mut plain: Field,
    known: &FieldSource,
    schema: Schema,
) -> Result<Field, ApiError> {
    (plain.input, plain.background) = (input(path, &new, schema)?.name.clone(), known.has_neighbors);
    if known.has_labels {
        attribute_name(&format!("{path}label_attribute"), &new.label_attribute)?;
        plain.label_attribute.clone_from(&new.label_attribute);
    }
    if [source::TAGS, source::MAP].contains(&new.source.as_str()) {
        weighed_input(path, &new, schema)?;
        let problem = "must be set, unless the field is added to a collection that exists";
        let given = new
            .projection
            .ok_or_else(|| ApiError::field(format!("{path}projection"), problem))?;
        plain.words = new.words;
        let fits = |weights: &[f32]| !plain.words.is_empty() && schema.view(&plain).may_have_weights(weights.len());
        plain.projection = Some(projection::checked(path, given, "fit the input and the words", fits)?);
    }
    Ok(plain)
}

fn input<'a>(path: &str, new: &Field, schema: Schema<'a>) -> Result<FieldView<'a>, ApiError> {
    let default = schema
        .default_field()
        .map(FieldView::base)
        .filter(|_| new.input.is_empty());
    projection::input(
        path,
        default.map_or(&new.input, |default| &default.settings().name),
        schema,
    )
}

/// Checks the sizes of the words and the names of attributes in any new field.
pub(super) fn sizes(path: &str, new: &Field) -> Result<(), ApiError> {
    let lists = [
        ("words", &new.words, MAX_FIELD_WORDS),
        (
            "attributes",
            &new.attributes,
            (MAX_ATTRIBUTES, MAX_ATTRIBUTE_NAME_BYTES),
        ),
    ];
    for (name, texts, (most, most_bytes)) in lists {
        let at = format!("{path}{name}");
        at_most(&at, ["has", "entries"], texts.len(), "entries of a field", most)?;
        texts
            .iter()
            .try_for_each(|text| bytes_at_most(&at, text.len(), "entry bytes", most_bytes))?;
    }
    bytes_at_most(
        &format!("{path}label_attribute"),
        new.label_attribute.len(),
        "attribute name bytes",
        MAX_ATTRIBUTE_NAME_BYTES,
    )
}

/// The input of a field with words and weights. Also checks the words.
pub(crate) fn weighed_input<'a>(path: &str, new: &Field, schema: Schema<'a>) -> Result<FieldView<'a>, ApiError> {
    sizes(path, new)?;
    let at = format!("{path}words");
    let mut seen = BTreeSet::new();
    for word in &new.words {
        if word.trim().is_empty() || word.contains(char::is_control) || !seen.insert(word) {
            return Err(ApiError::field(
                at,
                format!("has {word:?}, which is empty, there twice, or has a control character"),
            ));
        }
    }
    let input = input(path, new, schema)?;
    if input.dimension() > MAX_PROJECTED_DIMENSION {
        let problem = format!(
            "has {} dimensions; at most {MAX_PROJECTED_DIMENSION} are allowed",
            input.dimension()
        );
        return Err(ApiError::bad_field(
            Reason::InvalidArgument,
            format!("{path}input"),
            problem,
        ));
    }
    Ok(input)
}
