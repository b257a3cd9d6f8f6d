//! Finds the collections and fields that the shard groups have, but that the surviving metadata lacks. This module
//! does no I/O.
//!
//! Groups store only the IDs and types of fields, so names and models cannot be restored. To keep the images and their
//! embeddings accessible, such collections and vector fields are registered as `recovered-ID`.

use std::collections::BTreeMap;

use omma_cluster::schema::built_in::LAST_RESERVED_ID;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::{FieldId, GroupId};
use omma_common::source;
use omma_engine::images::schema_of;
use omma_proto::v1::{Collection, Field, FieldKind, FieldState, VectorSpace};
use omma_proto_internal::v1::{CollectionEntry, GroupContent, Metadata, StoredCollection, StoredField, StoredSchema};

/// How the shard groups differ from the metadata.
#[derive(Debug, Default)]
pub(super) struct SchemaDifferences {
    /// See `CompleteRecovery.newer_collections`.
    pub(super) newer_collections: Vec<CollectionEntry>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn compare(metadata: &Metadata, contents: &BTreeMap<GroupId, GroupContent>) -> SchemaDifferences {
    let mut copies_by_uid: BTreeMap<CollectionUid, Vec<&StoredCollection>> = BTreeMap::new();
    for stored in contents.values().flat_map(|content| &content.collections) {
        copies_by_uid.entry(stored.uid()).or_default().push(stored);
    }

    let mut differences = SchemaDifferences::default();
    let retained = metadata.deleted_collections.iter().filter(|deleted| !deleted.purging);
    let retained_entries = retained.flat_map(|deleted| &deleted.entry);
    for entry in metadata.collections.iter().chain(retained_entries) {
        if let Some(collection) = &entry.collection
            && let Some(copies) = copies_by_uid.get(&collection.uid())
        {
            differences.compare_collection(entry, collection, &merge(copies));
        }
    }
    for (_, copies) in copies_by_uid.range(CollectionUid(metadata.next_collection_uid)..) {
        differences.adopt_collection(&merge(copies));
    }
    differences
}

/// Combines the groups' records of one collection into the newest state that any of them knows.
fn merge(copies: &[&StoredCollection]) -> StoredCollection {
    let newest = copies.iter().copied().max_by_key(|copy| schema_of(copy).last_field_id);
    let mut merged = newest.cloned().unwrap_or_default();
    for copy in copies {
        merged.dropped |= copy.dropped;
        merged.last_subscription_id = merged.last_subscription_id.max(copy.last_subscription_id);
        merged
            .schema
            .get_or_insert_default()
            .fields
            .retain(|id, _| !has_dropped(schema_of(copy), *id));
    }
    merged
}

fn has_dropped(schema: &StoredSchema, field: FieldId) -> bool {
    field <= schema.last_field_id && !schema.fields.contains_key(&field)
}

fn placeholder_field(id: FieldId, stored: &StoredField) -> Field {
    let name = format!("recovered-{id}");
    Field {
        id,
        kind: stored.kind,
        source: source::CLIENT_SUPPLIED.to_owned(),
        vector_space: Some(VectorSpace {
            id: name.clone(),
            dimension: stored.dimension,
        }),
        state: FieldState::Ready.into(),
        name,
        ..Field::default()
    }
}

impl SchemaDifferences {
    fn compare_collection(&mut self, entry: &CollectionEntry, collection: &Collection, stored: &StoredCollection) {
        let name = &collection.name;
        if stored.dropped {
            self.warnings
                .push(format!("the collection {name} had already been purged: purge it again"));
            return;
        }

        let schema = schema_of(stored);
        for field in collection.fields.iter().filter(|field| has_dropped(schema, field.id)) {
            self.warnings.push(format!(
                "the field {} of {name} had already been dropped: drop it again",
                field.name
            ));
        }
        let has_lost_subscriptions = stored.last_subscription_id > entry.last_subscription_id;
        if has_lost_subscriptions {
            self.warnings.push(format!(
                "the newest subscriptions of {name} are lost: create them again"
            ));
        }
        if has_lost_subscriptions || schema.last_field_id > entry.last_field_id {
            self.adopt_fields(name, stored, entry.last_field_id);
        }
    }

    fn adopt_collection(&mut self, stored: &StoredCollection) {
        if stored.dropped {
            return;
        }
        let name = format!("recovered-{}", stored.uid());
        self.warnings.push(format!(
            "the name and settings of a new collection are lost; its images are in {name}"
        ));
        self.adopt_fields(&name, stored, LAST_RESERVED_ID);
    }

    /// Registers the vector fields above `last_known_id`. All other kinds of fields can be computed again.
    fn adopt_fields(&mut self, name: &str, stored: &StoredCollection, last_known_id: FieldId) {
        let schema = schema_of(stored);
        let mut fields = Vec::new();
        for (id, stored_field) in schema.fields.iter().filter(|(id, _)| **id > last_known_id) {
            if stored_field.kind() == FieldKind::Vector {
                let field = placeholder_field(*id, stored_field);
                self.warnings.push(format!(
                    "the name and model of a new field of {name} are lost; its embeddings are in the field {}",
                    field.name
                ));
                fields.push(field);
            } else {
                self.warnings.push(format!(
                    "the new computed field with the ID {id} of {name} is lost: add it again"
                ));
            }
        }

        let default_field = fields.first().cloned().unwrap_or_default();
        let collection = Collection {
            name: name.to_owned(),
            uid: stored.uid,
            quantization: schema.quantization,
            index: schema.index,
            embedding_field: default_field.name.clone(),
            default_field: default_field.name,
            vector_space: default_field.vector_space,
            fields,
            ..Collection::default()
        };
        self.newer_collections.push(CollectionEntry {
            collection: Some(collection),
            last_field_id: schema.last_field_id,
            last_subscription_id: stored.last_subscription_id,
            ..CollectionEntry::default()
        });
    }
}
