//! Corrupts stored data in a way that the store's checksums cannot detect.

use anyhow::{Context, Result, ensure};
use omma_engine::images::offline;
use omma_proto_internal::v1::StoredCollection;
use omma_raft::store::{Batch, Store};
use prost::Message;

/// Changes the digests of all collections of a group, as if the replica had applied different entries. The node must be
/// stopped.
pub(crate) fn change_digests(state: &Store, group: u32) -> Result<()> {
    let table = offline::open_table(state, group)?;
    let entries: Vec<_> = table.scan_prefix(b"c").collect::<Result<_, _>>()?;
    let mut batch = Batch::default();
    for (key, value) in entries {
        let (body, _) = value.split_last_chunk::<4>().context("too short")?;
        let mut stored = StoredCollection::decode(&body[1..])?;
        let mut digest = stored.digest.to_vec();
        // The digest is empty until the collection has an image in this group.
        let Some(first) = digest.first_mut() else { continue };
        *first ^= 1;
        stored.digest = digest.into();
        let mut record = vec![body[0]];
        stored.encode(&mut record)?;
        record.extend(crc32fast::hash(&record).to_le_bytes());
        batch.insert(key, record);
    }
    ensure!(!batch.is_empty(), "group {group} has no collection with images");
    table.apply(batch)?;
    Ok(state.flush()?)
}
