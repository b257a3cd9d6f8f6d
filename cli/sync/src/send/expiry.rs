//! Detects expired images, whose files are not uploaded again unless they change.
//!
//! Any client can set an image's expiry time, and an expired image leaves no trace. In a collection with an expiry
//! attribute, every recorded image that no longer exists therefore counts as expired.

use std::collections::HashMap;
use std::time::SystemTime;

use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;

use super::uploader::Uploader;
use crate::ids::file_id;

impl Uploader<'_> {
    /// Returns whether a file is absent from `stored` because its image has expired. `previous_ids` are the IDs that it
    /// may have had before a rename.
    pub(super) async fn has_expired(
        &self,
        id: &str,
        digest: &blake3::Hash,
        previous_ids: &[String],
        stored: &HashMap<String, Image>,
    ) -> bool {
        let record = self.settings.record;
        if record.expiry_attribute.is_empty() || stored.contains_key(id) {
            return false;
        }

        let expiry_time = self
            .settings
            .user_attributes
            .get(file_id(id))
            .and_then(|user_attributes| user_attributes.get(&record.expiry_attribute));
        if let Some(Kind::TimestampValue(time)) = expiry_time.and_then(|value| value.kind.as_ref()) {
            return SystemTime::try_from(*time).is_ok_and(|time| time <= SystemTime::now());
        }

        let is_gone = |id: &str| !stored.contains_key(id) && record.has_digest(id, digest.as_bytes());
        let expired_before_rename = !previous_ids.is_empty() && previous_ids.iter().all(|id| is_gone(id));
        !self.settings.include_expired
            && (is_gone(id) || expired_before_rename || record.other_folder_has(id, digest.as_bytes()).await)
    }
}
