//! Turns the images of a put into records. A picture is decoded once, for its thumbnail and all models.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::StreamExt;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::{boxes as boxes_of, join, of_boxes, retain_kept};
use omma_common::ids::{FIRST_VECTOR, VectorId};
use omma_common::retry::Backoff;
use omma_common::vector::{normalise, to_bytes};
use omma_encoder::{Encoded, Flow, LoadedModel};
use omma_proto::internal::v1::{EncodePictureRequest, GroupRequestHeader, PutRecord};
use omma_proto::v1::new_image::Content;
use omma_proto::v1::{BoundingBox, Embedding, NamedVector, NewImage};
use tonic::Code;

use super::encode::count_refusal;
use super::{ApiResult, errors};
use crate::images::colours::{self, add_colours};
use crate::images::{ImageState, StoredPicture};
use crate::node::encoders::{parts, request_for};
use crate::node::{Node, blocking};

/// Most pictures of one request that wait for the encoder at once. The limit leaves room for other requests.
const MAX_CONCURRENT_PICTURES: usize = 32;

/// Prepares the records of one put.
pub(super) struct RecordBuilder<'a> {
    pub(super) node: &'a Node,
    pub(super) state: &'a ImageState,
    pub(super) header: &'a GroupRequestHeader,
    pub(super) flow: Flow,
    pub(super) deadline: Deadline,
}

