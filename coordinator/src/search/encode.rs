//! Turns the terms of a query into one embedding of one field. Any node can encode pictures and texts.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, not};
use omma_common::schema::built_in::THUMBNAIL;
use omma_common::schema::{FieldView, values};
use omma_common::vector;
use omma_proto::internal::v1::encode_text_response::Subject;
use omma_proto::internal::v1::{self as node, ScoreScale};
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::{self as pb, Filter, SearchTimings};

use super::terms::{self, Term};
use crate::metrics::ENCODE_SECONDS;
use crate::node_client::NodeRequest;
use crate::reads::{any_node, get};
use crate::router::GroupReader;
use crate::validate::{self, QueryTerm};

/// What one field makes of a query.
#[derive(Debug)]
pub(super) struct Encoded<'a> {
    pub(super) field: FieldView<'a>,
    /// See `WeightedField.weight`.
    pub(super) weight: f32,
    /// Packed. `None` if the query names nothing but colors and unknown words.
    pub(super) embedding: Option<Bytes>,
    /// What its scores mean, if that is known.
    pub(super) scale: Option<ScoreScale>,
    /// If the query is one picture, and its hits can be verified: its thumbnail, and its embedding before any
    /// projection.
    pub(super) picture: Option<(Bytes, Bytes)>,
    pub(super) notes: Notes,
}

impl Encoded<'_> {
    /// The model does not know what is wanted. All red things are no answer to "red Kleid".
    pub(super) fn is_unknown(&self) -> bool {
        self.embedding.is_none() && !self.notes.unknown_words.is_empty()
    }
}

/// What the encoder has to say besides an embedding.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// Images that satisfy it rank higher.
    pub(super) boost: Option<Filter>,
    pub(super) unknown_words: Vec<String>,
    /// See `Word.is_common`.
    pub(super) common_words: Vec<String>,
    pub(super) timings: SearchTimings,
}

/// The timings of what took longest to encode.
pub(super) fn slowest<'a>(notes: impl Iterator<Item = &'a Notes>) -> SearchTimings {
    notes
        .map(|notes| notes.timings)
        .max_by_key(|timings| timings.encode.map(|took| (took.seconds, took.nanos)))
        .unwrap_or_default()
}

/// One term, once it is encoded or fetched.
#[derive(Default)]
struct Part {
    embedding: Option<Bytes>,
    /// Empty unless it was asked for.
    thumbnail: Bytes,
    notes: Notes,
}

/// Encodes terms for one field. Those for a projection are encoded for its input, even embeddings, and then projected.
pub(super) struct TermEncoder<'a> {
    pub(super) reader: GroupReader<'a>,
    pub(super) field: FieldView<'a>,
    pub(super) weight: f32,
    /// The query is compared with regions, if there are any.
    pub(super) with_regions: bool,
}

