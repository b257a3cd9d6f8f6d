//! Counts the images that match a filter and their attribute values (facets), and finds the images for updates and
//! deletes by filter.
//!
//! Image IDs hash to *slots*, which are assigned to shard groups. While resharding moves a slot, the slot may not be
//! writable. A *document* is a stored image, with an integer ID that is local to the group.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::attribute_schema;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::stored;
use omma_cluster::slot::{SlotSet, slot_of};
use omma_cluster::uid::CollectionUid;
use omma_common::attribute_keys::CountKey;
use omma_index::AllowList;
use omma_index::attributes::{AttributeIndex, FacetOptions, FacetValue};
use omma_proto::attributes::string;
use omma_proto::v1::{AttributeCounts, AttributeValue, Filter, Period, ValueCount};
use omma_proto_internal::v1::{
    CountGroupResponse, DeleteRecords, FieldTotals, RarerValues, StoredRecord, StoredSchema, ValueKeys,
};
use prost::Message;

use super::snapshot::ReadSnapshot;
use crate::error::StateError;
use crate::images::state::ImageState;
use crate::images::{DocId, Document, Expiry};

/// The number of most frequent values that are returned in full for one attribute.
const MAX_FACET_VALUES: usize = 1000;
/// Size limit for the values of one attribute. When it is reached, the remaining values are returned as keys.
const MAX_FACET_BYTES: usize = 512 << 10;
/// Maximum number of images that one command deletes by filter.
const MAX_DELETES_PER_COMMAND: usize = 1000;

/// The parameters of a count. See `CountGroupRequest`.
#[derive(Debug, Clone, Copy, Default)]
pub struct CountOptions<'a> {
    /// Only the images that match this filter are counted.
    pub filter: Option<&'a Filter>,
    /// The attributes whose values are counted (the facets).
    pub attributes: &'a [String],
    /// Each timestamp is rounded down to the start of this period.
    pub period: Period,
    /// How many values after the most frequent ones are returned as keys, for each attribute.
    pub max_rarer_values: usize,
    /// Restricts each attribute to the values with these keys, unless this is empty.
    pub only_values: &'a [ValueKeys],
    /// Also lists the attributes of the counted images.
    pub include_schema: bool,
    /// Only the images in these slots are counted. `None` means all slots that the group serves.
    pub slots: Option<&'a SlotSet>,
}

impl ImageState {
    /// Counts the images that match `filter`, and computes facet counts over these images for each of `attributes`.
    ///
    /// Only images in `slots` are counted, or in all slots that the group serves if `slots` is `None`.
    ///
    /// # Errors
    /// Fails if the collection is dropped, the group does not serve all of `slots`, or the table cannot be read.
    pub fn count(
        &self,
        uid: CollectionUid,
        filter: Option<&Filter>,
        attributes: &[String],
        slots: Option<&SlotSet>,
    ) -> Result<CountGroupResponse, StateError> {
        let options = CountOptions {
            filter,
            attributes,
            slots,
            ..CountOptions::default()
        };
        self.count_values(uid, &options)
    }

    /// Counts like [`Self::count`], with further options.
    ///
    /// # Errors
    /// Fails like [`Self::count`].
    pub fn count_values(
        &self,
        uid: CollectionUid,
        options: &CountOptions<'_>,
    ) -> Result<CountGroupResponse, StateError> {
        let (snapshot, (image_count, facets, schema)) = self.snapshot_and_select(uid, options.slots, |evaluator| {
            let index = evaluator.index;
            let selection = evaluator.select(options.filter.unwrap_or(&Filter::default()), None);
            let count_attribute = |(position, attribute): (usize, &String)| {
                let facet = FacetOptions {
                    attribute,
                    selection: &selection,
                    period: options.period,
                    records: Some(evaluator.records),
                };
                match options.only_values.get(position) {
                    Some(values) => (index.facet_counts_of(facet, CountKey::split(&values.keys)), false),
                    None => index.facet_counts(facet, MAX_FACET_VALUES + options.max_rarer_values),
                }
            };
            let facets: Vec<_> = options.attributes.iter().enumerate().map(count_attribute).collect();
            let schema = options.include_schema.then(|| index.schema(&selection));
            (selection.len() as u64, facets, schema)
        })?;

        let mut response = CountGroupResponse {
            image_count,
            schema: schema.map(|schema| attribute_schema::merge([schema])),
            ..CountGroupResponse::default()
        };
        let max_values = if options.only_values.is_empty() {
            MAX_FACET_VALUES
        } else {
            usize::MAX
        };
        for (name, (counts, truncated)) in options.attributes.iter().zip(facets) {
            let values = snapshot.resolve_counts(name, counts.iter().take(max_values))?;
            let rarer_counts = &counts[values.len()..];
            response.attributes.push(AttributeCounts {
                attribute: name.clone(),
                values,
                truncated: truncated || !rarer_counts.is_empty(),
                ranking_uncertain: false,
            });
            response.rarer_values.push(RarerValues {
                keys: CountKey::concat(rarer_counts.iter().map(|(value, _)| value.key())),
                image_counts: rarer_counts.iter().map(|(_, count)| *count).collect(),
                truncated,
            });
        }
        Ok(response)
    }

