//! Matches a write against the alerts of its collection. An alert with `once_per_file` must not report a file again:
//!
//! - The leader drops the match if the image already matched before it was updated or renamed.
//! - The frames or pages of a file are in different shard groups, so each matching one gets an event. These events have
//!   the same [`FrameRange`], and readers skip all but the first.

use omma_cluster::duplicates::FileAttributesView;
use omma_cluster::file_parts::{event_content, file_digest, is_part};
use omma_cluster::schema::Schema;
use omma_cluster::schema::built_in::FILE_ATTRIBUTES;
use omma_cluster::schema::values::{self, Values};
use omma_common::file_attributes::Attributes;
use omma_common::frames::{LIVE, VIDEO};
use omma_common::ids::{file_of, video_of};
use omma_engine::images::Document;
use omma_proto::attributes::string;
use omma_proto_internal::v1::{FormerName, FrameRange, StoredSchema, SubscriptionMatch, UpsertMode, UpsertRecord};

use super::subscriptions::{SubscriptionKind, Subscriptions};

/// Returns the alerts that `record` raises. It changes the image `stored` into one with `new_values`.
pub(super) fn find_alerts(
    subscriptions: &Subscriptions,
    schema: Schema,
    stored_schema: &StoredSchema,
    record: &UpsertRecord,
    stored: Option<&Document>,
    new_values: &Values,
) -> Vec<SubscriptionMatch> {
    let kind = SubscriptionKind::Alert;
    let mut matches = subscriptions.matches(kind, schema, stored_schema, &record.id, new_values);
    let is_once_per_file = |found: &SubscriptionMatch| subscriptions.is_once_per_file(found.subscription_id);
    if !matches.iter().any(is_once_per_file) {
        return matches;
    }
    let file_attributes = values::decode_attributes(new_values, FILE_ATTRIBUTES).attributes;
    if FileAttributesView(&file_attributes).flag(LIVE) {
        return matches;
    }

    let is_update = record.update.is_some() || record.mode() == UpsertMode::Update;
    let same_file = stored.filter(|stored| is_update || stored.record.content_digest == record.content_digest);
    let earlier_matches = match (same_file, &record.former_name) {
        (Some(stored), _) => subscriptions.matches(kind, schema, stored_schema, &record.id, &stored.values),
        (None, Some(name)) => {
            let attributes = before_rename(values::filterable_attributes(stored_schema, new_values), name);
            subscriptions.matches_with_attributes(kind, schema, &name.id, new_values, &attributes)
        }
        (None, None) => Vec::new(),
    };

    let digest = same_file.map_or(&record.content_digest, |stored| &stored.record.content_digest);
    let content = event_content(digest, &file_attributes);
    let frame = whole_file(&record.id, digest, &file_attributes);
    matches.retain_mut(|found| {
        if !is_once_per_file(found) {
            return true;
        }
        found.content = content;
        found.frame = frame.or(found.frame);
        earlier_matches
            .iter()
            .all(|earlier| earlier.subscription_id != found.subscription_id)
    });
    matches
}

/// Returns the `attributes` that an image had under its former name.
fn before_rename(mut attributes: Attributes, name: &FormerName) -> Attributes {
    match &name.folder {
        Some(folder) => attributes.insert("folder".to_owned(), string(folder)),
        None => attributes.remove("folder"),
    };
    if let Some(video) = video_of(&name.id) {
        attributes.insert(VIDEO.to_owned(), string(video));
    }
    attributes
}

/// Returns a range that is equal for all frames or pages of a file, or `None` for any other image.
fn whole_file(id: &str, content_digest: &[u8], file_attributes: &Attributes) -> Option<FrameRange> {
    if !is_part(id, file_attributes) {
        return None;
    }

    let file = file_of(id);
    let mut hasher = blake3::Hasher::new_derive_key("omma whole file");
    hasher.update(file.as_bytes());
    // A file that replaces another one under the same name is reported again.
    match file_digest(file_attributes) {
        Some(digest) => hasher.update(&digest),
        None if file == id => hasher.update(content_digest),
        None => &mut hasher,
    };
    Some(FrameRange {
        video_hash: u64::from_le_bytes(*hasher.finalize().as_bytes().first_chunk()?),
        ..FrameRange::default()
    })
}

#[cfg(test)]
mod tests {
    use omma_common::file_attributes::from_json;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_parts_of_one_version_of_a_file_share_a_range() {
        let file = blake3::hash(b"file");
        let range =
            |id, attributes: Value| whole_file(id, file.as_bytes(), &from_json(attributes.as_object().unwrap()));
        let second_page = |digest: blake3::Hash| json!({ "page": 2, "pages": 2, "file_digest": digest.to_string() });

        let first_page = range("a.pdf", json!({ "page": 1, "pages": 2 }));
        assert!(first_page.is_some());
        assert_eq!(first_page, range("a.pdf#page=2", second_page(file)));
        assert_ne!(first_page, range("b.pdf#page=2", second_page(file)));
        assert_ne!(first_page, range("a.pdf#page=2", second_page(blake3::hash(b"edited"))));
        assert_eq!(range("a.jpg", json!({})), None);
    }
}
