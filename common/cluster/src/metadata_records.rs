//! Splits the cluster metadata into key-value *records*, so that a change is stored and sent without the rest.
//!
//! Each entry of a [`List`], such as a collection or a job, is one record. The *topology* record has the nodes and
//! groups, and the *head* record has all remaining fields. A key begins with a byte that tells these kinds apart. Nodes
//! store the keys and send them to each other, so their layout must not change.

use std::cmp::Ordering;

use bytes::Bytes;
use omma_proto::v1::{Alias, Model};
use omma_proto_internal::Shared;
use omma_proto_internal::v1::{
    CollectionEntry, DeletedCollectionEntry, IdempotencyKey, JobEntry, Metadata, MetadataChanges, MetadataRecord,
    RememberedRequest, SavedResponse, SubscriptionEntry,
};
use prost::{DecodeError, Message};

const HEAD: Single = Single {
    kind: 1,
    extract: |metadata| with_head(&Metadata::default(), metadata.clone()),
    replace: |metadata, head| *metadata = with_head(metadata, head),
};

const TOPOLOGY: Single = Single {
    kind: 2,
    extract: |metadata| with_topology(Metadata::default(), metadata),
    replace: |metadata, topology| *metadata = with_topology(std::mem::take(metadata), &topology),
};

/// The live collections.
pub const COLLECTIONS: List<Shared<CollectionEntry>> = List {
    kind: 3,
    entries: |metadata| &metadata.collections,
    entries_mut: |metadata| &mut metadata.collections,
    id: |entry| Vec::from(entry.collection.as_ref().map_or("", |collection| &collection.name)),
    order: Order::Id,
};

/// The deleted collections.
pub const DELETED_COLLECTIONS: List<Shared<DeletedCollectionEntry>> = List {
    kind: 4,
    entries: |metadata| &metadata.deleted_collections,
    entries_mut: |metadata| &mut metadata.deleted_collections,
    id: |deleted| {
        let collection = deleted.entry.as_ref().and_then(|entry| entry.collection.as_ref());
        collection.map_or(0, |collection| collection.uid).to_be_bytes().to_vec()
    },
    order: Order::Id,
};

/// The aliases.
pub const ALIASES: List<Shared<Alias>> = List {
    kind: 5,
    entries: |metadata| &metadata.aliases,
    entries_mut: |metadata| &mut metadata.aliases,
    id: |alias| alias.name.as_bytes().to_vec(),
    order: Order::Id,
};

const MODELS: List<Model> = List {
    kind: 6,
    entries: |metadata| &metadata.models,
    entries_mut: |metadata| &mut metadata.models,
    id: |model| model.name.as_bytes().to_vec(),
    order: Order::Id,
};

/// The jobs.
pub const JOBS: List<Shared<JobEntry>> = List {
    kind: 7,
    entries: |metadata| &metadata.jobs,
    entries_mut: |metadata| &mut metadata.jobs,
    id: |job| job.id.to_be_bytes().to_vec(),
    order: Order::Id,
};

/// The subscriptions.
pub const SUBSCRIPTIONS: List<Shared<SubscriptionEntry>> = List {
    kind: 8,
    entries: |metadata| &metadata.subscriptions,
    entries_mut: |metadata| &mut metadata.subscriptions,
    id: |entry| [entry.collection_uid.to_be_bytes(), entry.id.to_be_bytes()].concat(),
    order: Order::Id,
};

/// The requests whose retries are recognized.
pub const RECENT_REQUESTS: List<Shared<RememberedRequest>> = List {
    kind: 9,
    entries: |metadata| &metadata.recent_requests,
    entries_mut: |metadata| &mut metadata.recent_requests,
    id: |remembered| request_digest(remembered.command.as_ref().and_then(|command| command.request.as_ref())),
    order: Order::Arrival,
};

/// The responses that are saved for retries.
pub const SAVED_RESPONSES: List<Shared<SavedResponse>> = List {
    kind: 10,
    entries: |metadata| &metadata.saved_responses,
    entries_mut: |metadata| &mut metadata.saved_responses,
    id: |saved| request_digest(saved.request.as_ref()),
    order: Order::Arrival,
};

const PARTS: [&dyn Part; 10] = [
    &HEAD,
    &TOPOLOGY,
    &COLLECTIONS,
    &DELETED_COLLECTIONS,
    &ALIASES,
    &MODELS,
    &JOBS,
    &SUBSCRIPTIONS,
    &RECENT_REQUESTS,
    &SAVED_RESPONSES,
];

