//! Writes one message of an ingest stream. Unlike in `UpsertImages`, an invalid image does not fail the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::session::Session;
use omma_nodes::cluster_map::Collection;
use omma_nodes::error::with_field_path;
use omma_proto::v1 as pb;
use omma_validate as validate;

use super::super::upsert;
use super::destination::Destination;
use super::message::write_cost;
use super::order::OrderGuard;
use crate::access::RequestTimeout;
use crate::api::rpc::request_id::WriteId;
use crate::context::{Context, suggests_stale_schema};

/// The prefix of the field paths in an image's error. It has no index, because client libraries hide their batches.
const IMAGE_PATH: &str = "image";

/// The outcome of writing a message.
#[derive(Default)]
pub(super) struct WriteOutput {
    /// The results that shard groups have returned, by position in the message.
    results: BTreeMap<usize, pb::WriteResult>,
    /// The errors of all other images, by position in the message.
    errors: BTreeMap<usize, ApiError>,
    session_tokens: Vec<pb::SessionToken>,
    /// `None` if no shard group has responded.
    collection_uid: Option<u64>,
}

impl WriteOutput {
    /// Returns the outcome of a message that has failed as a whole.
    pub(super) fn from_error(error: &ApiError, image_count: usize) -> Self {
        Self {
            errors: (0..image_count).map(|position| (position, error.clone())).collect(),
            ..Self::default()
        }
    }

    /// Records the response for the images at `positions`. A successful result replaces an image's validation error.
    fn record(&mut self, collection: &Collection, positions: &[usize], response: pb::UpsertImagesResponse) {
        self.collection_uid = Some(collection.entry.uid);
        self.session_tokens.extend(response.session_token);
        for (position, mut result) in positions.iter().zip(response.results) {
            if result.error.is_none() || !self.errors.contains_key(position) {
                result.error = result.error.map(|error| with_field_path(error, IMAGE_PATH));
                self.errors.remove(position);
                self.results.insert(*position, result);
            }
        }
    }

    /// Builds the response to the message whose images have these `ids`.
    pub(super) fn into_response(
        mut self,
        sequence: u64,
        ids: Vec<String>,
        timeout: RequestTimeout,
    ) -> pb::IngestImagesResponse {
        for (position, error) in self.errors {
            let result = pb::WriteResult {
                error: Some(timeout.add_limit_to_error(error).to_rpc_status()),
                ..Default::default()
            };
            self.results.insert(position, result);
        }

        let session = if self.collection_uid.is_some() {
            Session::from_tokens(&self.session_tokens).ok()
        } else {
            None
        };
        let results = self.results.into_values().zip(ids);
        pb::IngestImagesResponse {
            sequence,
            results: results.map(|(result, id)| pb::WriteResult { id, ..result }).collect(),
            session_token: session.map(|session| session.to_token()),
            collection_uid: self.collection_uid.unwrap_or_default(),
        }
    }
}

/// Writes the images of `message`, after the stream's earlier writes of the same IDs have ended.
pub(super) async fn write_message(
    context: Context,
    destination: Arc<Destination>,
    message: pb::IngestImagesRequest,
    mut order: OrderGuard,
) -> Result<WriteOutput, ApiError> {
    let context = &context;
    let task = async {
        order.wait_for_earlier_writes().await;

        // Limit the client's concurrent writes by their CPU cost, measured in protobuf fields (see `write_cost`).
        let is_read = false;
        let _permit = context
            .coordinator
            .limiters
            .acquire_field_permits(context.client, is_read, write_cost(&message.images))
            .await;

        let write_id = WriteId::for_upsert(context, &destination.name, &message.request_id, &message.images).await?;
        write_images(context, &destination, &message.images, &write_id).await
    };
    context.deadline.run("the write of an image", task).await.flatten()
}

/// Writes the valid images. Starts again whenever the cached collection turns out to be stale.
async fn write_images(
    context: &Context,
    destination: &Destination,
    images: &[pb::NewImage],
    write_id: &WriteId,
) -> Result<WriteOutput, ApiError> {
    let mut collection = destination.collection(context).await?;
    loop {
        let mut output = WriteOutput::default();
        let (positions, valid_images) = validate_images(context, &collection, images, &mut output.errors);

        // Check the schema before writing anything, because a request ID accepts no further images once it is used.
        if let Some(rejection) = output.errors.values().find(|error| suggests_stale_schema(error)) {
            match destination
                .reload_collection(context, &collection, rejection.clone())
                .await
            {
                Ok(current) => {
                    collection = current;
                    continue;
                }
                Err(error) if error.reason == rejection.reason => {}
                Err(error) => return Err(error),
            }
        }
        replay_rejected(context, &collection, images, write_id, &mut output).await;

        if !valid_images.is_empty() {
            match upsert::write_images(context, &collection, &valid_images, &write_id.select(&positions)).await {
                Ok(response) => output.record(&collection, &positions, response),
                Err(error) => match destination.reload_collection(context, &collection, error).await {
                    Ok(current) => {
                        collection = current;
                        continue;
                    }
                    Err(error) => {
                        for position in positions {
                            output.errors.insert(position, error.clone());
                        }
                    }
                },
            }
        }

        // Once a shard group has responded, all further images of the stream must go to this same collection.
        if output.collection_uid.is_some() {
            destination.confirm();
        }
        return Ok(output);
    }
}

/// Returns the positions of the valid images, and normalized copies of them. Adds the other images to `errors`.
fn validate_images(
    context: &Context,
    collection: &Collection,
    images: &[pb::NewImage],
    errors: &mut BTreeMap<usize, ApiError>,
) -> (Vec<usize>, Vec<pb::NewImage>) {
    let mut positions = Vec::new();
    let mut valid_images = Vec::new();
    for (position, mut image) in images.iter().cloned().enumerate() {
        if let Err(error) = validate::image(IMAGE_PATH, &mut image, collection, &context.coordinator.limits) {
            errors.insert(position, error);
        } else {
            positions.push(position);
            valid_images.push(image);
        }
    }
    (positions, valid_images)
}

/// Replaces the validation errors of images that an earlier attempt has stored with the results of that attempt. Such
/// images have become invalid because the collection's schema has changed since.
async fn replay_rejected(
    context: &Context,
    collection: &Collection,
    images: &[pb::NewImage],
    write_id: &WriteId,
    output: &mut WriteOutput,
) {
    let mut positions: Vec<usize> = output.errors.keys().copied().collect();
    positions.retain(|position| validate::image_id("id", &images[*position].id).is_ok());
    let Some(rejection) = positions.first().map(|position| output.errors[position].clone()) else {
        return;
    };

    let rejected_images: Vec<_> = positions.iter().map(|position| images[*position].clone()).collect();
    let write_id = write_id.select(&positions);
    let replay = upsert::replay::replay_or_reject(context, collection, &rejected_images, &write_id, rejection);
    if let Ok(response) = replay.await {
        output.record(collection, &positions, response);
    }
}

/// Handles one message of a stream, for the fuzzer. Fails with the first error.
#[cfg(any(test, fuzzing))]
pub(crate) async fn ingest_one(
    context: Context,
    _collection: Arc<Collection>,
    message: Arc<pb::IngestImagesRequest>,
) -> Result<(), ApiError> {
    super::message::check_image_count(&message)?;
    let destination = Destination::default().new_if_changed(&message).unwrap_or_default();
    let write_id = WriteId::new(&context, &message.collection, &message.request_id)?;
    let output = write_images(&context, &destination, &message.images, &write_id).await?;
    output.errors.into_values().next().map_or(Ok(()), Err)
}
