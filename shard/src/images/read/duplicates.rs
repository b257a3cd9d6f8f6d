//! The reads that concern duplicates: the images that a job has yet to look at, and those that searches leave out.

use omma_common::duplicates::marks::{HIDDEN, MATCHES};
use omma_common::filter::exists;
use omma_common::slot::{SlotSet, slot_of};
use omma_proto::v1::{Filter, Image, NamedVector};

use super::per_value::and_not;
use crate::group::state_machine::StateError;
use crate::images::persist::images::{ImageFields, Images};
use crate::images::persist::records::records_from;
use crate::images::state::ImageState;

/// Most records that one call scans.
const MAX_SCANNED: usize = 20_000;
/// A call ends once its thumbnails have this many bytes.
const MAX_BYTES: usize = 16 << 20;

/// Which records to scan.
#[derive(Debug, Clone)]
pub struct Scan {
    /// Only those with keys above this.
    pub cursor: u64,
    /// Only those with keys up to this.
    pub last_key: u64,
    /// Only those of these slots.
    pub slots: SlotSet,
    /// Most images to return.
    pub most: usize,
}

/// Some of the images whose copies are not known.
#[derive(Debug, Default)]
pub struct Unmatched {
    /// With their embeddings and thumbnails.
    pub images: Vec<Image>,
    /// Key of the last record that was scanned, or the scan's last key at its end.
    pub cursor: u64,
    /// Approximate number of records that are left to scan.
    pub remaining: u64,
}

impl ImageState {
    /// Scans for images without stored matches. `names`: the collection's vectors.
    pub fn unmatched(&self, uid: u64, scan: &Scan, names: &[NamedVector]) -> Result<Unmatched, StateError> {
        let data = self.data();
        let stored = Images::view(&data.table, uid)?;
        let fields = ImageFields { embedding: true, thumbnail: true, marks: false, names };
        let (mut images, mut cursor, mut bytes) = (Vec::new(), scan.cursor, 0);
        for (scanned, entry) in records_from(&stored.table, uid, cursor.saturating_add(1)).enumerate() {
            let (key, record) = entry?;
            if key > scan.last_key {
                break;
            }
            if images.len() >= scan.most || bytes > MAX_BYTES || scanned == MAX_SCANNED {
                let remaining =
                    data.collections.live(uid).map(|c| c.attributes.read().count_between(cursor, scan.last_key));
                return Ok(Unmatched { images, cursor, remaining: remaining.unwrap_or(0) });
            }
            cursor = key;
            if scan.slots.contains(slot_of(&record.id)) && !record.attributes.contains_key(MATCHES) {
                bytes += record.thumbnail_bytes as usize;
                images.extend(stored.image(key, fields)?);
            }
        }
        Ok(Unmatched { images, cursor: cursor.max(scan.last_key), remaining: 0 })
    }

    /// `filter` without the hidden images. If there are none it stays as it is, because a search without a filter is faster.
    pub fn without_hidden(&self, uid: u64, filter: Option<Filter>) -> Option<Filter> {
        match self.data().collections.live(uid).is_some_and(|c| c.attributes.read().has_any(HIDDEN)) {
            true => Some(and_not(filter, exists(HIDDEN))),
            false => filter,
        }
    }
}
