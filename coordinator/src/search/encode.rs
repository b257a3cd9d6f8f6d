//! Encodes the targets of a query (images, text, embeddings or image IDs) into one embedding for a field. Any shard
//! node can encode images and text.
//!
//! A *projection* field stores the embeddings of another field, its *base*, multiplied by a learned matrix. For other
//! vector fields, `base_field()` is the field itself. *Regions* are parts of a stored image that have their own
//! embeddings.
//!
//! A text encoder may leave two kinds of words out of the embedding. It turns color words into a filter on the images'
//! colors, and it reports words outside its vocabulary as unknown.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use omma_cluster::schema::built_in::{COLORS_NAME, THUMBNAIL};
use omma_cluster::schema::{FieldView, values};
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, any_of, exists, not};
use omma_common::vector;
use omma_nodes::node_client::NodeRequest;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{self as pb, Filter, SearchTimings};
use omma_proto_internal::v1::encode_text_response::Encoding;
use omma_proto_internal::v1::{self as node, Calibration, ScoreScale};
use omma_validate as validate;
use omma_validate::QueryTarget;

use super::combine::{self, WeightedEmbedding};
use crate::metrics::ENCODE_SECONDS;
use crate::reads::{any_node, get};
use crate::router::GroupReader;

/// A query, encoded for one field.
#[derive(Debug)]
pub(super) struct EncodedQuery<'a> {
    pub(super) field: FieldView<'a>,
    /// The weight of this field when the scores of several fields are fused.
    pub(super) weight: f32,
    /// The embedding as packed floats. `None` if the query consists only of colors and unknown words.
    pub(super) embedding: Option<Bytes>,
    /// Converts raw similarity scores to relevance, which is comparable between models. `None` if the model has no
    /// calibration for this kind of query (text or image).
    pub(super) scale: Option<ScoreScale>,
    /// Set if the query is a single image whose hits can be verified geometrically.
    pub(super) image: Option<QueryImage>,
    pub(super) details: EncodingDetails,
}

/// The inputs of geometric verification, which locates the query image in the hits by comparing thumbnails.
#[derive(Debug)]
pub(super) struct QueryImage {
    pub(super) thumbnail: Bytes,
    /// The embedding before any projection.
    pub(super) embedding: Bytes,
}

impl EncodedQuery<'_> {
    /// Returns whether the model knows none of the words other than colors. Such a query must not match by color alone:
    /// if the model does not know the German "Kleid" (dress), "red Kleid" should not return everything that is red.
    pub(super) fn has_only_unknown_words(&self) -> bool {
        self.embedding.is_none() && !self.details.unknown_words.is_empty()
    }
}

/// The encoder's output apart from the embedding.
#[derive(Debug, Default)]
pub(super) struct EncodingDetails {
    /// Images that match this filter rank higher. It tests for the colors in the query.
    pub(super) color_condition: Option<Filter>,
    /// The words that are not in the model's vocabulary.
    pub(super) unknown_words: Vec<String>,
    /// The words that the text encoder considers everyday vocabulary. Keyword search gives them a lower score in file
    /// names, and no typo tolerance.
    pub(super) common_words: Vec<String>,
    /// The query asks for a color and an object, such as "red jacket".
    pub(super) names_colored_object: bool,
    /// The embedding says only what the query negates, because the model does not know what it asks for.
    pub(super) knows_only_negations: bool,
    pub(super) timings: SearchTimings,
}

/// Returns the timings of the slowest encoding.
pub(super) fn slowest_timings<'a>(details: impl Iterator<Item = &'a EncodingDetails>) -> SearchTimings {
    details
        .map(|details| details.timings)
        .max_by_key(|timings| timings.encode.map(|duration| (duration.seconds, duration.nanos)))
        .unwrap_or_default()
}

/// One target of a query, after it has been encoded or read from a stored image.
#[derive(Default)]
struct EncodedTarget {
    embedding: Option<Bytes>,
    /// Empty unless it is needed for verification.
    thumbnail: Bytes,
    details: EncodingDetails,
}

