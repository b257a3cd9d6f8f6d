//! Finishes a pass over the files: handles images whose files are missing, and saves the sync state.
//!
//! The collection's digest is a hash that changes whenever its images change. It is saved with the sync state only if
//! all recorded images are known to be stored. If the next run sees the same digest, it can skip looking them up.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed.

use omma_common::shutdown::Shutdown;

use super::{IndexJob, verify_stored};
use crate::changes::folder_content::FolderContent;
use crate::changes::missing_images::{self, PruneMode};
use crate::changes::old_names::complete_renames;
use crate::error::SyncError;
use crate::ids::container_id;
use crate::pass_results::{MissingImages, PassResults};
use crate::send::SyncStateTrust;

impl IndexJob<'_> {
    /// Handles images whose files are missing, and saves the sync state. `is_full_pass` means that the pass covered the
    /// whole source.
    pub(super) async fn finish_pass(
        &mut self,
        results: &mut PassResults,
        folder_content: &mut FolderContent,
        sync_state_trust: SyncStateTrust,
        is_full_pass: bool,
        stop: &Shutdown,
    ) -> Result<(), SyncError> {
        let has_no_new_entries =
            sync_state_trust == SyncStateTrust::Full && results.indexed.is_empty() && results.unacknowledged.is_empty();
        // A container is a video, an archive or a multi-page file. `stat_when_decoded` is set if this pass decoded it.
        let is_unchanged = has_no_new_entries
            && results
                .containers
                .values()
                .all(|container| container.stat_when_decoded.is_none());
        let counts_before = self.sync_state.entry_counts();
        self.sync_state.apply_results(results);

        let interrupted = results.interrupted;
        let is_complete = results.fatal_error.is_none() && !interrupted;
        let can_prune = is_complete && self.source.has_complete_listing();
        let prune_result = tokio::select! {
            prune_result = self.handle_missing_files(folder_content, results), if can_prune => prune_result,
            () = stop.clone().wait(), if interrupted || can_prune => Err(SyncError::Interrupted),
            else => Ok(()),
        };
        // If the pass has changed nothing, the sync state need not be saved.
        if is_unchanged && self.sync_state.entry_counts() == counts_before && results.deleted_count.unwrap_or(0) == 0 {
            return prune_result;
        }

        // The sync state remembers the attributes of overwritten images, in case their old files turn out to have been
        // renamed. Keep those attributes only while such a rename may still be pending.
        let is_pending_rename = folder_content.pending_rename_matcher(&self.sync_state);
        self.sync_state
            .retain_replaced_images(|stat| is_pending_rename(stat) || folder_content.is_changing());

        // Decide whether the collection's digest may be saved. An unchanged digest may be saved if the sync state
        // already matched it, or if this pass has looked up every recorded image. A changed digest needs a new
        // verification.
        let sync_state_was_current = self.sync_state.matches_collection_digest(&self.collection.digest);
        let was_looked_up = |id: &String| {
            let was_read = container_id(id).is_none_or(|file| results.containers.contains_key(file));
            folder_content.is_missing(id) || (folder_content.contains(id) && was_read)
        };
        let all_verified = is_full_pass && self.sync_state.indexed.keys().all(was_looked_up);
        let digest = match self.fetch_digest_if_unchanged().await {
            _ if !is_complete || prune_result.is_err() => None,
            // Only the server knows which images have expired.
            _ if !self.collection.expiry_attribute.is_empty() => None,
            None => self.verify_and_get_digest(results.stored_count(), stop).await,
            Some(digest) if sync_state_was_current || all_verified => Some(digest),
            Some(_) => None,
        };

        if let Err(error) = self.sync_state.save(digest.unwrap_or_default()) {
            self.observer.note(&format!(
                "cannot save the list of indexed files, so the next run will read them again: {error}"
            ));
        }
        prune_result
    }

    /// Refreshes the collection, and returns its digest if that is unchanged. A new digest cannot be saved without
    /// verification, because the change may include another client's deletions.
    async fn fetch_digest_if_unchanged(&mut self) -> Option<Vec<u8>> {
        let previous_digest = std::mem::take(&mut self.collection.digest);
        self.collection = self.omma.get_collection(&self.collection.name).await.ok()?;
        (previous_digest == self.collection.digest).then_some(previous_digest)
    }

    /// Verifies that all recorded images are stored, and returns the collection's digest if they are.
    ///
    /// Verification looks up every recorded image. If the pass uploaded few images in comparison, these lookups would
    /// add noticeably to its duration, so this skips them and returns `None`.
    async fn verify_and_get_digest(&mut self, upload_count: u64, stop: &Shutdown) -> Option<Vec<u8>> {
        if upload_count * verify_stored::MAX_LOOKUPS_PER_UPLOAD < self.sync_state.indexed.len() as u64 {
            return None;
        }
        let verification = verify_stored::all_stored(&self.omma, &self.collection.name, &self.sync_state);
        let all_stored = tokio::select! {
            all_stored = verification => all_stored.ok()?,
            () = stop.clone().wait() => false,
        };
        if all_stored {
            self.fetch_digest_if_unchanged().await
        } else {
            None
        }
    }

    /// Finds images whose files are missing, and deletes them if `--prune` is set.
    async fn handle_missing_files(
        &mut self,
        folder_content: &mut FolderContent,
        results: &mut PassResults,
    ) -> Result<(), SyncError> {
        let has_missing_files = || self.sync_state.indexed.keys().any(|id| folder_content.is_missing(id));
        if self
            .options
            .prune
            .is_some_and(|prune| prune == PruneMode::All || has_missing_files())
        {
            // List again: the first listing may be hours old, and may have missed a file that was being moved.
            folder_content.add_listing(&self.list_source().await?);
        }

        let omma = &self.omma;
        let name = &self.collection.name;
        let sync_state = &mut self.sync_state;
        let renamed_etags = complete_renames(omma, name, &results.rename_sources, folder_content, sync_state).await?;
        results.missing_images = MissingImages {
            renamed_etags,
            etags_before_pass: std::mem::take(&mut results.missing_images.etags_before_pass),
            ..missing_images::find(omma, name, folder_content, sync_state).await?
        };

        let missing = &mut results.missing_images;
        let is_collection_empty = self.collection.image_count() + results.created_count == 0;
        if let Some(prune) = self.options.prune
            && (!is_collection_empty || !missing.expired.is_empty())
        {
            results.deleted_count =
                Some(missing_images::delete(omma, name, folder_content, sync_state, missing, prune).await?);
        }
        // A pruned file keeps its claim to its own attributes, even if an identical file remains.
        missing.moved_ids.retain(|id| sync_state.indexed.contains_key(id));
        sync_state.mark_renamed(&missing.moved_ids);
        // A folder without any images is probably an unmounted disk, so its images are not flagged as missing.
        if !folder_content.is_empty() {
            missing_images::flag_as_missing(omma, name, sync_state, &results.missing_images).await?;
        }
        Ok(())
    }
}