    /// Examines up to `MAX_DELETES_PER_COMMAND` images that match `filter`, are in writable slots, and follow the
    /// document `cursor`. Returns a command that deletes them, except for those that `is_spared` accepts, and the next
    /// cursor if more images follow. `is_spared` sees the values of an image's filterable fields.
    ///
    /// The command skips any image that changes before the command is applied.
    ///
    /// # Errors
    /// Fails if the collection is dropped, or the table cannot be read.
    pub fn prepare_delete_by_filter(
        &self,
        uid: CollectionUid,
        filter: &Filter,
        cursor: DocId,
        is_spared: &dyn Fn(&StoredSchema, &Document) -> bool,
    ) -> Result<(DeleteRecords, Option<DocId>), StateError> {
        let (snapshot, selection) = self.snapshot_and_select(uid, None, |evaluator| {
            evaluator.select_ignoring_expiry_and_slots(filter)
        })?;

        let images = snapshot.images();
        let mut command = DeleteRecords::default();
        let mut examined_count = 0;
        for doc in selection.keys_after(cursor) {
            if examined_count == MAX_DELETES_PER_COMMAND {
                return Ok((command, Some(doc - 1)));
            }
            let record = images.existing_record(doc)?;
            if !snapshot.view.slots.is_writable(slot_of(&record.id)) {
                continue;
            }

            examined_count += 1;
            let document = images.load_document(doc, record, stored::filterable_field_ids(images.schema()))?;
            if !is_spared(images.schema(), &document) {
                // This hash changes when the image does, which lets the command skip images that have changed since.
                command.versions.push(document.versions_digest(images.schema()));
                command.ids.push(document.record.id);
            }
        }
        Ok((command, None))
    }

    /// Finds up to `limit` images in `slots` that match `filter`, after the document `cursor`.
    ///
    /// Returns their document IDs and records, and the number of matches that follow them.
    ///
    /// # Errors
    /// Fails unless all of `slots` are writable, or if the stored data cannot be read.
    pub fn next_matching_images(
        &self,
        uid: CollectionUid,
        filter: &Filter,
        slots: &SlotSet,
        cursor: DocId,
        limit: usize,
    ) -> Result<(Vec<(DocId, StoredRecord)>, usize), StateError> {
        let (snapshot, selection) =
            self.snapshot_and_select(uid, Some(slots), |evaluator| evaluator.select(filter, None))?;
        snapshot.ensure_slots_writable(slots)?;

        let mut matches = Vec::new();
        for doc in selection.keys_after(cursor).take(limit) {
            matches.push((doc, snapshot.images().existing_record(doc)?));
        }
        // `count` comes from the `AllowList` trait. Its second argument only matters to implementations that return an
        // estimate, whereas `selection` counts exactly.
        let unused_key_count = usize::MAX;
        let count_after_cursor = selection.count(cursor.saturating_add(1)..=DocId::MAX, unused_key_count);
        Ok((matches, count_after_cursor.saturating_sub(limit)))
    }

    /// The mean size in bytes of an image's attributes, and the sum of the mean sizes of all fields. Does not read the
    /// table.
    pub fn mean_attribute_and_image_bytes(&self, uid: CollectionUid) -> (usize, usize) {
        let mean = |totals: &FieldTotals| totals.bytes.checked_div(totals.image_count).unwrap_or(0) as usize;
        let Some(collection) = self.collection(uid) else {
            return (0, 0);
        };
        (
            collection.totals.get(&ATTRIBUTES).map_or(0, mean),
            collection.totals.values().map(mean).sum(),
        )
    }

    /// The highest cost of adding a single value to the attribute index, as estimated by `indexing_cost`, among all
    /// values that the collection has ever had in this group. Does not read the table.
    pub fn max_indexing_cost(&self, uid: CollectionUid) -> usize {
        self.collection(uid)
            .map_or(0, |collection| collection.max_indexing_cost as usize)
    }

    /// Whether a collection has expired images that are not deleted yet. This is a cheap check of the attribute index.
    pub fn has_expired_images(&self, uid: CollectionUid, expiry: &Expiry) -> bool {
        self.check_index(uid, |index| {
            index.has_timestamp_at_or_before(&expiry.attribute, &expiry.cutoff)
        })
    }

    /// Evaluates `predicate` on the attribute index of a collection. Returns `false` if the collection has no indexes.
    ///
    /// Returns `true` if the index cannot be brought up to date, so that the caller goes on to a read that reports the
    /// error.
    fn check_index(&self, uid: CollectionUid, predicate: impl FnOnce(&AttributeIndex) -> bool) -> bool {
        let data = self.data();
        let indexes = data.collections.indexes(uid);
        indexes.is_some_and(|indexes| {
            indexes
                .attributes_as_of(data.applied_index())
                .map_or(true, |index| predicate(&index))
        })
    }
}

impl ReadSnapshot {
    /// Resolves the counted values of the attribute `name`, until they reach [`MAX_FACET_BYTES`].
    fn resolve_counts<'a>(
        &self,
        name: &str,
        counts: impl Iterator<Item = &'a (FacetValue, u64)>,
    ) -> Result<Vec<ValueCount>, StateError> {
        let mut values = Vec::new();
        let mut bytes = 0;
        for (value, image_count) in counts {
            let count = ValueCount {
                value: self.resolve_facet_value(name, value)?,
                image_count: *image_count,
            };
            bytes += count.encoded_len();
            values.push(count);
            if bytes >= MAX_FACET_BYTES {
                break;
            }
        }
        Ok(values)
    }

    /// Resolves a facet value of the attribute `name`. A string that the index does not hold is read from the table.
    fn resolve_facet_value(&self, name: &str, value: &FacetValue) -> Result<Option<AttributeValue>, StateError> {
        match value {
            FacetValue::Inline(inline) => Ok(Some(inline.clone())),
            FacetValue::StringRef { record_key: doc, .. } => Ok(self
                .attributes(*doc)?
                .get(name)
                .and_then(|attribute| value.resolve_string(attribute))
                .map(string)),
        }
    }
}
