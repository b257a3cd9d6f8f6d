//! Sends a camera's frames to the server one at a time, so that their events are in order.

use std::convert::Infallible;
use std::time::{Duration, UNIX_EPOCH};

use omma_cli_common::text::format_retention;
use omma_client::attributes::{boolean, integer, string, timestamp};
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{Collection, ImageOrder, NewImage};
use omma_client::{ClientError, CollectionChanges, ListOptions, Omma, image_from_content};
use omma_common::file_attributes::{SOURCE_UTC, TAKEN_ATTRIBUTE, TAKEN_SOURCE};
use omma_common::frames::{LIVE, PAGE};
use omma_common::retry::Backoff;
use tonic::Code;

use super::backlog::{Backlog, LiveFrame};
use crate::error::{SyncError, is_unavailable};
use crate::ids::frame_id;
use crate::job::ensure_collection;
use crate::observer::Observer;
use crate::options::Options;
use crate::sources::container::frame_attributes;

const DEFAULT_EXPIRY_ATTRIBUTE: &str = "expires";
const INITIAL_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

struct Expiry {
    /// The attribute that holds each image's expiration time.
    attribute: String,
    retention: Duration,
}

pub(super) struct FrameUploader<'a> {
    omma: Omma,
    /// The collection or alias.
    collection: &'a str,
    camera: &'a str,
    /// `None` if frames never expire.
    expiry: Option<Expiry>,
    /// The number of the camera's last stored frame, or 0.
    last_number: i64,
    observer: &'a dyn Observer,
}

impl<'a> FrameUploader<'a> {
    /// Prepares the collection, and looks up where an earlier run has stopped.
    pub(super) async fn new(
        omma: Omma,
        camera: &'a str,
        options: &'a Options,
        observer: &'a dyn Observer,
    ) -> Result<Self, SyncError> {
        let collection = ensure_collection(&omma, &options.target.collection, observer).await?;
        let expiry = if options.camera.no_expiry {
            None
        } else {
            let attribute = ensure_expiry_attribute(&omma, &collection).await?;
            let retention = format_retention(options.camera.retention);
            observer.note(&format!("frames expire after {retention}; --retention changes that"));
            Some(Expiry {
                attribute,
                retention: options.camera.retention,
            })
        };
        Ok(Self {
            last_number: last_frame_number(&omma, &options.target.collection, camera).await?,
            omma,
            collection: &options.target.collection,
            camera,
            expiry,
            observer,
        })
    }

    /// Runs until it is dropped, or until the server rejects a frame permanently.
    pub(super) async fn run(mut self, backlog: &Backlog) -> Result<Infallible, SyncError> {
        let mut connection = None;
        loop {
            let live = backlog.pop().await;
            // Skip a number after an outage. Consecutive numbers would claim that the scene stayed the same.
            let follows_outage = self.last_number > 0 && connection != Some(live.connection);
            let step = if follows_outage { 2 } else { 1 };
            self.last_number = self.last_number.saturating_add(step);
            connection = Some(live.connection);

            self.store_with_retries(self.to_image(live)).await?;
            backlog.record_stored();
        }
    }

    fn to_image(&self, live: LiveFrame) -> NewImage {
        let id = frame_id(self.camera, live.time.as_secs_f64());
        let taken = UNIX_EPOCH + live.time;
        let mut attributes = frame_attributes(&id);
        if let Some(Expiry { attribute, retention }) = &self.expiry {
            attributes.insert(attribute.clone(), timestamp((taken + *retention).into()));
        }
        let file_attributes = [
            (LIVE.to_owned(), boolean(true)),
            (PAGE.to_owned(), integer(self.last_number)),
            (TAKEN_ATTRIBUTE.to_owned(), timestamp(taken.into())),
            (TAKEN_SOURCE.to_owned(), string(SOURCE_UTC)),
        ];
        NewImage {
            attributes,
            file_attributes: file_attributes.into(),
            ..image_from_content(id, live.frame.jpeg)
        }
    }

    /// Stores a frame, and retries while the server is unavailable or overloaded. The upsert is idempotent, so a retry
    /// causes no second event.
    async fn store_with_retries(&self, image: NewImage) -> Result<(), ClientError> {
        let mut backoff = Backoff::new(INITIAL_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            match self.store(image.clone()).await {
                Err(error) if is_unavailable(&error) || error.code() == Code::ResourceExhausted => {
                    self.observer.note(&format!("cannot store a frame, retrying: {error}"));
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                result => return result,
            }
        }
    }

    async fn store(&self, image: NewImage) -> Result<(), ClientError> {
        for outcome in self.omma.upsert_images(self.collection, vec![image]).await? {
            outcome.result?;
        }
        Ok(())
    }
}

/// Returns the collection's expiry attribute. Only an empty collection is given one, because stored images might have
/// an attribute of the same name, and would be deleted.
async fn ensure_expiry_attribute(omma: &Omma, collection: &Collection) -> Result<String, SyncError> {
    if !collection.expiry_attribute.is_empty() {
        return Ok(collection.expiry_attribute.clone());
    }

    let name = &collection.name;
    let advice = format!(
        "frames cannot expire in {name}: use a new collection, pass --no-expiry, or run \
         `omma collection update -c {name} --expiry-attribute {DEFAULT_EXPIRY_ATTRIBUTE}`"
    );
    let first_page = omma.list_images(name, &ListOptions::default(), "").await?;
    if !first_page.images.is_empty() {
        return Err(SyncError::Failed(advice));
    }
    let changes = CollectionChanges {
        expiry_attribute: Some(DEFAULT_EXPIRY_ATTRIBUTE.to_owned()),
        ..CollectionChanges::default()
    };
    match omma.update_collection(name, changes).await {
        Err(error) if error.code() == Code::PermissionDenied => Err(SyncError::Failed(advice)),
        result => Ok(result?.expiry_attribute),
    }
}

async fn last_frame_number(omma: &Omma, collection: &str, camera: &str) -> Result<i64, ClientError> {
    let options = ListOptions {
        id_prefix: format!("{camera}#"),
        order: Some(ImageOrder {
            attribute: PAGE.to_owned(),
            descending: true,
            ..ImageOrder::default()
        }),
        page_size: 1,
        ..ListOptions::default()
    };
    let images = omma.list_images(collection, &options, "").await?.images;
    let last_page = images.first().and_then(|image| image.file_attributes.get(PAGE));
    match last_page.and_then(|value| value.kind.as_ref()) {
        Some(Kind::IntegerValue(number)) => Ok(*number),
        _ => Ok(0),
    }
}
