//! Follows a change feed of the public images as the manual describes, and compares the result with the model.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Result, ensure};
use omma_client::attributes::boolean;
use omma_client::{Omma, filter};
use omma_proto::v1::{AttributeValue, CreateSubscriptionRequest, EventKind, ListEventsRequest};

use super::api::{Api, COLLECTION};
use super::checks::compare;
use super::model::Collection;
use super::step::User;

const FEED: &str = "public";

pub(super) async fn create(omma: &Omma) -> Result<()> {
    let request = CreateSubscriptionRequest {
        collection: COLLECTION.into(),
        subscription: FEED.into(),
        filter: Some(filter::equals("public", boolean(true))),
        report_removals: true,
        ..Default::default()
    };
    omma.create_subscription(request).await?;
    Ok(())
}

/// The attributes of the images, as learned from the feed alone.
#[derive(Debug, Clone, Default)]
pub(super) struct Cache {
    images: BTreeMap<String, HashMap<String, AttributeValue>>,
    cursor: String,
}

impl Cache {
    /// Applies the unread events, and returns their kinds.
    pub(super) async fn catch_up(&mut self, omma: &Omma) -> Result<Vec<EventKind>> {
        let mut kinds = Vec::new();
        loop {
            let request = ListEventsRequest {
                collection: COLLECTION.into(),
                subscription: FEED.into(),
                cursor: self.cursor.clone(),
                include_attributes: true,
                ..Default::default()
            };
            let page = omma.list_events(request).await?;
            ensure!(!page.missed, "the feed reports missed events");
            self.cursor = page.cursor;
            if page.events.is_empty() && !page.has_more {
                return Ok(kinds);
            }

            for event in page.events {
                kinds.push(event.kind());
                if event.kind() == EventKind::Matched && !event.image_deleted {
                    self.images
                        .insert(event.image_id, event.attributes.into_iter().collect());
                } else {
                    self.images.remove(&event.image_id);
                }
            }
        }
    }
}

/// Fails unless the cache of `collection` holds its public images. Returns whether there are any.
pub(super) fn check(api: &Api, collection: &Collection) -> Result<bool> {
    let mut public = collection.list(User::Operator);
    public.retain(|_, values| values.is_public);
    let expected: BTreeMap<String, HashMap<_, _>> = public
        .into_iter()
        .map(|(id, values)| {
            (
                id.to_owned(),
                api.new_image(id, values).attributes.into_iter().collect(),
            )
        })
        .collect();
    compare("cache", &collection.cache.images, &expected)?;
    Ok(!expected.is_empty())
}
