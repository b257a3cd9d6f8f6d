//! The built-in fields, which every collection has. A field stores one value for each image, like a table column.

use std::sync::LazyLock;

use omma_common::ids::FieldId;
use omma_proto::v1::{Field, FieldKind, FieldState};
use omma_proto_internal::v1::Origin;

/// The attributes that clients set.
pub const ATTRIBUTES: FieldId = 1;
/// The file metadata: see [`omma_common::file_attributes`].
pub const FILE_ATTRIBUTES: FieldId = 2;
/// A small JPEG of the image.
pub const THUMBNAIL: FieldId = 3;
/// The names of the dominant colors in the center of the image.
pub const COLORS: FieldId = 4;
/// The image's duplicate group, and whether a user has kept or hidden the image: see [`crate::duplicates::state`].
pub const DUPLICATES: FieldId = 5;
/// The other images that the duplicate detection job has verified to be duplicates of this image.
pub const DUPLICATE_MATCHES: FieldId = 6;
/// The highest ID that is reserved for built-in fields.
pub const LAST_RESERVED_ID: FieldId = 15;

/// The reserved prefix of the names of built-in fields and their attributes.
pub const PREFIX: &str = "omma.";
/// The name of [`ATTRIBUTES`].
pub const ATTRIBUTES_NAME: &str = "omma.attributes";
/// The name of [`COLORS`].
pub const COLORS_NAME: &str = "omma.colors";

/// The ID, source name, data type and origin of each built-in field.
///
/// The source name identifies the code that produces the values, and the field's name is [`PREFIX`] followed by it. The
/// [`Origin`] says whether the values are sent by clients (`Client`), computed from the image file (`Content`), or
/// attached to a stored image by a job or a user (`Annotation`).
const DEFINITIONS: [(FieldId, &str, FieldKind, Origin); 6] = [
    (ATTRIBUTES, "attributes", FieldKind::Attributes, Origin::Client),
    (FILE_ATTRIBUTES, "file", FieldKind::Attributes, Origin::Content),
    (THUMBNAIL, "thumbnail", FieldKind::Bytes, Origin::Content),
    (COLORS, "colors", FieldKind::Keywords, Origin::Content),
    (DUPLICATES, "duplicates", FieldKind::Attributes, Origin::Annotation),
    (DUPLICATE_MATCHES, "matches", FieldKind::Attributes, Origin::Annotation),
];

pub(super) fn fields() -> &'static [Field] {
    static FIELDS: LazyLock<[Field; DEFINITIONS.len()]> = LazyLock::new(|| {
        DEFINITIONS.map(|(id, source, kind, _)| Field {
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
    DEFINITIONS
        .iter()
        .find(|(id, ..)| *id == field)
        .map(|(.., origin)| *origin)
}
