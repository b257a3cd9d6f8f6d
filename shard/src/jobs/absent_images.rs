//! Applies an update or deletion by filter to *absent* images: those whose files are missing, or that have expired.
//! Otherwise a file that returns would bring back what the job has changed or deleted.
//!
//! Absent images are not in the attribute index, so each of them is compared with the filter. They are not counted.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::schema::image::timestamp_to_micros;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{ExpireTombstones, JobEntry, Tombstone};

use super::filter_job::FilterJob;
use super::{JobStep, PROPOSAL_TIMEOUT};
use crate::group::state_machine::StateError;
use crate::replicas::propose::build_upsert;
use crate::runtime::blocking;

/// How far the clock that dates a tombstone may be ahead of the one that dates a job.
const CLOCK_TOLERANCE_MICROS: i64 = 5_000_000;

impl JobStep<'_> {
    /// Applies `job` to the absent images that match its filter. The job must be done with all stored images, because
    /// they could still become absent.
    pub(super) async fn apply_to_absent_images(&mut self, entry: &JobEntry, job: &FilterJob) -> Result<(), ApiError> {
        let uid = self.uid;
        // The request that makes an image go missing applies the earlier jobs first, like any other write.
        let latest_micros = entry.create_time.map_or(i64::MAX, timestamp_to_micros);
        let precedes_job = move |tombstone: &Tombstone| {
            tombstone.image.as_ref().is_some_and(|image| image.is_expired)
                || tombstone.create_micros - CLOCK_TOLERANCE_MICROS <= latest_micros
        };

        let mut next_key = Some(0);
        while let Some(first_key) = next_key {
            let state = self.replica.state.clone();
            let header = self.node.cluster.collection_header(uid)?;
            let filter = job.filter.clone();
            let update = job.update.clone();
            let limits = job.limits.unwrap_or_default();
            let slots = self.slots.clone();
            let prepare = move || {
                let snapshot = state.collection_snapshot(uid)?;
                let (tombstones, next_key) = snapshot.find_matching_absent_images(&filter, &slots, first_key)?;
                let tombstones = tombstones.into_iter().filter(precedes_job);
                let command = match update {
                    Some(update) => {
                        let to_write = |tombstone| snapshot.update_missing_image(tombstone, &update, limits);
                        let writes: Vec<_> = tombstones.filter_map(to_write).collect();
                        (!writes.is_empty()).then(|| Command::Upsert(build_upsert(&header, writes)))
                    }
                    None => forget_command(tombstones),
                };
                Ok::<_, StateError>((command, next_key))
            };

            match blocking(prepare).await? {
                (None, key) => next_key = key,
                // The next iteration examines the batch again, and fails if a slot move has made the command skip it.
                (Some(command), _) => {
                    let deadline = Deadline::after(PROPOSAL_TIMEOUT);
                    let (_, index) = self.replica.propose_without_request_id(uid, command, deadline).await?;
                    self.progress.applied_index = index;
                }
            }
        }
        Ok(())
    }
}

fn forget_command(tombstones: impl Iterator<Item = Tombstone>) -> Option<Command> {
    let command = ExpireTombstones {
        absent_image_keys: tombstones.map(|tombstone| tombstone.key).collect(),
        ..ExpireTombstones::default()
    };
    (!command.absent_image_keys.is_empty()).then_some(Command::ExpireTombstones(command))
}
