//! Finds the copies of a query's picture, of images of any collection, and of the pictures of a put. Also locates
//! a query's picture in its hits.

use omma_common::deadline::Deadline;
use omma_common::file_attributes;
use omma_common::vector::to_bytes;
use omma_encoder::Flow;
use omma_proto::internal::v1::{
    FindCopiesRequest, FindCopiesResponse, LocatePictureRequest, LocatePictureResponse, PutRecord,
};
use omma_proto::v1::{CopiesOfImage, FoundCopy};

use super::encode::count_refusal;
use super::records::{RecordBuilder, dimension, space_id};
use super::{ApiResult, ShardApi};
use crate::node::duplicates::{Finder, Subject};
use crate::node::remote::Purpose;

impl ShardApi {
    pub(super) async fn copies(&self, request: FindCopiesRequest, deadline: Deadline) -> ApiResult<FindCopiesResponse> {
        let (FindCopiesRequest { header, picture, images, are_stored, client }, node) = (request, &*self.node);
        let finder = Finder::new(node, self.local_replica(header)?.1, Purpose::Request { client }, deadline)?;
        let ids: Vec<_> = images.iter().map(|image| image.id.clone()).collect();
        let mut subjects: Vec<_> = images.into_iter().map(|image| Subject::of(image, finder.vector())).collect();
        subjects.iter_mut().filter(|_| !are_stored).for_each(|subject| subject.id.clear());
        if !picture.is_empty() {
            // Without the model, another node encodes the thumbnail.
            let (model, flow) = (node.models.get(space_id(finder.vector())), Flow { client, urgent: true });
            let digest = blake3::hash(&picture);
            let encoded = node.encoder.encode(picture, model.as_slice(), flow, deadline, true).await;
            let encoded = encoded.inspect_err(count_refusal)?;
            let embedding = to_bytes(&encoded.embeddings.concat());
            subjects.push(Subject::new("", digest.as_bytes(), embedding, encoded.thumbnail, &encoded.file_attributes));
        }
        let found = finder.copies(subjects).await?.into_iter().zip(ids.into_iter().chain([String::new()]));
        Ok(FindCopiesResponse { found: found.map(|(copies, id)| CopiesOfImage { id, copies }).collect() })
    }

    pub(super) async fn locate(
        &self,
        request: LocatePictureRequest,
        deadline: Deadline,
    ) -> ApiResult<LocatePictureResponse> {
        let LocatePictureRequest { part, thumbnails, client } = request;
        let found = self.node.comparer.locate(part, thumbnails, client, deadline).await?;
        Ok(LocatePictureResponse {
            boxes: (0..).zip(found).filter_map(|(position, at)| Some((position, at?))).collect(),
        })
    }
}

impl RecordBuilder<'_> {
    /// The stored copies of each record that `asks` for them.
    pub(super) async fn copies(
        &self,
        records: &[ApiResult<PutRecord>],
        asks: &[bool],
    ) -> ApiResult<Vec<Vec<FoundCopy>>> {
        if !asks.contains(&true) {
            return Ok(vec![Vec::new(); records.len()]);
        }
        let purpose = Purpose::Request { client: self.flow.client };
        let finder = Finder::new(self.node, self.header.clone(), purpose, self.deadline)?;
        let subject = |(record, asks): (&ApiResult<PutRecord>, &bool)| match record {
            Ok(record) if *asks => {
                let mut embedding = record.embeddings.get(&finder.vector().id).cloned().unwrap_or_default();
                // The views of a long picture follow.
                embedding.truncate(dimension(finder.vector()) * size_of::<f32>());
                let file = file_attributes::split(&mut record.attributes.clone());
                Subject::new(&record.id, &record.content_digest, embedding, record.thumbnail.clone(), &file)
            }
            _ => Subject::default(),
        };
        finder.copies(records.iter().zip(asks).map(subject).collect()).await
    }
}
