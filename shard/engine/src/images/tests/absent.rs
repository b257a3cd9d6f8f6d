//! Tests what one replica remembers of missing and expired images.

use omma_cluster::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use omma_cluster::slot::{SlotSet, slot_of};
use omma_common::file_attributes::FROM_INDEXER;
use omma_common::filter::parse;
use omma_proto::attributes::{boolean, integer};
use omma_proto::v1::WriteEffect::{Created, Stale, Unspecified};
use omma_proto::v1::{Absence, AttributeUpdate};
use omma_proto_internal::v1::{AttributeLimits, ExpireTombstones, GroupImage, UpsertRecord};

use super::external_versions::Fixture;
use super::support::{attributes_value, with_attributes};
use super::*;

fn file(id: &str, price: i64) -> UpsertRecord {
    let record = UpsertRecord {
        content_digest: Bytes::from_static(&[1; 32]),
        ..embedded(id, &unit(&mut StdRng::seed_from_u64(0)))
    };
    let record = with_attributes(record, [("price".to_owned(), integer(price))].into());
    let marker = attributes_value([(FROM_INDEXER.to_owned(), boolean(true))].into());
    with_value(with_value(record, THUMBNAIL, "pixels"), FILE_ATTRIBUTES, marker)
}

impl Fixture {
    fn make_absent(&mut self, id: &str, absence: Absence, write_micros: i64) {
        self.apply(Command::Delete(DeleteRecords {
            ids: vec![id.to_owned()],
            write_micros,
            as_missing: absence == Absence::Missing,
            expiry_attribute: if absence == Absence::Expired { "until" } else { "" }.to_owned(),
            ..DeleteRecords::default()
        }));
    }

    fn absent(&self, id: &str) -> Option<GroupImage> {
        let snapshot = self.state.collection_snapshot(UID).unwrap();
        snapshot.get_absent(id, &[ATTRIBUTES, THUMBNAIL, FIRST], None).unwrap()
    }

    fn absent_ids(&self, ids: &[&'static str]) -> Vec<&'static str> {
        ids.iter().copied().filter(|id| self.absent(id).is_some()).collect()
    }
}

#[test]
fn only_the_etag_of_a_missing_image_brings_it_back_until_it_is_deleted() {
    let mut fixture = Fixture::new();
    let conditional = |etag: &str| UpsertRecord {
        expected_etag: Some(etag.to_owned()),
        ..file("a", 7)
    };
    fixture.write(file("a", 7));
    let stored = fixture.state.get(UID, "a", &[ATTRIBUTES]).unwrap().unwrap();
    fixture.make_absent("a", Absence::Missing, 1);

    let missing = fixture.absent("a").unwrap();
    assert_eq!(
        (&missing.values, fixture.state.stats().image_count),
        (&stored.values, 0)
    );
    assert_eq!(fixture.write(conditional(&stored.etag)), Unspecified);
    assert_eq!(fixture.write(conditional(&missing.etag)), Created);

    fixture.make_absent("a", Absence::Missing, 2);
    fixture.delete("a", None);
    assert_eq!(fixture.write(conditional(&missing.etag)), Unspecified);
    assert_eq!(fixture.state.collection(UID).unwrap().tombstone_bytes, 0);
}

#[test]
fn missing_images_are_forgotten_in_time_but_keep_their_versions() {
    let mut fixture = Fixture::new();
    let versioned = |id| UpsertRecord {
        external_version: Some(0),
        ..file(id, 7)
    };
    let ids = ["young", "old", "expired", "expired and missing"];
    for id in ids {
        fixture.write(versioned(id));
    }
    fixture.make_absent("young", Absence::Missing, 30);
    fixture.make_absent("old", Absence::Missing, 10);
    fixture.make_absent("expired", Absence::Expired, 10);
    fixture.make_absent("expired and missing", Absence::Expired, 10);
    fixture.make_absent("expired and missing", Absence::Missing, 15);
    assert!(fixture.absent("expired").unwrap().values.values().all(Bytes::is_empty));

    let snapshot = fixture.state.collection_snapshot(UID).unwrap();
    assert_eq!(snapshot.find_expired_tombstones(i64::MAX).unwrap().keys, [0; 0]);
    fixture.apply(Command::ExpireTombstones(
        snapshot.find_long_missing_images(20).unwrap(),
    ));
    assert_eq!(fixture.absent_ids(&ids), ["young", "expired"]);
    assert_eq!(ids.map(|id| fixture.write(versioned(id))), [Stale; 4]);
}

#[test]
fn a_filter_forgets_only_the_absent_images_that_it_is_known_to_match() {
    let ids = ["cheap", "dear", "expired"];
    let slots: SlotSet = ids.into_iter().map(slot_of).collect();
    for (filter, remaining) in [
        ("price < 5", &["dear", "expired"][..]),
        ("not price < 5", &["cheap", "expired"]),
        ("id begins with 'e' or id = 'dear'", &["cheap"]),
    ] {
        let mut fixture = Fixture::new();
        for (id, price, absence) in [
            ("cheap", 1, Absence::Missing),
            ("dear", 9, Absence::Missing),
            ("expired", 1, Absence::Expired),
        ] {
            fixture.write(file(id, price));
            fixture.make_absent(id, absence, 1);
        }
        let snapshot = fixture.state.collection_snapshot(UID).unwrap();
        let (tombstones, _) = snapshot
            .find_matching_absent_images(&parse(filter).unwrap(), &slots, 0)
            .unwrap();
        fixture.apply(Command::ExpireTombstones(ExpireTombstones {
            absent_image_keys: tombstones.iter().map(|tombstone| tombstone.key).collect(),
            ..ExpireTombstones::default()
        }));
        assert_eq!(fixture.absent_ids(&ids), remaining, "{filter}");
    }
}

#[test]
fn an_update_of_a_missing_image_does_not_replace_one_that_has_returned() {
    for has_returned in [false, true] {
        let mut fixture = Fixture::new();
        fixture.write(file("a", 7));
        fixture.make_absent("a", Absence::Missing, 1);
        let snapshot = fixture.state.collection_snapshot(UID).unwrap();
        let slots = [slot_of("a")].into_iter().collect();
        let (mut tombstones, _) = snapshot
            .find_matching_absent_images(&parse("price = 7").unwrap(), &slots, 0)
            .unwrap();
        let update = AttributeUpdate {
            remove: vec!["price".to_owned()],
            ..AttributeUpdate::default()
        };
        let write = snapshot.update_missing_image(tombstones.remove(0), &update, AttributeLimits::default());

        if has_returned {
            fixture.write(file("a", 7));
        }
        fixture.write(write.unwrap());
        assert_eq!(fixture.state.stats().image_count, u64::from(has_returned));
        assert_eq!(
            fixture.absent("a").map(|image| image.values.len()),
            (!has_returned).then_some(0)
        );
    }
}
