//! The step of a job that backfills a field: its source computes the values of some images, and commands store them.
//!
//! It first goes from the newest image to the oldest, because people look for recent ones most. Then the cursor passes
//! over all from the oldest on: it counts those that are left as skipped, and follows further writes.
//!
//! Each value names its document, so that an image with another picture by now does not get it. The new document of
//! such an image lies beyond the cursor.

use std::time::Duration;

use futures::StreamExt;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_common::limits::{MAX_MESSAGE_BYTES, MAX_REGIONS};
use omma_common::schema::built_in::{FILE, THUMBNAIL};
use omma_common::schema::values::Values;
use omma_common::schema::{FieldView, Schema};
use omma_encoder::Flow;
use omma_proto::internal::v1::{ComputedValue, GroupRequestHeader};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::{STEP_TIME, Step};
use crate::features::deriver::Draft;
use crate::features::find_deriver;
use crate::group::state_machine::StateError;
use crate::images::{DocId, Document, Scan, Scanned, schema_of};
use crate::node::Node;
use crate::runtime::{blocking, cores};

/// Most images of a step.
const MAX_IMAGES: usize = 4096;
/// Most pictures under way for the sake of fast helpers. A tenant has room for not many more in an encoder.
const MAX_IN_FLIGHT: usize = 160;
/// Most images of a command.
const MAX_PER_COMMAND: usize = 512;
/// Most numbers in the embeddings of a command, even if each picture has all the regions that it can have: half of a
/// message.
const MAX_NUMBERS: usize = MAX_MESSAGE_BYTES / 2 / size_of::<f32>();
/// `JobPart.last_doc` once the way from the newest image has ended.
const AT_OLDEST: DocId = 1;
/// Time limit for one image. On a busy node it only gets a share of the processors.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Step<'_> {
    pub(super) async fn backfill(&mut self, id: FieldId) -> Result<(), ApiError> {
        let uid = self.uid;
        let header = self.node.cluster.collection_header(self.uid)?;
        let field = Schema::from(&header).get(id).ok_or(StateError::FieldDropped)?;
        if self
            .shard
            .state
            .collection(uid)
            .is_none_or(|stored| schema_of(&stored).last_id < id)
        {
            self.shard.announce_schema(&header).await?;
        }
        self.begin_read().await?;
        let state = self.shard.state.clone();
        let scan = self.next_scan(field);
        let goes_back = self.part.last_doc != AT_OLDEST;
        let (
            Scanned {
                documents,
                passed_over,
                cursor,
                is_end,
                ..
            },
            total,
        ) = blocking(move || {
            let snapshot = state.snapshot_of(uid)?;
            let found = if goes_back {
                snapshot.scan_back(&scan)?
            } else {
                snapshot.scan(&scan)?
            };
            let total = snapshot.missing(id, &scan.slots, found.is_end && !goes_back)?;
            Ok::<_, StateError>((found, total))
        })
        .await?;
        let count = documents.len() as u64;
        let mut unusable = 0;
        if count > 0 {
            // These hold if the step fails.
            (self.part.finished, self.part.remaining_count) = (false, total.saturating_sub(self.part.skipped_count));
            self.node
                .admission
                .check_can_store(self.shard, uid, Deadline::after(Duration::ZERO))
                .await?;
            unusable = self.compute_and_store(&header, field, documents).await?;
        }
        let left = total.saturating_sub(count) + unusable;
        let part = &mut *self.part;
        if goes_back {
            (part.last_doc, part.finished) = (if is_end { AT_OLDEST } else { cursor }, false);
            part.remaining_count = left.saturating_sub(part.skipped_count);
            return Ok(());
        }
        part.skipped_count = if is_end {
            left
        } else {
            left.min(part.skipped_count + passed_over + unusable)
        };
        // An image that was replaced meanwhile may lack the field again. Only a further step can tell.
        let is_certain = self.done_count + unusable == count;
        (part.cursor, part.finished, part.remaining_count) = (cursor, is_end && is_certain, left - part.skipped_count);
        Ok(())
    }

    fn next_scan(&self, field: FieldView) -> Scan {
        let in_step_time = (self.part.images_per_second * STEP_TIME.as_secs_f64()) as usize;
        let cursor = match self.part.last_doc {
            0 => DocId::MAX,
            AT_OLDEST => self.part.cursor,
            reached => reached,
        };
        Scan {
            lacking: field.id,
            // Text needs the picture itself. No image that lacks it has it, so all of them are only counted.
            needed: Some(if field.is_text() {
                field.id
            } else {
                field.computed_from().map_or(THUMBNAIL, |input| input.id)
            }),
            fields: vec![FILE],
            cursor,
            last_doc: DocId::MAX,
            slots: self.slots.clone(),
            // The first step only counts, so that people see at once how much there is to do.
            most: self
                .part
                .report_time
                .map_or(0, |_| in_step_time.max(self.in_flight(field)).min(MAX_IMAGES)),
        }
    }

    /// How many pictures keep all nodes busy.
    fn in_flight(&self, field: FieldView) -> usize {
        let of_model = self
            .node
            .models
            .get(field.space_id())
            .map_or(0, |model| model.job_capacity());
        of_model
            .clamp(1, MAX_IN_FLIGHT)
            .max(self.node.cluster.metadata.current().nodes.len().max(1) * 2 * cores())
    }

    /// Stores the values that can be computed. Returns the number of unusable images, or the first other error.
    async fn compute_and_store(
        &mut self,
        header: &GroupRequestHeader,
        field: FieldView<'_>,
        documents: Vec<Document>,
    ) -> Result<u64, ApiError> {
        let node = self.node;
        // All end by the same deadline, so that the step does.
        let deadline = Deadline::after(TIMEOUT);
        let calls: Vec<_> = documents
            .into_iter()
            .map(|document| compute(node, header, field, document, deadline))
            .collect();
        let in_flight = self.in_flight(field);
        let permit = self.permit.take();
        let per_command = MAX_PER_COMMAND.min(MAX_NUMBERS / (field.dimension().max(1) * (MAX_REGIONS + 1)));
        // The models go on while a command is stored.
        let (computed, unstored) = mpsc::channel(per_command);
        let compute = async move {
            let mut results = futures::stream::iter(calls).buffer_unordered(in_flight);
            while let Some(result) = results.next().await
                && computed.send(result).await.is_ok()
            {}
            drop(permit);
        };
        let store = async {
            let mut unusable = 0;
            let mut failure = None;
            let mut chunks = ReceiverStream::new(unstored).chunks(per_command);
            while let Some(results) = chunks.next().await {
                let mut values = Vec::new();
                for result in results {
                    match result {
                        Ok(value) => values.push(value),
                        Err(error) if error.reason.code() == Code::InvalidArgument => unusable += 1,
                        Err(error) => failure = failure.or(Some(error)),
                    }
                }
                values.sort_unstable_by_key(|value| value.doc);
                self.done_count += self.set_values(field.id, header, values).await?;
            }
            failure.map_or(Ok(unusable), Err)
        };
        tokio::join!(compute, store).1
    }
}

