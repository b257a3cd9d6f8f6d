//! The fields that each collection has.

use std::sync::LazyLock;

use omma_proto::internal::v1::Origin;
use omma_proto::v1::{Field, FieldKind, FieldState};

use crate::ids::FieldId;

/// The attributes that callers give.
pub const ATTRIBUTES: FieldId = 1;
/// What the picture's file knows: see [`crate::file_attributes`].
pub const FILE: FieldId = 2;
/// A small JPEG of the picture.
pub const THUMBNAIL: FieldId = 3;
/// The names of the colors in the middle of the picture.
pub const COLORS: FieldId = 4;
/// The image's group of duplicates, and what was decided: see [`crate::duplicates::state`].
pub const DUPLICATES: FieldId = 5;
/// The copies that a job has found.
pub const MATCHES: FieldId = 6;
/// Added fields have greater ids.
pub const LAST_RESERVED: FieldId = 15;

/// The names of built-in fields and of their attributes begin with this, and no caller's may.
pub const PREFIX: &str = "omma.";
/// The name of [`ATTRIBUTES`].
pub const ATTRIBUTES_NAME: &str = "omma.attributes";
/// The name of [`COLORS`].
pub const COLORS_NAME: &str = "omma.colors";

/// Each with its source, after which it is named.
const ALL: [(FieldId, &str, FieldKind, Origin); 6] = [
    (ATTRIBUTES, "attributes", FieldKind::Attributes, Origin::Caller),
    (FILE, "file", FieldKind::Attributes, Origin::Content),
    (THUMBNAIL, "thumbnail", FieldKind::Bytes, Origin::Content),
    (COLORS, "colors", FieldKind::Keywords, Origin::Content),
    (DUPLICATES, "duplicates", FieldKind::Attributes, Origin::Annotation),
    (MATCHES, "matches", FieldKind::Attributes, Origin::Annotation),
];

pub(super) fn fields() -> &'static [Field] {
    static FIELDS: LazyLock<[Field; ALL.len()]> = LazyLock::new(|| {
        ALL.map(|(id, source, kind, _)| Field {
            id,
            name: format!("{PREFIX}{source}"),
            source: source.to_owned(),
            kind: kind.into(),
            state: FieldState::Ready.into(),
            ..Field::default()
        })
    });
    &*FIELDS
}

/// `None` for an added field.
pub(super) fn origin(field: FieldId) -> Option<Origin> {
    ALL.iter().find(|(id, ..)| *id == field).map(|(.., origin)| *origin)
}
