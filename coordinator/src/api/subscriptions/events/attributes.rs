//! Gives events the attributes of their images. Storing them in each event would multiply them by the number of
//! subscriptions, and would keep them after their image is deleted.

use std::collections::HashMap;

use omma_common::error::ApiError;
use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::values;
use omma_proto::v1 as pb;
use prost::Message;

use crate::cluster_map::Collection;
use crate::context::Context;
use crate::reads::get;
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;

/// Images that are read at once.
const AT_ONCE: usize = 100;
/// A page ends once its events have so many bytes, which keeps it below the 4 MiB that gRPC clients take.
const PAGE_BYTES: usize = 3 << 20;

/// May shorten the page.
pub(super) async fn add(
    context: &Context,
    collection: &Collection,
    page: &mut pb::ListEventsResponse,
) -> Result<(), ApiError> {
    let reader = GroupReader {
        context,
        collection,
        freshness: &Freshness::linearizable(),
    };
    let bare = std::mem::take(&mut page.events);
    let mut bytes = 0;
    for events in bare.chunks(AT_ONCE) {
        let ids: Vec<_> = events.iter().map(|event| event.image_id.clone()).collect();
        let images = get::images(reader, &ids, &[ATTRIBUTES]).await?;
        let images: HashMap<_, _> = images.into_iter().map(|image| (image.id, image.values)).collect();
        for event in events {
            let own = images
                .get(&event.image_id)
                .map(|own| values::attributes_value(own, ATTRIBUTES).attributes);
            let whole = pb::Event {
                image_deleted: own.is_none(),
                attributes: own.unwrap_or_default(),
                ..event.clone()
            };
            bytes += whole.encoded_len();
            page.events.push(whole);
            if bytes >= PAGE_BYTES {
                page.cursor.clone_from(&event.cursor);
                return Ok(());
            }
        }
    }
    Ok(())
}