/// Encodes queries for one field. For a projection, each target is encoded for the input field and then projected.
pub(super) struct QueryEncoder<'a> {
    pub(super) reader: GroupReader<'a>,
    pub(super) field: FieldView<'a>,
    pub(super) weight: f32,
    /// Whether the query is also compared with the embeddings of image regions, if the field has any.
    pub(super) with_regions: bool,
}

impl<'a> QueryEncoder<'a> {
    /// Embeds each target, and combines the embeddings by weight. `path` is the query's location in the request.
    pub(super) async fn encode(&self, path: &str, targets: &[QueryTarget]) -> Result<EncodedQuery<'a>, ApiError> {
        let calibration = self.reader.context.cluster().calibration(self.field);
        let query = match targets {
            [target @ QueryTarget { weight: 1.0, .. }] => Box::pin(self.encode_single(target, calibration)).await?,
            _ => Box::pin(self.encode_weighted(targets, calibration)).await?,
        };

        if query.embedding.is_none()
            && query.details.color_condition.is_none()
            && query.details.unknown_words.is_empty()
        {
            return Err(ApiError::invalid_field(
                format!("{path}.targets"),
                "cancel each other out",
            ));
        }
        Ok(query)
    }

    async fn encode_single(
        &self,
        target: &QueryTarget,
        calibration: Calibration,
    ) -> Result<EncodedQuery<'a>, ApiError> {
        let EncodedTarget {
            embedding,
            thumbnail,
            details,
        } = self.encode_target(target).await?;
        let image = if thumbnail.is_empty() {
            None
        } else {
            embedding.clone().map(|embedding| QueryImage { thumbnail, embedding })
        };
        let scale = if is_text(target) {
            calibration.text_queries
        } else {
            calibration.image_queries
        };

        Ok(EncodedQuery {
            field: self.field,
            weight: self.weight,
            embedding: self.project(embedding).await?,
            scale,
            image,
            details,
        })
    }

    async fn encode_weighted(
        &self,
        targets: &[QueryTarget],
        calibration: Calibration,
    ) -> Result<EncodedQuery<'a>, ApiError> {
        let encode_and_project = async |target| {
            let encoding = self
                .encode_target(target)
                .await
                .or_else(|error| report_negated_phrase_as_unknown(target, error))?;
            Ok::<_, ApiError>((self.project(encoding.embedding).await?, encoding.details))
        };
        let pending_encodings: Vec<_> = targets.iter().map(encode_and_project).collect();
        let encodings = try_join_all(pending_encodings).await?;

        let mut merged_details = EncodingDetails {
            timings: slowest_timings(encodings.iter().map(|(_, details)| details)),
            knows_only_negations: knows_only_negations(targets, &encodings),
            ..EncodingDetails::default()
        };
        let mut embeddings = Vec::new();
        let mut color_conditions = Vec::new();
        for ((embedding, details), target) in encodings.into_iter().zip(targets) {
            if let Some(bytes) = embedding {
                let embedding = vector::from_bytes(&bytes)
                    .map_err(|problem| ApiError::new(Reason::Internal, problem.to_string()))?;
                embeddings.push(WeightedEmbedding {
                    embedding,
                    weight: target.weight,
                    is_text: is_text(target),
                });
            }
            if let Some(colors) = details.color_condition {
                // An image whose colors are unknown passes, whether the color is wanted or not.
                let lacks = |colors| any_of([not(colors), not(exists(COLORS_NAME))]);
                color_conditions.push(if target.weight < 0.0 { lacks(colors) } else { colors });
            }
            merged_details.unknown_words.extend(details.unknown_words);
            merged_details.common_words.extend(details.common_words);
            merged_details.names_colored_object |= details.names_colored_object && target.weight > 0.0;
        }
        merged_details.color_condition = (!color_conditions.is_empty()).then(|| all_of(color_conditions));

        // Both are `None` if there are no embeddings, as for a query of color words only, or if they cancel out.
        let (sum, scale) = combine::weighted_sum(&embeddings, calibration, self.field.dimension()).unzip();
        Ok(EncodedQuery {
            field: self.field,
            weight: self.weight,
            embedding: sum.map(|sum| vector::to_bytes(&sum)),
            scale: scale.unwrap_or(calibration.text_queries),
            image: None,
            details: merged_details,
        })
    }

    /// Applies the field's projection to `embedding`, if it has one.
    async fn project(&self, embedding: Option<Bytes>) -> Result<Option<Bytes>, ApiError> {
        let Some(projection) = &self.field.projection else {
            return Ok(embedding);
        };
        let Some(embedding) = embedding else { return Ok(None) };

        let request = node::ProjectEmbeddingRequest {
            weights: projection.weights.clone(),
            embedding,
            client: self.reader.context.client.0,
        };
        Box::pin(any_node::send(
            self.reader.context,
            "project the query",
            request,
            |_, response| Ok(Some(response.embedding)),
        ))
        .await
    }

    async fn encode_target(&self, target: &QueryTarget) -> Result<EncodedTarget, ApiError> {
        let QueryTarget { path, input, crop, .. } = target;
        let base = self.field.base_field();
        let from_embedding = |components: &[f32]| EncodedTarget {
            embedding: Some(vector::to_bytes(components)),
            ..EncodedTarget::default()
        };

        match input {
            Target::Embedding(embedding) => {
                let mut components = embedding.values.clone();
                validate::embedding(path, &mut components, base)?;
                Ok(from_embedding(&components))
            }
            Target::ImageId(id) if crop.is_some() => self.encode_thumbnail(path, id, *crop).await,
            Target::ImageId(id) => {
                // Only the base field has region embeddings. A search of its projection therefore relies on geometric
                // verification to find this image inside other images, and verification needs the thumbnail.
                let is_projection = base.id != self.field.id;
                let needs_thumbnail = self.with_regions && is_projection && base.regions_field().is_some();
                let field_ids = if needs_thumbnail {
                    vec![THUMBNAIL, base.id]
                } else {
                    vec![base.id]
                };
                let mut stored_values = get::image(self.reader, id, &field_ids).await?.values;
                match values::whole_image_embedding(&stored_values, base.id) {
                    Some(embedding) => Ok(EncodedTarget {
                        thumbnail: stored_values.remove(&THUMBNAIL).unwrap_or_default(),
                        ..from_embedding(&embedding)
                    }),
                    // The field has not been backfilled for this image yet.
                    None => self.encode_thumbnail(path, id, None).await,
                }
            }
            Target::Text(text) => {
                let request = node::EncodeTextRequest {
                    text: text.clone(),
                    vector_space_id: base.space_id().to_owned(),
                    client: self.reader.context.client.0,
                };
                self.run_encoder(path, "encode the text", request).await
            }
            Target::Image(content) => self.encode_image(path, content.clone(), *crop).await,
        }
    }

    async fn encode_image(
        &self,
        path: &str,
        content: Bytes,
        crop: Option<pb::BoundingBox>,
    ) -> Result<EncodedTarget, ApiError> {
        let started = Instant::now();
        let client = self.reader.context.client.0;
        let base = self.field.base_field();
        let vector_space_id = base.space_id().to_owned();
        let needs_thumbnail = crop.is_some() || (self.with_regions && base.regions_field().is_some());
        let request = node::EncodeImageRequest {
            content,
            vector_space_id,
            client,
            crop,
            thumbnail: needs_thumbnail,
            ..Default::default()
        };

        let encoding = self.run_encoder(path, "encode the image", request).await?;
        ENCODE_SECONDS.observe_duration(started.elapsed());
        Ok(encoding)
    }

    /// Encodes the thumbnail of a stored image, or a crop of it.
    async fn encode_thumbnail(
        &self,
        path: &str,
        id: &str,
        crop: Option<pb::BoundingBox>,
    ) -> Result<EncodedTarget, ApiError> {
        let base = self.field.base_field();
        let mut image = get::image(self.reader, id, &[THUMBNAIL]).await?;
        match image.values.remove(&THUMBNAIL) {
            Some(thumbnail) if crop.is_some() || base.has_model() => {
                Box::pin(self.encode_image(path, thumbnail, crop)).await
            }
            None if crop.is_some() => Err(ApiError::invalid_field(
                path,
                "is an image without a thumbnail, so it cannot be cropped: send the image file instead",
            )),
            _ => {
                let problem = format!(
                    "is an image without the field {:?}: search another field, or upsert the image again",
                    base.name
                );
                Err(ApiError::invalid_field_with_reason(
                    Reason::VectorSpaceMismatch,
                    path,
                    problem,
                ))
            }
        }
    }

    /// Sends an encoding request to any node, and checks the dimension of the result.
    async fn run_encoder<R: NodeRequest<Response: Into<EncodedTarget>>>(
        &self,
        path: &str,
        task: &str,
        request: R,
    ) -> Result<EncodedTarget, ApiError> {
        validate::check_has_model(path, std::iter::once(self.field.base_field()))?;
        let started = Instant::now();
        let dimension = self.field.base_field().dimension();
        let check_dimension = |address: &str, response: R::Response| match response.into() {
            EncodedTarget {
                embedding: Some(packed),
                ..
            } if packed.len() != dimension * size_of::<f32>() => {
                let message = format!(
                    "node {address} returned an embedding with {} dimensions; the field's dimension is {dimension}",
                    packed.len() / size_of::<f32>()
                );
                Err(ApiError::new(Reason::VectorSpaceMismatch, message))
            }
            encoding => Ok(encoding),
        };

        let mut encoding = any_node::send(self.reader.context, task, request, check_dimension)
            .await
            .map_err(|mut error| {
                // The node does not know where the target is in the client's request, so put that path into its error.
                for (field_path, _) in &mut error.fields {
                    path.clone_into(field_path);
                }
                error
            })?;
        encoding.details.timings.encode = started.elapsed().try_into().ok();
        Ok(encoding)
    }
}

