//! Images that have expired. Their files stay in the folder, but are not stored again unless they change.
//!
//! Any client may set the time at which an image expires, and nothing is left of the image afterwards. So in a
//! collection with an expiry attribute, every image that was stored and is gone counts as expired.

use std::collections::HashMap;
use std::time::SystemTime;

use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;

use super::feed::Feed;
use crate::ids::file_of;

impl Feed<'_> {
    /// Whether a picture is not in the collection because it has expired. `former`: the ids that it may have had
    /// before it was renamed. `stored`: images as they were looked up.
    pub(super) async fn has_expired(
        &self,
        id: &str,
        digest: &blake3::Hash,
        former: &[String],
        stored: &HashMap<String, Image>,
    ) -> bool {
        let record = self.settings.record;
        if record.expiry_attribute.is_empty() || stored.contains_key(id) {
            return false;
        }
        let given = self
            .settings
            .given
            .get(file_of(id))
            .and_then(|given| given.get(&record.expiry_attribute));
        if let Some(Kind::TimestampValue(time)) = given.and_then(|value| value.kind.as_ref()) {
            return SystemTime::try_from(*time).is_ok_and(|time| time <= SystemTime::now());
        }
        let is_gone = |id: &str| !stored.contains_key(id) && record.has_digest(id, digest.as_bytes());
        let was_gone = !former.is_empty() && former.iter().all(|id| is_gone(id));
        !self.settings.include_expired
            && (is_gone(id) || was_gone || record.other_folder_has(id, digest.as_bytes()).await)
    }
}
