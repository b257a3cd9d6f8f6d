//! Reads the members of groups of duplicate images. A user can hide a member from searches. A hidden member refers to
//! its *kept copy*: the visible member that is shown in its place.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use omma_cluster::duplicates::namespaces::is_within_namespace;
use omma_cluster::duplicates::state::{self, GROUP_ATTRIBUTE, MAX_UNEDITED_COPIES};
use omma_cluster::schema::built_in::{ATTRIBUTES, DUPLICATES, FILE_ATTRIBUTES, LAST_RESERVED_ID};
use omma_cluster::schema::values;
use omma_common::error::ApiError;
use omma_common::file_attributes::Attributes;
use omma_common::filter::is_in;
use omma_common::ids::FieldId;
use omma_common::limits::{MAX_DUPLICATE_GROUP_SIZE, MAX_SEPARATIONS};
use omma_nodes::cluster_map::Collection;
use omma_proto::attributes::string;
use omma_proto::v1::Decision;
use omma_proto::v1::attribute_value::Kind;
use omma_proto_internal::v1::{DuplicateState, GroupImage};
use prost::Message;

use crate::context::Context;
use crate::reads::list;
use crate::router::GroupReader;

/// An image as its shard stores it, reduced to the fields that are needed to compare it with its duplicates.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredImage {
    pub(super) id: String,
    pub(super) content_digest: Bytes,
    /// The image's group, and the user's decision to keep or hide the image.
    pub(super) duplicate_state: DuplicateState,
    /// The user's attributes. They are only compared for equality and may be large, so each value is replaced by its
    /// digest. Timestamps are the exception, because callers need to know which image expires later.
    pub(super) attributes: Attributes,
    /// The file metadata, including the internal `evidence.*` attributes that help to tell an original from a copy.
    pub(super) file_attributes: Attributes,
    /// The digests of the values that a client has supplied for the collection's own fields, if they were read.
    pub(super) supplied_values: HashMap<FieldId, blake3::Hash>,
}

impl StoredImage {
    pub(super) fn decode(image: GroupImage) -> Self {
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

    pub(super) fn group_id(&self) -> Option<&String> {
        Some(&self.duplicate_state.membership.as_ref()?.group_id)
    }

    /// Returns the key that all images with the same bytes share, or `None` if the image is in no group.
    pub(super) fn content_key(&self) -> Option<i64> {
        Some(self.duplicate_state.membership.as_ref()?.content_key)
    }

    /// Returns the content key if the image is not hidden, and can therefore serve as a kept copy.
    pub(super) fn visible_content_key(&self) -> Option<i64> {
        if self.duplicate_state.decision() == Decision::Hidden {
            return None;
        }
        self.content_key()
    }

    /// Returns whether the image is marked as hidden, but has no visible kept copy in `group`. Searches treat such an
    /// image as visible.
    pub(super) fn is_orphan(&self, group: &[Self]) -> bool {
        self.duplicate_state.decision() == Decision::Hidden
            && group
                .iter()
                .all(|other| other.visible_content_key() != Some(self.duplicate_state.kept_copy_key))
    }
}

/// Returns the ID of the duplicate group of `image`, unless that group may span several namespaces.
pub(super) fn valid_group_id(collection: &Collection, image: &GroupImage) -> Option<String> {
    let membership = state::read(&image.values).membership?;
    let is_valid = !collection.entry.namespaced || is_within_namespace(&image.id, &membership);
    is_valid.then_some(membership.group_id)
}

/// Reads the images of the duplicate groups `ids`, in ID order, with the additional `fields`. The images stay encoded,
/// because decoding multiplies their size. [`with_decoded_members`] decodes one group at a time.
pub(super) async fn read_groups(
    reader: GroupReader<'_>,
    ids: &BTreeSet<String>,
    fields: &[FieldId],
) -> Result<HashMap<String, Vec<GroupImage>>, ApiError> {
    let mut groups = HashMap::<String, Vec<GroupImage>>::new();
    let visit = |images: Vec<GroupImage>| {
        reader
            .context
            .memory
            .reserve(images.iter().map(Message::encoded_len).sum())?;
        for image in images {
            let Some(group_id) = valid_group_id(reader.collection, &image) else {
                continue;
            };
            let group = groups.entry(group_id).or_default();
            // Allow twice the maximum group size. Image IDs are often file paths, and while a client is syncing a
            // renamed folder, each image exists under both its old and its new ID.
            if group.len() < 2 * MAX_DUPLICATE_GROUP_SIZE {
                group.push(image);
            }
        }
        Ok(ControlFlow::Continue(()))
    };

    if !ids.is_empty() {
        list::scan(
            reader,
            is_in(GROUP_ATTRIBUTE, ids.iter().map(string)),
            [&[DUPLICATES], fields].concat(),
            visit,
        )
        .await?;
    }
    Ok(groups)
}

/// Decodes the members of one group and runs `work` on them, on a blocking thread because groups can be large.
pub(super) async fn with_decoded_members<T: Send + 'static>(
    context: &Context,
    group: Vec<GroupImage>,
    work: impl FnOnce(&[StoredImage]) -> T + Send + 'static,
) -> Result<T, ApiError> {
    context
        .run_blocking(move || work(&group.into_iter().map(StoredImage::decode).collect::<Vec<_>>()))
        .await
}
