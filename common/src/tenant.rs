//! Tenants: those who share a cluster, and must not harm each other. Pure.

use omma_proto::internal::v1::CollectionEntry;

/// The tenant that is charged for a collection.
pub fn of(entry: &CollectionEntry) -> &str {
    entry.collection.as_ref().map_or("", |collection| &collection.name)
}

/// The number by which queues know a tenant. It is the same in all processes.
pub fn id(tenant: &str) -> u64 {
    blake3::hash(tenant.as_bytes()).as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
