//! Points the events of a subscription with `once_per_file` to the current IDs of their images.
//!
//! A client renames an image by storing it under the new ID and deleting the old one, possibly in another shard group.
//! An event therefore records the image's content, by which the image is found when the event is read.

use std::collections::HashMap;
use std::ops::ControlFlow;

use omma_cluster::file_parts::event_content;
use omma_cluster::schema::built_in::FILE_ATTRIBUTES;
use omma_cluster::schema::values;
use omma_common::error::ApiError;
use omma_common::file_attributes::MISSING_FLAG;
use omma_common::filter::{all_of, any_of, equals};
use omma_common::frames::PAGE;
use omma_common::ids::namespace_prefix;
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::attributes::integer;
use omma_proto::v1::{Event, Filter};
use omma_proto_internal::v1::{EventContent, GroupImage};

use crate::context::Context;
use crate::reads::{get, list};
use crate::router::GroupReader;

/// The maximum number of images that are examined for one page. Only uncompressed files often have the same size.
const MAX_CANDIDATES: usize = 10_000;

/// Updates the `image_id` of each event whose image was renamed, and sets `image_deleted` if its content is gone.
/// `contents` has one entry for each event.
pub(super) async fn follow(
    context: &Context,
    collection: &Collection,
    events: &mut [Event],
    contents: &[Option<EventContent>],
) -> Result<(), ApiError> {
    if events.is_empty() {
        return Ok(());
    }
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let ids: Vec<_> = events.iter().map(|event| event.image_id.clone()).collect();
    let mut stored = HashMap::new();
    for ids in ids.chunks(get::BATCH_SIZE_WITHOUT_BLOBS) {
        for image in get::images(reader, ids, &[FILE_ATTRIBUTES]).await? {
            let (content, is_missing) = describe(&image);
            stored.insert(image.id, (content.map(|content| content.digest_prefix), is_missing));
        }
    }

    let mut lost = Vec::new();
    for (event, content) in events.iter_mut().zip(contents) {
        let digest_prefix = content.map(|content| content.digest_prefix);
        let image = stored
            .get(&event.image_id)
            .filter(|(prefix, _)| *prefix == digest_prefix);
        event.image_deleted = image.is_none();
        // `omma index` keeps the old image of a renamed file until it is pruned, and marks it as missing.
        if let Some(content) = content.filter(|_| image.is_none_or(|(_, is_missing)| *is_missing)) {
            lost.push((event, content));
        }
    }
    if lost.is_empty() {
        return Ok(());
    }

    let filter = any_of(lost.iter().map(|(_, content)| candidates_for(content)));
    let mut candidate_count = 0;
    let visit = |images: Vec<GroupImage>| {
        candidate_count += images.len();
        for image in images {
            let (found, is_missing) = describe(&image);
            let is_renamed = |(event, content): &mut (&mut Event, EventContent)| {
                let has_same_owner = namespace_prefix(&event.image_id) == namespace_prefix(&image.id);
                found == Some(*content) && !is_missing && (has_same_owner || !collection.entry.namespaced)
            };
            for (event, _) in lost.extract_if(.., is_renamed) {
                event.image_id.clone_from(&image.id);
                event.image_deleted = false;
            }
        }
        let is_done = lost.is_empty() || candidate_count >= MAX_CANDIDATES;
        Ok(if is_done {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    };
    list::scan(reader, filter, vec![FILE_ATTRIBUTES], visit).await
}

/// Returns the content of an image, and whether its file is missing from its folder.
fn describe(image: &GroupImage) -> (Option<EventContent>, bool) {
    let file_attributes = values::decode_attributes(&image.values, FILE_ATTRIBUTES).attributes;
    (
        event_content(&image.content_digest, &file_attributes),
        file_attributes.contains_key(MISSING_FLAG),
    )
}

/// Returns a filter for the images that may have this content.
fn candidates_for(content: &EventContent) -> Filter {
    let page = (content.page != 0).then(|| equals(PAGE, integer(content.page)));
    all_of([equals("bytes", integer(content.file_bytes))].into_iter().chain(page))
}
