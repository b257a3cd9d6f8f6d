//! Divides a write of images with large attributes into several commands. A group applies one command after the other, and would
//! otherwise keep all other tenants waiting while it reads, indexes and rewrites megabytes that the request does not show.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::schema::built_in::{ATTRIBUTES, FILE};
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{DeleteRecords, ImageCommand, ImageOutcome};

use super::{LocalReplica, blocking};
use crate::group::state_machine::StateError;

/// About the most bytes of stored attributes that one command changes.
const MAX_BYTES: usize = 2 << 20;

/// The lengths of the runs of `sizes` that have at most [`MAX_BYTES`], or one entry. There is at least one.
fn runs(sizes: impl IntoIterator<Item = usize>) -> Vec<usize> {
    let (mut lengths, mut length, mut bytes) = (Vec::new(), 0, 0);
    for size in sizes {
        if length > 0 && bytes + size > MAX_BYTES {
            lengths.push(length);
            (length, bytes) = (0, 0);
        }
        (length, bytes) = (length + 1, bytes + size);
    }
    lengths.push(length);
    lengths
}

/// Adds the outcome of a request's next command to that of its earlier ones.
pub(super) fn join(all: &mut ImageOutcome, next: ImageOutcome) {
    all.effects.extend(next.effects);
    all.existed.extend(next.existed);
    all.duplicates.extend(next.duplicates);
    all.remarks.extend(next.remarks);
    (all.deleted_count, all.collection_uid) = (all.deleted_count + next.deleted_count, next.collection_uid);
}

impl LocalReplica {
    /// How many of the images with these `ids` each command is to have. In most collections that is known without a read.
    pub(super) async fn command_lengths(
        &self,
        uid: u64,
        ids: impl ExactSizeIterator<Item = &String>,
    ) -> Result<Vec<usize>, StateError> {
        let largest = self.state.collection(uid).map_or(0, |stored| stored.largest_attribute_bytes as usize);
        if largest * ids.len() <= MAX_BYTES {
            return Ok(vec![ids.len()]);
        }
        let (state, ids) = (self.state.clone(), Vec::from_iter(ids.cloned()));
        let _turn = self.measurements.acquire(self.accounts.client_of(uid), 1).await;
        blocking(move || {
            let snapshot = state.snapshot_of(uid)?;
            let size = |id: &String| {
                let stored = snapshot.document(id, [ATTRIBUTES, FILE])?.unwrap_or_default();
                Ok(stored.values.values().map(|value| value.len()).sum())
            };
            ids.iter().map(size).collect::<Result<Vec<usize>, _>>().map(runs)
        })
        .await
    }

    /// Proposes `delete` as the command of `request`. Returns its outcome and its last log index.
    pub(super) async fn propose_delete(
        &self,
        request: ImageCommand,
        mut delete: DeleteRecords,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        let (mut outcome, mut index) = (ImageOutcome::default(), 0);
        for length in self.command_lengths(request.collection_uid, delete.ids.iter()).await? {
            let part = DeleteRecords {
                ids: delete.ids.drain(..length).collect(),
                versions: delete.versions.drain(..length.min(delete.versions.len())).collect(),
                expected_etags: delete.expected_etags.clone(),
                is_partial: !delete.ids.is_empty(),
            };
            let command = ImageCommand { command: Some(Command::Delete(part)), ..request.clone() };
            let applied = self.propose_whole(command, deadline).await?;
            join(&mut outcome, applied.0);
            index = applied.1;
        }
        Ok((outcome, index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_run_is_larger_than_the_limit_unless_it_is_one_image() {
        assert_eq!(runs([]), [0]);
        assert_eq!(runs([0, MAX_BYTES, 0, 1, MAX_BYTES / 2, 2 * MAX_BYTES, 1]), [3, 2, 1, 1]);
    }
}
