//! Embeds pictures and texts as a search would, and returns the embeddings.

use futures::StreamExt;
use omma_common::error::{ApiError, Reason};
use omma_common::schema::FieldView;
use omma_common::vector;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;

use super::ENCODED_AT_ONCE;
use super::choose::choose;
use super::encode::TermEncoder;
use crate::config::Limits;
use crate::router::GroupReader;
use crate::validate::{self, QueryTerm};

/// The name of the field, and the outcome for each input.
pub(crate) async fn embed(
    reader: GroupReader<'_>,
    request: &pb::EmbedRequest,
) -> Result<(String, Vec<Result<pb::EmbedResult, ApiError>>), ApiError> {
    let limits = &reader.context.coordinator.limits;
    let inputs: Vec<_> = request
        .inputs
        .iter()
        .enumerate()
        .map(|(i, input)| terms(&format!("inputs[{i}]"), input, limits))
        .collect();
    let field = if request.field.is_empty() {
        let takes_words = |field: FieldView| {
            reader
                .context
                .cluster()
                .traits(field)
                .is_none_or(|traits| traits.supports_text)
        };
        let all: Vec<_> = inputs.iter().flatten().flatten().cloned().collect();
        // Queries and puts take the embeddings of a projection's input.
        choose("inputs", reader.collection, &[], &all, takes_words)?[0].0.base()
    } else {
        validate::collection_name("field", &request.field)?;
        reader.collection.vector("field", &request.field)?
    };
    let encoder = TermEncoder {
        reader,
        field,
        weight: 1.0,
        with_regions: false,
    };
    let pending: Vec<_> = inputs.into_iter().map(|terms| one(&encoder, terms)).collect();
    Ok((
        field.name.clone(),
        futures::stream::iter(pending).buffered(ENCODED_AT_ONCE).collect().await,
    ))
}

/// An input as the only term of a query.
fn terms(
    path: &str,
    pb::EmbedInput { image: picture, text }: &pb::EmbedInput,
    limits: &Limits,
) -> Result<Vec<QueryTerm>, ApiError> {
    let target = match (picture.is_empty(), text.is_empty()) {
        (false, true) => Target::Image(picture.clone()),
        (true, false) => Target::Text(text.clone()),
        _ => return Err(ApiError::field(path, "must have either a picture or a text")),
    };
    validate::terms(
        path,
        &pb::Query {
            target: Some(target),
            ..Default::default()
        },
        limits,
    )
}

async fn one(encoder: &TermEncoder<'_>, terms: Result<Vec<QueryTerm>, ApiError>) -> Result<pb::EmbedResult, ApiError> {
    let terms = terms?;
    let base = encoder.field.base();
    if let [
        QueryTerm {
            path,
            target: pb::weighted_target::Target::Text(_),
            ..
        },
    ] = &terms[..]
        && base.id != encoder.field.id
    {
        return Err(ApiError::field(
            path,
            format!(
                "cannot be embedded for a field that was learned from pictures: name {:?}",
                base.name
            ),
        ));
    }
    let encoded = encoder
        .encode("inputs", &terms)
        .await
        .map_err(ApiError::unfinished_if_late)?;
    let values = encoded.embedding.map(|packed| vector::from_bytes(&packed)).transpose();
    let values = values.map_err(|problem| ApiError::new(Reason::Internal, problem.to_string()))?;
    Ok(pb::EmbedResult {
        embedding: values.map(|values| pb::Embedding { values }),
        unknown_words: encoded.notes.unknown_words,
        error: None,
    })
}
