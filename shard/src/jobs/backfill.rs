//! Backfills a field: each step computes and stores the values for a batch of existing images. A field is a
//! value that a collection stores per image, such as one model's embedding.
//!
//! The first pass runs from the newest image to the oldest, because recent images are searched most. A second pass runs
//! forward from the oldest image. Images whose value cannot be computed in this pass are counted as skipped. The second
//! pass then continues with newly written images.
//!
//! The position of a pass is a document ID. Document IDs number the stored images in the order of their writes. All
//! kinds of jobs share one progress record (`JobProgress`), whose fields a backfill uses as follows:
//!
//! - `last_doc` is the position of the backward pass while that pass runs. It is `NOT_STARTED` before the pass, and
//!   `BACKWARD_PASS_DONE` after it.
//! - `cursor` is the position of the forward pass.
//!
//! An image gets a new, higher document ID when its file is replaced. A value that was computed for the old document ID
//! is discarded, and the second pass reaches the new document later.

use std::time::Duration;

use futures::StreamExt;
use omma_cluster::schema::built_in::{FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::values::Values;
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_common::limits::{MAX_MESSAGE_BYTES, MAX_REGIONS};
use omma_encoder::Flow;
use omma_engine::StateError;
use omma_engine::images::{BackfillScan, DocId, Document, ScanResult, schema_of};
use omma_proto_internal::v1::{ComputedValue, GroupRequestHeader};
use omma_server::threads::blocking;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::{JobStep, TARGET_STEP_DURATION};
use crate::node::Node;
use crate::sources::deriver::ImageContext;
use crate::sources::find_deriver;

/// The maximum number of images in one step.
const MAX_IMAGES_PER_STEP: usize = 4096;
/// The maximum number of images in flight. It is enough to keep fast remote encoders busy, and is close to the number
/// of images that one tenant may have in an encoder's queue.
const MAX_IN_FLIGHT: usize = 160;
/// The maximum number of images in one command.
const MAX_IMAGES_PER_COMMAND: usize = 512;
/// The maximum number of floats in the embeddings of one Raft command: half of the maximum RPC message size.
const MAX_FLOATS_PER_COMMAND: usize = MAX_MESSAGE_BYTES / 2 / size_of::<f32>();
/// The value of `JobProgress.last_doc` before the first step.
const NOT_STARTED: DocId = 0;
/// The value of `JobProgress.last_doc` after the backward pass has ended.
const BACKWARD_PASS_DONE: DocId = 1;
/// The timeout for computing the values of one step. On a busy node, jobs get only a share of the CPU.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

impl JobStep<'_> {
    /// Computes and stores the field's values for the next batch of images, and updates the job's progress.
    pub(super) async fn backfill(&mut self, id: FieldId) -> Result<(), ApiError> {
        let uid = self.uid;
        let header = self.node.cluster.collection_header(self.uid)?;
        let field = Schema::from(&header).get(id).ok_or(StateError::FieldDropped)?;
        // If the shard group's copy of the schema does not have the field yet, replicate the current schema first.
        if self
            .replica
            .state
            .collection(uid)
            .is_none_or(|stored| schema_of(&stored).last_field_id < id)
        {
            self.replica.replicate_schema(&header).await?;
        }

        self.wait_for_read_barrier().await?;
        let state = self.replica.state.clone();
        let scan = self.next_scan(field);
        let is_backward_pass = self.progress.last_doc != BACKWARD_PASS_DONE;
        let (batch, missing_count) = blocking(move || {
            let snapshot = state.collection_snapshot(uid)?;
            let batch = if is_backward_pass {
                snapshot.scan_for_backfill_reverse(&scan)?
            } else {
                snapshot.scan_for_backfill(&scan)?
            };
            let needs_exact_count = batch.is_end && !is_backward_pass;
            let missing_count = snapshot.count_missing(id, &scan.slots, needs_exact_count)?;
            Ok::<_, StateError>((batch, missing_count))
        })
        .await?;
        let ScanResult {
            documents,
            skipped_count,
            cursor,
            is_end,
            ..
        } = batch;

        let batch_size = documents.len() as u64;
        let mut invalid_count = 0;
        if batch_size > 0 {
            // Update the progress first, so that it is correct even if the step fails.
            self.progress.finished = false;
            self.progress.remaining_count = missing_count.saturating_sub(self.progress.skipped_count);
            self.node
                .admission
                .check_can_store(self.replica, uid, Deadline::after(Duration::ZERO))
                .await?;
            invalid_count = self.compute_and_store(&header, field, documents).await?;
        }

        let still_missing_count = missing_count.saturating_sub(batch_size) + invalid_count;
        let progress = &mut *self.progress;
        if is_backward_pass {
            progress.last_doc = if is_end { BACKWARD_PASS_DONE } else { cursor };
            progress.finished = false;
            progress.remaining_count = still_missing_count.saturating_sub(progress.skipped_count);
            return Ok(());
        }

        // At the end of the forward pass, every image that still lacks the field counts as skipped. Before that, the
        // running total is capped, because images that were skipped earlier may have been deleted or replaced since.
        progress.skipped_count = if is_end {
            still_missing_count
        } else {
            still_missing_count.min(progress.skipped_count + skipped_count + invalid_count)
        };
        // If an image was replaced during this step, its value was discarded, and is not in `done_count`. The new image
        // may lack the field too, so the job needs another step to check.
        let all_processed = self.done_count + invalid_count == batch_size;
        progress.cursor = cursor;
        progress.finished = is_end && all_processed;
        progress.remaining_count = still_missing_count - progress.skipped_count;
        Ok(())
    }

    fn next_scan(&self, field: FieldView) -> BackfillScan {
        let images_per_step = (self.progress.images_per_second * TARGET_STEP_DURATION.as_secs_f64()) as usize;
        let cursor = match self.progress.last_doc {
            NOT_STARTED => DocId::MAX,
            BACKWARD_PASS_DONE => self.progress.cursor,
            backward_position => backward_position,
        };
        // The boxes of regions are either among the file attributes, or in a field of detected objects.
        let mut fields = vec![FILE_ATTRIBUTES];
        fields.extend(field.objects_field().map(|objects| objects.id));

        BackfillScan {
            missing_field: field.id,
            // The scan skips and counts the images that lack the required field. A text field (OCR) cannot be
            // backfilled, because original files are not stored. For such a field, the missing field is also passed as
            // the required field. No image can both lack and have it, so all images that lack it count as skipped.
            required_field: Some(if field.is_ocr_text() {
                field.id
            } else {
                field.computed_from().map_or(THUMBNAIL, |input| input.id)
            }),
            fields,
            cursor,
            max_doc: DocId::MAX,
            // Every image ID maps to a hash slot. Scan only the hash slots that this step covers.
            slots: self.slots.clone(),
            // Until progress has been reported once, process no images. The step then only counts the images that lack
            // the field, so that users immediately see the total work.
            limit: if self.progress.report_time.is_none() {
                0
            } else {
                images_per_step.max(self.concurrency(field)).min(MAX_IMAGES_PER_STEP)
            },
        }
    }

    /// Returns the number of images to process concurrently, which is enough to keep all nodes busy.
    fn concurrency(&self, field: FieldView) -> usize {
        let models = &self.node.models;
        let space_id = models.registered_space_id(&field.model).unwrap_or_default();
        let model_capacity = models.get(&space_id).map_or(0, |model| model.job_concurrency());
        // Allow at least two images per CPU core in the cluster, assuming that all nodes have this node's core count.
        model_capacity
            .clamp(1, MAX_IN_FLIGHT)
            .max(self.node.cluster.metadata.current().nodes.len().max(1) * 2 * core_count())
    }

    /// Computes and stores as many values as possible. Returns the number of images that were rejected as invalid
    /// input, for example because they cannot be decoded. If any other error occurs, returns the first such error.
    async fn compute_and_store(
        &mut self,
        header: &GroupRequestHeader,
        field: FieldView<'_>,
        documents: Vec<Document>,
    ) -> Result<u64, ApiError> {
        let node = self.node;
        // All images share one deadline, which bounds the duration of the step.
        let deadline = Deadline::after(STEP_TIMEOUT);
        let tasks: Vec<_> = documents
            .into_iter()
            .map(|document| compute(node, header, field, document, deadline))
            .collect();
        let concurrency = self.concurrency(field);
        // The permit limits how many job steps run at once.
        let permit = self.permit.take();
        // Assume the worst case: an embedding for the whole image, and one for each region (a part of the image).
        let images_per_command =
            MAX_IMAGES_PER_COMMAND.min(MAX_FLOATS_PER_COMMAND / (field.dimension().max(1) * (MAX_REGIONS + 1)));

        // The channel lets inference continue while a command is being replicated.
        let (sender, receiver) = mpsc::channel(images_per_command);
        let compute = async move {
            let mut results = futures::stream::iter(tasks).buffer_unordered(concurrency);
            while let Some(result) = results.next().await {
                if sender.send(result).await.is_err() {
                    break;
                }
            }
            // Inference is done, so another job step may start while the last values are stored.
            drop(permit);
        };
        let store = async {
            let mut invalid_count = 0;
            let mut failure = None;
            let mut chunks = ReceiverStream::new(receiver).chunks(images_per_command);
            while let Some(results) = chunks.next().await {
                let mut values = Vec::new();
                for result in results {
                    match result {
                        Ok(value) => values.push(value),
                        Err(error) if error.reason.code() == Code::InvalidArgument => invalid_count += 1,
                        Err(error) => failure = failure.or(Some(error)),
                    }
                }
                values.sort_unstable_by_key(|value| value.doc);
                let stored_count = self.set_values(field.id, header, values).await?;
                // Update both counts together, so that the job's total stays the same if the rest of the step fails.
                self.done_count += stored_count;
                self.progress.remaining_count = self.progress.remaining_count.saturating_sub(stored_count);
            }
            failure.map_or(Ok(invalid_count), Err)
        };
        let ((), result) = tokio::join!(compute, store);
        result
    }
}