/// Returns `metadata` with the head of `head`.
fn with_head(metadata: &Metadata, head: Metadata) -> Metadata {
    Metadata {
        collections: metadata.collections.clone(),
        deleted_collections: metadata.deleted_collections.clone(),
        aliases: metadata.aliases.clone(),
        models: metadata.models.clone(),
        jobs: metadata.jobs.clone(),
        subscriptions: metadata.subscriptions.clone(),
        recent_requests: metadata.recent_requests.clone(),
        saved_responses: metadata.saved_responses.clone(),
        ..with_topology(head, metadata)
    }
}

/// Returns `metadata` with the nodes and groups of `topology`.
fn with_topology(metadata: Metadata, topology: &Metadata) -> Metadata {
    Metadata {
        nodes: topology.nodes.clone(),
        read_replicas: topology.read_replicas.clone(),
        groups: topology.groups.clone(),
        ..metadata
    }
}

fn request_digest(request: Option<&IdempotencyKey>) -> Vec<u8> {
    let encoded = request.map(Message::encode_to_vec).unwrap_or_default();
    blake3::hash(&encoded).as_bytes().to_vec()
}

/// Returns only the head and the topology.
pub fn without_entries(metadata: &Metadata) -> Metadata {
    with_topology((HEAD.extract)(metadata), metadata)
}

/// Returns the records that turn `old` into `new` if they are passed to [`write()`] in this order. Entries that both
/// versions share are compared by address.
pub fn diff(old: &Metadata, new: &Metadata) -> Vec<MetadataRecord> {
    PARTS.iter().flat_map(|part| part.diff(old, new)).collect()
}

/// Returns the value of the record `key`, if it exists.
pub fn read(metadata: &Metadata, key: &[u8]) -> Option<Bytes> {
    let (part, id) = parse_key(key)?;
    part.read(metadata, id)
}

/// Sets the record `key`, or removes it if `value` is `None`. Ignores an unknown kind of record, as protobuf ignores an
/// unknown field.
///
/// # Errors
/// Fails if the value cannot be decoded.
pub fn write(metadata: &mut Metadata, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
    parse_key(key).map_or(Ok(()), |(part, id)| part.write(metadata, id, value))
}

/// Returns `metadata` with `changes`. Returns `None` if they belong to another cluster, begin after the version of
/// `metadata`, or are not newer.
///
/// # Errors
/// Fails if a record cannot be decoded.
pub fn with_changes(metadata: &Metadata, changes: &MetadataChanges) -> Result<Option<Metadata>, DecodeError> {
    let base_versions = changes.base_version..changes.version;
    if changes.cluster_id != metadata.cluster_id || !base_versions.contains(&metadata.version) {
        return Ok(None);
    }

    let mut updated = metadata.clone();
    for record in &changes.records {
        write(&mut updated, &record.key, record.value.as_deref())?;
    }
    Ok(Some(updated))
}

fn parse_key(key: &[u8]) -> Option<(&'static dyn Part, &[u8])> {
    let (kind, id) = key.split_first()?;
    let part = PARTS.into_iter().find(|part| part.kind() == *kind)?;
    Some((part, id))
}

/// The records of one kind. `id` is a key without its first byte.
trait Part {
    fn kind(&self) -> u8;
    fn diff(&self, old: &Metadata, new: &Metadata) -> Vec<MetadataRecord>;
    fn read(&self, metadata: &Metadata, id: &[u8]) -> Option<Bytes>;
    fn write(&self, metadata: &mut Metadata, id: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError>;
}

/// Fields that form a single record. Its value is a `Metadata` message with only these fields.
struct Single {
    kind: u8,
    extract: fn(&Metadata) -> Metadata,
    replace: fn(&mut Metadata, Metadata),
}

impl Part for Single {
    fn kind(&self) -> u8 {
        self.kind
    }

    fn diff(&self, old: &Metadata, new: &Metadata) -> Vec<MetadataRecord> {
        let fields = (self.extract)(new);
        if fields == (self.extract)(old) {
            return Vec::new();
        }
        vec![MetadataRecord {
            key: vec![self.kind].into(),
            value: Some(fields.encode_to_vec().into()),
        }]
    }

    fn read(&self, metadata: &Metadata, _: &[u8]) -> Option<Bytes> {
        Some((self.extract)(metadata).encode_to_vec().into())
    }

