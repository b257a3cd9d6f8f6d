//! Stored outcomes of requests that had a request id. A retry has no second effect and gets the first outcome.
//!
//! An outcome is stored under its log index, and found through an entry under its request id. Once outcomes are old enough,
//! the leader proposes to forget them (`node/retry_window.rs`). So all replicas forget them at the same log index, whenever
//! each removes them from its table.

use std::sync::atomic::Ordering;

use omma_proto::internal::v1::StoredOutcome;

use crate::format::{damaged, message_with_checksum, open, open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::persist::keys;
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::store::{Batch, Table, TableView};

/// Most outcomes that are removed at once. Writes wait meanwhile.
const BATCH: usize = 256;

/// That within which a request id is unique: the command's `request_scope`, or else its collection.
pub(in crate::images) fn scope(request_scope: u64, collection_uid: u64) -> u64 {
    if request_scope == 0 { collection_uid } else { request_scope }
}

/// The [`scope`] of an outcome's request id.
pub(in crate::images) fn scope_of(outcome: &StoredOutcome) -> u64 {
    scope(outcome.request_scope, outcome.collection_uid)
}

/// The outcomes after log index `forgotten` of one request. It has several if its parts went to several groups whose slots
/// are now in this one.
pub(super) fn of_request(
    table: &TableView,
    forgotten: u64,
    scope: u64,
    request_id: &str,
) -> Result<Vec<StoredOutcome>, StateError> {
    let Some(value) = table.get(keys::request(scope, request_id))? else { return Ok(Vec::new()) };
    let numbers = open("request", &value)?.as_chunks().0.iter().map(|bytes| u128::from_be_bytes(*bytes));
    let remembered = numbers.map(|n| ((n >> 64) as u64, n as u32)).filter(|(index, _)| *index > forgotten);
    let read = |(index, position)| match table.get(keys::outcome(index, position))? {
        Some(value) => open_message("outcome", &value),
        None => Err(damaged("request", "its outcome is missing")),
    };
    remembered.map(read).collect()
}

/// Adds `outcome` to `batch`, and to `known`: the other outcomes of its request.
pub(super) fn add(batch: &mut Batch, known: &mut Vec<StoredOutcome>, outcome: StoredOutcome) {
    let request = keys::request(scope_of(&outcome), &outcome.request_id);
    batch.insert(keys::outcome(outcome.index, outcome.position), message_with_checksum(&outcome));
    known.retain(|other| (other.index, other.position) != (outcome.index, outcome.position));
    known.push(outcome);
    // For each outcome its log index and position, 8 bytes each.
    let numbers = known.iter().flat_map(|outcome| [outcome.index, outcome.position.into()]);
    batch.insert(request, with_checksum(&numbers.flat_map(u64::to_be_bytes).collect::<Vec<_>>()));
}

/// The outcomes after log index `after`, up to `until`, oldest first.
pub(in crate::images) fn between(
    table: &TableView,
    after: u64,
    until: u64,
) -> impl Iterator<Item = Result<StoredOutcome, StateError>> + Send + use<> {
    let [first, end] = [after, until.max(after)].map(|index| keys::outcome(index.saturating_add(1), 0));
    table.range(first..end).map(|entry| open_message("outcome", &entry?.1))
}

/// The log index up to which outcomes are forgotten. A table without one comes from a snapshot: its
/// outcomes get their entries under request ids now.
pub(in crate::images) fn open_table(table: &Table) -> Result<u64, StateError> {
    if let Some(value) = table.get(keys::FORGOTTEN)? {
        return open_u64("index", &value);
    }
    for outcome in between(&table.view(), 0, u64::MAX) {
        let (outcome, mut batch) = (outcome?, Batch::default());
        add(&mut batch, &mut of_request(table, 0, scope_of(&outcome), &outcome.request_id)?, outcome);
        table.apply(batch)?;
    }
    table.insert(keys::FORGOTTEN, with_checksum(&0u64.to_be_bytes()))?;
    Ok(0)
}

/// Removes some forgotten outcomes from the table; returns whether more are left. None is left up to log index `removed`,
/// which this raises: a search from the beginning would pass over all that were removed before.
pub(in crate::images) fn remove_forgotten(data: &ReplicaData, removed: &mut u64) -> Result<bool, StateError> {
    let _apply_lock = data.apply_lock.lock();
    let (forgotten, mut batch) = (data.forgotten.load(Ordering::Relaxed), Batch::default());
    let found: Vec<_> = between(&data.table, *removed, forgotten).take(BATCH).collect::<Result<_, _>>()?;
    for outcome @ StoredOutcome { request_id, .. } in &found {
        batch.remove(keys::outcome(outcome.index, outcome.position));
        if of_request(&data.table, forgotten, scope_of(outcome), request_id)?.is_empty() {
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

impl ImageState {
    /// Whether the group remembers an outcome from log index `until` or before.
    pub fn remembers_outcomes(&self, until: u64) -> Result<bool, StateError> {
        let data = self.data();
        let oldest = between(&data.table, data.forgotten.load(Ordering::Relaxed), until).next();
        Ok(oldest.transpose()?.is_some())
    }
}
