//! Detects expired images, whose files are not uploaded again unless they change.
//!
//! In a collection with an expiry attribute, the server deletes each image at the time in that attribute. This client
//! cannot know that time, because any other client may have set it. If an image was indexed before and no longer
//! exists, it is therefore assumed to have expired.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use std::collections::HashMap;
use std::time::SystemTime;

use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;

use super::uploader::Uploader;
use crate::ids::source_file_id;

impl Uploader<'_> {
    /// Returns whether a file is absent from `stored_images` because its image has expired. `previous_ids` are the IDs
    /// that the file may have had before a rename.
    pub(super) async fn has_expired(
        &self,
        id: &str,
        digest: &blake3::Hash,
        previous_ids: &[String],
        stored_images: &HashMap<String, Image>,
    ) -> bool {
        let sync_state = self.settings.sync_state;
        if sync_state.expiry_attribute.is_empty() || stored_images.contains_key(id) {
            return false;
        }

        // If the `--attributes` file gives an expiry time for this image, no guess is needed: compare it with the
        // clock.
        let expiry_time = self
            .settings
            .user_attributes
            .get(source_file_id(id))
            .and_then(|user_attributes| user_attributes.get(&sync_state.expiry_attribute));
        if let Some(Kind::TimestampValue(time)) = expiry_time.and_then(|value| value.kind.as_ref()) {
            return SystemTime::try_from(*time).is_ok_and(|time| time <= SystemTime::now());
        }

        // Otherwise the image has expired if the same content was indexed before: under this ID, under its IDs before a
        // rename, or from another folder.
        let is_gone = |id: &str| !stored_images.contains_key(id) && sync_state.has_digest(id, digest.as_bytes());
        let expired_before_rename = !previous_ids.is_empty() && previous_ids.iter().all(|id| is_gone(id));
        !self.settings.include_expired
            && (is_gone(id) || expired_before_rename || sync_state.is_in_other_folder(id, digest.as_bytes()).await)
    }
}
