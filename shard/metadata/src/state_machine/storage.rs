//! The layout of the metadata in its table. Each [record](omma_cluster::metadata_records) has its own key, so a command
//! writes only what it changes.
//!
//! A value begins with the log index of its command, and its position among the records of that command. Loading the
//! records in this order restores the order of the lists that are not sorted by key.

use omma_cluster::metadata_records;
use omma_proto_internal::v1::{Metadata, MetadataRecord};
use omma_raft::LogIndex;
use omma_raft::format::{damaged, read_message, read_payload, with_checksum};
use omma_raft::state_machine::StateMachineError;
use omma_raft::store::{Batch, Table};

const RECORD_PREFIX: &[u8] = b"record/";
/// The size of the log index and the position at the start of a value.
const ORDER_BYTES: usize = 16;
/// In the first release, this key has all metadata except for the subscriptions.
pub(super) const WHOLE_STATE_KEY: &[u8] = b"state";
/// In the first release, this key has all subscriptions.
pub(super) const WHOLE_SUBSCRIPTIONS_KEY: &[u8] = b"subscriptions";

/// Reads the metadata. It is empty if none has been stored yet.
pub(super) fn load(table: &Table) -> Result<Metadata, StateMachineError> {
    if is_stored_whole(table)? {
        return load_whole(table);
    }

    let mut records = Vec::new();
    for item in table.scan_prefix(RECORD_PREFIX) {
        let (key, value) = item?;
        let (order, value) = read_payload("metadata", &value)?
            .split_first_chunk::<ORDER_BYTES>()
            .ok_or_else(|| damaged("metadata", "a record is too short"))?;
        records.push((*order, key, value.to_vec()));
    }
    records.sort_by_key(|(order, ..)| *order);

    let mut metadata = Metadata::default();
    for (_, key, value) in records {
        metadata_records::write(&mut metadata, &key[RECORD_PREFIX.len()..], Some(value.as_slice()))
            .map_err(|error| damaged("metadata", error.to_string()))?;
    }
    Ok(metadata)
}

/// Whether the table has the layout of the first release. [`replace_all`] converts it.
pub(super) fn is_stored_whole(table: &Table) -> Result<bool, StateMachineError> {
    Ok(table.get(WHOLE_STATE_KEY)?.is_some())
}

fn load_whole(table: &Table) -> Result<Metadata, StateMachineError> {
    let read = |key| -> Result<Metadata, StateMachineError> {
        table
            .get(key)?
            .map_or(Ok(Metadata::default()), |value| Ok(read_message("metadata", &value)?))
    };
    Ok(Metadata {
        subscriptions: read(WHOLE_SUBSCRIPTIONS_KEY)?.subscriptions,
        ..read(WHOLE_STATE_KEY)?
    })
}

/// Adds to `batch` the records that the command at `index` has changed.
pub(super) fn add_records(batch: &mut Batch, index: LogIndex, records: &[MetadataRecord]) {
    for (position, record) in (0_u64..).zip(records) {
        let key = [RECORD_PREFIX, &record.key[..]].concat();
        match &record.value {
            Some(value) => {
                let payload = [&index.0.to_be_bytes()[..], &position.to_be_bytes()[..], &value[..]].concat();
                batch.insert(key, with_checksum(&payload));
            }
            None => batch.remove(key),
        }
    }
}

/// Returns a batch that replaces whatever metadata `table` has with `metadata`.
pub(super) fn replace_all(table: &Table, metadata: &Metadata) -> Result<Batch, StateMachineError> {
    let mut batch = Batch::default();
    batch.remove(WHOLE_STATE_KEY);
    batch.remove(WHOLE_SUBSCRIPTIONS_KEY);
    for item in table.scan_prefix(RECORD_PREFIX) {
        batch.remove(item?.0);
    }

    // All later commands have a higher index.
    let records = metadata_records::diff(&Metadata::default(), metadata);
    add_records(&mut batch, LogIndex(0), &records);
    Ok(batch)
}
