//! Commands that create and delete subscriptions. A subscription is a stored query, and each new image that matches it
//! generates an event.
//!
//! The subscriptions of all collections are stored in one list, sorted by collection UID and then by ID. Each command
//! returns `Ok(true)` if it changed the metadata, and `Ok(false)` if there was nothing to do.

use std::ops::Range;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::check_collection_name;
use omma_common::limits::{MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_proto_internal::Shared;
use omma_proto_internal::v1::{CollectionEntry, DeleteSubscription, Metadata, MetadataRejection, SubscriptionEntry};
use prost::Message;
use prost::encoding::encoded_len_varint;

use crate::effect::ChangeResult;
use crate::lookup::stored_entries;

/// The valid retention periods of a subscription's events, in seconds.
const RETENTION_SECONDS: Range<i64> = 1..1 << 32;
/// The field ID of a subscription that has only a filter, and therefore searches no vector field.
const NO_FIELD: u32 = 0;

/// Returns the positions of a collection's subscriptions in the list.
fn positions(metadata: &Metadata, uid: CollectionUid) -> Range<usize> {
    let lower_bound = |uid| metadata.subscriptions.partition_point(|entry| entry.uid() < uid);
    lower_bound(uid)..lower_bound(uid.next())
}

/// Returns the subscriptions of a collection, ordered by ID.
pub fn collection_subscriptions(metadata: &Metadata, uid: CollectionUid) -> &[Shared<SubscriptionEntry>] {
    &metadata.subscriptions[positions(metadata, uid)]
}

/// Whether `entry` holds the collection with this UID.
pub fn has_uid(entry: &CollectionEntry, uid: CollectionUid) -> bool {
    entry
        .collection
        .as_ref()
        .is_some_and(|collection| collection.uid() == uid)
}

/// Returns the highest subscription ID that the collection has ever assigned, or `None` if the collection was purged.
pub fn last_subscription_id(metadata: &Metadata, uid: CollectionUid) -> Option<u64> {
    match stored_entries(metadata).find(|entry| has_uid(entry, uid)) {
        Some(entry) => Some(entry.last_subscription_id),
        // The collection is newer than this metadata, so none of its subscriptions are known yet.
        None if uid.0 >= metadata.next_collection_uid => Some(0),
        None => None,
    }
}

fn subscription_name(entry: &SubscriptionEntry) -> &str {
    entry
        .subscription
        .as_ref()
        .map_or("", |subscription| &subscription.name)
}

/// Whether a subscription is a *change feed*, which also reports images that are deleted or stop matching.
pub fn is_feed(entry: &SubscriptionEntry) -> bool {
    entry
        .subscription
        .as_ref()
        .is_some_and(|subscription| subscription.report_removals)
}

/// Returns the bytes that a subscription counts toward quotas. Its IDs are excluded, because a restore changes them.
pub(crate) fn quota_bytes(entry: &Shared<SubscriptionEntry>) -> usize {
    // Each of these fields has a tag of one byte, and is omitted if it is 0.
    let field_bytes = |id: u64| if id == 0 { 0 } else { 1 + encoded_len_varint(id) };
    entry.encoded_len() - field_bytes(entry.id) - field_bytes(entry.collection_uid) - field_bytes(entry.field_id.into())
}

/// Creates a subscription and assigns its ID.
///
/// # Errors
/// Fails if the collection or the field does not exist, if the subscription is invalid, if its name is taken, or if the
/// collection's subscriptions would exceed their limits.
pub(crate) fn create(metadata: &mut Metadata, new_entry: SubscriptionEntry) -> ChangeResult {
    let mut new_entry: Shared<SubscriptionEntry> = new_entry.into();
    let uid = new_entry.uid();
    let position = metadata
        .collections
        .iter()
        .position(|entry| has_uid(entry, uid))
        .ok_or(MetadataRejection::CollectionNotFound)?;
    validate(&new_entry, &metadata.collections[position])?;

    let existing = collection_subscriptions(metadata, uid);
    if existing
        .iter()
        .any(|other| subscription_name(other) == subscription_name(&new_entry))
    {
        return Err(MetadataRejection::SubscriptionExists);
    }
    let total_bytes: usize = existing.iter().chain([&new_entry]).map(quota_bytes).sum();
    if existing.len() >= MAX_SUBSCRIPTIONS || total_bytes > MAX_SUBSCRIPTION_BYTES {
        return Err(MetadataRejection::TooManySubscriptions);
    }

    let last_id = metadata.collections[position].last_subscription_id;
    let id = last_id.checked_add(1).ok_or(MetadataRejection::Invalid)?;
    metadata.collections[position].last_subscription_id = id;
    let end = positions(metadata, uid).end;
    new_entry.id = id;
    metadata.subscriptions.insert(end, new_entry);
    Ok(true)
}

/// Checks the name, the retention and the query of a subscription. The query is either only a filter, which a change
/// feed may omit, or has an embedding with the dimension of its field.
fn validate(new_entry: &SubscriptionEntry, entry: &CollectionEntry) -> Result<(), MetadataRejection> {
    let has_valid_query = if new_entry.field_id == NO_FIELD {
        new_entry.embedding.is_empty() && (!new_entry.filter.is_empty() || is_feed(new_entry))
    } else {
        let field = entry
            .collection
            .iter()
            .flat_map(|collection| &collection.fields)
            .find(|field| field.id == new_entry.field_id)
            .ok_or(MetadataRejection::FieldNotFound)?;
        field
            .vector_space
            .as_ref()
            .is_some_and(|space| space.dimension as usize * size_of::<f32>() == new_entry.embedding.len())
    };
    let has_valid_retention = new_entry
        .subscription
        .as_ref()
        .and_then(|subscription| subscription.retention)
        .is_some_and(|retention| RETENTION_SECONDS.contains(&retention.seconds));

    // Subscription names follow the same rules as collection names.
    if !has_valid_query || !has_valid_retention || check_collection_name(subscription_name(new_entry)).is_err() {
        return Err(MetadataRejection::Invalid);
    }
    Ok(())
}

/// Creates a subscription from a backup, unless an earlier attempt of the restore has already created it.
///
/// # Errors
/// Fails if [`create`] does.
pub(crate) fn restore(metadata: &mut Metadata, new_entry: SubscriptionEntry) -> ChangeResult {
    let namesake = collection_subscriptions(metadata, new_entry.uid())
        .iter()
        .find(|existing| subscription_name(existing) == subscription_name(&new_entry));
    if let Some(existing) = namesake {
        let identical = SubscriptionEntry {
            id: existing.id,
            ..new_entry.clone()
        };
        if **existing == identical {
            return Ok(false);
        }
    }
    create(metadata, new_entry)
}

/// Deletes a subscription. The leaders of the shard groups then remove its events.
///
/// # Errors
/// Fails if the collection has no subscription with this name.
pub(crate) fn delete(metadata: &mut Metadata, delete: &DeleteSubscription) -> ChangeResult {
    let position = positions(metadata, delete.uid())
        .find(|position| subscription_name(&metadata.subscriptions[*position]) == delete.name)
        .ok_or(MetadataRejection::SubscriptionNotFound)?;
    metadata.subscriptions.remove(position);
    Ok(true)
}
