//! The built-in fields, which every collection has.

use std::sync::LazyLock;

use omma_proto::internal::v1::Origin;
use omma_proto::v1::{Field, FieldKind, FieldState};

use crate::ids::FieldId;

/// The attributes that clients set.
pub const ATTRIBUTES: FieldId = 1;
/// The file metadata: see [`crate::file_attributes`].
pub const FILE_ATTRIBUTES: FieldId = 2;
/// A small JPEG of the image.
pub const THUMBNAIL: FieldId = 3;
/// The names of the dominant colors in the center of the image.
pub const COLORS: FieldId = 4;
/// The image's duplicate group, and the user's decisions: see [`crate::duplicates::state`].
pub const DUPLICATES: FieldId = 5;
/// The verified duplicate candidates that a job has found.
pub const DUPLICATE_MATCHES: FieldId = 6;
/// The highest ID that is reserved for built-in fields.
pub const LAST_RESERVED_ID: FieldId = 15;

/// The reserved prefix of the names of built-in fields and their attributes.
pub const PREFIX: &str = "omma.";
/// The name of [`ATTRIBUTES`].
pub const ATTRIBUTES_NAME: &str = "omma.attributes";
/// The name of [`COLORS`].
pub const COLORS_NAME: &str = "omma.colors";

/// The ID, source name, kind and origin of each built-in field. A field's name is [`PREFIX`] followed by its source
/// name. Its [`Origin`] says whether the values are sent by clients, computed from the image, or attached later.
const ALL: [(FieldId, &str, FieldKind, Origin); 6] = [
    (ATTRIBUTES, "attributes", FieldKind::Attributes, Origin::Client),
    (FILE_ATTRIBUTES, "file", FieldKind::Attributes, Origin::Content),
    (THUMBNAIL, "thumbnail", FieldKind::Bytes, Origin::Content),
    (COLORS, "colors", FieldKind::Keywords, Origin::Content),
    (DUPLICATES, "duplicates", FieldKind::Attributes, Origin::Annotation),
    (DUPLICATE_MATCHES, "matches", FieldKind::Attributes, Origin::Annotation),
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

/// Returns the origin of a built-in field, or `None` for a user-defined one.
pub(super) fn origin(field: FieldId) -> Option<Origin> {
    ALL.iter().find(|(id, ..)| *id == field).map(|(.., origin)| *origin)
}
