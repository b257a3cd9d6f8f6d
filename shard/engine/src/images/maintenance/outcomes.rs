//! Removes the stored outcomes of requests whose retry window has passed.
//!
//! An *outcome* is the result of a command, which is stored so that a retry gets the same response. A replicated
//! command first marks old outcomes as *forgotten*, and each replica then deletes them here.

use omma_cluster::reports::has_reports;
use omma_proto_internal::v1::StoredOutcome;
use omma_raft::LogIndex;
use omma_raft::store::Batch;

use crate::error::StateError;
use crate::images::apply::command::decode_outcome;
use crate::images::replica::data::ReplicaData;
use crate::images::store::keys;
use crate::images::store::outcomes::{find_by_request, outcomes_between, scope_of};

/// Maximum number of outcomes removed at once. Writes are blocked meanwhile.
const BATCH_SIZE: usize = 256;

/// Removes a batch of forgotten outcomes from the table, and returns whether more may be left.
///
/// `removed_through` is the log index up to which all outcomes have been removed, and is advanced by this call.
/// Scanning from the start instead would have to skip the tombstones of all earlier removals.
pub(super) fn remove_forgotten(data: &ReplicaData, removed_through: &mut LogIndex) -> Result<bool, StateError> {
    let _apply_lock = data.apply_lock.lock();
    let last_expired_log_index = data.last_expired_log_index();
    let expired: Vec<_> = outcomes_between(&data.table, *removed_through, last_expired_log_index)
        .take(BATCH_SIZE)
        .collect::<Result<_, _>>()?;

    let mut batch = Batch::default();
    for outcome in &expired {
        batch.remove(keys::outcome(LogIndex(outcome.log_index), outcome.position));
        // A second table entry maps the request ID, within its namespace (`scope`), to the request's outcomes. Keep
        // that entry if the request also has a newer outcome that is not forgotten.
        let scope = scope_of(outcome);
        if find_by_request(&*data.table, last_expired_log_index, scope, &outcome.request_id)?.is_empty() {
            batch.remove(keys::request(scope, &outcome.request_id));
        }
    }
    if expired.iter().any(has_image_ids) {
        data.require_erasure(&mut batch);
    }
    if !expired.is_empty() {
        data.write_batch(batch, expired.iter().map(stored_bytes).sum())?;
    }

    // A full batch may end in the middle of the outcomes of one log entry, so the next call must scan that log index
    // again. A smaller batch has removed everything up to `last_expired_log_index`.
    *removed_through = expired
        .get(BATCH_SIZE - 1)
        .map_or(last_expired_log_index, |last| LogIndex(last.log_index - 1));
    Ok(expired.len() == BATCH_SIZE)
}

/// Whether an outcome names images. Most hold only a fingerprint and an effect for each image.
fn has_image_ids(stored: &StoredOutcome) -> bool {
    let outcome = decode_outcome(&stored.outcome);
    !outcome.details.is_empty() || has_reports(&outcome)
}

/// Approximate size of an outcome and of the entry under its request ID, which is assumed to be equally large.
fn stored_bytes(outcome: &StoredOutcome) -> u64 {
    2 * prost::Message::encoded_len(outcome) as u64
}
