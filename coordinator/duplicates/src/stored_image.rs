//! A member of a group of duplicate images. A user can hide a member from searches. A hidden member refers to its
//! *kept copy*: the visible member that is shown in its place.

use std::collections::HashMap;

use bytes::Bytes;
use omma_cluster::duplicates::state::{self, MAX_UNEDITED_COPIES};
use omma_cluster::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES, LAST_RESERVED_ID};
use omma_cluster::schema::values;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::limits::MAX_SEPARATIONS;
use omma_proto::attributes::string;
use omma_proto::v1::Decision;
use omma_proto::v1::attribute_value::Kind;
use omma_proto_internal::v1::{DuplicateState, GroupImage};
use prost::Message;

/// An image as its shard stores it, reduced to the fields that are needed to compare it with its duplicates.
#[derive(Debug, Clone, Default)]
pub struct StoredImage {
    /// The image's ID.
    pub id: String,
    /// The digest of the image's file.
    pub content_digest: Bytes,
    /// The image's group, and the user's decision to keep or hide the image.
    pub duplicate_state: DuplicateState,
    /// The user's attributes. They are only compared for equality and may be large, so each value is replaced by its
    /// digest. Timestamps are the exception, because callers need to know which image expires later.
    pub attributes: Attributes,
    /// The file metadata, including the internal `evidence.*` attributes that help to tell an original from a copy.
    pub file_attributes: Attributes,
    /// The digests of the values that a client has supplied for the collection's own fields, if they were read.
    pub supplied_values: HashMap<FieldId, blake3::Hash>,
}

impl StoredImage {
    /// Decodes an image that a shard node has sent.
    pub fn decode(image: GroupImage) -> Self {
        let GroupImage {
            id,
            content_digest,
            values,
            ..
        } = image;
        let file_attributes = values::decode_attributes(&values, FILE_ATTRIBUTES).attributes;
        let mut attributes = values::decode_attributes(&values, ATTRIBUTES).attributes;
        for value in attributes.values_mut() {
            if !matches!(value.kind, Some(Kind::TimestampValue(_))) {
                *value = string(&blake3::hash(&value.encode_to_vec()).to_hex()[..32]);
            }
        }

        let supplied_values = values
            .range(LAST_RESERVED_ID + 1..)
            .filter(|(_, value)| !value.is_empty())
            .map(|(field, value)| (*field, blake3::hash(value)))
            .collect();

        let mut duplicate_state = state::read(&values);
        // Bound the lists of the user's "not duplicates" decisions (`separations`) and of verified copies. Omma never
        // writes longer lists, but a modified backup could contain them.
        duplicate_state.separations.truncate(MAX_SEPARATIONS);
        if let Some(membership) = &mut duplicate_state.membership {
            membership.unedited_copies.truncate(MAX_UNEDITED_COPIES);
        }

        Self {
            id,
            content_digest,
            duplicate_state,
            attributes,
            file_attributes,
            supplied_values,
        }
    }

    /// Returns the ID of the image's duplicate group.
    pub fn group_id(&self) -> Option<&String> {
        Some(&self.duplicate_state.membership.as_ref()?.group_id)
    }

    /// Returns the key that all images with the same bytes share, or `None` if the image is in no group.
    pub fn content_key(&self) -> Option<i64> {
        Some(self.duplicate_state.membership.as_ref()?.content_key)
    }

    /// Returns the content key if the image is not hidden, and can therefore serve as a kept copy.
    pub fn visible_content_key(&self) -> Option<i64> {
        if self.duplicate_state.decision() == Decision::Hidden {
            return None;
        }
        self.content_key()
    }

    /// Returns whether the image is marked as hidden, but has no visible kept copy in `group`. Searches treat such an
    /// image as visible.
    pub fn is_orphan(&self, group: &[Self]) -> bool {
        self.duplicate_state.decision() == Decision::Hidden
            && group
                .iter()
                .all(|other| other.visible_content_key() != Some(self.duplicate_state.kept_copy_key))
    }
}
