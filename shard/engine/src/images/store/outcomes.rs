//! Stores the outcomes of requests that had a request ID, which makes retries idempotent: a retry has no second effect
//! and receives the original outcome.
//!
//! An outcome is stored under its log index. A second entry, keyed by request ID, points to it. When outcomes are older
//! than the retry window, the leader proposes a command to forget them. All replicas therefore stop using an outcome at
//! the same log index, even though each one deletes it from its key-value table at a different time.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::StoredOutcome;
use omma_raft::LogIndex;
use omma_raft::broken;
use omma_raft::format::{damaged, message_with_checksum, read_message, read_payload, read_u64, with_checksum};
use omma_raft::store::{Batch, Lookup, Table, TableView};

use super::keys;
use crate::error::StateError;

/// Returns the namespace in which a request ID is unique. This is normally `request_scope`, a hash of the caller and of
/// the collection name or alias in the request. If `request_scope` is unset (0), the collection's UID is used instead.
pub(in crate::images) fn scope(request_scope: u64, collection_uid: CollectionUid) -> u64 {
    if request_scope == 0 {
        collection_uid.0
    } else {
        request_scope
    }
}

/// The [`scope`] of an outcome's request ID.
pub(in crate::images) fn scope_of(outcome: &StoredOutcome) -> u64 {
    scope(outcome.request_scope, outcome.uid())
}

/// Reads the outcomes of one request. Outcomes at or before `last_expired_log_index` have expired, and are ignored.
///
/// A request can have several outcomes, for example if it was split across groups that resharding has since merged.
pub(in crate::images) fn find_by_request(
    table: &impl Lookup,
    last_expired_log_index: LogIndex,
    scope: u64,
    request_id: &str,
) -> Result<Vec<StoredOutcome>, StateError> {
    let Some(entry) = table.look_up(&keys::request(scope, request_id))? else {
        return Ok(Vec::new());
    };
    // Fault injection: a test build can pretend that the outcome was lost.
    if broken::forgets_outcome(request_id) {
        return Ok(Vec::new());
    }

    let mut outcomes = Vec::new();
    let (locations, _) = read_payload("request", &entry)?.as_chunks();
    for location in locations {
        // The high 64 bits are the outcome's log index, and the low 64 bits are its position within that log entry.
        let location = u128::from_be_bytes(*location);
        let index = LogIndex((location >> 64) as u64);
        let position = location as u32;
        if index <= last_expired_log_index {
            continue;
        }

        let Some(value) = table.look_up(&keys::outcome(index, position))? else {
            return Err(damaged("request", "its outcome is missing").into());
        };
        outcomes.push(read_message("outcome", &value)?);
    }
    Ok(outcomes)
}

/// Adds `outcome` to `batch`. `request_outcomes` must hold the other outcomes of the same request, because the entry
/// for the request ID is rewritten.
pub(in crate::images) fn add(batch: &mut Batch, mut request_outcomes: Vec<StoredOutcome>, outcome: StoredOutcome) {
    let is_same_request =
        |other: &StoredOutcome| other.request_id == outcome.request_id && scope_of(other) == scope_of(&outcome);
    assert!(
        request_outcomes.iter().all(is_same_request),
        "the outcomes must belong to one request"
    );

    let request_key = keys::request(scope_of(&outcome), &outcome.request_id);
    batch.insert(
        keys::outcome(LogIndex(outcome.log_index), outcome.position),
        message_with_checksum(&outcome),
    );

    request_outcomes.retain(|other| (other.log_index, other.position) != (outcome.log_index, outcome.position));
    request_outcomes.push(outcome);

    // The entry lists the log index and the position of each outcome, as big-endian 64-bit integers.
    let locations: Vec<u8> = request_outcomes
        .iter()
        .flat_map(|outcome| [outcome.log_index, outcome.position.into()])
        .flat_map(u64::to_be_bytes)
        .collect();
    batch.insert(request_key, with_checksum(&locations));
}

/// Iterates over the outcomes with a log index in `(after_index, last_index]`, oldest first.
pub(in crate::images) fn outcomes_between(
    table: &TableView,
    after_index: LogIndex,
    last_index: LogIndex,
) -> impl Iterator<Item = Result<StoredOutcome, StateError>> + Send + use<> {
    // Position 0 is the first outcome of a log entry.
    let start_key = keys::outcome(after_index.next(), 0);
    let end_key = keys::outcome(last_index.max(after_index).next(), 0);
    table
        .range(start_key..end_key)
        .map(|entry| Ok(read_message("outcome", &entry?.1)?))
}

/// Prepares the outcomes in `table` for use, and returns the log index up to which they have been forgotten.
///
/// If the table does not record that log index, the table is new or was installed from a snapshot. Snapshots omit the
/// entries keyed by request ID, so these entries are rebuilt here.
pub(in crate::images) fn initialize(table: &Table) -> Result<LogIndex, StateError> {
    if let Some(value) = table.get(keys::LAST_EXPIRED_LOG_INDEX)? {
        return Ok(LogIndex(read_u64("index", &value)?));
    }

    let last_expired_log_index = LogIndex::ZERO;
    for outcome in outcomes_between(&table.snapshot_view(), last_expired_log_index, LogIndex::MAX) {
        let outcome = outcome?;
        let request_outcomes = find_by_request(
            &**table,
            last_expired_log_index,
            scope_of(&outcome),
            &outcome.request_id,
        )?;
        let mut batch = Batch::default();
        add(&mut batch, request_outcomes, outcome);
        table.apply(batch)?;
    }

    table.insert(
        keys::LAST_EXPIRED_LOG_INDEX,
        with_checksum(&last_expired_log_index.0.to_be_bytes()),
    )?;
    Ok(last_expired_log_index)
}
