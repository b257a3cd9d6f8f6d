//! Removes the outcomes of requests that are forgotten.

use std::sync::atomic::Ordering;

use omma_proto::internal::v1::StoredOutcome;

use crate::group::state_machine::StateError;
use crate::images::replica::data::ReplicaData;
use crate::images::store::keys;
use crate::images::store::outcomes::{between, find_by_request, scope_of};
use crate::store::Batch;

/// Most outcomes that are removed at once. Writes wait meanwhile.
const BATCH: usize = 256;

/// Removes some forgotten outcomes from the table; returns whether more are left. None is left up to log index `removed`,
/// which this raises: a search from the beginning would pass over all that were removed before.
pub(super) fn remove_forgotten(data: &ReplicaData, removed: &mut u64) -> Result<bool, StateError> {
    let _apply_lock = data.apply_lock.lock();
    let (forgotten, mut batch) = (data.forgotten.load(Ordering::Relaxed), Batch::default());
    let found: Vec<_> = between(&data.table, *removed, forgotten)
        .take(BATCH)
        .collect::<Result<_, _>>()?;
    for outcome @ StoredOutcome { request_id, .. } in &found {
        batch.remove(keys::outcome(outcome.index, outcome.position));
        if find_by_request(&*data.table, forgotten, scope_of(outcome), request_id)?.is_empty() {
            batch.remove(keys::request(scope_of(outcome), request_id));
        }
    }
    if !found.is_empty() {
        data.apply_removing(batch, found.iter().map(stored_bytes).sum())?;
    }
    *removed = found.get(BATCH - 1).map_or(forgotten, |last| last.index - 1);
    Ok(found.len() == BATCH)
}

/// Approximate size of an outcome and of the entry under its request id.
fn stored_bytes(outcome: &StoredOutcome) -> u64 {
    2 * prost::Message::encoded_len(outcome) as u64
}