/// Turns the `error` of a negated phrase into an unknown word. The built-in model rejects a text such as "small", which
/// names no object, but "a dog, not small" must not fail because of that.
fn report_negated_phrase_as_unknown(target: &QueryTarget, error: ApiError) -> Result<EncodedTarget, ApiError> {
    match &target.input {
        Target::Text(text) if target.is_negated_phrase && error.reason == Reason::InvalidArgument => {
            let mut encoding = EncodedTarget::default();
            encoding.details.unknown_words.push(text.to_lowercase());
            Ok(encoding)
        }
        _ => Err(error),
    }
}

/// Whether a negated phrase has an embedding, while all positive targets are texts that the model does not know.
fn knows_only_negations(targets: &[QueryTarget], encodings: &[(Option<Bytes>, EncodingDetails)]) -> bool {
    let pairs = || targets.iter().zip(encodings);
    let mut wanted = pairs().filter(|(target, _)| target.weight > 0.0).peekable();
    wanted.peek().is_some()
        && wanted.all(|(_, (embedding, details))| embedding.is_none() && !details.unknown_words.is_empty())
        && pairs().any(|(target, (embedding, _))| target.is_negated_phrase && embedding.is_some())
}

fn is_text(target: &QueryTarget) -> bool {
    matches!(target.input, Target::Text(_))
}

