//! What a command costs the replicas that apply it. Pure.
//!
//! A group applies one command after the other. So a tenant may only have a [`BUDGET`] of them under way there: its further ones wait
//! outside the log, where they delay nobody else. The unit is a KiB, or a key of the store.

use omma_proto::internal::v1::PutRecord;
use omma_proto::internal::v1::image_command::Command;

/// Room for a few batches of embeddings, so that one is written while another is applied. A dearer command runs alone.
pub(crate) const BUDGET: u32 = 8192;
/// With this, a tenant gets at most a quarter of the places for proposals.
const OF_COMMAND: usize = 32;
/// Its keys, and its rows in the indexes.
const OF_IMAGE: usize = 8;
/// Its key and its digest.
const OF_EVENT: usize = 2;

/// The cost of a command that has so many `bytes`. An update also rewrites the `attribute_bytes` that an image usually has, and
/// a deletion reads its `image_bytes`.
pub(crate) fn of(command: Option<&Command>, bytes: usize, (attribute_bytes, image_bytes): (usize, usize)) -> usize {
    let of_record = |record: &PutRecord| {
        OF_IMAGE + OF_EVENT * record.matches.len() + usize::from(record.update.is_some()) * attribute_bytes / 1024
    };
    let keys = match command {
        Some(Command::Put(put)) => put.records.iter().map(of_record).sum(),
        Some(Command::Delete(delete)) => (OF_IMAGE + image_bytes / 1024) * delete.ids.len(),
        Some(Command::ForgetEvents(forget)) => OF_EVENT * (forget.expired.len() + forget.orphaned.len()),
        _ => 0,
    };
    OF_COMMAND + keys + bytes / 1024
}
