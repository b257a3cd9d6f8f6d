//! Checks *precomputed embeddings*: those that a client sends together with an image file, for a field that has a
//! model. The model only runs on a sample of them, which [`crate::inference::sampling`] chooses.

use bytes::Bytes;
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::values::Values;
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::models::is_uncropped_space;
use omma_index::dot;
use omma_media::single_color::is_single_color;
use omma_proto_internal::v1::ImageParts;
use tokio::sync::OwnedMutexGuard;

use super::RecordBuilder;
use crate::inference::sampling::{Decision, MAX_CONSECUTIVE_MISMATCHES, MIN_SIMILARITY, Sampler, SamplerKey};
use crate::sources::deriver::ImageContext;

/// A cosine similarity below this value indicates a different model, and not just different preprocessing. The
/// embeddings of independently trained models are nearly orthogonal.
const MIN_RELATED_SIMILARITY: f32 = 0.2;

/// A precomputed embedding that has not been accepted yet.
pub(super) struct Precomputed<'a> {
    field: FieldView<'a>,
    value: Bytes,
}

impl<'a> RecordBuilder<'a> {
    /// Takes the precomputed embeddings out of the values that a client sent with an image file.
    pub(super) fn take_precomputed(&self, supplied_values: &mut Values) -> Vec<Precomputed<'a>> {
        let mut embeddings = Vec::new();
        for field in Schema::from(self.header).user_fields() {
            if field.has_model()
                && let Some(value) = supplied_values.remove(&field.id)
            {
                embeddings.push(Precomputed { field, value });
            }
        }
        embeddings
    }

    /// Adds `embeddings` to `context`, which holds the values that are stored for the same file. A stored embedding
    /// that matches is kept. Returns whether one was replaced.
    ///
    /// # Errors
    /// Fails if an embedding does not pass its check, or if too many earlier embeddings of the same request or ingest
    /// stream have failed theirs.
    pub(super) async fn add_precomputed(
        &self,
        index_in_request: usize,
        embeddings: Vec<Precomputed<'a>>,
        context: &mut ImageContext<'_>,
    ) -> Result<bool, ApiError> {
        let mut has_replaced = false;
        for embedding in embeddings {
            let field_id = embedding.field.id;
            if let Some(stored) = context.values.get(&field_id)
                && cosine_similarity(stored, &embedding.value)? >= MIN_SIMILARITY
            {
                self.lock_sampler(field_id).await?.record_already_stored();
                continue;
            }

            let value = self.check_if_sampled(index_in_request, embedding, context).await?;
            has_replaced |= context.values.insert(field_id, value).is_some();
        }
        Ok(has_replaced)
    }

    /// Waits for exclusive access to this load's sampler for a field.
    async fn lock_sampler(&self, field_id: FieldId) -> Result<OwnedMutexGuard<Sampler>, ApiError> {
        let sampler = self.node.inference.samplers.get_or_create(SamplerKey {
            load_id: self.load_id,
            collection_uid: self.header.uid(),
            field_id,
        });
        self.deadline.run("checking embeddings", sampler.lock_owned()).await
    }

    /// Checks `embedding` if it is in the sample or would replace a stored one. Returns the value to store.
    async fn check_if_sampled(
        &self,
        index_in_request: usize,
        embedding: Precomputed<'a>,
        context: &ImageContext<'_>,
    ) -> Result<Bytes, ApiError> {
        let Precomputed { field, value } = embedding;
        // The lock is held during a check, so that the load's next embeddings wait for the result.
        let mut sampler = self.lock_sampler(field.id).await?;
        match sampler.decide() {
            Decision::Reject => return Err(rejected_load_error(field, sampler.mismatch_similarity)),
            Decision::Accept if !context.values.contains_key(&field.id) => return Ok(value),
            Decision::Accept | Decision::Check => {}
        }

        let sample = self.decode_sample(index_in_request, field, &context.content).await?;
        let recomputed = sample.embed(field, ImageParts::Unspecified, Vec::new()).await?;
        // The encoder darkens an image of a single color. Clients do not, so the embeddings are not comparable.
        if is_single_color(sample.decode_thumbnail().await?.as_raw()) {
            return Ok(recomputed);
        }

        let similarity = cosine_similarity(&recomputed, &value)?;
        if similarity < MIN_SIMILARITY {
            sampler.record_mismatch(similarity);
            return Err(mismatch_error(field, similarity));
        }
        sampler.record_match();
        Ok(value)
    }

    /// Returns a context with the thumbnail of `content`, and with its embedding if this node has the field's model.
    async fn decode_sample(
        &self,
        index_in_request: usize,
        field: FieldView<'a>,
        content: &Bytes,
    ) -> Result<ImageContext<'a>, ApiError> {
        let models = &self.node.models;
        let local_model = models.get_for_image_parts(field.space_id(), ImageParts::Unspecified, &[]);
        let needs_thumbnail = true;

        let mut sample = ImageContext::new(self.node, self.flow, self.deadline, Values::new());
        sample.content = content.clone();
        sample.decoded = self
            .decode_and_embed(index_in_request, content, local_model.as_slice(), needs_thumbnail)
            .await?;
        if let Some(embeddings) = sample.decoded.embeddings.pop() {
            sample.embeddings.insert(field.id, embeddings);
        }
        Ok(sample)
    }
}

/// Compares the whole-image embeddings in two values of the same field.
fn cosine_similarity(first: &Bytes, second: &Bytes) -> Result<f32, ApiError> {
    let decode = |value: &Bytes| {
        Embeddings::from_value(value)
            .map_err(|problem| ApiError::new(Reason::Internal, format!("an embedding {problem}")))
    };
    Ok(dot(&decode(first)?.whole_image, &decode(second)?.whole_image))
}

fn mismatch_error(field: FieldView, similarity: f32) -> ApiError {
    let reason = if similarity < MIN_RELATED_SIMILARITY {
        Reason::VectorSpaceMismatch
    } else {
        Reason::InvalidEmbedding
    };
    let problem = format!(
        "the embedding for the field {:?} does not match the one that the model {:?} computes for this image",
        field.name, field.model
    );
    error_with_advice(reason, &problem, field, similarity)
}

fn rejected_load_error(field: FieldView, similarity: f32) -> ApiError {
    let problem = format!(
        "the remaining embeddings for the field {:?} are rejected, because {MAX_CONSECUTIVE_MISMATCHES} in a row did \
         not match those of the model {:?}",
        field.name, field.model
    );
    error_with_advice(Reason::VectorSpaceMismatch, &problem, field, similarity)
}

fn error_with_advice(reason: Reason, problem: &str, field: FieldView, similarity: f32) -> ApiError {
    let advice = mismatch_advice(field, similarity);
    let message = format!("{problem} (cosine similarity {similarity:.3}, minimum {MIN_SIMILARITY}). {advice}");
    ApiError::new(reason, message)
        .with_metadata("field", &field.name)
        .with_metadata("similarity", similarity)
}

fn mismatch_advice(field: FieldView, similarity: f32) -> String {
    if similarity < MIN_RELATED_SIMILARITY {
        return "Check that you use this model, and pair each embedding with its own image. Another model needs its \
                own field: `omma collection add-field NAME --dimension N`"
            .to_owned();
    }

    let mut advice = "Check that you use the same weights and preprocessing, apply the Exif orientation, and pair \
                      each embedding with its own image"
        .to_owned();
    if is_uncropped_space(field.space_id()) {
        advice.push_str(". If your preprocessing crops images, add the model with --as-published");
    }
    advice
}
