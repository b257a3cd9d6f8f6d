//! Validates new fields, and completes what a request leaves out.

use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::ids::{InvalidName, check_request_id};
use omma_common::limits::{MAX_COLLECTION_NAME_BYTES, MAX_DIMENSION};
use omma_common::models::{has_views, own_space_id, reads_text, whole_space};
use omma_common::schema::{FieldView, Schema, built_in, source};
use omma_proto::internal::v1::{FieldSource, Origin};
use omma_proto::v1::{self as pb, Field, FieldKind, FieldState, Model, Quantization, VectorSpace};

use super::{collection_name, derived, named, projection};

/// The name of a field with supplied embeddings that has none.
const DEFAULT_NAME: &str = "default";

/// What a new field is added to.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) collection: &'a pb::Collection,
    pub(crate) models: &'a [Model],
    /// Those that the shard nodes name.
    pub(crate) sources: &'a [FieldSource],
}

/// Checks a new field, and completes all but its id. It is ready, unless its state says otherwise. `path` is empty, or its path
/// with a dot.
pub(crate) fn new_field(path: &str, new: Field, within: Surroundings) -> Result<Field, ApiError> {
    let at = |name: &str| format!("{path}{name}");
    let schema = Schema::from(within.collection);
    for (name, value) in [
        ("name", &new.name),
        ("source", &new.source),
        ("input", &new.input),
        ("model", &new.model),
    ] {
        if !value.is_empty() {
            collection_name(&at(name), value)?;
        }
    }
    new.vector_space
        .iter()
        .try_for_each(|space| vector_space(&at("vector_space"), space))?;
    new.projection
        .iter()
        .try_for_each(|given| projection::sizes(path, given))?;
    derived::sizes(path, &new)?;
    let given = new.clone();
    let is_inferred = new.source.is_empty();
    let reader = within
        .models
        .iter()
        .find(|model| model.name == new.model && reads_text(model));
    let text_source = within.sources.iter().find(|known| known.kind() == FieldKind::Text);
    let mut new = match new.source.as_str() {
        source
            if let Some(known) =
                text_source.filter(|known| known.name == source || (is_inferred && reader.is_some())) =>
        {
            of_text(path, new, known, reader)?
        }
        _ if reader.is_some() => {
            return Err(ApiError::field(
                at("model"),
                "reads text, and makes no embeddings: leave the source out",
            ));
        }
        source if source == source::PROJECTION || (is_inferred && new.projection.is_some()) => {
            projection::complete(path, new, schema)?
        }
        "" | source::MODEL | source::SUPPLIED => of_whole_pictures(path, new, within.models)?,
        source::REGIONS => regions(path, new, schema)?,
        _ => of_registry(path, new, within.sources, schema)?,
    };
    let unused = [
        ("input", !given.input.is_empty() && new.input != given.input),
        ("model", !given.model.is_empty() && new.model != given.model),
        (
            "vector_space",
            given.vector_space.is_some() && new.vector_space != given.vector_space,
        ),
        ("projection", given.projection.is_some() && new.projection.is_none()),
        (
            "background",
            given.background
                && !new.background
                && (schema.view(&new).origin() != Origin::Content || schema.view(&new).is_text()),
        ),
        ("gated", given.gated && !new.gated),
        ("words", given.words != new.words),
        ("label_attribute", given.label_attribute != new.label_attribute),
    ];
    if let Some((name, _)) = unused.into_iter().find(|(_, is_unused)| *is_unused) {
        return Err(ApiError::field(
            at(name),
            format!(
                "does not fit this field, whose source is {:?}: leave it out",
                new.source
            ),
        ));
    }
    if given.background && !new.background && within.collection.without_thumbnails {
        return Err(ApiError::field(
            at("background"),
            "needs thumbnails to compute the field from, and the collection keeps none",
        ));
    }
    new.name = if given.name.is_empty() {
        usual_name(&new, schema)
    } else {
        given.name
    };
    new.attributes
        .iter_mut()
        .for_each(|own| *own = format!("{}.{own}", new.name));
    check_name(&at("name"), schema.view(&new), &within.collection.expiry_attribute)?;
    let state = if given.state == FieldState::Backfilling as i32 {
        FieldState::Backfilling
    } else {
        FieldState::Ready
    };
    Ok(Field {
        background: given.background || new.background,
        state: state.into(),
        ..new
    })
}

