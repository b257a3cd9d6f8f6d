//! Reads the images of groups of duplicates.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use omma_common::duplicates::File;
use omma_common::duplicates::state::{self, GROUP, MAX_PLAIN_COPIES};
use omma_common::error::ApiError;
use omma_common::file_attributes::Attributes;
use omma_common::filter::is_in;
use omma_common::ids::FieldId;
use omma_common::limits::{MAX_GROUP_IMAGES, MAX_SEPARATIONS};
use omma_common::schema::built_in::{ATTRIBUTES, DUPLICATES, FILE};
use omma_common::schema::values;
use omma_proto::attributes::string;
use omma_proto::internal::v1::{DuplicateState, GroupImage};
use omma_proto::v1::Decision;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;

use crate::context::Context;
use crate::reads::list;
use crate::router::GroupReader;

/// An image that is in a group.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) digest: Bytes,
    pub(super) state: DuplicateState,
    /// Values may be large, so all except timestamps are replaced by their digests.
    pub(super) attributes: Attributes,
    /// With the evidence.
    pub(super) file_attributes: Attributes,
}

impl Member {
    pub(super) fn of(
        GroupImage {
            id,
            content_digest: digest,
            values,
            ..
        }: GroupImage,
    ) -> Self {
        let [mut attributes, file_attributes] =
            [ATTRIBUTES, FILE].map(|field| values::attributes_value(&values, field).attributes);
        for value in attributes.values_mut() {
            if !matches!(value.kind, Some(Kind::TimestampValue(_))) {
                *value = string(&blake3::hash(&value.encode_to_vec()).to_hex()[..32]);
            }
        }
        let mut state = state::read(&values);
        // Only a forged value has more.
        state.separations.truncate(MAX_SEPARATIONS);
        state
            .membership
            .iter_mut()
            .for_each(|membership| membership.plain_copies.truncate(MAX_PLAIN_COPIES));
        Self {
            id,
            digest,
            state,
            attributes,
            file_attributes,
        }
    }

    pub(super) fn group_id(&self) -> Option<&String> {
        Some(&self.state.membership.as_ref()?.group_id)
    }

    /// The picture that it can stand in with: `None` if it is hidden, or in no group.
    pub(super) fn shown_picture(&self) -> Option<i64> {
        Some(self.state.membership.as_ref()?.picture).filter(|_| self.state.decision() != Decision::Hidden)
    }

    /// Whether it is marked as hidden, although no image of its `group` stands in for it. Searches then find it.
    pub(super) fn is_orphan(&self, group: &[Self]) -> bool {
        self.state.decision() == Decision::Hidden
            && group
                .iter()
                .all(|other| other.shown_picture() != Some(self.state.kept_copy))
    }
}

/// The images of these groups in the order of their ids, with what these further `fields` say. Decoded, they may take
/// many times their bytes, so [`with_members`] does that for one group at a time.
pub(super) async fn of_groups(
    reader: GroupReader<'_>,
    ids: &BTreeSet<String>,
    fields: &[FieldId],
) -> Result<HashMap<String, Vec<GroupImage>>, ApiError> {
    let mut groups = HashMap::<String, Vec<GroupImage>>::new();
    let take = |images: Vec<GroupImage>| {
        reader
            .context
            .memory
            .reserve(images.iter().map(Message::encoded_len).sum())?;
        for image in images {
            let marks = values::attributes_value(&image.values, DUPLICATES).attributes;
            let group = groups
                .entry(File(&marks).text(GROUP).unwrap_or_default().to_owned())
                .or_default();
            // While a folder is renamed, each image is there twice.
            group.extend((group.len() < 2 * MAX_GROUP_IMAGES).then_some(image));
        }
        Ok(ControlFlow::Continue(()))
    };
    if !ids.is_empty() {
        list::scan(
            reader,
            is_in(GROUP, ids.iter().map(string)),
            [&[DUPLICATES], fields].concat(),
            take,
        )
        .await?;
    }
    Ok(groups)
}

/// Does `work` on one group, in the caller's turn at the processors: a large group takes a while.
pub(super) async fn with_members<T: Send + 'static>(
    context: &Context,
    group: Vec<GroupImage>,
    work: impl FnOnce(&[Member]) -> T + Send + 'static,
) -> Result<T, ApiError> {
    context
        .compute(move || work(&group.into_iter().map(Member::of).collect::<Vec<_>>()))
        .await
}
