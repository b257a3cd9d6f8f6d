//! [`successor`] follows [`passes_on`], for any image and any write.

use bytes::Bytes;
use omma_proto::internal::v1::{Origin, StoredRecord, StoredSchema, UpsertMode, UpsertRecord};
use omma_proto::v1::WriteEffect;
use proptest::prelude::*;

use super::collection;
use crate::ids::FieldId;
use crate::schema::built_in::LAST_RESERVED;
use crate::schema::succession::{Fate, Predecessor, Successor, passes_on, successor};
use crate::schema::values::Values;
use crate::schema::{header, stored};

/// The field `model` of [`collection`].
const MODEL: FieldId = LAST_RESERVED + 1;

fn schema() -> StoredSchema {
    stored::of(&header(&collection(), 30))
}

/// Values of some fields. There are few different ones, so that two images often share some.
fn values(of: &'static [&'static str]) -> impl Strategy<Value = Values> {
    let ids = Vec::from_iter(schema().fields.into_keys());
    prop::collection::btree_map(
        prop::sample::select(ids),
        prop::sample::select(of).prop_map(Bytes::from),
        0..24,
    )
}

/// Those of a stored image: it has a projection only together with its input.
fn stored_values() -> impl Strategy<Value = Values> {
    values(&["a", "b"]).prop_map(|mut values| {
        for (id, field) in schema().fields {
            if field.input_id != 0 && !values.contains_key(&field.input_id) {
                values.remove(&id);
            }
        }
        values
    })
}

fn next(digest: &'static str, old: &Values, write: &UpsertRecord) -> Successor {
    let record = StoredRecord {
        id: "a".into(),
        content_digest: digest.into(),
        create_micros: 7,
    };
    successor(
        &schema(),
        Some(Predecessor {
            record: &record,
            values: old,
        }),
        write,
    )
    .unwrap()
}

fn write(mode: UpsertMode, digest: &'static str, values: Values) -> UpsertRecord {
    UpsertRecord {
        id: "a".into(),
        mode: mode.into(),
        content_digest: digest.into(),
        values,
        ..UpsertRecord::default()
    }
}

/// The old digest, the mode and the digest of a write that changes [`MODEL`], and the fate of the image.
const CASES: [(&str, UpsertMode, &str, Fate); 9] = [
    ("p", UpsertMode::Unspecified, "p", Fate::Stays),
    ("p", UpsertMode::Update, "", Fate::Stays),
    ("p", UpsertMode::Reencode, "p", Fate::Reencoded),
    ("", UpsertMode::Unspecified, "p", Fate::Pictured),
    ("", UpsertMode::Update, "", Fate::Altered),
    ("", UpsertMode::Unspecified, "", Fate::Ends),
    ("p", UpsertMode::Unspecified, "q", Fate::Ends),
    ("p", UpsertMode::Reencode, "q", Fate::Ends),
    ("p", UpsertMode::Unspecified, "", Fate::Ends),
];

proptest! {
    #[test]
    fn a_successor_has_what_is_written_and_what_is_passed_on(
        mut old in stored_values(),
        mut new in values(&["", "a", "b"]),
        (had, mode, has, fate) in prop::sample::select(&CASES[..]),
    ) {
        old.insert(MODEL, "old".into());
        new.insert(MODEL, "new".into());
        let Successor { values, is_same_document, effect } = next(had, &old, &write(mode, has, new.clone()));
        prop_assert_eq!(is_same_document, fate == Fate::Stays);
        prop_assert!(effect == WriteEffect::Updated || (effect == WriteEffect::Unchanged && is_same_document));
        for (id, field) in schema().fields {
            let (given, input) = (new.get(&id).filter(|value| !value.is_empty()), values.get(&field.input_id));
            let expected = match field.origin() {
                Origin::Input if input.is_none() => None,
                Origin::Input if input == old.get(&field.input_id) => old.get(&id).or(given),
                Origin::Input => given,
                _ if effect == WriteEffect::Unchanged => old.get(&id).or(given),
                _ if new.contains_key(&id) => given,
                origin => old.get(&id).filter(|_| passes_on(origin, fate)),
            };
            prop_assert_eq!(values.get(&id), expected, "field {}", id);
            // A caller must learn of each change of what callers and jobs have said.
            let is_said = matches!(field.origin(), Origin::Caller | Origin::Annotation);
            let is_changed = new.contains_key(&id) && given != old.get(&id);
            prop_assert!(!(is_said && is_changed) || effect == WriteEffect::Updated, "field {}", id);
        }
    }

    #[test]
    fn a_write_that_is_repeated_changes_nothing(
        old in stored_values(),
        new in stored_values(),
        (had, mode, has, _) in prop::sample::select(&CASES[..]),
    ) {
        let (write, digest) = (write(mode, has, new), if mode == UpsertMode::Update { had } else { has });
        let first = next(had, &old, &write).values;
        let second = next(digest, &first, &write);
        prop_assert_eq!((second.values, second.is_same_document), (first, true));
    }

    #[test]
    fn a_restore_writes_exactly_its_values(old in stored_values(), new in stored_values()) {
        for new in [new, old.clone()] {
            let restored = next("p", &old, &write(UpsertMode::Restore, "p", new.clone()));
            prop_assert_eq!([restored.is_same_document, restored.effect == WriteEffect::Unchanged], [new == old; 2]);
            prop_assert_eq!(restored.values, new);
        }
    }
}

#[test]
fn only_an_update_needs_an_image() {
    let values = Values::from([
        (MODEL, "a".into()),
        (MODEL + 1, Bytes::new()),
        (99, "of no field".into()),
    ]);
    let created = |mode| successor(&schema(), None, &write(mode, "p", values.clone()));
    let expected = Successor {
        values: [(MODEL, "a".into())].into(),
        is_same_document: false,
        effect: WriteEffect::Created,
    };
    assert_eq!(
        [created(UpsertMode::Unspecified), created(UpsertMode::Update)],
        [Some(expected), None]
    );
}

#[test]
fn decisions_follow_the_picture_and_computed_values_do_not() {
    let origins = [Origin::Caller, Origin::Annotation, Origin::Content];
    for (fate, expected) in [
        (Fate::Stays, [true, true, true]),
        (Fate::Reencoded, [true, true, false]),
        (Fate::Renamed, [true, true, false]),
        (Fate::Pictured, [true, false, false]),
        (Fate::Altered, [true, false, true]),
        (Fate::Ends, [false, false, false]),
    ] {
        assert_eq!(origins.map(|origin| passes_on(origin, fate)), expected, "{fate:?}");
    }
}
