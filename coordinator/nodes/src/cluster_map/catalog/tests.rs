use omma_proto::v1::{self as pb, Alias};
use omma_proto_internal::v1::{CollectionEntry, DeleteCollection};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;

/// Returns metadata in which a few collections have random names, and are live, deleted or gone.
fn random_metadata(rng: &mut StdRng) -> Metadata {
    let mut uids: Vec<u64> = (1..=4).collect();
    uids.shuffle(rng);
    let mut metadata = Metadata::default();
    for (number, uid) in uids.into_iter().enumerate() {
        let name = format!("c{number}");
        let entry = CollectionEntry {
            collection: Some(pb::Collection {
                name: name.clone(),
                uid,
                ..pb::Collection::default()
            }),
            last_field_id: rng.random_range(0..2),
            ..CollectionEntry::default()
        };
        match rng.random_range(0..6) {
            0 => {}
            1 => metadata.deleted_collections.push(DeletedCollectionEntry {
                entry: Some(entry),
                deletion: Some(DeleteCollection::default()),
                ..DeletedCollectionEntry::default()
            }),
            _ => metadata.collections.push(entry),
        }
        if rng.random_bool(0.7) {
            metadata.aliases.push(Alias {
                name: format!("a{number}"),
                collection: format!("c{}", rng.random_range(0..2)),
            });
        }
    }
    metadata
}

#[test]
fn an_updated_catalog_equals_a_new_one_and_shares_the_unchanged_collections() {
    let mut rng = StdRng::seed_from_u64(1);
    let mut catalog = Catalog::default();
    for _ in 0..500 {
        let metadata = random_metadata(&mut rng);
        let updated = catalog.updated(&metadata);
        let rebuilt = Catalog::default().updated(&metadata);
        assert_eq!(format!("{updated:?}"), format!("{rebuilt:?}"));
        assert_eq!(updated.collections_by_uid.len(), metadata.collections.len());

        for (name, collection) in updated.collections.iter() {
            if let Some(previous) = catalog.collections.get(name) {
                assert_eq!(Arc::ptr_eq(previous, collection), previous == collection);
            }
        }
        catalog = updated;
    }
}
