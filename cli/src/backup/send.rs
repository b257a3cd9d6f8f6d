//! Sends the images of a backup to a collection, and checks that they have arrived.

use bytes::Bytes;
use futures::{TryStreamExt, stream};
use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{AttributesValue, BackupImage, Collection};
use omma_common::error::Reason;
use omma_common::schema::built_in;
use prost::Message;

use super::manifest::Manifest;
use super::part::{self, Part, SetDigest};
use crate::exit::CliError;
use crate::progress;
use crate::store::Store;
use crate::store::layout::MANIFEST;

/// Limits of one request.
const CALL_IMAGES: usize = 256;
const CALL_BYTES: usize = 4 << 20;
/// Requests that run at once.
const CONCURRENT_REQUESTS: usize = 4;

/// What was sent so far.
#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    digest: SetDigest,
    /// Images that have an expiry time.
    expiring: u64,
}

struct Sender<'a> {
    omma: &'a Omma,
    store: &'a Store,
    into: &'a Collection,
    bar: ProgressBar,
    /// A request is sent as soon as it has this many bytes.
    call_bytes: usize,
}

/// Restores all images of a backup. Returns how many of them have expired.
pub(super) async fn images(
    omma: &Omma,
    store: &Store,
    manifest: &Manifest,
    into: &Collection,
) -> Result<u64, CliError> {
    let bar = progress::bar(manifest.images, "restore").with_message(into.name.clone());
    let mut sender = Sender {
        omma,
        store,
        into,
        bar,
        call_bytes: CALL_BYTES,
    };
    let mut tally = Tally::default();
    for part in manifest.parts() {
        tally = sender.part(part, tally).await?;
    }
    sender.bar.finish_and_clear();
    if tally.digest.to_hex() != manifest.digest {
        let path = store.location.of(MANIFEST);
        return Err(CliError::Failed(format!(
            "the images of the backup do not match the digest in {path}"
        )));
    }
    let found = omma.count_images(&into.name, None, Vec::new(), 0).await?.image_count;
    // The cluster's clock decides what has expired, so any image with an expiry time may be missing.
    manifest.images.checked_sub(found).filter(|missing| *missing <= tally.expiring).ok_or_else(|| {
        CliError::Failed(format!(
            "{:?} has {found} images, but {} were restored: others write to it, or it was not created from this backup",
            into.name, manifest.images
        ))
    })
}

impl Sender<'_> {
    /// Sends a part and adds it to `tally`. Begins again with smaller requests if the server has a lower limit for them.
    async fn part(&mut self, part: &Part, tally: Tally) -> Result<Tally, CliError> {
        // The whole part is checked before any of its images is stored.
        let loaded = part::load(self.store, part).await?;
        let position = self.bar.position();
        loop {
            match self.send(part, loaded.clone(), tally).await {
                Err(CliError::Client(e)) if e.reason() == Some(Reason::MessageTooLarge) && self.call_bytes > 1 => {
                    self.call_bytes = self.call_bytes.div_ceil(4);
                    self.bar.set_position(position);
                }
                sent => return sent,
            }
        }
    }

    async fn send(&self, part: &Part, loaded: Bytes, mut tally: Tally) -> Result<Tally, CliError> {
        let mut images = part::images(self.store.location.of(&part.file), part, loaded)?.fuse();
        let calls = std::iter::from_fn(|| {
            let mut call = Vec::new();
            let mut bytes = 0;
            while call.len() < CALL_IMAGES && bytes < self.call_bytes {
                match images.next() {
                    Some(Ok(image)) => {
                        let encoded = image.encode_to_vec();
                        tally.digest.add(&encoded);
                        tally.expiring += u64::from(has_time(&image, &self.into.expiry_attribute));
                        bytes += encoded.len();
                        call.push(image);
                    }
                    Some(Err(error)) => return Some(Err(error)),
                    None => break,
                }
            }
            (!call.is_empty()).then_some(Ok(call))
        });
        let calls = stream::iter(calls).try_for_each_concurrent(CONCURRENT_REQUESTS, |call| async move {
            self.bar
                .inc(u64::from(self.omma.restore_images(self.into, call).await?));
            Ok(())
        });
        calls.await?;
        Ok(tally)
    }
}

fn has_time(image: &BackupImage, attribute: &str) -> bool {
    let own = image
        .values
        .iter()
        .find(|value| value.field == built_in::ATTRIBUTES_NAME);
    let own = own
        .filter(|_| !attribute.is_empty())
        .and_then(|own| AttributesValue::decode(own.value.clone()).ok())
        .unwrap_or_default();
    own.attributes
        .get(attribute)
        .is_some_and(|value| matches!(value.kind, Some(Kind::TimestampValue(_))))
}
