//! Completes the renames of a pass, once the files are stored under their new IDs.
//!
//! A renamed file inherits its attributes as they were when the pass read them. What another client has written to the
//! old ID since then must follow the file. After that, nothing need be kept under the old ID, and nothing may be: a
//! later delete of the new ID would leave it behind.

use std::collections::{BTreeMap, HashMap};

use omma_client::proto::{Absence, AttributeUpdate, Image};
use omma_client::{ClientError, Omma};
use omma_common::limits::MAX_IDS;

use super::folder_content::FolderContent;
use crate::lookup::{FoundImages, MAX_LOOKUP_IMAGES};
use crate::state::sync_state::SyncState;

/// `rename_sources` maps each new ID to the images from which it has inherited. Deletes those that are absent, and
/// returns the etags of those that are still stored, by ID.
pub(crate) async fn complete_renames(
    omma: &Omma,
    collection: &str,
    rename_sources: &HashMap<String, Vec<Image>>,
    content: &FolderContent,
    sync_state: &mut SyncState,
) -> Result<HashMap<String, String>, ClientError> {
    let old_ids: Vec<String> = rename_sources
        .values()
        .flatten()
        .map(|image| image.id.clone())
        .collect();
    let found = FoundImages::fetch(omma, collection, &old_ids).await?;

    let mut updates = Vec::new();
    let mut stored_etags = HashMap::new();
    let mut absent_etags = BTreeMap::new();
    for (new_id, sources) in rename_sources {
        for source in sources {
            let has_same_content = |image: &&Image| image.content_digest == source.content_digest;
            let Some(current) = found.get(&source.id).filter(has_same_content) else {
                let overwritten = sync_state
                    .journal
                    .last_replaced_image(&source.id, &source.content_digest);
                updates.extend(overwritten.and_then(|image| later_changes(new_id, source, &image)));
                continue;
            };
            // If the old file may still be there, the new one is a copy.
            if !content.is_absent(&source.id) {
                continue;
            }

            if current.absence() == Absence::Unspecified {
                updates.extend(later_changes(new_id, source, current));
                stored_etags.insert(current.id.clone(), current.etag.clone());
            } else {
                absent_etags.insert(source.id.clone(), source.etag.clone());
            }
        }
    }

    for updates in updates.chunks(MAX_LOOKUP_IMAGES) {
        let outcomes = omma.update_attributes(collection, updates.to_vec()).await?;
        for failed in outcomes.iter().filter(|outcome| outcome.result.is_err()) {
            for source in rename_sources.get(&failed.id).into_iter().flatten() {
                stored_etags.remove(&source.id);
            }
        }
    }
    sync_state.mark_renamed(absent_etags.keys().chain(stored_etags.keys()));
    for etags in Vec::from_iter(absent_etags).chunks(MAX_IDS) {
        omma.delete_if_unchanged(collection, etags.iter().cloned().collect())
            .await?;
    }
    Ok(stored_etags)
}

/// Returns the update that repeats on `new_id` what has changed between `read` and `current`, if anything has.
fn later_changes(new_id: &str, read: &Image, current: &Image) -> Option<AttributeUpdate> {
    if read.attributes == current.attributes {
        return None;
    }

    let mut set = current.attributes.clone();
    set.retain(|name, value| read.attributes.get(name) != Some(value));
    let remove = read
        .attributes
        .keys()
        .filter(|name| !current.attributes.contains_key(*name));
    Some(AttributeUpdate {
        id: new_id.to_owned(),
        set,
        remove: remove.cloned().collect(),
        ..AttributeUpdate::default()
    })
}
