//! Uploads the images of a backup into a collection, and verifies the result.
//!
//! The backup's packs are read one at a time, and their images are sent in batches.

use futures::{TryStreamExt, stream};
use indicatif::ProgressBar;
use omma_cli_common::store::Store;
use omma_client::Omma;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{AttributesValue, BackupImage, Collection};
use omma_cluster::schema::built_in;
use omma_common::error::Reason;
use omma_terminal::exit::CliError;
use omma_terminal::progress;
use prost::Message;

use super::manifest::CollectionManifest;
use super::pack::{self, ImageSetDigest, Record};

const MAX_BATCH_IMAGES: usize = 256;
const INITIAL_BATCH_BYTES: usize = 4 << 20;
/// The batch size is divided by this factor whenever the server rejects a request as too large.
const BATCH_SHRINK_FACTOR: usize = 4;
const CONCURRENT_REQUESTS: usize = 4;

/// Running totals over the images that have been sent.
#[derive(Debug, Clone, Copy, Default)]
struct Totals {
    /// An order-independent checksum of the images, which must match the manifest's digest at the end.
    digest: ImageSetDigest,
    /// The number of images that have an expiration time.
    expiring_count: u64,
}

struct ImageUploader<'a> {
    omma: &'a Omma,
    target: &'a Collection,
    bar: ProgressBar,
    /// A request is sent as soon as it has this many bytes.
    batch_bytes: usize,
}

/// Restores all images of a backup. Returns how many of them have expired.
pub(super) async fn restore_images(
    omma: &Omma,
    store: &Store,
    manifest: &CollectionManifest,
    target: &Collection,
) -> Result<u64, CliError> {
    let bar = progress::bar(manifest.images, "restore").with_message(target.name.clone());
    let mut uploader = ImageUploader {
        omma,
        target,
        bar,
        batch_bytes: INITIAL_BATCH_BYTES,
    };
    let mut totals = Totals::default();
    let saved_name = &manifest.collection().name;
    for pack in &manifest.packs {
        // The whole pack is checked before any of its images is stored.
        let records = pack::read_records(store, saved_name, &pack.name).await?;
        let selected: Vec<_> = pack.selection.pick(&records).collect();
        totals = uploader.restore_records(&selected, totals).await?;
    }

    uploader.bar.finish_and_clear();
    if totals.digest.to_hex() != manifest.digest {
        return Err(CliError::Failed(format!(
            "the images of {saved_name:?} do not match the digest in its manifest"
        )));
    }

    // Count all images of the collection, with no filter and no facets.
    let max_facet_values = 0;
    let stored_count = omma
        .count_images(&target.name, None, Vec::new(), max_facet_values)
        .await?
        .image_count;
    // `stored_count` excludes expired images, so it may be lower than the backup's count. The exact difference depends
    // on the cluster's clock, so accept any difference up to the number of images that have an expiration time.
    // It is higher if a client wrote to the empty collection just as the restore began.
    let missing_count = manifest.images.saturating_sub(stored_count);
    if missing_count > totals.expiring_count {
        return Err(CliError::Failed(format!(
            "{:?} has {stored_count} images, but {} were restored: run the command again with --resume",
            target.name, manifest.images
        )));
    }
    Ok(missing_count)
}

impl ImageUploader<'_> {
    /// Sends images, and returns the updated totals. Retries with smaller batches if the server rejects their size.
    async fn restore_records(&mut self, records: &[&Record], totals: Totals) -> Result<Totals, CliError> {
        let position = self.bar.position();
        loop {
            match self.send(records, totals).await {
                Err(CliError::Client(error))
                    if error.reason() == Some(Reason::MessageTooLarge) && self.batch_bytes > 1 =>
                {
                    self.batch_bytes = self.batch_bytes.div_ceil(BATCH_SHRINK_FACTOR);
                    self.bar.set_position(position);
                }
                result => return result,
            }
        }
    }

    async fn send(&self, records: &[&Record], mut totals: Totals) -> Result<Totals, CliError> {
        let mut records = records.iter();
        let batches = std::iter::from_fn(|| {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while batch.len() < MAX_BATCH_IMAGES
                && bytes < self.batch_bytes
                && let Some(record) = records.next()
            {
                let image = match BackupImage::decode(record.encoded.clone()) {
                    Ok(image) => image,
                    Err(error) => return Some(Err(CliError::Failed(format!("the backup is invalid: {error}")))),
                };
                totals.digest.add(record.digest);
                if has_timestamp_attribute(&image, &self.target.expiry_attribute) {
                    totals.expiring_count += 1;
                }
                bytes += record.encoded.len();
                batch.push(image);
            }
            (!batch.is_empty()).then_some(Ok(batch))
        });
        stream::iter(batches)
            .try_for_each_concurrent(CONCURRENT_REQUESTS, |batch| async move {
                let image_count = batch.iter().filter(|image| !image.is_tombstone).count();
                self.omma.restore_images(self.target, batch).await?;
                self.bar.inc(image_count as u64);
                Ok(())
            })
            .await?;
        Ok(totals)
    }
}

/// Returns whether the image's `attribute` holds a timestamp. `attribute` is empty if the collection has no expiration.
fn has_timestamp_attribute(image: &BackupImage, attribute: &str) -> bool {
    if attribute.is_empty() {
        return false;
    }

    // A backup stores all attributes of an image as one protobuf-encoded entry of `values`.
    let attributes_value = image
        .values
        .iter()
        .find(|value| value.field == built_in::ATTRIBUTES_NAME)
        .and_then(|encoded| AttributesValue::decode(encoded.value.clone()).ok())
        .unwrap_or_default();
    attributes_value
        .attributes
        .get(attribute)
        .is_some_and(|value| matches!(value.kind, Some(Kind::TimestampValue(_))))
}
