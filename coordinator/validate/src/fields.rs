//! Validates new fields, and fills in the defaults for what a request omits.
//!
//! A field's source says what produces its values: a model, the client (`supplied`), or a computation on another
//! field, such as `regions` (embeddings of parts of each image) or `projection` (a learned transform of embeddings).
//!
//! A vector space identifies a model together with its preprocessing. Each model has two: in its base space, images are
//! cropped as the model's authors specify, and in its uncropped space, the whole image is embedded.
//!
//! In all functions, `path` is the prefix for field paths in errors: empty, or ending with a dot.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use super::source_settings::{check_settings_match_source, unsupported_setting};
use omma_cluster::schema::{FieldView, Schema, built_in};
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::ids::{InvalidName, check_request_id};
use omma_common::limits::{MAX_COLLECTION_NAME_BYTES, MAX_DIMENSION};
use omma_common::models::{
    is_embedding_model, is_ocr_model, is_uncropped_space, strip_uncropped_suffix, uncropped_space,
};
use omma_common::source;
use omma_proto::v1::{self as pb, Field, FieldKind, FieldState, Model, VectorSpace};
use omma_proto_internal::v1::{FieldSource, Origin};

use super::{derived, map_name_error, objects, projection, query_sample, resource_name};

/// The default name of a field whose embeddings the client supplies.
const DEFAULT_NAME: &str = "default";

/// The state that a new field is validated against.
#[derive(Clone, Copy)]
pub struct FieldContext<'a> {
    /// The collection that gets the field.
    pub collection: &'a pb::Collection,
    /// The models of the cluster.
    pub models: &'a [Model],
    /// The field sources that the shard nodes support.
    pub sources: &'a [FieldSource],
}

/// Validates a new field, and returns its complete definition without an ID. The field's state is `READY`, unless the
/// request sets `BACKFILLING`. A restore does that for a field that was still being backfilled during the backup.
pub fn new_field(path: &str, requested: Field, context: FieldContext) -> Result<Field, ApiError> {
    let schema = Schema::from(context.collection);
    check_syntax(path, &requested)?;

    let mut field = resolve_source(path, requested.clone(), context)?;
    check_nothing_is_ignored(path, &requested, schema.view(&field))?;
    if requested.background && !field.background && context.collection.without_thumbnails {
        return Err(ApiError::invalid_field(
            format!("{path}background"),
            "needs thumbnails to compute the field from, but the collection stores none",
        ));
    }
    field.background |= requested.background;

    if let Some(sample) = &requested.query_sample {
        let dimension = schema.view(&field).dimension();
        let sample = query_sample::resolve(&format!("{path}query_sample"), sample.clone(), dimension)?;
        field.query_sample = Some(sample);
    }

    let is_backfilling = requested.state() == FieldState::Backfilling;
    field.set_state(if is_backfilling {
        FieldState::Backfilling
    } else {
        FieldState::Ready
    });

    field.name = if requested.name.is_empty() {
        default_name(&field, schema)
    } else {
        requested.name
    };
    for attribute in &mut field.attributes {
        *attribute = format!("{}.{attribute}", field.name);
    }
    if let Some(settings) = &field.objects {
        field.attributes = omma_cluster::schema::objects::attribute_names(&field.name, &settings.labels);
    }
    check_name(
        &format!("{path}name"),
        schema.view(&field),
        &context.collection.expiry_attribute,
    )?;
    Ok(field)
}

/// Checks the formats and sizes that do not depend on the field's source.
fn check_syntax(path: &str, requested: &Field) -> Result<(), ApiError> {
    for (name, value) in [
        ("name", &requested.name),
        ("source", &requested.source),
        ("input", &requested.input),
        ("model", &requested.model),
    ] {
        if !value.is_empty() {
            resource_name(&format!("{path}{name}"), value)?;
        }
    }
    if let Some(space) = &requested.vector_space {
        vector_space(&format!("{path}vector_space"), space)?;
    }
    if let Some(settings) = &requested.objects {
        objects::check_settings(&format!("{path}objects"), &settings.labels, settings.min_score)?;
    }
    if let Some(settings) = &requested.regions {
        resource_name(&format!("{path}regions.objects_field"), &settings.objects_field)?;
    }
    projection::check_weight_sizes(path, requested)?;
    derived::check_name_sizes(path, requested)
}