impl From<node::EncodeImageResponse> for EncodedTarget {
    fn from(response: node::EncodeImageResponse) -> Self {
        let duration = |micros| Duration::from_micros(micros).try_into().ok();
        let details = EncodingDetails {
            timings: SearchTimings {
                decode: duration(response.decode_micros),
                encode_queue: duration(response.queue_micros),
                inference: duration(response.inference_micros),
                ..Default::default()
            },
            ..EncodingDetails::default()
        };
        Self {
            embedding: Some(response.embeddings.unwrap_or_default().whole),
            thumbnail: response.thumbnail,
            details,
        }
    }
}

impl From<node::EncodeTextResponse> for EncodedTarget {
    fn from(response: node::EncodeTextResponse) -> Self {
        let node::EncodeTextResponse {
            encoding,
            unknown_words,
            color_condition,
            common_words,
            names_colored_object,
        } = response;
        let embedding = match encoding {
            Some(Encoding::Embedding(embedding)) => Some(embedding),
            Some(Encoding::OnlyColors(_)) => None,
            // The response is malformed. Use an empty embedding, which the dimension check in `run_encoder` rejects.
            None => Some(Bytes::new()),
        };
        Self {
            embedding,
            details: EncodingDetails {
                color_condition,
                unknown_words,
                common_words,
                names_colored_object,
                ..EncodingDetails::default()
            },
            ..Self::default()
        }
    }
}
