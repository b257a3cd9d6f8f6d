//! Adds image attributes to subscription events. An event records that an image matched a subscription (a saved query).
//!
//! The attributes are looked up when an event is read. If they were stored in the event, they would be duplicated for
//! every subscription, and would remain after the image is deleted.

use std::collections::HashMap;

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1 as pb;
use prost::Message;

use crate::context::Context;
use crate::reads::get;
use crate::router::GroupReader;

/// The number of images to read at a time.
const BATCH_SIZE: usize = 100;
/// A page ends once it reaches this size, which keeps it below the default 4 MiB limit of gRPC clients.
const MAX_PAGE_BYTES: usize = 3 << 20;

/// Adds attributes to the events of `page`. If the page gets too large, truncates it and moves its cursor back.
pub(super) async fn add_to_events(
    context: &Context,
    collection: &Collection,
    page: &mut pb::ListEventsResponse,
) -> Result<(), ApiError> {
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let all_events = std::mem::take(&mut page.events);
    let mut page_bytes = 0;
    for events in all_events.chunks(BATCH_SIZE) {
        let ids: Vec<_> = events.iter().map(|event| event.image_id.clone()).collect();
        let images = get::images(reader, &ids, &[ATTRIBUTES]).await?;
        let images: HashMap<_, _> = images.into_iter().map(|image| (image.id, image.values)).collect();

        for event in events {
            let attributes = images
                .get(&event.image_id)
                .map(|image_values| values::decode_attributes(image_values, ATTRIBUTES).attributes);
            let full_event = pb::Event {
                image_deleted: event.image_deleted || attributes.is_none(),
                attributes: attributes.unwrap_or_default(),
                ..event.clone()
            };
            page_bytes += full_event.encoded_len();
            page.events.push(full_event);
            if page_bytes >= MAX_PAGE_BYTES {
                page.cursor.clone_from(&event.cursor);
                return Ok(());
            }
        }
    }
    Ok(())
}
