//! Counts the images that satisfy a filter, and their attribute values; finds images for updates and deletes by filter.

use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::stored;
use omma_common::slot::{SlotSet, slot_of};
use omma_index::AllowList;
use omma_index::attributes::{AttributeIndex, CountedValue};
use omma_proto::attributes::string;
use omma_proto::internal::v1::{CountGroupResponse, DeleteRecords, FieldTotals};
use omma_proto::v1::{AttributeCounts, AttributeValue, Filter, Period, ValueCount};
use prost::Message;

use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::state::ImageState;
use crate::images::{DocId, Expiry};

/// Most values that are counted per attribute.
const MAX_VALUES: usize = 1000;
/// Once its values have this many bytes, the rarer ones are left out.
const MAX_VALUE_BYTES: usize = 512 << 10;
/// Most images that one command deletes.
pub const MAX_DELETES: usize = 1000;

impl ImageState {
    /// Counts the images of a collection that satisfy `filter`, and how many have each value of `attributes`. Only those of
    /// `slots` count; `None`: of all slots that the group serves.
    pub fn count(
        &self,
        uid: u64,
        filter: Option<&Filter>,
        attributes: &[String],
        slots: Option<&SlotSet>,
    ) -> Result<CountGroupResponse, StateError> {
        self.count_by(uid, filter, attributes, Period::Unspecified, slots)
    }

    /// The same, with each time as the beginning of its `period`.
    pub(crate) fn count_by(
        &self,
        uid: u64,
        filter: Option<&Filter>,
        attributes: &[String],
        period: Period,
        slots: Option<&SlotSet>,
    ) -> Result<CountGroupResponse, StateError> {
        let (snapshot, (image_count, counted)) = self.snapshot_with(uid, slots, |now| {
            let selection = now.select(filter.unwrap_or(&Filter::default()), None);
            (
                selection.len() as u64,
                Vec::from_iter(
                    attributes
                        .iter()
                        .map(|name| now.index.counts(name, &selection, period, MAX_VALUES)),
                ),
            )
        })?;
        let mut counts = CountGroupResponse {
            image_count,
            ..CountGroupResponse::default()
        };
        for (name, (found, truncated)) in attributes.iter().zip(counted) {
            let (mut values, mut bytes, mut found) = (Vec::new(), 0, found.into_iter());
            while bytes < MAX_VALUE_BYTES
                && let Some((value, image_count)) = found.next()
            {
                let count = ValueCount {
                    value: snapshot.value_of(name, value)?,
                    image_count,
                };
                bytes += count.encoded_len();
                values.push(count);
            }
            let truncated = truncated || found.len() > 0;
            counts.attributes.push(AttributeCounts {
                attribute: name.clone(),
                values,
                truncated,
            });
        }
        Ok(counts)
    }

    /// Returns a command that deletes up to 1,000 images that satisfy a filter, in writable slots. It keeps images that change
    /// before it is applied. Fails unless the slots `owned` are writable.
    pub fn matching(&self, uid: u64, filter: &Filter, owned: &SlotSet) -> Result<DeleteRecords, StateError> {
        let (snapshot, selection) = self.snapshot_with(uid, None, |now| now.satisfying(filter))?;
        snapshot.check_owned(owned)?;
        let (images, mut found) = (snapshot.images(), DeleteRecords::default());
        for doc in selection.keys() {
            if found.ids.len() == MAX_DELETES {
                break;
            }
            let record = images.known_record(doc)?;
            if snapshot.moment.slots.is_writable(slot_of(&record.id)) {
                let document = images.with_values(doc, record, stored::filterable(images.schema()))?;
                found.versions.push(document.versions_digest(images.schema()));
                found.ids.push(document.record.id);
            }
        }
        Ok(found)
    }

    /// The next `most` images of `slots` after the document `cursor` that satisfy a filter, and how many follow them. Fails unless
    /// these slots are writable.
    pub(crate) fn next_matching(
        &self,
        uid: u64,
        filter: &Filter,
        slots: &SlotSet,
        cursor: DocId,
        most: usize,
    ) -> Result<(Vec<(DocId, String)>, usize), StateError> {
        let (snapshot, selection) = self.snapshot_with(uid, Some(slots), |now| now.select(filter, None))?;
        snapshot.check_owned(slots)?;
        let with_id = |doc| Ok((doc, snapshot.images().known_record(doc)?.id));
        let found = selection
            .keys_after(cursor)
            .take(most)
            .map(with_id)
            .collect::<Result<Vec<_>, StateError>>()?;
        Ok((
            found,
            selection
                .count(cursor.saturating_add(1)..=DocId::MAX, usize::MAX)
                .saturating_sub(most),
        ))
    }

    /// The mean size of the attributes of a collection's images, and that of all their values. Fast.
    pub(crate) fn mean_bytes(&self, uid: u64) -> (usize, usize) {
        let mean = |totals: &FieldTotals| totals.bytes.checked_div(totals.image_count).unwrap_or(0) as usize;
        let Some(stored) = self.collection(uid) else {
            return (0, 0);
        };
        (
            stored.totals.get(&ATTRIBUTES).map_or(0, mean),
            stored.totals.values().map(mean).sum(),
        )
    }

    /// See `StoredCollection.largest_attribute_bytes`. Fast.
    pub(crate) fn largest_bytes(&self, uid: u64) -> usize {
        self.collection(uid)
            .map_or(0, |stored| stored.largest_attribute_bytes as usize)
    }

    /// Whether a collection has expired images that are not deleted yet. Fast.
    pub fn has_expired(&self, uid: u64, expiry: &Expiry) -> bool {
        self.ask_index(uid, |index| index.has_time_until(&expiry.attribute, &expiry.until))
    }

    /// A failure counts as a yes, so that the caller reads on and meets it.
    fn ask_index(&self, uid: u64, question: impl FnOnce(&AttributeIndex) -> bool) -> bool {
        let data = self.data();
        let indexes = data.collections.live(uid);
        indexes.is_some_and(|own| {
            own.attributes_as_of(data.applied())
                .map_or(true, |index| question(&index))
        })
    }
}

impl Snapshot {
    /// A counted value as it is stored.
    fn value_of(&self, name: &str, value: CountedValue) -> Result<Option<AttributeValue>, StateError> {
        match value {
            CountedValue::Known(known) => Ok(Some(known)),
            CountedValue::StringOf(doc, _) => Ok(self
                .attributes(doc)?
                .get(name)
                .and_then(|all| value.text_in(all))
                .map(string)),
        }
    }
}
