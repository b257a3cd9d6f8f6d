//! Computes the weights of a new field of the kind `tags` or `map`, unless the request provides them. A *field* is a
//! value that is stored for each image of a collection.
//!
//! A tags field classifies images, and its weights are the text embeddings of the tag names. A map field places images
//! on a 2D map, and its weights describe the map's layout. Both are computed from the embeddings in another field,
//! which is called their input. A field's `source` says which of these kinds it is.

mod cluster_names;
mod map;
pub(super) mod sample;
pub(super) mod stored_layout;

use omma_cluster::schema::FieldView;
use omma_common::error::{ApiError, Reason};
use omma_common::source;
use omma_common::vector::to_bytes;
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1 as pb;
use omma_validate as validate;

use super::stored_weights;
use crate::context::Context;
use crate::router::GroupReader;
use crate::search;

/// Fills in the weights of a tags or map field. Other fields are returned unchanged.
pub(super) async fn compute_if_missing(
    context: &Context,
    collection: &Collection,
    mut field: pb::Field,
) -> Result<pb::Field, ApiError> {
    let has_weights = field.weights().is_some_and(|weights| !weights.data.is_empty());
    // A field without an explicit name is named after its source.
    let name = if field.name.is_empty() {
        &field.source
    } else {
        &field.name
    };
    let existing = collection.schema().field_by_name(name);
    if let Some(map) = &mut field.map {
        // Sending the layout of an existing map does not change who has made it.
        let existing_map = existing.and_then(|existing| existing.definition().map.as_ref());
        map.is_supplied = has_weights && existing_map.is_none_or(|existing| existing.is_supplied);
    }
    if has_weights || ![source::TAGS, source::MAP].contains(&field.source.as_str()) {
        return Ok(field);
    }
    let input = validate::check_tags_or_map_settings("field.", &field, collection.schema())?;

    // If the field already exists, reuse its weights. Recomputed weights would differ slightly, and repeating the
    // request would then fail with a conflict.
    if let Some(existing) = existing
        && matches_existing(&field, &existing)
    {
        field.tags.clone_from(&existing.tags);
        field.map.clone_from(&existing.map);
        if let Some(weights) = field.weights_mut() {
            *weights = stored_weights::read(context, existing).await?;
        }
        if field.input.is_empty() {
            field.input.clone_from(&existing.input);
        }
        return Ok(field);
    }

    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    if field.source == source::TAGS {
        let tags = field.tags.get_or_insert_default();
        tags.embeddings = Some(embed_tags(reader, input, &tags.names).await?);
        tags.min_score = tags.min_score.or_else(|| Some(default_min_score(reader, input)));
    } else {
        let settings = Box::pin(map::build(reader, input, field.class_names())).await?;
        field.map = Some(Box::new(settings));
    }
    field.input.clone_from(&input.name);
    Ok(field)
}

/// Whether the `requested` definition, which has no weights yet, describes the same field as `existing`. The class
/// names that are compared are the names of the tags, or of the map's clusters.
fn matches_existing(requested: &pb::Field, existing: &pb::Field) -> bool {
    let names = requested.class_names();
    // For a map, the requested names are only candidates, from which the name of each cluster is chosen.
    let names_match = names.is_empty()
        || names == existing.class_names()
        || (requested.source == source::MAP && cluster_names::could_be_chosen_from(existing.class_names(), names));
    let sets_min_score = requested.tags.as_ref().is_some_and(|tags| tags.min_score.is_some());
    requested.source == existing.source && names_match && !sets_min_score
}

/// Returns the value of `TagSettings.embeddings`. It uses the format of a linear projection `matrix * (x - mean)`: the
/// mean, which is zero here, followed by the matrix, whose rows are the embeddings of the names.
async fn embed_tags(reader: GroupReader<'_>, input: FieldView<'_>, names: &[String]) -> Result<pb::Weights, ApiError> {
    if names.is_empty() {
        return Err(ApiError::invalid_field(
            "field.tags.names",
            "must name the tags, such as dog, cat and bird",
        ));
    }

    let mut matrix = vec![0.0; input.dimension()];
    for (name, embedding) in names.iter().zip(embed_names(reader, input, names).await?) {
        let Some(embedding) = embedding else {
            let problem = format!(
                "has {name:?}, which the model of {} does not know: choose another word or model",
                input.name
            );
            return Err(ApiError::invalid_field("field.tags.names", problem));
        };
        matrix.extend(embedding);
    }
    Ok(pb::Weights::new(to_bytes(&matrix)))
}

/// Returns the lowest score at which a tag or cluster name is assigned. It lies halfway between the model's typical
/// score for unrelated images and the score at which a text search counts an image as a match. It can be more lenient
/// than a search, because a name must also outscore all other names. If the model has no such calibration, any score
/// is accepted.
fn default_min_score(reader: GroupReader<'_>, input: FieldView) -> f32 {
    const MIN_COSINE_SIMILARITY: f32 = -1.0;
    match reader.context.cluster().calibration(input).text_queries {
        Some(scale) => scale.unrelated_score.midpoint(scale.match_threshold),
        None => MIN_COSINE_SIMILARITY,
    }
}

/// Embeds each name like a text query on `input`. The result is `None` for a name with a word that is outside the
/// model's vocabulary.
async fn embed_names(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    names: &[String],
) -> Result<Vec<Option<Vec<f32>>>, ApiError> {
    if !supports_text(reader, input) {
        let problem = format!(
            "is {:?}, whose model has no text encoder: choose a field with one, such as siglip2",
            input.name
        );
        return Err(ApiError::invalid_field_with_reason(
            Reason::VectorSpaceMismatch,
            "field.input",
            problem,
        ));
    }

    let inputs = names.iter().map(|name| pb::EmbedInput {
        text: name.clone(),
        ..Default::default()
    });
    let request = pb::EmbedRequest {
        inputs: inputs.collect(),
        field: input.name.clone(),
        ..Default::default()
    };
    let (_, results) = search::embed(reader, &request).await?;

    results
        .into_iter()
        .map(|result| match result {
            Ok(result) if result.unknown_words.is_empty() => Ok(result.embedding.map(|embedding| embedding.values)),
            Ok(_) => Ok(None),
            Err(error) if error.reason == Reason::InvalidArgument => Ok(None),
            Err(error) => Err(error),
        })
        .collect()
}

/// Whether the model of `input` can embed text. This is assumed if no node has loaded the model yet.
fn supports_text(reader: GroupReader<'_>, input: FieldView) -> bool {
    input.has_model()
        && reader
            .context
            .cluster()
            .model_traits(input)
            .is_none_or(|traits| traits.supports_text)
}
