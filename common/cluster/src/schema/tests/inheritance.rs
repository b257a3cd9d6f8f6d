//! [`image_after_write`] follows [`is_inherited`], for any image and any write.

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::{Origin, StoredRecord, StoredSchema, UpsertMode, UpsertRecord};
use proptest::prelude::*;

use super::collection;
use crate::schema::built_in::LAST_RESERVED_ID;
use crate::schema::inheritance::{ImageAfterWrite, ImageBeforeWrite, ImageChange, image_after_write, is_inherited};
use crate::schema::values::Values;
use crate::schema::{group_request_header, stored};

/// The field `model` of [`collection`].
const MODEL: FieldId = LAST_RESERVED_ID + 1;

fn schema() -> StoredSchema {
    stored::from_header(&group_request_header(&collection(), 30))
}

/// Generates field values from a few `choices`, so that two images often have some in common.
fn values(choices: &'static [&'static str]) -> impl Strategy<Value = Values> {
    let ids: Vec<FieldId> = schema().fields.into_keys().collect();
    prop::collection::btree_map(
        prop::sample::select(ids),
        prop::sample::select(choices).prop_map(Bytes::from),
        0..24,
    )
}

/// Generates the values of a stored image, which has a projection only together with its input.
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

fn apply(digest: &'static str, old: &Values, write: &UpsertRecord) -> ImageAfterWrite {
    let record = StoredRecord {
        id: "a".into(),
        content_digest: digest.into(),
        create_micros: 7,
        ..StoredRecord::default()
    };
    image_after_write(
        &schema(),
        Some(ImageBeforeWrite {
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

/// The stored digest, the mode and digest of a write that changes [`MODEL`], and the expected transition.
const CASES: [(&str, UpsertMode, &str, ImageChange); 9] = [
    ("p", UpsertMode::Unspecified, "p", ImageChange::SameContent),
    ("p", UpsertMode::Update, "", ImageChange::SameContent),
    ("p", UpsertMode::Reencode, "p", ImageChange::Reencoded),
    ("", UpsertMode::Unspecified, "p", ImageChange::ContentAdded),
    ("", UpsertMode::Update, "", ImageChange::EmbeddingUpdated),
    ("", UpsertMode::Unspecified, "", ImageChange::Replaced),
    ("p", UpsertMode::Unspecified, "q", ImageChange::Replaced),
    ("p", UpsertMode::Reencode, "q", ImageChange::Replaced),
    ("p", UpsertMode::Unspecified, "", ImageChange::Replaced),
];

proptest! {
    #[test]
    fn a_successor_has_the_written_and_the_inherited_values(
        mut old in stored_values(),
        mut new in values(&["", "a", "b"]),
        (old_digest, mode, new_digest, change) in prop::sample::select(&CASES[..]),
    ) {
        old.insert(MODEL, "old".into());
        new.insert(MODEL, "new".into());
        let ImageAfterWrite { values, is_same_document, effect } = apply(old_digest, &old, &write(mode, new_digest, new.clone()));
        prop_assert_eq!(is_same_document, change == ImageChange::SameContent);
        prop_assert!(effect == WriteEffect::Updated || (effect == WriteEffect::Unchanged && is_same_document));
        for (id, field) in schema().fields {
            let written = new.get(&id).filter(|value| !value.is_empty());
            let input = values.get(&field.input_id);
            let expected = match field.origin() {
                Origin::InputField if input.is_none() => None,
                Origin::InputField if input == old.get(&field.input_id) => old.get(&id).or(written),
                Origin::InputField => written,
                _ if effect == WriteEffect::Unchanged => old.get(&id).or(written),
                _ if new.contains_key(&id) => written,
                origin => old.get(&id).filter(|_| is_inherited(origin, change)),
            };
            prop_assert_eq!(values.get(&id), expected, "field {}", id);
            // Every change to a supplied value or an annotation must be reported.
            let is_reported = matches!(field.origin(), Origin::Client | Origin::Annotation);
            let is_changed = new.contains_key(&id) && written != old.get(&id);
            prop_assert!(!(is_reported && is_changed) || effect == WriteEffect::Updated, "field {}", id);
        }
    }

    #[test]
    fn a_write_that_is_repeated_changes_nothing(
        old in stored_values(),
        new in stored_values(),
        (old_digest, mode, new_digest, _) in prop::sample::select(&CASES[..]),
    ) {
        let write = write(mode, new_digest, new);
        let digest = if mode == UpsertMode::Update { old_digest } else { new_digest };
        let first = apply(old_digest, &old, &write).values;
        let second = apply(digest, &first, &write);
        prop_assert_eq!((second.values, second.is_same_document), (first, true));
    }

    #[test]
    fn a_restore_writes_exactly_its_values(old in stored_values(), new in stored_values()) {
        for new in [new, old.clone()] {
            let restored = apply("p", &old, &write(UpsertMode::Restore, "p", new.clone()));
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
    let created = |mode| image_after_write(&schema(), None, &write(mode, "p", values.clone()));
    let expected = ImageAfterWrite {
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
fn annotations_follow_the_content_and_computed_values_do_not() {
    let origins = [Origin::Client, Origin::Annotation, Origin::Content];
    for (change, expected) in [
        (ImageChange::SameContent, [true, true, true]),
        (ImageChange::Reencoded, [true, true, false]),
        (ImageChange::Renamed, [true, true, false]),
        (ImageChange::ContentAdded, [true, false, false]),
        (ImageChange::EmbeddingUpdated, [true, false, true]),
        (ImageChange::Replaced, [false, false, false]),
    ] {
        assert_eq!(
            origins.map(|origin| is_inherited(origin, change)),
            expected,
            "{change:?}"
        );
    }
}