impl<'a> TermEncoder<'a> {
    /// Finds the embedding of each term, and adds them up by their weights. `path` is the query's place in the request.
    pub(super) async fn encode(&self, path: &str, terms: &[QueryTerm]) -> Result<Encoded<'a>, ApiError> {
        let calibration = self.reader.context.cluster().calibration(self.field);
        let (embedding, scale, picture, notes) = match terms {
            [term @ QueryTerm { weight: 1.0, .. }] => {
                let Part {
                    embedding,
                    thumbnail,
                    notes,
                } = Box::pin(self.part(term)).await?;
                let picture = embedding
                    .clone()
                    .filter(|_| !thumbnail.is_empty())
                    .map(|embedding| (thumbnail, embedding));
                let scale = if is_text(term) {
                    calibration.texts
                } else {
                    calibration.images
                };
                (self.projected(embedding).await?, scale, picture, notes)
            }
            _ => {
                let (weighted, notes) = Box::pin(self.weighted(terms)).await?;
                let (sum, scale) = terms::sum(&weighted, calibration, self.field.dimension()).unzip();
                (
                    sum.map(|sum| vector::to_bytes(&sum)),
                    scale.unwrap_or(calibration.texts),
                    None,
                    notes,
                )
            }
        };
        if embedding.is_none() && notes.boost.is_none() && notes.unknown_words.is_empty() {
            return Err(ApiError::field(format!("{path}.terms"), "cancel each other out"));
        }
        Ok(Encoded {
            field: self.field,
            weight: self.weight,
            embedding,
            scale,
            picture,
            notes,
        })
    }

    /// Those of several terms that have an embedding, and the notes of all.
    async fn weighted(&self, terms: &[QueryTerm]) -> Result<(Vec<Term>, Notes), ApiError> {
        let projected = async |term| {
            let part = self.part(term).await?;
            Ok::<_, ApiError>((self.projected(part.embedding).await?, part.notes))
        };
        let parts = try_join_all(terms.iter().map(projected).collect::<Vec<_>>()).await?;
        let mut all = Notes {
            timings: slowest(parts.iter().map(|(_, notes)| notes)),
            ..Notes::default()
        };
        let mut weighted = Vec::new();
        let mut boosts = Vec::new();
        for ((embedding, notes), term) in parts.into_iter().zip(terms) {
            let embedding = embedding.map(|packed| vector::from_bytes(&packed)).transpose();
            let embedding = embedding.map_err(|problem| ApiError::new(Reason::Internal, problem.to_string()))?;
            weighted.extend(embedding.map(|embedding| Term {
                embedding,
                weight: term.weight,
                is_text: is_text(term),
            }));
            boosts.extend(
                notes
                    .boost
                    .map(|boost| if term.weight < 0.0 { not(boost) } else { boost }),
            );
            all.unknown_words.extend(notes.unknown_words);
            all.common_words.extend(notes.common_words);
        }
        Ok((
            weighted,
            Notes {
                boost: (!boosts.is_empty()).then(|| all_of(boosts)),
                ..all
            },
        ))
    }

    async fn projected(&self, embedding: Option<Bytes>) -> Result<Option<Bytes>, ApiError> {
        let (Some(projection), Some(embedding)) = (&self.field.projection, embedding.clone()) else {
            return Ok(embedding);
        };
        let request = node::ProjectEmbeddingRequest {
            projection: Some(projection.clone()),
            embedding,
            client: self.reader.context.client.0,
        };
        Box::pin(any_node::ask(
            self.reader.context,
            "project the query",
            request,
            |_, response| Ok(Some(response.embedding)),
        ))
        .await
    }

    async fn part(&self, QueryTerm { path, target, crop, .. }: &QueryTerm) -> Result<Part, ApiError> {
        let base = self.field.base();
        let embedded = |numbers: &[f32]| Part {
            embedding: Some(vector::to_bytes(numbers)),
            ..Part::default()
        };
        match target {
            Target::Embedding(given) => {
                let mut numbers = given.values.clone();
                validate::embedding(path, &mut numbers, base).map(|()| embedded(&numbers))
            }
            Target::ImageId(id) if crop.is_some() => self.thumbnail(path, id, *crop).await,
            Target::ImageId(id) => {
                // A projection has no regions, so only verification can find the image inside others.
                let is_verified = self.with_regions && base.id != self.field.id && base.regions_field().is_some();
                let needed: Vec<_> = is_verified.then_some(THUMBNAIL).into_iter().chain([base.id]).collect();
                let mut stored = get::image(self.reader, id, &needed).await?.values;
                match values::whole_embedding(&stored, base.id) {
                    Some(own) => Ok(Part {
                        thumbnail: stored.remove(&THUMBNAIL).unwrap_or_default(),
                        ..embedded(&own)
                    }),
                    // The model has not seen the image yet.
                    None => self.thumbnail(path, id, None).await,
                }
            }
            Target::Text(text) => {
                let request = node::EncodeTextRequest {
                    text: text.clone(),
                    vector_space_id: base.space_id().to_owned(),
                    client: self.reader.context.client.0,
                };
                self.ask(path, "encode the text", request).await
            }
            Target::Image(picture) => self.picture(path, picture.clone(), *crop).await,
        }
    }

    async fn picture(&self, path: &str, picture: Bytes, crop: Option<pb::BoundingBox>) -> Result<Part, ApiError> {
        let begun = Instant::now();
        let client = self.reader.context.client.0;
        let base = self.field.base();
        let vector_space_id = base.space_id().to_owned();
        let thumbnail = crop.is_some() || (self.with_regions && base.regions_field().is_some());
        let request = node::EncodeImageRequest {
            content: picture,
            vector_space_id,
            client,
            crop,
            thumbnail,
            ..Default::default()
        };
        let encoded = self.ask(path, "encode the picture", request).await?;
        ENCODE_SECONDS.observe_duration(begun.elapsed());
        Ok(encoded)
    }

    /// Encodes a stored image's thumbnail, or a part of that.
    async fn thumbnail(&self, path: &str, id: &str, crop: Option<pb::BoundingBox>) -> Result<Part, ApiError> {
        let base = self.field.base();
        match get::image(self.reader, id, &[THUMBNAIL])
            .await?
            .values
            .remove(&THUMBNAIL)
        {
            Some(thumbnail) if crop.is_some() || base.has_model() => {
                Box::pin(self.picture(path, thumbnail, crop)).await
            }
            None if crop.is_some() => Err(ApiError::field(
                path,
                "is an image without a thumbnail, which a box needs: send its picture",
            )),
            _ => {
                let problem = format!(
                    "is an image without the field {:?}: search by another one, or put it again",
                    base.name
                );
                Err(ApiError::bad_field(Reason::VectorSpaceMismatch, path, problem))
            }
        }
    }

    /// Lets any node encode the picture or text at `path`.
    async fn ask<R: NodeRequest<Response: Into<Part>>>(
        &self,
        path: &str,
        task: &str,
        request: R,
    ) -> Result<Part, ApiError> {
        validate::encodable(path, std::iter::once(self.field.base()))?;
        let begun = Instant::now();
        let dimension = self.field.base().dimension();
        let checked = |address: &str, response: R::Response| match response.into() {
            Part {
                embedding: Some(packed),
                ..
            } if packed.len() != dimension * 4 => {
                let text = format!(
                    "node {address} encodes to {} numbers; the field's dimension is {dimension}",
                    packed.len() / 4
                );
                Err(ApiError::new(Reason::VectorSpaceMismatch, text))
            }
            part => Ok(part),
        };
        let mut part = any_node::ask(self.reader.context, task, request, checked)
            .await
            .map_err(|mut error| {
                // The node only knows the last part of the path.
                error.fields.iter_mut().for_each(|(named, _)| path.clone_into(named));
                error
            })?;
        part.notes.timings.encode = begun.elapsed().try_into().ok();
        Ok(part)
    }
}

