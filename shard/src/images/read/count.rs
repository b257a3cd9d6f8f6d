//! Counts the images that satisfy a filter, and their attribute values; finds images for deletes by filter.

use std::collections::HashSet;

use omma_common::slot::{SlotSet, slot_of};
use omma_proto::internal::v1::{CountGroupResponse, DeleteRecords};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeCounts, AttributeValue, Filter, ValueCount};

use super::optimistic::CollectionView;
use crate::group::state_machine::StateError;
use crate::images::persist::keys::{self, RecordKey};
use crate::images::persist::records::record;
use crate::images::state::ImageState;
use omma_index::attributes::CountedValue;

/// Most values that are counted per attribute.
const MAX_VALUES: usize = 1000;
/// Most images that one command deletes.
pub const MAX_DELETES: usize = 1000;

impl ImageState {
    /// Counts the images of a collection that satisfy `filter`, and how many have each value of `attributes`. For
    /// `slots` see [`ImageState::search_in`].
    pub fn count(
        &self,
        uid: u64,
        filter: Option<&Filter>,
        attributes: &[String],
        slots: Option<&SlotSet>,
    ) -> Result<CountGroupResponse, StateError> {
        let mut read = self.read(uid, slots);
        while let Some(view) = read.attempt()? {
            let (counts, raced) = count(&view, filter.unwrap_or(&Filter::default()), attributes)?;
            if view.is_consistent(raced) {
                return Ok(counts);
            }
        }
        let none = |name: &String| AttributeCounts { attribute: name.clone(), ..AttributeCounts::default() };
        Ok(CountGroupResponse { image_count: 0, attributes: attributes.iter().map(none).collect() })
    }

    /// Returns a command that deletes up to 1,000 images that satisfy a filter, in writable slots. It keeps images
    /// that are replaced before it is applied.
    pub fn matching(&self, uid: u64, filter: &Filter) -> Result<DeleteRecords, StateError> {
        let (mut read, mut found) = (self.read(uid, None), DeleteRecords::default());
        // One attempt is enough: nothing is applied between the selection and the view of its records.
        let Some(view) = read.attempt()? else { return Ok(found) };
        let apply_lock = view.data.apply_lock.lock();
        let (slots, selection) = (view.data.slots(), view.collection.attributes.read().select(filter));
        let table = view.data.table.view();
        drop(apply_lock);
        for key in selection.keys() {
            if found.ids.len() == MAX_DELETES {
                break;
            }
            let stored = record(&table, uid, key)?;
            if let Some(stored) = stored.filter(|stored| slots.is_writable(slot_of(&stored.id))) {
                found.ids.push(stored.id);
                found.keys.push(key);
            }
        }
        Ok(found)
    }
}

/// The counts, and whether a record was removed meanwhile.
fn count(
    view: &CollectionView<'_>,
    filter: &Filter,
    names: &[String],
) -> Result<(CountGroupResponse, bool), StateError> {
    let removals = view.data.removals.now();
    let only = view.only.as_ref().map(|only| keys_in(view, only)).transpose()?;
    let index = view.collection.attributes.read();
    let mut selection = index.select(filter);
    if let Some(only) = only {
        selection.retain(|key| only.contains(&key));
    }
    let counted: Vec<_> = names.iter().map(|name| index.counts(name, &selection, MAX_VALUES)).collect();
    drop(index);
    let mut raced = false;
    let mut counts = CountGroupResponse { image_count: selection.len() as u64, attributes: Vec::new() };
    for (name, (found, truncated)) in names.iter().zip(counted) {
        let mut values = Vec::with_capacity(found.len());
        for (value, image_count) in found {
            let value = value_of(view, name, value)?;
            raced |= value.is_none();
            values.extend(value.map(|value| ValueCount { value: Some(value), image_count }));
        }
        counts.attributes.push(AttributeCounts { attribute: name.clone(), values, truncated });
    }
    Ok((counts, raced || !view.data.removals.is_unchanged_since(removals)))
}

/// Keys of the records in the slots `only`, needed while the group also holds records of other slots.
fn keys_in(view: &CollectionView<'_>, only: &SlotSet) -> Result<HashSet<RecordKey>, StateError> {
    let mut found = HashSet::new();
    for entry in view.data.table.view().prefix(&keys::id(view.collection.uid, "")) {
        let (id, key) = entry?;
        let (id, key) = keys::open_id(&id, &key)?;
        if only.contains(slot_of(&id)) {
            found.insert(key);
        }
    }
    Ok(found)
}

/// A counted value as it is stored; `None` if its record was removed meanwhile.
fn value_of(view: &CollectionView<'_>, name: &str, value: CountedValue) -> Result<Option<AttributeValue>, StateError> {
    let key = match &value {
        CountedValue::Known(known) => return Ok(Some(known.clone())),
        CountedValue::StringOf(key, _) => *key,
    };
    let Some(stored) = record(&view.data.table, view.collection.uid, key)? else { return Ok(None) };
    let text = stored.attributes.get(name).and_then(|stored| value.text_in(stored));
    Ok(text.map(|text| AttributeValue { kind: Some(Kind::StringValue(text.to_owned())) }))
}