/// Computes a document's value for `field`, and for all fields that are derived from it.
async fn compute(
    node: &Node,
    header: &GroupRequestHeader,
    field: FieldView<'_>,
    document: Document,
    deadline: Deadline,
) -> Result<ComputedValue, ApiError> {
    // Replicas use this version to discard the value if its input field has changed meanwhile. 0 means no input.
    let input_version = field
        .computed_from()
        .and_then(|input| document.versions.get(&input.id))
        .copied()
        .unwrap_or(0);
    // The flow tells the encoder's fair queue whose request this is, and which priority it has.
    let flow = Flow {
        tenant: node.admission.accounts.tenant_id_for_collection(header.uid()),
        is_urgent: false,
    };
    let mut context = ImageContext {
        // Identifies the image by its collection and ID, for fields that look up its nearest neighbors. Setting this
        // also moves decoding and embedding to the queues for background work.
        stored_image: Some((header, &document.record.id)),
        ..ImageContext::new(node, flow, deadline, document.values)
    };
    let schema = Schema::from(header);
    let mut values = Values::new();

    let targets: Vec<_> = schema
        .user_fields()
        .filter(|other| other.id == field.id || other.base_field().id == field.id)
        .collect();
    for target in targets {
        let Some(deriver) = find_deriver(target)? else { continue };
        let value = match deriver.derive(target, &context).await {
            // Retry once, because the decoder may have crashed for a reason that is unrelated to this image, and the
            // job never returns to an image that it has counted as skipped.
            Err(error) if error.reason.code() == Code::InvalidArgument => deriver.derive(target, &context).await?,
            value => value?,
        };
        context.values.insert(target.id, value.clone());
        values.insert(target.id, value);
    }

    let value = values.remove(&field.id).unwrap_or_default();
    Ok(ComputedValue {
        doc: document.doc,
        value,
        input_version,
        dependents: values,
        overwrite: false,
    })
}