fn is_text(term: &QueryTerm) -> bool {
    matches!(term.target, Target::Text(_))
}

impl From<node::EncodeImageResponse> for Part {
    fn from(encoded: node::EncodeImageResponse) -> Self {
        let [decode, encode_queue, inference] = [encoded.decode_micros, encoded.queue_micros, encoded.inference_micros]
            .map(|micros| Duration::from_micros(micros).try_into().ok());
        let notes = Notes {
            timings: SearchTimings {
                decode,
                encode_queue,
                inference,
                ..Default::default()
            },
            ..Notes::default()
        };
        Self {
            embedding: Some(encoded.embeddings.unwrap_or_default().whole),
            thumbnail: encoded.thumbnail,
            notes,
        }
    }
}

impl From<node::EncodeTextResponse> for Part {
    fn from(
        node::EncodeTextResponse {
            subject,
            unknown_words,
            boost,
            common_words,
        }: node::EncodeTextResponse,
    ) -> Self {
        let embedding = match subject {
            Some(Subject::Embedding(embedding)) => Some(embedding),
            Some(Subject::OnlyColors(_)) => None,
            // It is refused like any embedding of the wrong dimension.
            None => Some(Bytes::new()),
        };
        Self {
            embedding,
            notes: Notes {
                boost,
                unknown_words,
                common_words,
                ..Notes::default()
            },
            ..Self::default()
        }
    }
}
