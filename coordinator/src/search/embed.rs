//! Implements the `Embed` RPC, which embeds images and text exactly as a search would.
//!
//! A query's *target* is the image or text to search with. Each input is embedded as a query with a single target.
//!
//! The model is chosen by choosing a vector field. A *projection field* stores a learned linear transform of the
//! embeddings in another field, its *base field*. Any other vector field is its own base field.

use futures::StreamExt;
use omma_cluster::schema::FieldView;
use omma_common::error::{ApiError, Reason};
use omma_common::vector;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use omma_validate as validate;
use omma_validate::{Limits, QueryTarget};

use super::MAX_CONCURRENT_ENCODINGS;
use super::encode::QueryEncoder;
use super::field_selection::select_fields;
use crate::router::GroupReader;

/// Returns the name of the field that was used, and the result for each input.
pub(crate) async fn embed(
    reader: GroupReader<'_>,
    request: &pb::EmbedRequest,
) -> Result<(String, Vec<Result<pb::EmbedResult, ApiError>>), ApiError> {
    let limits = &reader.context.coordinator.limits;
    let inputs: Vec<_> = request
        .inputs
        .iter()
        .enumerate()
        .map(|(i, input)| input_as_targets(&format!("inputs[{i}]"), input, limits))
        .collect();

    let field = if request.field.is_empty() {
        let supports_text = |field: FieldView| {
            reader
                .context
                .cluster()
                .model_traits(field)
                .is_none_or(|traits| traits.supports_text)
        };
        // Invalid inputs do not affect the choice of the field. Their errors are returned with the results.
        let all_targets: Vec<_> = inputs.iter().flatten().flatten().cloned().collect();
        let selected_fields = select_fields("inputs", reader.collection, &[], &all_targets, supports_text)?;
        let (selected_field, _weight) = selected_fields[0];
        // For a projection field, use its base field, because queries and upserts take unprojected embeddings.
        selected_field.base_field()
    } else {
        validate::resource_name("field", &request.field)?;
        reader.collection.vector_field("field", &request.field)?
    };

    let encoder = QueryEncoder {
        reader,
        field,
        weight: 1.0,
        with_regions: false,
    };
    let pending_results: Vec<_> = inputs
        .into_iter()
        .map(|targets| embed_input(&encoder, targets))
        .collect();
    let results = futures::stream::iter(pending_results)
        .buffered(MAX_CONCURRENT_ENCODINGS)
        .collect()
        .await;
    Ok((field.name.clone(), results))
}

/// Validates an input as a query with a single target.
fn input_as_targets(
    path: &str,
    pb::EmbedInput { image, text }: &pb::EmbedInput,
    limits: &Limits,
) -> Result<Vec<QueryTarget>, ApiError> {
    let target = match (image.is_empty(), text.is_empty()) {
        (false, true) => Target::Image(image.clone()),
        (true, false) => Target::Text(text.clone()),
        _ => return Err(ApiError::invalid_field(path, "must have either an image or text")),
    };
    let query = pb::Query {
        target: Some(target),
        ..Default::default()
    };
    validate::targets(path, &query, limits)
}

async fn embed_input(
    encoder: &QueryEncoder<'_>,
    targets: Result<Vec<QueryTarget>, ApiError>,
) -> Result<pb::EmbedResult, ApiError> {
    let targets = targets?;
    let base = encoder.field.base_field();
    let is_projection = base.id != encoder.field.id;
    if let [
        QueryTarget {
            path,
            input: pb::weighted_target::Target::Text(_),
            ..
        },
    ] = &targets[..]
        && is_projection
    {
        return Err(ApiError::invalid_field(
            path,
            format!(
                "cannot be embedded with a projection, which is trained on images only: use the field {:?}",
                base.name
            ),
        ));
    }

    let encoding = encoder
        .encode("inputs", &targets)
        .await
        .map_err(ApiError::retryable_if_timed_out)?;
    let values = encoding.embedding.map(|bytes| vector::from_bytes(&bytes)).transpose();
    let values = values.map_err(|problem| ApiError::new(Reason::Internal, problem.to_string()))?;
    Ok(pb::EmbedResult {
        embedding: values.map(|values| pb::Embedding { values }),
        unknown_words: encoding.details.unknown_words,
        error: None,
    })
}
