//! The subscriptions of collections. Pure.

use omma_common::ids::check_collection_name;
use omma_common::limits::{MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_proto::internal::v1::{CollectionEntry, DeleteSubscription, Metadata, MetadataRefusal, SubscriptionEntry};
use prost::Message;

use super::effect::Changed;

fn range(metadata: &Metadata, uid: u64) -> std::ops::Range<usize> {
    let until = |uid| {
        metadata
            .subscriptions
            .partition_point(|entry| entry.collection_uid < uid)
    };
    until(uid)..until(uid.saturating_add(1))
}

/// Those of a collection, ordered by id.
pub(crate) fn of_collection(metadata: &Metadata, uid: u64) -> &[SubscriptionEntry] {
    &metadata.subscriptions[range(metadata, uid)]
}

pub(crate) fn has_uid(entry: &CollectionEntry, uid: u64) -> bool {
    entry
        .collection
        .as_ref()
        .is_some_and(|collection| collection.uid == uid)
}

/// The highest id that a subscription of the collection has had; `None` if the collection is gone.
pub(crate) fn last_id(metadata: &Metadata, uid: u64) -> Option<u64> {
    let entry = metadata.collections.iter().find(|entry| has_uid(entry, uid));
    // One that is newer than these metadata has had none that they know of.
    entry
        .map(|entry| entry.last_subscription_id)
        .or((uid >= metadata.next_collection_uid).then_some(0))
}

fn name_of(entry: &SubscriptionEntry) -> &str {
    entry
        .subscription
        .as_ref()
        .map_or("", |subscription| &subscription.name)
}

/// The size of a subscription as limits count it, in bytes. Its ids do not count, because a restore assigns new ones.
pub(super) fn size(entry: &SubscriptionEntry) -> usize {
    let ids = SubscriptionEntry {
        id: entry.id,
        collection_uid: entry.collection_uid,
        field_id: entry.field_id,
        ..SubscriptionEntry::default()
    };
    entry.encoded_len() - ids.encoded_len()
}

pub(super) fn create(metadata: &mut Metadata, new: SubscriptionEntry) -> Changed {
    let (uid, known) = (new.collection_uid, of_collection(metadata, new.collection_uid));
    let at = metadata
        .collections
        .iter()
        .position(|entry| has_uid(entry, uid) && !entry.deleting);
    let at = at.ok_or(MetadataRefusal::CollectionNotFound)?;
    let mut fields = metadata.collections[at]
        .collection
        .iter()
        .flat_map(|collection| &collection.fields);
    let fits = if new.field_id == 0 {
        new.embedding.is_empty() && !new.filter.is_empty()
    } else {
        let field = fields
            .find(|field| field.id == new.field_id)
            .ok_or(MetadataRefusal::FieldNotFound)?;
        field
            .vector_space
            .as_ref()
            .is_some_and(|space| space.dimension as usize * size_of::<f32>() == new.embedding.len())
    };
    let retention = new
        .subscription
        .as_ref()
        .and_then(|subscription| subscription.retention);
    if !fits
        || check_collection_name(name_of(&new)).is_err()
        || !retention.is_some_and(|kept| (1..1 << 32).contains(&kept.seconds))
    {
        return Err(MetadataRefusal::Invalid);
    }
    if known.iter().any(|other| name_of(other) == name_of(&new)) {
        return Err(MetadataRefusal::SubscriptionExists);
    }
    let bytes: usize = known.iter().chain([&new]).map(size).sum();
    if known.len() >= MAX_SUBSCRIPTIONS || bytes > MAX_SUBSCRIPTION_BYTES {
        return Err(MetadataRefusal::TooManySubscriptions);
    }
    metadata.collections[at].last_subscription_id += 1;
    let (id, end) = (metadata.collections[at].last_subscription_id, range(metadata, uid).end);
    metadata.subscriptions.insert(end, SubscriptionEntry { id, ..new });
    Ok(true)
}

/// Creates a subscription, unless an earlier try of the restore has done that.
pub(super) fn restore(metadata: &mut Metadata, new: SubscriptionEntry) -> Changed {
    let is_it = |known: &SubscriptionEntry| {
        *known
            == SubscriptionEntry {
                id: known.id,
                ..new.clone()
            }
    };
    if of_collection(metadata, new.collection_uid).iter().any(is_it) {
        Ok(false)
    } else {
        create(metadata, new)
    }
}

/// The leaders of the shard groups then remove its events.
pub(super) fn delete(metadata: &mut Metadata, delete: &DeleteSubscription) -> Changed {
    let at = range(metadata, delete.collection_uid).find(|at| name_of(&metadata.subscriptions[*at]) == delete.name);
    metadata
        .subscriptions
        .remove(at.ok_or(MetadataRefusal::SubscriptionNotFound)?);
    Ok(true)
}