/// A field of a model, or of supplied embeddings.
fn of_whole_pictures(path: &str, new: Field, models: &[Model]) -> Result<Field, ApiError> {
    let model = model_of(path, &new, models)?.filter(|_| new.source != source::SUPPLIED);
    if model.is_none() && new.source == source::MODEL {
        return Err(ApiError::bad_field(
            Reason::ModelNotFound,
            format!("{path}vector_space"),
            "is that of none of the cluster's models",
        ));
    }
    Ok(Field {
        kind: FieldKind::Vector.into(),
        source: if model.is_some() {
            source::MODEL
        } else {
            source::SUPPLIED
        }
        .to_owned(),
        model: model.map(|model| model.name.clone()).unwrap_or_default(),
        vector_space: new
            .vector_space
            .or_else(|| model?.vector_space.as_ref().map(whole_space)),
        ..Field::default()
    })
}

/// The model that `new` names, or whose vector space it has.
fn model_of<'a>(path: &str, new: &Field, models: &'a [Model]) -> Result<Option<&'a Model>, ApiError> {
    let field = |name: &str| format!("{path}{name}");
    let model = match (new.model.as_str(), &new.vector_space) {
        ("", None) => return Err(ApiError::field(field("model"), "must be set, or else vector_space")),
        ("", Some(space)) => {
            let is_it = |model: &&Model| {
                model
                    .vector_space
                    .as_ref()
                    .is_some_and(|own| own.id == own_space_id(&space.id))
            };
            models.iter().filter(|model| !reads_text(model)).find(is_it)
        }
        (name, _) => Some(models.iter().find(|model| model.name == name).ok_or_else(|| {
            let problem =
                format!("is {name:?}, which the cluster does not have: `omma collection add-model` hands it over");
            ApiError::bad_field(Reason::ModelNotFound, field("model"), problem)
        })?),
    };
    if let (Some(own), Some(given)) = (model.and_then(|model| model.vector_space.as_ref()), &new.vector_space) {
        if own.id != own_space_id(&given.id) {
            let problem = format!(
                "is {:?}; that of the cluster's model {} is {:?}",
                given.id, new.model, own.id
            );
            return Err(ApiError::bad_field(
                Reason::VectorSpaceMismatch,
                field("vector_space.id"),
                problem,
            ));
        }
        if own.dimension != given.dimension {
            let problem = format!(
                "is {}; the model's space of this id has {}",
                given.dimension, own.dimension
            );
            return Err(ApiError::field(field("vector_space.dimension"), problem).with("expected", own.dimension));
        }
    }
    Ok(model)
}

fn regions(path: &str, new: Field, schema: Schema) -> Result<Field, ApiError> {
    let is_meant = |input: &FieldView| match new.input.as_str() {
        "" => input.has_model() && (new.model.is_empty() || input.model == new.model),
        // Only a restore without models has the regions of a supplied field, and it says their vector space.
        name => input.name == name && (input.has_model() || new.vector_space.is_some()),
    };
    let inputs = schema
        .default_field()
        .map(FieldView::base)
        .into_iter()
        .chain(schema.added());
    let input = inputs
        .filter(|input| input.is_vector() && input.input().is_none())
        .find(is_meant);
    let problem = "must be a field of the collection with a model, or with the given one: add that first";
    let input = input.ok_or_else(|| ApiError::field(format!("{path}input"), problem))?;
    Ok(Field {
        kind: FieldKind::MultiVector.into(),
        source: new.source,
        input: input.name.clone(),
        model: input.model.clone(),
        vector_space: input.vector_space.clone(),
        ..Field::default()
    })
}

/// A field of the text that a `reader` finds. Only a restore without models has none, and it says the kind.
fn of_text(path: &str, new: Field, source: &FieldSource, reader: Option<&Model>) -> Result<Field, ApiError> {
    if reader.is_none() && !(new.model.is_empty() && new.kind == source.kind) {
        let problem = format!(
            "must be a model of the cluster that reads text: `omma collection add-model COLLECTION {}` hands one over",
            source.name
        );
        return Err(ApiError::bad_field(
            Reason::ModelNotFound,
            format!("{path}model"),
            problem,
        ));
    }
    Ok(Field {
        kind: source.kind,
        source: source.name.clone(),
        model: new.model,
        gated: new.gated,
        ..Field::default()
    })
}