impl RecordBuilder<'_> {
    /// The record of each image, or its permanent error. A temporary error fails the whole call, so that the client can retry
    /// it.
    pub(super) async fn records(&self, images: Vec<NewImage>) -> ApiResult<Vec<ApiResult<PutRecord>>> {
        let images = images.into_iter().enumerate();
        let records = futures::stream::iter(images.map(|(position, image)| self.record(position, image)));
        let mut records = records.buffered(MAX_CONCURRENT_PICTURES);
        let mut prepared = Vec::new();
        while let Some(record) = records.next().await {
            match record {
                Err(error) if !matches!(error.reason.code(), Code::InvalidArgument | Code::FailedPrecondition) => {
                    return Err(error);
                }
                record => prepared.push(record),
            }
        }
        Ok(prepared)
    }

    async fn record(&self, position: usize, image: NewImage) -> ApiResult<PutRecord> {
        let NewImage {
            id,
            content,
            attributes,
            mut file_attributes,
            reencode,
            if_match,
            if_absent,
            embeddings,
            amend,
            boxes,
            ..
        } = image;
        file_attributes.extend(of_boxes(&boxes));
        let expected_etag = (if_absent || !if_match.is_empty()).then_some(if_match);
        let named = embeddings.into_iter().map(|(name, embedding)| self.sent(|vector| vector.name == name, embedding));
        let embeddings = named.collect::<ApiResult<BTreeMap<_, _>>>()?;
        let mut record = PutRecord {
            id,
            embeddings,
            attributes,
            reencoded: reencode,
            expected_etag,
            amends: amend,
            ..Default::default()
        };
        match content {
            Some(Content::Embedding(embedding)) => {
                record.embeddings.extend([self.sent(|vector| vector.id == FIRST_VECTOR, embedding)?])
            }
            Some(Content::Picture(picture)) => {
                let stored = self.picture(position, &record.id, picture, reencode, boxes_of(&file_attributes)).await?;
                add_colours(&mut record.attributes, stored.colours);
                let mut of_file = stored.file_attributes;
                of_file.extend(file_attributes);
                retain_kept(&mut of_file, self.header.keep_places);
                join(&mut record.attributes, of_file);
                record.embeddings.extend(stored.embeddings);
                (record.thumbnail, record.content_digest) = (stored.thumbnail, stored.content_digest);
            }
            None if record.embeddings.is_empty() => return Err(errors::missing("content")),
            None => {}
        }
        Ok(record)
    }

    /// An embedding that the client has sent for the vector that `is_meant`.
    fn sent(&self, is_meant: impl Fn(&&NamedVector) -> bool, mut embedding: Embedding) -> ApiResult<(VectorId, Bytes)> {
        let invalid = |problem: String| ApiError::bad_field(Reason::InvalidEmbedding, "embedding", problem);
        let vector = self
            .header
            .vectors
            .iter()
            .find(is_meant)
            .ok_or_else(|| invalid("is for a vector that was dropped".into()))?;
        normalise(&mut embedding.values, dimension(vector)).map_err(|e| invalid(e.to_string()))?;
        Ok((vector.id, to_bytes(&embedding.values)))
    }

    /// What the record stores of a picture. A picture that is already stored only passes through the models whose vectors it
    /// lacks, unless it is to be encoded again. `boxes` replace those that it has, unless there are none.
    async fn picture(
        &self,
        position: usize,
        id: &str,
        picture: Bytes,
        reencode: bool,
        boxes: Vec<BoundingBox>,
    ) -> ApiResult<StoredPicture> {
        let (state, uid, id, bytes) = (self.state.clone(), self.header.collection_uid, id.to_owned(), picture.clone());
        let (content_digest, stored) = blocking(move || {
            let digest = Bytes::copy_from_slice(blake3::hash(&bytes).as_bytes());
            (digest.clone(), if reencode { Ok(None) } else { state.stored(uid, &id, &digest) })
        })
        .await;
        let (stored, vectors) = (stored?, || self.header.vectors.iter().filter(|vector| !vector.model.is_empty()));
        let is_new = stored.is_none();
        let mut found = stored.unwrap_or(StoredPicture { content_digest, ..StoredPicture::default() });
        let stored_boxes = boxes_of(&found.file_attributes);
        let (has_new_boxes, boxes) =
            if boxes.is_empty() { (false, stored_boxes) } else { (boxes != stored_boxes, boxes) };
        // Applying the command would keep the old regions, so these cannot be left to a job.
        let is_outdated = |vector: &NamedVector| vector.regions && has_new_boxes && !is_new;
        // Supplied embeddings are no part of what was sent. Applying the command keeps them.
        found.embeddings.retain(|id, _| vectors().any(|vector| vector.id == *id));
        // A job can only follow from a thumbnail.
        let can_follow = if is_new { !self.header.without_thumbnails } else { !found.thumbnail.is_empty() };
        let lacking = vectors()
            .filter(|v| is_outdated(v) || !(found.embeddings.contains_key(&v.id) || v.background && can_follow));
        let with_model = |vector| (vector, self.node.models.for_parts(space_id(vector), parts(vector), &boxes));
        let (here, elsewhere): (Vec<_>, Vec<_>) = lacking.map(with_model).partition(|(_, model)| model.is_some());
        // An image from an older backup has none.
        let is_unread = found.file_attributes.is_empty();
        if is_unread || !here.is_empty() {
            let models: Vec<_> = here.iter().filter_map(|(_, model)| model.clone()).collect();
            let encoded = self.encode(position, &picture, &models, is_new && can_follow).await?;
            found
                .embeddings
                .extend(here.iter().zip(&encoded.embeddings).map(|((v, _), values)| (v.id, to_bytes(values))));
            if is_unread {
                found.file_attributes = encoded.file_attributes;
            }
            if is_new {
                (found.thumbnail, found.colours) = (encoded.thumbnail, Some(colours::value(&encoded.colours)));
            }
        }
        for (vector, _) in elsewhere {
            let request = EncodePictureRequest {
                client: self.flow.client,
                ..request_for(vector, picture.clone(), boxes.clone())
            };
            found.embeddings.insert(vector.id, self.node.encode_anywhere(request, self.deadline).await?);
        }
        Ok(found)
    }

    async fn encode(
        &self,
        position: usize,
        picture: &Bytes,
        models: &[LoadedModel],
        thumbnail: bool,
    ) -> ApiResult<Encoded> {
        let mut backoff = Backoff::in_cluster();
        loop {
            let encoded = self.node.encoder.encode(picture.clone(), models, self.flow, self.deadline, thumbnail).await;
            match encoded.inspect_err(count_refusal) {
                // While the encoder is full, only a request's first picture is refused. Later ones wait: otherwise finished
                // work would be lost, and two requests could make each other fail again and again.
                Err(e) if e.reason == Reason::Overloaded && position > 0 && backoff.sleep(self.deadline).await => {}
                encoded => return encoded,
            }
        }
    }
}

pub(super) fn space_id(vector: &NamedVector) -> &str {
    vector.vector_space.as_ref().map_or("", |space| &space.id)
}

pub(super) fn dimension(vector: &NamedVector) -> usize {
    vector.vector_space.as_ref().map_or(0, |space| space.dimension as usize)
}