/// Determines the field's source, and returns a definition with only the settings that this source uses.
fn resolve_source(path: &str, requested: Field, context: FieldContext) -> Result<Field, ApiError> {
    let schema = Schema::from(context.collection);
    let ocr_model = context
        .models
        .iter()
        .find(|model| model.name == requested.model && is_ocr_model(model));
    let ocr_source = context.sources.iter().find(|source| source.kind() == FieldKind::Text);

    if let Some(ocr_source) = ocr_source
        && (requested.source == ocr_source.name || (requested.source.is_empty() && ocr_model.is_some()))
    {
        return ocr_field(path, requested, ocr_source, ocr_model);
    }
    if ocr_model.is_some() {
        return Err(ApiError::invalid_field(
            format!("{path}model"),
            "is an OCR model, which computes no embeddings: omit the source",
        ));
    }

    let has_detector = objects::uses_detector(&requested, context.models);
    match requested.source.as_str() {
        source::OBJECTS => objects::define_field(path, requested, context.models),
        "" if has_detector => objects::define_field(path, requested, context.models),
        _ if has_detector => Err(ApiError::invalid_field(
            format!("{path}model"),
            "is an object detector, which computes no embeddings: omit the source",
        )),
        source::PROJECTION => projection::define_field(path, requested, schema),
        "" if requested.projection.is_some() => projection::define_field(path, requested, schema),
        "" | source::MODEL | source::CLIENT_SUPPLIED => vector_field(path, requested, context.models),
        source::REGIONS => regions_field(path, requested, schema),
        _ => field_from_registered_source(path, requested, context.sources, schema),
    }
}

/// Rejects a request with a setting that the resolved `field` does not use.
fn check_nothing_is_ignored(path: &str, requested: &Field, field: FieldView) -> Result<(), ApiError> {
    // Some fields are always computed in the background. For fields that are computed from the image file, the request
    // may choose that, except for OCR.
    let supports_background = field.background || (field.origin() == Origin::Content && !field.is_ocr_text());
    let settings = [
        ("input", !requested.input.is_empty() && field.input != requested.input),
        ("model", !requested.model.is_empty() && field.model != requested.model),
        (
            "vector_space",
            requested.vector_space.is_some() && field.vector_space != requested.vector_space,
        ),
        ("background", requested.background && !supports_background),
    ];
    if let Some((name, _)) = settings.into_iter().find(|(_, is_ignored)| *is_ignored) {
        return Err(unsupported_setting(path, name, &field.source));
    }
    check_settings_match_source(path, requested, &field.source)
}

/// Defines a field whose embeddings come from a model or from clients.
fn vector_field(path: &str, requested: Field, models: &[Model]) -> Result<Field, ApiError> {
    let matching_model = find_model(path, &requested, models)?;
    let model = if requested.source == source::CLIENT_SUPPLIED {
        None
    } else {
        matching_model
    };
    if model.is_none() && requested.source == source::MODEL {
        return Err(ApiError::invalid_field_with_reason(
            Reason::ModelNotFound,
            format!("{path}vector_space"),
            "matches none of the cluster's models",
        ));
    }

    let source = if model.is_some() {
        source::MODEL
    } else {
        source::CLIENT_SUPPLIED
    };
    Ok(Field {
        kind: FieldKind::Vector.into(),
        source: source.to_owned(),
        model: model.map(|model| model.name.clone()).unwrap_or_default(),
        vector_space: requested
            .vector_space
            .or_else(|| model?.vector_space.as_ref().map(uncropped_space)),
        ..Field::default()
    })
}

