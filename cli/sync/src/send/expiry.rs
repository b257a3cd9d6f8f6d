//! Keeps the files of expired images from being stored again.
//!
//! In a collection with an expiry attribute, the server deletes each image at the time in that attribute, and remembers
//! its ID, digest and expiry time. If such a file is renamed or returns after it was pruned, it inherits that time like
//! any other attribute. It is then uploaded once, and the server remembers it under the new ID.

use std::time::SystemTime;

use omma_client::proto::Absence;
use omma_client::proto::attribute_value::Kind;
use omma_common::file_attributes::Attributes;

use super::uploader::Uploader;
use crate::ids::source_file_id;
use crate::lookup::FoundImages;

impl Uploader<'_> {
    /// Returns whether a file must be skipped because its image has expired. `previous_ids` are the IDs that the file
    /// may have had before a rename.
    pub(super) fn stays_expired(
        &self,
        id: &str,
        digest: &blake3::Hash,
        previous_ids: &[String],
        found: &FoundImages,
    ) -> bool {
        if self.settings.collection.expiry_attribute.is_empty() {
            return false;
        }

        let has_expired = match found.get(id) {
            Some(image) => image.absence() == Absence::Expired && image.content_digest == digest.as_bytes(),
            None => {
                let expired_unrecorded =
                    |id: &str| found.get(id).is_none() && self.settings.sync_state.may_have_expired(id, digest);
                expired_unrecorded(id) || previous_ids.iter().any(|id| expired_unrecorded(id))
            }
        };
        // A time in the `--attributes` file takes precedence over `--include-expired`.
        let user_attributes = self.settings.user_attributes.get(source_file_id(id));
        let is_user_time_past = user_attributes.and_then(|attributes| self.is_expiry_time_past(attributes));
        has_expired && is_user_time_past.unwrap_or(!self.settings.include_expired)
    }

    /// Returns whether the expiry time in `attributes` has passed, or `None` if there is none.
    pub(super) fn is_expiry_time_past(&self, attributes: &Attributes) -> Option<bool> {
        match attributes.get(&self.settings.collection.expiry_attribute)?.kind {
            Some(Kind::TimestampValue(time)) => SystemTime::try_from(time).ok().map(|time| time <= SystemTime::now()),
            _ => None,
        }
    }

    /// With `--include-expired`, removes an expiry time that has passed from the attributes that a file inherits.
    pub(super) fn apply_include_expired(&self, mut inherited: Attributes) -> Attributes {
        if self.settings.include_expired && self.is_expiry_time_past(&inherited) == Some(true) {
            inherited.remove(&self.settings.collection.expiry_attribute);
        }
        inherited
    }
}