/// A document's value of a field, and those of the fields whose input that is.
async fn compute(
    node: &Node,
    header: &GroupRequestHeader,
    field: FieldView<'_>,
    document: Document,
    deadline: Deadline,
) -> Result<ComputedValue, ApiError> {
    let input_version = field
        .computed_from()
        .and_then(|input| document.versions.get(&input.id))
        .copied()
        .unwrap_or(0);
    let flow = Flow {
        client: node.admission.accounts.client_of(header.collection_uid),
        urgent: false,
    };
    let mut draft = Draft {
        of_job: Some((header, &document.record.id)),
        ..Draft::new(node, flow, deadline, document.values)
    };
    let schema = Schema::from(header);
    let mut computed = Values::new();
    for own in schema
        .added()
        .filter(|other| other.id == field.id || other.base().id == field.id)
        .collect::<Vec<_>>()
    {
        let Some(deriver) = find_deriver(own)? else { continue };
        let value = match deriver.derive(own, &draft).await {
            // A decoder may crash by accident, and the cursor would pass the image for good.
            Err(error) if error.reason.code() == Code::InvalidArgument => deriver.derive(own, &draft).await?,
            value => value?,
        };
        draft.values.insert(own.id, value.clone());
        computed.insert(own.id, value);
    }
    let value = computed.remove(&field.id).unwrap_or_default();
    Ok(ComputedValue {
        doc: document.doc,
        value,
        input_version,
        dependents: computed,
        replaces: false,
    })
}
