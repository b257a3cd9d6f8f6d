//! A picture whose copies are looked for, or that may be one. Pure.

use bytes::Bytes;
use omma_common::duplicates::relation::{is_copy, reversed};
use omma_common::duplicates::state::MATCHED;
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_common::schema::values::{self, Values};
use omma_common::vector::to_bytes;
use omma_proto::attributes::string;
use omma_proto::internal::v1::GroupImage;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{DuplicateKind, Relation};

/// Pictures that were taken up to this many seconds apart are shots of a burst, however alike they look. A greater difference
/// may be a clock that was corrected.
const BURST_SECONDS: u64 = 60;

/// See `Match.identity`.
pub(super) type Identity = [u8; 16];

/// What a comparison needs of a picture.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subject {
    /// The image that has it; empty if it is not of the collection.
    pub(crate) id: String,
    pub(super) identity: Identity,
    /// It is a picture, and not just an embedding.
    pub(super) has_digest: bool,
    /// Packed; empty if the image lacks the field.
    pub(super) embedding: Bytes,
    /// May be empty.
    pub(super) thumbnail: Bytes,
    /// Grouping finds it, even if no match of another image names it.
    pub(super) has_matches: bool,
    is_raw: bool,
    /// In seconds.
    taken: Option<i64>,
}

impl Subject {
    /// The image with these `values`. The embeddings of `field` name its candidates.
    pub(crate) fn new(id: &str, digest: &[u8], values: &Values, field: FieldId) -> Self {
        let embedding = values::whole_embedding(values, field).map(|whole| to_bytes(&whole)).unwrap_or_default();
        let (thumbnail, file) =
            (values.get(&THUMBNAIL).cloned().unwrap_or_default(), values::attributes_value(values, FILE).attributes);
        // Images that have neither are not identical.
        let hash = || blake3::hash(if embedding.is_empty() { id.as_bytes() } else { &embedding });
        let identity = digest.first_chunk().copied().or_else(|| hash().as_bytes().first_chunk().copied());
        let taken = match file.get("taken").and_then(|value| value.kind.as_ref()) {
            Some(Kind::TimestampValue(time)) => Some(time.seconds),
            _ => None,
        };
        let (identity, is_raw) = (identity.unwrap_or_default(), file.get("format") == Some(&string("RAW")));
        let has_matches = values::attributes_value(values, MATCHES).attributes.contains_key(MATCHED);
        Self {
            id: id.to_owned(),
            identity,
            has_digest: !digest.is_empty(),
            embedding,
            thumbnail,
            has_matches,
            is_raw,
            taken,
        }
    }

    pub(crate) fn of(image: &GroupImage, field: FieldId) -> Self {
        Self::new(&image.id, &image.content_digest, &image.values, field)
    }

    /// Corrects what the thumbnails of two pictures show by what their files know.
    pub(super) fn corrected(&self, other: &Self, relation: Relation) -> Relation {
        let apart = self.taken.zip(other.taken).map_or(0, |(a, b)| a.abs_diff(b));
        let kind = match is_copy(relation.kind()) {
            true if (1..=BURST_SECONDS).contains(&apart) => DuplicateKind::AnotherShot,
            true if self.is_raw != other.is_raw => DuplicateKind::RawPair,
            _ => return relation,
        };
        Relation { kind: kind.into(), is_whole: false, r#box: None, ..relation }
    }
}

/// How the picture `of` relates to the picture `to`, from the relation that a `Match` has.
pub(super) fn seen_from(of: Identity, to: Identity, stored: &Relation) -> Relation {
    if of <= to { stored.clone() } else { reversed(stored) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bursts_and_raw_files_are_no_copies() {
        let of = |format: &str, taken: Option<i64>| {
            let file = json!({ "format": format, "taken": taken });
            let file = omma_common::file_attributes::from_json(file.as_object().unwrap());
            Subject::new("", &[], &[(FILE, values::of_attributes(file, Bytes::new()))].into(), 0)
        };
        let same = Relation { kind: DuplicateKind::SamePicture.into(), ..Relation::default() };
        for (other, expected) in [
            (of("PNG", None), DuplicateKind::SamePicture),
            (of("JPEG", Some(3700)), DuplicateKind::SamePicture),
            (of("JPEG", Some(99)), DuplicateKind::AnotherShot),
            (of("RAW", Some(100)), DuplicateKind::RawPair),
        ] {
            assert_eq!(of("JPEG", Some(100)).corrected(&other, same.clone()).kind(), expected);
        }
    }
}
