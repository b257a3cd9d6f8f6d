//! Applies an update or deletion by filter to *absent* images: those whose files are missing, or that have expired.
//! Otherwise a file that returns would bring back what the job has changed or deleted.
//!
//! Absent images are not in the attribute index, so each of them is compared with the filter. They are not counted.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_engine::StateError;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{ExpireTombstones, Tombstone, UpsertRecord};
use omma_server::threads::blocking;

use super::filter_job::FilterJob;
use super::{JobStep, PROPOSAL_TIMEOUT};
use crate::replicas::propose::build_upsert;

impl JobStep<'_> {
    /// Applies `job` to the absent images that match its filter. The job must be done with all stored images, because
    /// they could still become absent.
    pub(super) async fn apply_to_absent_images(&mut self, job: &FilterJob) -> Result<(), ApiError> {
        let uid = self.uid;
        let job_id = job.id;
        let precedes_job =
            move |tombstone: &Tombstone| tombstone.image.as_ref().is_some_and(|image| image.last_job_id < job_id);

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
                        let move_past_job = |write| UpsertRecord {
                            last_job_id: Some(job_id),
                            ..write
                        };
                        let writes: Vec<_> = tombstones.filter_map(to_write).map(move_past_job).collect();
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
                    self.progress.applied_index = index.0;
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