/// A field of one of the shard nodes' `sources`. Its attributes still lack its name.
fn of_registry(path: &str, new: Field, sources: &[FieldSource], schema: Schema) -> Result<Field, ApiError> {
    let known = sources.iter().find(|known| known.name == new.source).ok_or_else(|| {
        let others = sources
            .iter()
            .map(|known| format!("; {} ({})", known.name, known.description))
            .collect::<String>();
        let with_settings = [source::MODEL, source::SUPPLIED, source::REGIONS, source::PROJECTION].join("; ");
        ApiError::field(
            format!("{path}source"),
            format!("is {:?}; there are: {with_settings}{others}", new.source),
        )
    })?;
    let plain = Field {
        kind: known.kind,
        source: known.name.clone(),
        attributes: known.attributes.clone(),
        ..Field::default()
    };
    if known.has_input {
        derived::complete(path, new, plain, known, schema)
    } else {
        Ok(plain)
    }
}

/// The name that such a field has already, or else that of its model or source, with an ending if another field has that.
fn usual_name(new: &Field, schema: Schema) -> String {
    let of_model = || {
        schema
            .added()
            .filter(|known| (&known.source, &known.model) == (&new.source, &new.model))
    };
    let ending = match new.source.as_str() {
        source::SUPPLIED => return DEFAULT_NAME.to_owned(),
        source::PROJECTION => return String::new(),
        other if schema.view(new).describes_its_input() => return other.to_owned(),
        _ if let Some(same) = of_model().find(|known| known.vector_space == new.vector_space) => {
            return same.name.clone();
        }
        source::REGIONS => "-regions",
        source::MODEL if of_model().next().is_none() => "",
        source::MODEL if has_views(schema.view(new).space_id()) => "-whole",
        source::MODEL => "-published",
        other => return other.to_owned(),
    };
    let stem = if new.input.is_empty() { &new.model } else { &new.input };
    format!("{stem:.most$}{ending}", most = MAX_COLLECTION_NAME_BYTES - ending.len())
}

/// Refuses a name that means something else to a filter.
fn check_name(path: &str, new: FieldView, expiry_attribute: &str) -> Result<(), ApiError> {
    collection_name(path, &new.name)?;
    if new.name.starts_with(built_in::PREFIX)
        || new
            .attribute_names()
            .any(|name| file_attributes::is_known(name) || name == expiry_attribute)
    {
        return Err(ApiError::field(
            path,
            format!("is {:?}, which means something else: choose another name", new.name),
        ));
    }
    Ok(())
}

/// Checks the id and the dimension of a vector space.
pub(crate) fn vector_space(field: &str, space: &VectorSpace) -> Result<(), ApiError> {
    named(
        &format!("{field}.id"),
        "vector space id bytes",
        check_request_id(&space.id),
    )?;
    if space.id.is_empty() {
        return Err(ApiError::field(format!("{field}.id"), InvalidName::Empty));
    }
    if !(1..=MAX_DIMENSION).contains(&space.dimension) {
        let problem = format!("is {}; 1 to {MAX_DIMENSION} are allowed", space.dimension);
        return Err(ApiError::field(format!("{field}.dimension"), problem).with_limit("dimension", MAX_DIMENSION));
    }
    Ok(())
}

/// Checks that this version knows the quantization.
pub(crate) fn quantization(field: &str, value: i32) -> Result<(), ApiError> {
    match Quantization::try_from(value) {
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::field(
            field,
            format!("is {value}, which this server does not know"),
        )),
    }
}

/// The picture or text at `path` needs a model in one of these `fields`.
pub(crate) fn encodable<'a>(path: &str, fields: impl Iterator<Item = FieldView<'a>> + Clone) -> Result<(), ApiError> {
    if fields.clone().any(FieldView::has_model) {
        return Ok(());
    }
    let names: Vec<_> = fields
        .filter(|field| field.is_vector())
        .map(|field| format!("{:?}", field.name))
        .collect();
    let problem = format!(
        "cannot be encoded: callers supply the field {}, which has no model; send an embedding",
        names.join(", ")
    );
    Err(ApiError::bad_field(Reason::VectorSpaceMismatch, path, problem))
}

#[cfg(test)]
mod tests;
