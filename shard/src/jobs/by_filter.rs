//! The step of an update or deletion by filter. It goes through the matching images of one shard group in the order of
//! their document IDs, and skips those that clients have written since the job was accepted (`later_writes.rs`).

use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_engine::images::DocId;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::{JobEntry, StoredRecord};
use omma_server::threads::blocking;

use super::filter_job::FilterJob;
use super::{JobStep, TARGET_STEP_DURATION};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the request to all shard groups in [`FilterJob::protect_last_copies`].
const FIND_ORPHANS_TIMEOUT: Duration = Duration::from_secs(60);

impl JobStep<'_> {
    /// Processes batches of matching images until none is left, or until the time for one job step is used up.
    pub(super) async fn apply_by_filter(&mut self, entry: &JobEntry) -> Result<(), ApiError> {
        let uid = self.uid;
        let mut job = FilterJob::decode(entry)?;
        job.protect_last_copies(self.node, Deadline::after(FIND_ORPHANS_TIMEOUT))
            .await?;
        let batch_size = job.batch_size(self.replica);

        let step_start = Instant::now();
        while step_start.elapsed() < TARGET_STEP_DURATION {
            let batch_start = Instant::now();
            self.wait_for_read_barrier().await?;
            let state = self.replica.state.clone();
            let filter = job.filter.clone();
            let slots = self.slots.clone();
            let cursor = self.progress.cursor;
            let (mut images, count_after_batch) =
                blocking(move || state.next_matching_images(uid, &filter, &slots, cursor, batch_size)).await?;

            let last_doc = images.last().map_or(cursor, |(doc, _)| *doc);
            images.retain(|(_, record)| record.last_job_id < entry.id);
            self.progress.finished = false;
            self.progress.remaining_count = (images.len() + count_after_batch) as u64;
            let processed_count = self.process_batch(&job, &images).await?;

            self.made_progress = true;
            // A scan starts after its cursor, so the next batch begins with the first unprocessed document.
            self.progress.cursor = images.get(processed_count).map_or(last_doc, |(doc, _)| doc - 1);
            self.progress.remaining_count -= processed_count as u64;
            if self.progress.remaining_count == 0 {
                self.apply_to_absent_images(&job).await?;
            }
            self.progress.finished = self.progress.remaining_count == 0;
            if self.progress.finished {
                break;
            }
            // Sleep as long as the batch took, so that client requests get at least half of the group's time.
            tokio::time::sleep(batch_start.elapsed().min(TARGET_STEP_DURATION)).await;
        }
        Ok(())
    }

    /// Applies the job to the first of `images`, usually to all of them, and returns to how many.
    async fn process_batch(&mut self, job: &FilterJob, images: &[(DocId, StoredRecord)]) -> Result<usize, ApiError> {
        if images.is_empty() {
            return Ok(0);
        }
        // Deletions remain possible at a limit, so that the tenant can free up space.
        if !job.is_deletion() {
            self.node.admission.check_disk_and_memory(self.replica)?;
            self.replica.check_tenant_limits(self.uid)?;
        }

        let records = images.iter().map(|(_, record)| job.record(&record.id)).collect();
        let (outcome, index) = job
            .propose(self.node, self.replica, records, Deadline::after(COMMAND_TIMEOUT))
            .await?;
        self.progress.applied_index = index.0;
        self.done_count += outcome
            .effects()
            .filter(|effect| *effect == WriteEffect::Updated)
            .count() as u64;
        Ok(outcome.effects.len())
    }
}
