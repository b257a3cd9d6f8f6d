//! Finds the copies of a query's picture, of images of any collection, and of the pictures of a put. Stores what is known of them,
//! and looks up the kept copies of hidden images. Also locates a query's picture in its hits.

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::schema::built_in::{FILE, THUMBNAIL};
use omma_common::schema::values::{self, Values};
use omma_encoder::Flow;
use omma_proto::internal::v1::{
    ChangeDuplicatesRequest, ChangeDuplicatesResponse, GetKeptCopiesRequest, GetKeptCopiesResponse, LocateImageRequest,
    LocateImageResponse, MatchImagesRequest, MatchImagesResponse, UpsertRecord,
};
use omma_proto::v1::DuplicatesOfImage;

use super::read::barrier;
use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::features::duplicates::{Finder, Subject, changes, kept_copies};
use crate::features::on_write::RecordBuilder;
use crate::group::GroupError;
use crate::node::blocking;
use crate::node::encode::count_rejection;
use crate::node::remote::Purpose;

impl ShardApi {
    pub(super) async fn match_images(
        &self,
        request: MatchImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<MatchImagesResponse> {
        let MatchImagesRequest {
            header,
            content: picture,
            images,
            are_stored,
            client,
        } = request;
        let node = &*self.node;
        let finder = Finder::new(
            node,
            self.local_replica(header)?.1,
            Purpose::Request { client },
            deadline,
        )?;
        let mut subjects: Vec<_> = images.iter().map(|image| Subject::of(image, finder.field())).collect();
        subjects
            .iter_mut()
            .filter(|_| !are_stored)
            .for_each(|subject| subject.id.clear());
        if !picture.is_empty() {
            // Without the model, another node encodes the thumbnail.
            let model = finder.model_space().and_then(|space| node.models.get(space));
            let flow = Flow { client, urgent: true };
            let digest = blake3::hash(&picture);
            let encoded = node
                .encoder
                .encode(picture, model.as_slice(), flow, deadline, true)
                .await
                .inspect_err(count_rejection)?;
            let mut values = Values::from([
                (THUMBNAIL, encoded.thumbnail),
                (FILE, values::of_attributes(encoded.file_attributes, Bytes::new())),
            ]);
            values.extend(
                encoded
                    .embeddings
                    .first()
                    .map(|embeddings| (finder.field(), embeddings.to_value())),
            );
            subjects.push(Subject::new("", digest.as_bytes(), &values, finder.field()));
        }
        let found = finder
            .copies(subjects)
            .await?
            .into_iter()
            .zip(images.into_iter().map(|image| image.id).chain([String::new()]));
        Ok(MatchImagesResponse {
            found: found.map(|(result, id)| DuplicatesOfImage { id, ..result }).collect(),
        })
    }

    pub(super) async fn change_duplicates(
        &self,
        request: ChangeDuplicatesRequest,
        deadline: Deadline,
    ) -> ApiResult<ChangeDuplicatesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        shard.replica.check_leader()?;
        self.node.config.disk_space.check_for_log().map_err(GroupError::from)?;
        let applied_index = changes::store(
            &self.node,
            &shard,
            &header,
            &request.request_id,
            request.changes,
            deadline,
        )
        .await?;
        Ok(ChangeDuplicatesResponse { applied_index })
    }

    pub(super) async fn kept_copies(
        &self,
        mut request: GetKeptCopiesRequest,
        deadline: Deadline,
    ) -> BudgetedResult<GetKeptCopiesResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        blocking(move || {
            let response = kept_copies::find(&read.state, &read.header, &request).map_err(|e| read.error(e))?;
            read.answer(request.client, response)
        })
        .await
    }

    pub(super) async fn locate(
        &self,
        request: LocateImageRequest,
        deadline: Deadline,
    ) -> ApiResult<LocateImageResponse> {
        let LocateImageRequest {
            part,
            thumbnails,
            client,
        } = request;
        let found = self.node.comparer.locate(part, thumbnails, client, deadline).await?;
        Ok(LocateImageResponse {
            boxes: (0..)
                .zip(found)
                .filter_map(|(position, at)| Some((position, at?)))
                .collect(),
        })
    }
}

/// The stored copies of each record that `asks` for them.
pub(super) async fn duplicates_of(
    put: &RecordBuilder<'_>,
    records: &[ApiResult<UpsertRecord>],
    asks: &[bool],
) -> ApiResult<Vec<DuplicatesOfImage>> {
    if !asks.contains(&true) {
        return Ok(vec![DuplicatesOfImage::default(); records.len()]);
    }
    let finder = Finder::new(
        put.node,
        put.header.clone(),
        Purpose::Request {
            client: put.flow.client,
        },
        put.deadline,
    )?;
    let subject = |(record, asks): (&ApiResult<UpsertRecord>, &bool)| match record {
        Ok(record) if *asks => Subject::new(&record.id, &record.content_digest, &record.values, finder.field()),
        _ => Subject::default(),
    };
    let mut results = finder.copies(records.iter().zip(asks).map(subject).collect()).await?;

    for (result, is_requested) in results.iter_mut().zip(asks) {
        result.incomplete &= *is_requested;
    }
    Ok(results)
}
