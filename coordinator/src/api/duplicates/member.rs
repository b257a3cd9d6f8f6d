//! Reads the members of groups of duplicate images.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use omma_cluster::duplicates::namespaces::is_within_namespace;
use omma_cluster::duplicates::state::{self, GROUP_ATTRIBUTE};
use omma_cluster::schema::built_in::DUPLICATES;
use omma_common::error::ApiError;
use omma_common::filter::is_in;
use omma_common::ids::FieldId;
use omma_common::limits::MAX_DUPLICATE_GROUP_SIZE;
use omma_duplicates::StoredImage;
use omma_nodes::cluster_map::Collection;
use omma_proto::attributes::string;
use omma_proto_internal::v1::GroupImage;
use prost::Message;

use crate::context::Context;
use crate::reads::list;
use crate::router::GroupReader;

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
