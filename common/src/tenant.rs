//! Tenants: those who share a cluster, and must not harm each other. Pure.

use omma_proto::internal::v1::CollectionEntry;

/// The tenant for which work on a collection waits in queues. A collection without one counts as a tenant of its own there.
pub fn of(entry: &CollectionEntry) -> &str {
    let Some(collection) = &entry.collection else { return "" };
    if collection.tenant.is_empty() {
        &collection.name
    } else {
        &collection.tenant
    }
}

/// The number by which queues know a tenant. It is the same in all processes.
pub fn id(tenant: &str) -> u64 {
    blake3::hash(tenant.as_bytes())
        .as_bytes()
        .first_chunk()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