/// Returns the model that the request names, or whose vector space it specifies.
fn find_model<'a>(path: &str, requested: &Field, models: &'a [Model]) -> Result<Option<&'a Model>, ApiError> {
    let child_path = |name: &str| format!("{path}{name}");
    let model = match (requested.model.as_str(), &requested.vector_space) {
        ("", None) => {
            return Err(ApiError::invalid_field(
                child_path("model"),
                "must be set, or else vector_space",
            ));
        }
        ("", Some(space)) => {
            let has_space = |model: &&Model| {
                model
                    .vector_space
                    .as_ref()
                    .is_some_and(|model_space| model_space.id == strip_uncropped_suffix(&space.id))
            };
            models.iter().filter(|model| is_embedding_model(model)).find(has_space)
        }
        (name, _) => Some(models.iter().find(|model| model.name == name).ok_or_else(|| {
            let problem =
                format!("is {name:?}, which the cluster does not have: upload it with `omma collection add-model`");
            ApiError::invalid_field_with_reason(Reason::ModelNotFound, child_path("model"), problem)
        })?),
    };

    if let (Some(model_space), Some(requested_space)) = (
        model.and_then(|model| model.vector_space.as_ref()),
        &requested.vector_space,
    ) {
        if model_space.id != strip_uncropped_suffix(&requested_space.id) {
            let problem = format!(
                "is {:?}, but the vector space of the model {} is {:?}",
                requested_space.id, requested.model, model_space.id
            );
            return Err(ApiError::invalid_field_with_reason(
                Reason::VectorSpaceMismatch,
                child_path("vector_space.id"),
                problem,
            ));
        }
        if model_space.dimension != requested_space.dimension {
            let problem = format!(
                "is {}, but the model's vector space has {} dimensions",
                requested_space.dimension, model_space.dimension
            );
            return Err(ApiError::invalid_field(child_path("vector_space.dimension"), problem)
                .with_metadata("expected", model_space.dimension));
        }
    }
    Ok(model)
}

/// Defines a field for the regions of an existing vector field.
fn regions_field(path: &str, requested: Field, schema: Schema) -> Result<Field, ApiError> {
    let is_requested = |input: &FieldView| match requested.input.as_str() {
        "" => input.has_model() && (requested.model.is_empty() || input.model == requested.model),
        // Regions normally need a model. The exception is a backup that is restored without its models: the input
        // field then has none, and the request specifies the vector space instead.
        name => input.name == name && (input.has_model() || requested.vector_space.is_some()),
    };
    // Prefer the collection's default field. The input must be a vector field that is not derived from another field.
    let inputs = schema
        .default_field()
        .map(FieldView::base_field)
        .into_iter()
        .chain(schema.user_fields());
    let input = inputs
        .filter(|input| input.is_vector() && input.input().is_none())
        .find(is_requested);
    let problem = "must be a field with a matching model: add that field first";
    let input = input.ok_or_else(|| ApiError::invalid_field(format!("{path}input"), problem))?;

    if requested.regions.is_some() && schema.view(&requested).objects_field().is_none() {
        return Err(ApiError::invalid_field(
            format!("{path}regions.objects_field"),
            "must be a field of detected objects: add one with `omma collection add-model owlvit --labels …`",
        ));
    }
    Ok(Field {
        kind: FieldKind::MultiVector.into(),
        regions: requested.regions,
        source: requested.source,
        input: input.name.clone(),
        model: input.model.clone(),
        vector_space: input.vector_space.clone(),
        ..Field::default()
    })
}

/// Defines an OCR field, which normally needs an OCR model. The exception is a backup that is restored without its
/// models, in which case the request specifies the field's kind instead.
fn ocr_field(path: &str, requested: Field, source: &FieldSource, ocr_model: Option<&Model>) -> Result<Field, ApiError> {
    if ocr_model.is_none() && !(requested.model.is_empty() && requested.kind == source.kind) {
        let problem = format!(
            "must be one of the cluster's OCR models: upload one with `omma collection add-model -c COLLECTION {}`",
            source.name
        );
        return Err(ApiError::invalid_field_with_reason(
            Reason::ModelNotFound,
            format!("{path}model"),
            problem,
        ));
    }
    Ok(Field {
        kind: source.kind,
        source: source.name.clone(),
        model: requested.model,
        // `prefilter` is the only OCR setting. If it is off, which is the default, store no settings at all, so that
        // equivalent definitions compare equal.
        ocr: requested.ocr.filter(|settings| settings.prefilter),
        ..Field::default()
    })
}

/// Defines a field whose source is one of the `sources` that the shard nodes report. The caller must still prefix the
/// field's attribute names with the field name.
fn field_from_registered_source(
    path: &str,
    requested: Field,
    sources: &[FieldSource],
    schema: Schema,
) -> Result<Field, ApiError> {
    let field_source = sources
        .iter()
        .find(|field_source| field_source.name == requested.source)
        .ok_or_else(|| {
            let registered_sources = sources
                .iter()
                .map(|field_source| format!("; {} ({})", field_source.name, field_source.description))
                .collect::<String>();
            let built_in_sources = [
                source::MODEL,
                source::CLIENT_SUPPLIED,
                source::REGIONS,
                source::PROJECTION,
            ]
            .join("; ");
            ApiError::invalid_field(
                format!("{path}source"),
                format!(
                    "is {:?}; the available sources are: {built_in_sources}{registered_sources}",
                    requested.source
                ),
            )
        })?;
    let field = Field {
        kind: field_source.kind,
        source: field_source.name.clone(),
        attributes: field_source.attributes.clone(),
        ..Field::default()
    };
    if field_source.has_input {
        derived::apply_settings(path, requested, field, field_source, schema)
    } else {
        Ok(field)
    }
}

