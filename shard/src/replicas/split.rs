//! Splits a write into several commands if it touches images with large attributes.
//!
//! A group applies commands sequentially. Even a small request can require it to read, index and rewrite megabytes of
//! stored attributes, which would block all other tenants if it were a single command.
//!
//! The *cost* of attributes estimates the work of indexing them, in bytes: their size, plus a fixed amount per token.

use omma_cluster::schema::stored;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_engine::StateError;
use omma_engine::images::schema_of;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, ImageCommand, ImageOutcome, UpsertRecord, UpsertRecords};
use omma_raft::LogIndex;
use omma_server::threads::blocking;

use super::LocalReplica;
use super::propose::now_micros;

/// The approximate limit on the total cost of the old and new attributes of the images in one command.
const MAX_BYTES_PER_COMMAND: usize = 2 << 20;

/// Splits `costs` into consecutive chunks, and returns their lengths. Each chunk sums to at most
/// [`MAX_BYTES_PER_COMMAND`] or has a single entry. There is always at least one chunk.
fn chunk_lengths(costs: impl IntoIterator<Item = usize>) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut length = 0;
    let mut bytes = 0;
    for cost in costs {
        if length > 0 && bytes + cost > MAX_BYTES_PER_COMMAND {
            lengths.push(length);
            length = 0;
            bytes = 0;
        }
        length += 1;
        bytes += cost;
    }
    lengths.push(length);
    lengths
}

/// Returns the ID of each record and the cost of its attributes, as input for [`LocalReplica::plan_command_sizes`].
pub(crate) fn record_costs(upsert: &UpsertRecords, records: &[UpsertRecord]) -> Vec<(String, usize)> {
    let fields: Vec<_> = upsert.schema.iter().flat_map(stored::filterable_field_ids).collect();
    let new_cost = |record: &UpsertRecord| {
        fields
            .iter()
            .filter_map(|id| record.values.get(id))
            .map(|value| stored::indexing_cost(value))
            .sum()
    };
    records
        .iter()
        .map(|record| (record.id.clone(), new_cost(record)))
        .collect()
}

/// Merges the outcome of one command into the outcome of the whole request.
pub(crate) fn merge_outcome(total: &mut ImageOutcome, next: ImageOutcome) {
    total.effects.extend(next.effects);
    total.duplicates.extend(next.duplicates);
    total.details.extend(next.details);
    total.deleted_count += next.deleted_count;
    total.collection_uid = next.collection_uid;
}

impl LocalReplica {
    /// Returns the number of images to include in each command. `images` holds the ID of each image and the cost of its
    /// new values. The stored images are read only if the total could exceed [`MAX_BYTES_PER_COMMAND`].
    pub(crate) async fn plan_command_sizes(
        &self,
        uid: CollectionUid,
        images: Vec<(String, usize)>,
    ) -> Result<Vec<usize>, StateError> {
        // The highest cost of any value that the collection has stored serves as a worst case for each stored image.
        let max_indexing_cost = self.state.max_indexing_cost(uid);
        if images
            .iter()
            .map(|(_, new_cost)| max_indexing_cost + new_cost)
            .sum::<usize>()
            <= MAX_BYTES_PER_COMMAND
        {
            return Ok(vec![images.len()]);
        }

        let state = self.state.clone();
        let _permit = self
            .limiters
            .size_estimates
            .acquire(self.accounts.tenant_id_for_collection(uid), 1)
            .await;
        blocking(move || {
            let snapshot = state.collection_snapshot(uid)?;
            let old_plus_new_cost = |(id, new_cost): &(String, usize)| {
                let document =
                    snapshot.find_document(id, stored::filterable_field_ids(schema_of(snapshot.collection())))?;
                Ok(document
                    .iter()
                    .flat_map(|document| document.values.values())
                    .map(|value| stored::indexing_cost(value))
                    .sum::<usize>()
                    + new_cost)
            };
            images
                .iter()
                .map(old_plus_new_cost)
                .collect::<Result<Vec<usize>, _>>()
                .map(chunk_lengths)
        })
        .await
    }

    /// Proposes a deletion as one or more commands, with `request` as their template. Returns the merged outcome and
    /// the last log index.
    pub(super) async fn propose_delete(
        &self,
        request: ImageCommand,
        mut delete: DeleteRecords,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let mut outcome = ImageOutcome::default();
        let mut last_log_index = LogIndex::ZERO;
        // A deletion writes no new values, so their cost is 0.
        let images: Vec<_> = delete.ids.iter().map(|id| (id.clone(), 0)).collect();
        for length in self.plan_command_sizes(request.uid(), images).await? {
            let part = DeleteRecords {
                ids: delete.ids.drain(..length).collect(),
                // Only the deletion of expired images has an expected version for each ID. Otherwise, `versions` is
                // empty.
                versions: delete.versions.drain(..length.min(delete.versions.len())).collect(),
                expected_etags: delete.expected_etags.clone(),
                is_partial: !delete.ids.is_empty(),
                external_versions: delete.external_versions.clone(),
                write_micros: now_micros(),
                schema: delete.schema.clone(),
                as_missing: delete.as_missing,
                expiry_attribute: delete.expiry_attribute.clone(),
            };
            let command = ImageCommand {
                command: Some(Command::Delete(part)),
                ..request.clone()
            };
            let (part_outcome, part_index) = self.propose_single(command, deadline).await?;
            merge_outcome(&mut outcome, part_outcome);
            last_log_index = part_index;
        }
        Ok((outcome, last_log_index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_chunk_with_one_image_exceeds_the_limit() {
        assert_eq!(chunk_lengths([]), [0]);
        assert_eq!(
            chunk_lengths([
                0,
                MAX_BYTES_PER_COMMAND,
                0,
                1,
                MAX_BYTES_PER_COMMAND / 2,
                2 * MAX_BYTES_PER_COMMAND,
                1
            ]),
            [3, 2, 1, 1]
        );
    }
}
