//! Updates attributes by filter. The filter is also the write condition of each update, so an image that has changed
//! since the scan is updated only if it still matches.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::schema::update::list_value_count;
use omma_proto::internal::v1::{GroupRequestHeader, MatchingUpdate, RecordProblem, UpsertRecord, UpsertRecords};
use omma_proto::v1::WriteEffect;
use prost::Message;

use super::{JobStep, TARGET_STEP_DURATION};
use crate::replicas::propose::build_upsert;
use crate::runtime::blocking;
use crate::upsert::Upsert;

/// The maximum number of images in one command.
const MAX_IMAGES_PER_COMMAND: usize = 512;
/// The approximate maximum size of the attributes that one command writes.
const MAX_BYTES_PER_COMMAND: usize = 2 << 20;
/// The approximate maximum number of attributes and list items that one command sets or removes. Each has a fixed cost,
/// regardless of its size.
const MAX_VALUES_PER_COMMAND: usize = 4096;
/// The timeout of one command. A command that times out may still be applied. Repeating it is harmless, but the job's
/// count of updated images then misses these images.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

impl JobStep<'_> {
    /// Updates batches of matching images until none is left, or until the time for one job step is used up.
    pub(super) async fn update(&mut self, MatchingUpdate { update, limits }: MatchingUpdate) -> Result<(), ApiError> {
        let uid = self.uid;
        let mut update = update.unwrap_or_default();
        // A filter can select the images that are hidden because a better copy exists. Narrow such a filter, so that it
        // excludes an image whose better copy has since been deleted.
        let filter = Arc::new(
            self.protect_last_copies(&update.condition.take().unwrap_or_default())
                .await?,
        );

        let (mean_attribute_bytes, _) = self.replica.state.mean_attribute_and_image_bytes(uid);
        let bytes_per_image = update.encoded_len() + mean_attribute_bytes;
        let values_per_image = update.set.len() + update.remove.len() + list_value_count(&update.set);
        let batch_size = (MAX_BYTES_PER_COMMAND / bytes_per_image.max(1))
            .min(MAX_VALUES_PER_COMMAND / values_per_image.max(1))
            .clamp(1, MAX_IMAGES_PER_COMMAND);

        let step_start = Instant::now();
        while step_start.elapsed() < TARGET_STEP_DURATION {
            let batch_start = Instant::now();
            self.wait_for_read_barrier().await?;
            let state = self.replica.state.clone();
            let scan_filter = filter.clone();
            let slots = self.slots.clone();
            let cursor = self.progress.cursor;
            let (images, count_after_batch) =
                blocking(move || state.next_matching_images(uid, &scan_filter, &slots, cursor, batch_size)).await?;
            self.progress.finished = images.is_empty();
            self.progress.remaining_count = (images.len() + count_after_batch) as u64;
            if self.progress.finished {
                break;
            }

            self.node.admission.check_disk_and_memory(self.replica)?;
            let header = &GroupRequestHeader {
                group_id: self.replica.raft.group(),
                ..self.node.cluster.collection_header(uid)?
            };
            let record = |(_, id): &(_, String)| UpsertRecord {
                id: id.clone(),
                update: Some(update.clone()),
                ..UpsertRecord::default()
            };
            let command = UpsertRecords {
                limits,
                ..build_upsert(header, images.iter().map(record).collect())
            };
            // An empty filter matches every image, so it needs no write condition.
            let condition = filter.condition.is_some().then(|| filter.clone());
            let processed_count = self
                .propose_updates(Upsert {
                    header,
                    request_id: "",
                    command,
                    condition,
                })
                .await?;
            let Some((last_doc, _)) = images.iter().take(processed_count).next_back() else {
                // Not even the first image was processed, because of the limit on subscription events.
                return Err(self.node.upserter.event_limit_error());
            };

            self.made_progress = true;
            self.progress.cursor = *last_doc;
            self.progress.remaining_count -= processed_count as u64;
            // Finish without another scan. Otherwise the job would never end while new images keep arriving.
            self.progress.finished = self.progress.remaining_count == 0;
            if self.progress.finished {
                break;
            }
            // Sleep as long as the batch took, so that client requests get at least half of the group's time.
            tokio::time::sleep(batch_start.elapsed().min(TARGET_STEP_DURATION)).await;
        }
        Ok(())
    }

    /// Proposes the updates, and returns how many records were processed. An update generates an event for each
    /// subscription (saved query) that its image matches. If the batch would generate too many events, its last records
    /// are left out.
    async fn propose_updates(&mut self, upsert: Upsert<'_>) -> Result<usize, ApiError> {
        let (outcome, index) = self
            .node
            .upserter
            .propose(self.replica, upsert, Deadline::after(COMMAND_TIMEOUT))
            .await?;
        // Count the rejected updates as skipped, except for images that no longer match the filter.
        let skipped_records = outcome
            .details
            .values()
            .filter(|details| details.problem() != RecordProblem::ConditionNotMet);
        self.progress.applied_index = index;
        self.progress.skipped_count += skipped_records.count() as u64;
        self.done_count += outcome
            .effects()
            .filter(|effect| *effect == WriteEffect::Updated)
            .count() as u64;
        Ok(outcome.effects.len())
    }
}
