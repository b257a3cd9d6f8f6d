//! Turns the target of a query into one embedding of one named vector. Any node can encode pictures and texts.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, not};
use omma_common::models::SENTENCES_ADVICE;
use omma_common::regions::regions_of;
use omma_common::vector;
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::encode_text_response::Subject;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;

use super::any_node;
use super::get::{embedding_of, stored_image};
use super::mixture::{self, Term};
use super::validate::{self, QueryTerm};
use crate::cluster_map::map::{dimension, space_id};
use crate::metrics::ENCODE_SECONDS;
use crate::node_client::NodeRequest;
use crate::router::GroupReader;
use crate::scatter::merge::EncodedQuery;

/// One part of a target, once it is encoded or fetched.
struct Part {
    subject: Subject,
    /// All else that the part adds to the query.
    rest: EncodedQuery,
}

/// Finds the embeddings of a query's parts for one named vector.
pub(super) struct TargetResolver<'a> {
    pub(super) reader: GroupReader<'a>,
    pub(super) vector: &'a pb::NamedVector,
    /// The query is compared with the vector's regions, if it has any.
    pub(super) with_regions: bool,
}

impl TargetResolver<'_> {
    /// Finds the embedding of each part and adds them up by weight.
    pub(super) async fn resolve(&self, path: &str, mut parts: Vec<QueryTerm>) -> Result<EncodedQuery, ApiError> {
        let calibration =
            self.reader.context.cluster().traits(self.vector).and_then(|traits| traits.calibration).unwrap_or_default();
        let is_text = |part: &QueryTerm| matches!(part.target, Target::Text(_));
        if let [QueryTerm { weight: 1.0, .. }] = parts[..]
            && let Some(part) = parts.pop()
        {
            let scale = if is_text(&part) { calibration.texts } else { calibration.pictures };
            let Part { subject, rest } = Box::pin(self.part(part)).await?;
            return match subject {
                Subject::Embedding(embedding) => Ok(self.with_embedding(embedding, EncodedQuery { scale, ..rest })),
                Subject::OnlyColours(_) => self.resolve_colours_only(EncodedQuery { scale, ..rest }),
            };
        }
        let kinds: Vec<_> = parts.iter().map(|part| (part.weight, is_text(part))).collect();
        let encoded = try_join_all(parts.into_iter().map(|part| self.part(part))).await?;
        let (mut whole, mut preferred, mut terms) = (EncodedQuery::default(), Vec::new(), Vec::new());
        let longest =
            encoded.iter().map(|part| part.rest.timings).max_by_key(|t| t.encode.map(|t| (t.seconds, t.nanos)));
        whole.timings = longest.unwrap_or_default();
        for (Part { subject, rest: part }, (weight, is_text)) in encoded.into_iter().zip(kinds) {
            if let Subject::Embedding(bytes) = subject {
                let embedding =
                    vector::from_bytes(&bytes).map_err(|e| ApiError::new(Reason::Internal, e.to_string()))?;
                terms.push(Term { embedding, weight, is_text });
            }
            whole.without.extend(part.without);
            whole.unknown_words.extend(part.unknown_words);
            preferred.extend(part.preferred.map(|filter| if weight < 0.0 { not(filter) } else { filter }));
        }
        whole.preferred = (!preferred.is_empty()).then(|| all_of(preferred));
        match mixture::sum(&terms, calibration, dimension(self.vector)) {
            Some((sum, scale)) => Ok(self.with_embedding(vector::to_bytes(&sum), EncodedQuery { scale, ..whole })),
            None if whole.preferred.is_some() || !whole.unknown_words.is_empty() => {
                self.resolve_colours_only(EncodedQuery { scale: calibration.texts, ..whole })
            }
            None => Err(ApiError::field(format!("{path}.mixture"), "has parts that cancel each other out")),
        }
    }

    /// Resolves a target whose texts name no known thing. If they only name colours, its embedding is about equally far
    /// from all images, so that the colours decide.
    fn resolve_colours_only(&self, encoded: EncodedQuery) -> Result<EncodedQuery, ApiError> {
        if !encoded.unknown_words.is_empty() {
            let words: Vec<_> = encoded.unknown_words.iter().map(|word| format!("{word:?}")).collect();
            let advice = SENTENCES_ADVICE.replace("COLLECTION", &self.reader.collection.entry.name);
            let text = format!("the model does not know {}. {advice}", words.join(", "));
            return Err(ApiError::new(Reason::InvalidArgument, text));
        }
        let dimension = dimension(self.vector);
        let value = 1.0 / (dimension as f32).sqrt();
        Ok(self.with_embedding(vector::to_bytes(&vec![value; dimension]), encoded))
    }

    fn with_embedding(&self, embedding: bytes::Bytes, query: EncodedQuery) -> EncodedQuery {
        let missing_score = query.scale.map_or(0.0, |scale| scale.unrelated);
        let (vector_id, regions_id) = (self.vector.id, self.regions().map_or(0, |regions| regions.id));
        let vectors = vec![node::VectorQuery { vector_id, embedding, weight: 1.0, missing_score, regions_id }];
        EncodedQuery { vectors, names: vec![self.vector.name.clone()], ..query }
    }

    fn regions(&self) -> Option<&pb::NamedVector> {
        regions_of(self.vector, &self.reader.collection.entry.vectors).filter(|_| self.with_regions)
    }

    /// For a projection, each target is one of its source, even an embedding.
    async fn part(&self, term: QueryTerm) -> Result<Part, ApiError> {
        let Some(projection) = self.vector.projection.clone() else {
            return self.own_part(term).await;
        };
        let source =
            TargetResolver { vector: self.reader.collection.source_of(self.vector), with_regions: false, ..*self };
        let mut part = Box::pin(source.own_part(term)).await?;
        if let Subject::Embedding(embedding) = &mut part.subject {
            let request = node::ProjectEmbeddingRequest { projection: Some(projection), embedding: embedding.clone() };
            let projected = any_node::ask(self.reader.context, "project the query", request, |_, answer| Ok(answer));
            *embedding = Box::pin(projected).await?.embedding;
        }
        Ok(part)
    }

    async fn own_part(&self, QueryTerm { field, target, crop, .. }: QueryTerm) -> Result<Part, ApiError> {
        match target {
            Target::Embedding(mut embedding) => {
                validate::embedding(&field, &mut embedding.values, self.vector)?;
                Ok(Part { subject: Subject::Embedding(vector::to_bytes(&embedding.values)), rest: Default::default() })
            }
            Target::ImageId(id) => {
                let Part { subject, rest } = match crop {
                    Some(_) => self.thumbnail(&field, &id, crop).await?,
                    None => self.stored(&field, &id).await?,
                };
                Ok(Part { subject, rest: EncodedQuery { without: vec![id], ..rest } })
            }
            Target::Text(text) => {
                let vector_space_id = space_id(self.vector).to_owned();
                self.encode(&field, "encode the text", node::EncodeTextRequest { text, vector_space_id }).await
            }
            Target::Picture(picture) => self.picture(&field, picture, crop).await,
        }
    }

    async fn picture(
        &self,
        field: &str,
        picture: bytes::Bytes,
        crop: Option<pb::BoundingBox>,
    ) -> Result<Part, ApiError> {
        let (begun, client, vector_space_id) =
            (Instant::now(), self.reader.context.client.0, space_id(self.vector).to_owned());
        // For a second look.
        let thumbnail = crop.is_some() || self.regions().is_some();
        let request =
            node::EncodePictureRequest { picture, vector_space_id, client, crop, thumbnail, ..Default::default() };
        let encoded = self.encode(field, "encode the picture", request).await?;
        ENCODE_SECONDS.observe_duration(begun.elapsed());
        Ok(encoded)
    }

    /// The embedding of a stored image. If the model has not seen the image yet, it gets the thumbnail now.
    async fn stored(&self, field: &str, id: &str) -> Result<Part, ApiError> {
        if let Some(stored) = embedding_of(&mut stored_image(self.reader, id, false).await?, self.vector) {
            return Ok(Part { subject: Subject::Embedding(vector::to_bytes(&stored)), rest: Default::default() });
        }
        self.thumbnail(field, id, None).await
    }

    /// The embedding of a stored image's thumbnail, or of a part of that.
    async fn thumbnail(&self, field: &str, id: &str, crop: Option<pb::BoundingBox>) -> Result<Part, ApiError> {
        let thumbnail = stored_image(self.reader, id, true).await?.thumbnail;
        if thumbnail.is_empty() && crop.is_some() {
            return Err(ApiError::field(field, "is an image without a thumbnail, which a box needs: send its picture"));
        }
        if crop.is_none() && (thumbnail.is_empty() || self.vector.model.is_empty()) {
            let problem = format!(
                "is an image without the vector {:?}: search by another one, or put it again",
                self.vector.name
            );
            return Err(ApiError::bad_field(Reason::VectorSpaceMismatch, field, problem));
        }
        Box::pin(self.picture(field, thumbnail.into(), crop)).await
    }

    /// Lets any node encode the picture or text in `field`.
    async fn encode<R>(&self, field: &str, what: &str, request: R) -> Result<Part, ApiError>
    where
        R: NodeRequest<Response: Into<Part>>,
    {
        validate::encodable(field, std::slice::from_ref(self.vector))?;
        let (begun, dimension) = (Instant::now(), dimension(self.vector));
        let checked = |address: &str, answer: R::Response| match answer.into() {
            Part { subject: Subject::Embedding(bytes), .. } if bytes.len() != dimension * 4 => {
                let text = format!(
                    "node {address} encodes to {} numbers; the vector's dimension is {dimension}",
                    bytes.len() / 4
                );
                Err(ApiError::new(Reason::VectorSpaceMismatch, text))
            }
            part => Ok(part),
        };
        let mut encoded = any_node::ask(self.reader.context, what, request, checked).await.map_err(|mut error| {
            // The node only knows the last part of the field's path.
            error.fields.iter_mut().for_each(|(named, _)| field.clone_into(named));
            error
        })?;
        encoded.rest.timings.encode = begun.elapsed().try_into().ok();
        Ok(encoded)
    }
}

impl From<node::EncodePictureResponse> for Part {
    fn from(encoded: node::EncodePictureResponse) -> Self {
        let micros = |micros| Duration::from_micros(micros).try_into().ok();
        let timings = pb::SearchTimings {
            decode: micros(encoded.decode_micros),
            encode_queue: micros(encoded.queue_micros),
            inference: micros(encoded.inference_micros),
            ..Default::default()
        };
        Self {
            subject: Subject::Embedding(encoded.embedding),
            rest: EncodedQuery { timings, thumbnail: encoded.thumbnail, ..Default::default() },
        }
    }
}

impl From<node::EncodeTextResponse> for Part {
    fn from(node::EncodeTextResponse { subject, unknown_words, preferred }: node::EncodeTextResponse) -> Self {
        // An answer without a subject is refused like any embedding of the wrong dimension.
        let subject = subject.unwrap_or(Subject::Embedding(Default::default()));
        Self { subject, rest: EncodedQuery { unknown_words, preferred, ..Default::default() } }
    }
}