/// Returns the name of an equivalent existing field, or else the name of the model or source. A suffix distinguishes
/// several fields of one model.
fn default_name(field: &Field, schema: Schema) -> String {
    let fields_with_model = || {
        schema
            .user_fields()
            .filter(|existing| (&existing.source, &existing.model) == (&field.source, &field.model))
    };
    let suffix = match field.source.as_str() {
        source::CLIENT_SUPPLIED => return DEFAULT_NAME.to_owned(),
        // A projection has no default name. `check_name` rejects the empty name.
        source::PROJECTION => return String::new(),
        other if schema.view(field).is_derived_attribute() => return other.to_owned(),
        _ if let Some(equivalent) =
            fields_with_model().find(|existing| existing.vector_space == field.vector_space) =>
        {
            return equivalent.name.clone();
        }
        source::REGIONS => "-regions",
        source::MODEL if fields_with_model().next().is_none() => "",
        // The model already has a field in its other vector space, so the suffix names the preprocessing: embedding
        // the whole image, or cropping it as the model's authors have published.
        source::MODEL if is_uncropped_space(schema.view(field).space_id()) => "-whole",
        source::MODEL => "-published",
        other => return other.to_owned(),
    };
    let stem = if field.input.is_empty() {
        &field.model
    } else {
        &field.input
    };
    format!(
        "{stem:.max_len$}{suffix}",
        max_len = MAX_COLLECTION_NAME_BYTES - suffix.len()
    )
}

/// Rejects a name that is reserved, or that would shadow a file attribute or the expiry attribute in filters.
fn check_name(path: &str, field: FieldView, expiry_attribute: &str) -> Result<(), ApiError> {
    resource_name(path, &field.name)?;
    if field.name.starts_with(built_in::PREFIX)
        || field
            .attribute_names()
            .any(|name| file_attributes::is_known(name) || name == expiry_attribute)
    {
        return Err(ApiError::invalid_field(
            path,
            format!("is {:?}, which is reserved: choose another name", field.name),
        ));
    }
    Ok(())
}

/// Checks the ID and the dimension of a vector space.
pub fn vector_space(path: &str, space: &VectorSpace) -> Result<(), ApiError> {
    // Vector space IDs have the same syntax as request IDs, except that they must not be empty.
    map_name_error(
        &format!("{path}.id"),
        "vector space id bytes",
        check_request_id(&space.id),
    )?;
    if space.id.is_empty() {
        return Err(ApiError::invalid_field(format!("{path}.id"), InvalidName::Empty));
    }
    if !(1..=MAX_DIMENSION).contains(&space.dimension) {
        let problem = format!("is {}; 1 to {MAX_DIMENSION} are allowed", space.dimension);
        return Err(
            ApiError::invalid_field(format!("{path}.dimension"), problem).with_limit("dimension", MAX_DIMENSION)
        );
    }
    Ok(())
}

/// Checks that `value` is a variant of the Protobuf enum `E` that this version of the server supports.
pub fn enum_value<E: TryFrom<i32>>(path: &str, value: i32) -> Result<(), ApiError> {
    match E::try_from(value) {
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::invalid_field(
            path,
            format!("is {value}, which this server does not know"),
        )),
    }
}

/// Checks that one of the `fields` has a model to embed the image or text at `path`.
pub fn check_has_model<'a>(path: &str, fields: impl Iterator<Item = FieldView<'a>> + Clone) -> Result<(), ApiError> {
    if fields.clone().any(FieldView::has_model) {
        return Ok(());
    }
    let names: Vec<_> = fields
        .filter(|field| field.is_vector())
        .map(|field| format!("{:?}", field.name))
        .collect();
    let problem = format!(
        "cannot be embedded: the field {} has no model, because clients supply its embeddings; send an embedding",
        names.join(", ")
    );
    Err(ApiError::invalid_field_with_reason(
        Reason::VectorSpaceMismatch,
        path,
        problem,
    ))
}

#[cfg(test)]
mod tests;
