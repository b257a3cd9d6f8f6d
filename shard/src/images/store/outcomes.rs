//! Stored outcomes of requests that had a request id. A retry has no second effect and gets the first outcome.
//!
//! An outcome is stored under its log index, and found through an entry under its request id. Once outcomes are old enough,
//! the leader proposes to forget them (`node/retry_window.rs`). So all replicas forget them at the same log index, whenever
//! each removes them from its table.

use omma_proto::internal::v1::StoredOutcome;

use super::keys;
use crate::broken;
use crate::format::{damaged, message_with_checksum, open, open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::store::{Batch, Lookup, Table, TableView};

/// That within which a request id is unique: the command's `request_scope`, or else its collection.
pub(in crate::images) fn scope(request_scope: u64, collection_uid: u64) -> u64 {
    if request_scope == 0 {
        collection_uid
    } else {
        request_scope
    }
}

/// The [`scope`] of an outcome's request id.
pub(in crate::images) fn scope_of(outcome: &StoredOutcome) -> u64 {
    scope(outcome.request_scope, outcome.collection_uid)
}

/// The outcomes after log index `forgotten` of one request. It has several if its parts went to several groups whose slots
/// are now in this one.
pub(in crate::images) fn of_request(
    table: &impl Lookup,
    forgotten: u64,
    scope: u64,
    request_id: &str,
) -> Result<Vec<StoredOutcome>, StateError> {
    let value = table
        .look_up(&keys::request(scope, request_id))?
        .filter(|_| !broken::forgets_answer(request_id));
    let Some(value) = value else { return Ok(Vec::new()) };
    let numbers = open("request", &value)?
        .as_chunks()
        .0
        .iter()
        .map(|bytes| u128::from_be_bytes(*bytes));
    let remembered = numbers
        .map(|n| ((n >> 64) as u64, n as u32))
        .filter(|(index, _)| *index > forgotten);
    let read = |(index, position)| match table.look_up(&keys::outcome(index, position))? {
        Some(value) => open_message("outcome", &value),
        None => Err(damaged("request", "its outcome is missing")),
    };
    remembered.map(read).collect()
}

/// Adds `outcome` to `batch`, beside `known`: the other outcomes of its request.
pub(in crate::images) fn add(batch: &mut Batch, mut known: Vec<StoredOutcome>, outcome: StoredOutcome) {
    let request = keys::request(scope_of(&outcome), &outcome.request_id);
    batch.insert(
        keys::outcome(outcome.index, outcome.position),
        message_with_checksum(&outcome),
    );
    known.retain(|other| (other.index, other.position) != (outcome.index, outcome.position));
    known.push(outcome);
    // For each outcome its log index and position, 8 bytes each.
    let numbers = known
        .iter()
        .flat_map(|outcome| [outcome.index, outcome.position.into()]);
    batch.insert(
        request,
        with_checksum(&numbers.flat_map(u64::to_be_bytes).collect::<Vec<_>>()),
    );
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
        add(
            &mut batch,
            of_request(&**table, 0, scope_of(&outcome), &outcome.request_id)?,
            outcome,
        );
        table.apply(batch)?;
    }
    table.insert(keys::FORGOTTEN, with_checksum(&0u64.to_be_bytes()))?;
    Ok(0)
}
