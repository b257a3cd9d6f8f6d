//! Divides a write of images with large attributes into several commands. A group applies one command after the other, and would
//! otherwise keep all other tenants waiting while it reads, indexes and rewrites megabytes that the request does not show.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::schema::stored;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{DeleteRecords, ImageCommand, ImageOutcome, UpsertRecord, UpsertRecords};

use super::{LocalReplica, blocking};
use crate::group::state_machine::StateError;
use crate::images::schema_of;

/// About the highest [`stored::cost`] of the attributes that one command changes.
const MAX_BYTES: usize = 2 << 20;

/// The lengths of the runs of `sizes` that have at most [`MAX_BYTES`], or one entry. There is at least one.
fn runs(sizes: impl IntoIterator<Item = usize>) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut length = 0;
    let mut bytes = 0;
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

/// The images of a put, for [`LocalReplica::command_lengths`].
pub(crate) fn images_of(put: &UpsertRecords, records: &[UpsertRecord]) -> Vec<(String, usize)> {
    let fields = Vec::from_iter(put.schema.iter().flat_map(stored::filterable));
    let sent = |record: &UpsertRecord| {
        fields
            .iter()
            .filter_map(|id| record.values.get(id))
            .map(|value| stored::cost(value))
            .sum()
    };
    records.iter().map(|record| (record.id.clone(), sent(record))).collect()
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
    /// How many `images` each command is to have. Each has its id, and the cost of its new values. In most collections that is known without a read.
    pub(crate) async fn command_lengths(
        &self,
        uid: u64,
        images: Vec<(String, usize)>,
    ) -> Result<Vec<usize>, StateError> {
        let largest = self.state.largest_bytes(uid);
        if images.iter().map(|(_, sent)| largest + sent).sum::<usize>() <= MAX_BYTES {
            return Ok(vec![images.len()]);
        }
        let state = self.state.clone();
        let _turn = self.measurements.acquire(self.accounts.client_of(uid), 1).await;
        blocking(move || {
            let snapshot = state.snapshot_of(uid)?;
            let size = |(id, sent): &(String, usize)| {
                let old = snapshot.document(id, stored::filterable(schema_of(snapshot.collection())))?;
                Ok(old
                    .iter()
                    .flat_map(|old| old.values.values())
                    .map(|value| stored::cost(value))
                    .sum::<usize>()
                    + sent)
            };
            images.iter().map(size).collect::<Result<Vec<usize>, _>>().map(runs)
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
        let mut outcome = ImageOutcome::default();
        let mut index = 0;
        let images = Vec::from_iter(delete.ids.iter().map(|id| (id.clone(), 0)));
        for length in self.command_lengths(request.collection_uid, images).await? {
            let part = DeleteRecords {
                ids: delete.ids.drain(..length).collect(),
                versions: delete.versions.drain(..length.min(delete.versions.len())).collect(),
                expected_etags: delete.expected_etags.clone(),
                is_partial: !delete.ids.is_empty(),
            };
            let command = ImageCommand {
                command: Some(Command::Delete(part)),
                ..request.clone()
            };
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
        assert_eq!(
            runs([0, MAX_BYTES, 0, 1, MAX_BYTES / 2, 2 * MAX_BYTES, 1]),
            [3, 2, 1, 1]
        );
    }
}
