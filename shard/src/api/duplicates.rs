//! Handles the RPCs for duplicate detection and geometric verification.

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
use crate::cluster::remote_collection::Purpose;
use crate::features::duplicates::{Finder, Subject, changes, kept_copies};
use crate::features::on_write::RecordBuilder;
use crate::group::GroupError;
use crate::inference::count_rejection;
use crate::runtime::blocking;

impl ShardApi {
    /// Finds the duplicates of the request's images, which may belong to any collection, and of its image file.
    pub(super) async fn match_images(
        &self,
        request: MatchImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<MatchImagesResponse> {
        let MatchImagesRequest {
            header,
            content,
            images,
            are_stored,
            client,
        } = request;
        let node = &*self.node;
        let (_, header) = self.local_replica(header)?;
        let finder = Finder::new(node, header, Purpose::Request { client }, deadline)?;

        let mut subjects: Vec<_> = images
            .iter()
            .map(|image| Subject::from_image(image, finder.field()))
            .collect();
        if !are_stored {
            for subject in &mut subjects {
                subject.id.clear();
            }
        }

        if !content.is_empty() {
            // If this node has not loaded the model, the finder has another node embed the thumbnail.
            let model = finder.model_space().and_then(|space| node.models.get(space));
            let flow = Flow { client, urgent: true };
            let digest = blake3::hash(&content);
            let encoded = node
                .inference
                .encoder
                .encode(content, model.as_slice(), flow, deadline, true)
                .await
                .inspect_err(count_rejection)?;

            let mut values = Values::from([
                (THUMBNAIL, encoded.thumbnail),
                (FILE, values::encode_attributes(encoded.file_attributes, Bytes::new())),
            ]);
            if let Some(embeddings) = encoded.embeddings.first() {
                values.insert(finder.field(), embeddings.to_value());
            }
            subjects.push(Subject::new("", digest.as_bytes(), &values, finder.field()));
        }

        let ids = images.into_iter().map(|image| image.id).chain([String::new()]);
        let results = finder.find_duplicates(subjects).await?.into_iter().zip(ids);
        Ok(MatchImagesResponse {
            results: results.map(|(result, id)| DuplicatesOfImage { id, ..result }).collect(),
        })
    }

    /// Applies changes to the duplicate state of images in one shard group.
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

    /// Looks up which hidden images have a kept copy in this shard group.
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
            let response = kept_copies::find(&read.state, &read.header, &request).map_err(|error| read.error(error))?;
            read.respond(request.client, response)
        })
        .await
    }

    /// Locates a query image within each of the given thumbnails.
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
        let locations = self
            .node
            .inference
            .comparer
            .locate(part, thumbnails, client, deadline)
            .await?;
        Ok(LocateImageResponse {
            boxes: (0..)
                .zip(locations)
                .filter_map(|(position, location)| Some((position, location?)))
                .collect(),
        })
    }
}

/// Returns the stored duplicates of each record whose entry in `wants_duplicates` is true.
pub(super) async fn find_duplicates(
    builder: &RecordBuilder<'_>,
    records: &[ApiResult<UpsertRecord>],
    wants_duplicates: &[bool],
) -> ApiResult<Vec<DuplicatesOfImage>> {
    if !wants_duplicates.contains(&true) {
        return Ok(vec![DuplicatesOfImage::default(); records.len()]);
    }

    let finder = Finder::new(
        builder.node,
        builder.header.clone(),
        Purpose::Request {
            client: builder.flow.client,
        },
        builder.deadline,
    )?;
    let subject = |(record, wants_duplicates): (&ApiResult<UpsertRecord>, &bool)| match record {
        Ok(record) if *wants_duplicates => {
            Subject::new(&record.id, &record.content_digest, &record.values, finder.field())
        }
        _ => Subject::default(),
    };
    let mut results = finder
        .find_duplicates(records.iter().zip(wants_duplicates).map(subject).collect())
        .await?;

    for (result, is_requested) in results.iter_mut().zip(wants_duplicates) {
        result.incomplete &= *is_requested;
    }
    Ok(results)
}
