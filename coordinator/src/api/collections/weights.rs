//! Makes the weights of a new field of tags or of a map, unless the request has them.

mod map;

use omma_common::error::{ApiError, Reason};
use omma_common::schema::{FieldView, source};
use omma_common::vector::to_bytes;
use omma_proto::v1 as pb;

use super::projections;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;
use crate::{search, validate};

/// `new` with its projection, if its source needs one.
pub(super) async fn complete(
    context: &Context,
    collection: &Collection,
    new: pb::Field,
) -> Result<pb::Field, ApiError> {
    let has_weights = new.projection.as_ref().is_some_and(|given| !given.weights.is_empty());
    if has_weights || ![source::TAGS, source::MAP].contains(&new.source.as_str()) {
        return Ok(new);
    }
    let input = validate::weighed_input("field.", &new, collection.schema())?;
    let known = collection
        .schema()
        .named(if new.name.is_empty() { &new.source } else { &new.name });
    let has_words = |known: &FieldView| {
        known.words == new.words || (new.source == source::MAP && map::may_be_named_by(&known.words, &new.words))
    };
    let is_meant = |known: &FieldView| {
        known.source == new.source && (new.words.is_empty() || has_words(known)) && new.projection.is_none()
    };
    // Made again, they would differ a little, and the field would count as another one.
    if let Some(known) = known.filter(is_meant) {
        let projection = Some(projections::read(context, known).await?);
        let input = if new.input.is_empty() {
            known.settings().input.clone()
        } else {
            new.input.clone()
        };
        return Ok(pb::Field {
            projection,
            words: known.words.clone(),
            input,
            ..new
        });
    }
    let reader = GroupReader {
        context,
        collection,
        freshness: &Freshness::linearizable(),
    };
    let (projection, words) = match new.source.as_str() {
        source::TAGS => (of_tags(reader, input, &new).await?, new.words.clone()),
        _ => Box::pin(map::of(reader, input, &new.words)).await?,
    };
    Ok(pb::Field {
        projection: Some(projection),
        words,
        input: input.name.clone(),
        ..new
    })
}

async fn of_tags(reader: GroupReader<'_>, input: FieldView<'_>, new: &pb::Field) -> Result<pb::Projection, ApiError> {
    if new.words.is_empty() {
        return Err(ApiError::field(
            "field.words",
            "must name the tags, such as dog, cat and bird",
        ));
    }
    let rows = embeddings(reader, input, &new.words).await?;
    if let Some((word, _)) = new.words.iter().zip(&rows).find(|(_, row)| row.is_none()) {
        let problem = format!(
            "has {word:?}, which the model of {} does not know: choose another word or model",
            input.name
        );
        return Err(ApiError::field("field.words", problem));
    }
    let weights = to_bytes(
        &[
            vec![0.0; input.dimension()],
            rows.into_iter().flatten().flatten().collect(),
        ]
        .concat(),
    );
    let match_threshold = new
        .projection
        .as_ref()
        .map_or(threshold(reader, input), |given| given.match_threshold);
    Ok(pb::Projection {
        weights,
        match_threshold,
        ..Default::default()
    })
}

/// The lowest score of a word that fits. It is below that of a search, since the word has also beaten all others.
fn threshold(reader: GroupReader<'_>, input: FieldView) -> f32 {
    reader
        .context
        .cluster()
        .calibration(input)
        .texts
        .map_or(-1.0, |scale| scale.unrelated.midpoint(scale.match_threshold))
}

/// Those of `words`, as a search by `input` would have them. `None` for one that its model does not wholly know.
async fn embeddings(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    words: &[String],
) -> Result<Vec<Option<Vec<f32>>>, ApiError> {
    if !takes_words(reader, input) {
        let problem = format!(
            "is {:?}, which has no model for words: name a field with one, such as siglip2",
            input.name
        );
        return Err(ApiError::bad_field(Reason::VectorSpaceMismatch, "field.input", problem));
    }
    let inputs = words
        .iter()
        .map(|word| pb::EmbedInput {
            text: word.clone(),
            ..Default::default()
        })
        .collect();
    let request = pb::EmbedRequest {
        inputs,
        field: input.name.clone(),
        ..Default::default()
    };
    let known = |result: Result<pb::EmbedResult, ApiError>| match result {
        Ok(one) => Ok(one
            .embedding
            .filter(|_| one.unknown_words.is_empty())
            .map(|embedding| embedding.values)),
        Err(error) if error.reason == Reason::InvalidArgument => Ok(None),
        Err(error) => Err(error),
    };
    search::embed(reader, &request)
        .await?
        .1
        .into_iter()
        .map(known)
        .collect()
}

fn takes_words(reader: GroupReader<'_>, input: FieldView) -> bool {
    input.has_model()
        && reader
            .context
            .cluster()
            .traits(input)
            .is_none_or(|traits| traits.supports_text)
}
