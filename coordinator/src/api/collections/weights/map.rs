//! Builds the 2D map of a collection: lays out a random sample of its images, and names the resulting clusters.
//!
//! The layout is computed from the embeddings in the vector field `input`.

use omma_cluster::schema::{FieldView, Schema, built_in, values};
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAP_PCA_DIMENSION, MAX_CLASS_NAME_BYTES};
use omma_proto::v1 as pb;
use omma_proto::v1::attribute_value::Kind;
use omma_proto_internal::v1::GroupImage;

use super::cluster_names::{self, NameSource};
use super::stored_layout::StoredLayout;
use super::{default_min_score, embed_names, sample, supports_text};
use crate::router::GroupReader;

/// The attribute that holds the labels, unless a field names another one.
const DEFAULT_LABEL_ATTRIBUTE: &str = "label";
/// Common subjects of photos, separated by commas.
const EVERYDAY_WORDS: &str = include_str!("everyday_words.txt");

/// Computes the layout of a map, and names its clusters after the `candidates`. Without candidates, it uses the images'
/// labels, or everyday words if there are too few labels.
pub(super) async fn build(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    candidates: &[String],
) -> Result<pb::MapSettings, ApiError> {
    let context = reader.context;
    let Some(permit) = context.coordinator.limiters.training.acquire(context.client.0).await else {
        return Err(ApiError::new(
            Reason::Overloaded,
            "this client has too many queued training requests: send fewer at once",
        ));
    };
    let label_attribute = label_attribute(reader.collection.schema());
    let label_fields = [built_in::ATTRIBUTES, built_in::FILE_ATTRIBUTES];
    let label_of = |image: &GroupImage| read_label(&image.values, &label_attribute);
    let (embeddings, labels) = sample::read(reader, input, &label_fields, label_of).await?;
    if embeddings.is_empty() {
        return Err(ApiError::invalid_field(
            "field.input",
            format!("is {:?}, which no image has: store some images first", input.name),
        ));
    }
    let name_source = match NameSource::from_labels(labels) {
        Some(source) if candidates.is_empty() => source,
        _ => NameSource::Words {
            words: embed_candidates(reader, input, candidates).await?,
            min_score: default_min_score(reader, input),
        },
    };

    let task = tokio::task::spawn_blocking(move || {
        // Hold the permit until the computation ends, even if the request is canceled.
        let _permit = permit;
        compute_settings(&embeddings, &name_source)
    });
    task.await
        .map_err(|error| ApiError::new(Reason::Internal, format!("the layout failed: {error}")))
}

/// Lays out the sample, and names its clusters. This can block for a minute.
fn compute_settings(embeddings: &[Vec<f32>], name_source: &NameSource) -> pb::MapSettings {
    let layout = omma_learn::compute_layout(embeddings, MAP_PCA_DIMENSION);
    let clusters = cluster_names::choose(&layout, embeddings, name_source);

    let mut landmarks = layout.landmarks;
    for landmark in &mut landmarks {
        landmark.cluster = clusters.name_indexes[landmark.cluster];
    }
    let layout = StoredLayout {
        projection: layout.projection,
        landmarks,
        cluster_names: clusters.names,
    };
    layout.into_settings()
}

/// Returns the candidate cluster names with their text embeddings. Names that the model cannot embed are omitted.
async fn embed_candidates(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    candidates: &[String],
) -> Result<Vec<(String, Vec<f32>)>, ApiError> {
    let words = if !candidates.is_empty() {
        candidates.to_vec()
    } else if supports_text(reader, input) {
        EVERYDAY_WORDS.split(',').map(|word| word.trim().to_owned()).collect()
    } else {
        return Ok(Vec::new());
    };

    let embeddings = embed_names(reader, input, &words).await?;
    Ok(words
        .into_iter()
        .zip(embeddings)
        .filter_map(|(word, embedding)| Some((word, embedding?)))
        .collect())
}

/// Returns the attribute that holds the collection's labels: the one that a field checks for mistakes, if there is one.
fn label_attribute(schema: Schema<'_>) -> String {
    match schema.user_fields().find(|field| field.mislabeled.is_some()) {
        Some(field) => field.label_attribute().to_owned(),
        None => DEFAULT_LABEL_ATTRIBUTE.to_owned(),
    }
}

/// Returns an image's label, if it is a string that is valid as a cluster name. For a list, the first string is used.
fn read_label(image: &values::Values, attribute: &str) -> Option<String> {
    let (user_attributes, file_attributes) = values::user_and_file_attributes(image);
    let value = user_attributes.get(attribute).or(file_attributes.get(attribute))?;
    let label = match value.kind.as_ref()? {
        Kind::StringValue(text) => text.trim(),
        Kind::StringListValue(list) => list.values.first()?.trim(),
        _ => return None,
    };
    let is_valid = (1..=MAX_CLASS_NAME_BYTES).contains(&label.len()) && !label.contains(char::is_control);
    is_valid.then(|| label.to_owned())
}
