//! Identifies tenants, the accounts among which a cluster's resources are shared fairly.

use omma_proto_internal::v1::CollectionEntry;

/// Returns the tenant that is charged for work on a collection. A collection without a tenant counts as a separate
/// tenant, named after the collection.
pub fn for_collection(entry: &CollectionEntry) -> &str {
    let Some(collection) = &entry.collection else { return "" };
    if collection.tenant.is_empty() {
        &collection.name
    } else {
        &collection.tenant
    }
}

/// Hashes a tenant's name to the numeric ID by which queues and semaphores track the tenant's share of their capacity.
/// The ID is the same in all processes.
pub fn id(tenant: &str) -> u64 {
    blake3::hash(tenant.as_bytes())
        .as_bytes()
        .first_chunk()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