    fn write(&self, metadata: &mut Metadata, _: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        (self.replace)(metadata, Metadata::decode(value.unwrap_or_default())?);
        Ok(())
    }
}

/// The order of the entries of a [`List`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Id,
    /// Entries are appended and removed, but never changed. The order of writing their records is their order.
    Arrival,
}

/// A list in the metadata that has a record for each entry.
pub struct List<E> {
    kind: u8,
    entries: fn(&Metadata) -> &[E],
    entries_mut: fn(&mut Metadata) -> &mut Vec<E>,
    /// Identifies an entry within the list.
    id: fn(&E) -> Vec<u8>,
    order: Order,
}

/// An entry that differs between two versions of the metadata.
pub struct Change<'a, E> {
    /// `None` if the entry was added.
    pub old: Option<&'a E>,
    /// `None` if the entry was removed.
    pub new: Option<&'a E>,
}

impl<E: PartialEq> List<E> {
    /// Returns the key of an entry's record.
    pub fn key(&self, entry: &E) -> Bytes {
        [vec![self.kind], (self.id)(entry)].concat().into()
    }

    /// Whether `key` is the key of an entry of this list, which need not exist.
    pub fn owns(&self, key: &[u8]) -> bool {
        key.first() == Some(&self.kind)
    }

    /// Returns the entry with this key, or `None` if this list has none.
    pub fn get<'a>(&self, metadata: &'a Metadata, key: &[u8]) -> Option<&'a E> {
        self.find(metadata, key.strip_prefix(&[self.kind])?)
    }

    /// Returns the entries that differ between `old` and `new`.
    pub fn changes<'a>(&self, old: &'a Metadata, new: &'a Metadata) -> Vec<Change<'a, E>> {
        let old_entries = (self.entries)(old);
        let new_entries = (self.entries)(new);
        let mut changes = Vec::new();
        if std::ptr::eq(old_entries, new_entries) {
            return changes;
        }

        let mut old_position = 0;
        let mut new_position = 0;
        loop {
            let old = old_entries.get(old_position);
            let new = new_entries.get(new_position);
            let ordering = match (old, new) {
                (None, None) => return changes,
                (Some(old), Some(new)) if old == new => {
                    old_position += 1;
                    new_position += 1;
                    continue;
                }
                (Some(old), Some(new)) if self.order == Order::Id => (self.id)(old).cmp(&(self.id)(new)),
                (Some(_), _) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            old_position += usize::from(ordering.is_le());
            new_position += usize::from(ordering.is_ge());
            changes.push(Change {
                old: old.filter(|_| ordering.is_le()),
                new: new.filter(|_| ordering.is_ge()),
            });
        }
    }

    fn find<'a>(&self, metadata: &'a Metadata, id: &[u8]) -> Option<&'a E> {
        let entries = (self.entries)(metadata);
        entries.get(self.position(entries, id).ok()?)
    }

    /// As in [`slice::binary_search`], `Err` holds the insertion point.
    fn position(&self, entries: &[E], id: &[u8]) -> Result<usize, usize> {
        let compare = |entry: &E| (self.id)(entry).as_slice().cmp(id);
        match self.order {
            Order::Id => entries.binary_search_by(compare),
            Order::Arrival => entries
                .iter()
                .position(|entry| compare(entry).is_eq())
                .ok_or(entries.len()),
        }
    }
}

impl<E: Message + Default + PartialEq> Part for List<E> {
    fn kind(&self) -> u8 {
        self.kind
    }

    fn diff(&self, old: &Metadata, new: &Metadata) -> Vec<MetadataRecord> {
        let to_record = |change: Change<'_, E>| {
            Some(MetadataRecord {
                key: self.key(change.new.or(change.old)?),
                value: change.new.map(|entry| entry.encode_to_vec().into()),
            })
        };
        self.changes(old, new).into_iter().filter_map(to_record).collect()
    }

    fn read(&self, metadata: &Metadata, id: &[u8]) -> Option<Bytes> {
        Some(self.find(metadata, id)?.encode_to_vec().into())
    }

    fn write(&self, metadata: &mut Metadata, id: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let entry = value.map(E::decode).transpose()?;
        let entries = (self.entries_mut)(metadata);
        let position = if self.order == Order::Arrival && entry.is_some() {
            Err(entries.len())
        } else {
            self.position(entries, id)
        };
        match (position, entry) {
            (Ok(position), Some(entry)) => entries[position] = entry,
            (Ok(position), None) => drop(entries.remove(position)),
            (Err(position), Some(entry)) => entries.insert(position, entry),
            (Err(_), None) => {}
        }
        Ok(())
    }
}
