//! Finishes a pass: handles images whose files are missing, and saves the record.

use omma_common::shutdown::Shutdown;

use super::{Job, verify_stored};
use crate::changes::folder_content::FolderContent;
use crate::changes::missing_images::{self, Prune};
use crate::error::SyncError;
use crate::ids::container_id;
use crate::send::RecordTrust;
use crate::tally::Tally;

impl Job<'_> {
    /// Handles images whose files are missing, and saves the record. `is_full_pass` means that the pass covered the
    /// whole source.
    pub(super) async fn finish(
        &mut self,
        tally: &mut Tally,
        folder_content: &mut FolderContent,
        trust: RecordTrust,
        is_full_pass: bool,
        stop: &Shutdown,
    ) -> Result<(), SyncError> {
        let is_unchanged = trust == RecordTrust::Stored && tally.indexed.is_empty() && tally.unacknowledged.is_empty();
        let is_unchanged = is_unchanged && tally.containers.values().all(|container| container.decoded.is_none());
        let counts_before = self.record.counts();
        self.record.apply_results(tally);

        let interrupted = tally.interrupted;
        let is_exhaustive = self.source.is_exhaustive();
        let is_complete = tally.fatal_error.is_none() && !interrupted;
        let prune_result = tokio::select! {
            prune_result = self.handle_missing_files(folder_content, tally), if is_complete && is_exhaustive => prune_result,
            () = stop.clone().begun(), if interrupted || (is_complete && is_exhaustive) => Err(SyncError::Interrupted),
            else => Ok(()),
        };
        if is_unchanged && self.record.counts() == counts_before && tally.deleted.unwrap_or(0) == 0 {
            return prune_result;
        }

        let is_pending_rename = folder_content.pending_rename_matcher(&self.record);
        self.record
            .retain_replaced(|stamp| is_pending_rename(stamp) || folder_content.is_changing());

        let was_current = self.record.is_current(&self.collection.digest);
        let was_looked_up = |id: &String| {
            let was_read = container_id(id).is_none_or(|file| tally.containers.contains_key(file));
            folder_content.is_missing(id) || (folder_content.contains(id) && was_read)
        };
        let all_verified = is_full_pass && self.record.indexed.keys().all(was_looked_up);
        let digest = match self.unchanged_digest().await {
            _ if !is_complete || prune_result.is_err() => None,
            None => self.confirmed_digest(tally.stored(), stop).await,
            Some(digest) if was_current || all_verified => Some(digest),
            Some(_) => None,
        };

        if let Err(error) = self.record.write(digest.unwrap_or_default()) {
            self.observer.note(&format!(
                "cannot save the list of indexed files, so the next run will read them again: {error}"
            ));
        }
        prune_result
    }

    /// Refreshes the collection, and returns its digest if that is unchanged. A digest that changed cannot be saved,
    /// because other clients may have written too.
    async fn unchanged_digest(&mut self) -> Option<Vec<u8>> {
        let previous_digest = std::mem::take(&mut self.collection.digest);
        self.collection = self.omma.get_collection(&self.collection.name).await.ok()?;
        (previous_digest == self.collection.digest).then_some(previous_digest)
    }

    /// Returns the collection's digest after verifying that all recorded images are stored. Returns `None` without
    /// checking if the lookups would be expensive compared to the `sent` uploads.
    async fn confirmed_digest(&mut self, sent: u64, stop: &Shutdown) -> Option<Vec<u8>> {
        if sent * verify_stored::MAX_LOOKUPS_PER_UPLOAD < self.record.indexed.len() as u64 {
            return None;
        }
        let all_stored = tokio::select! {
            all_stored = verify_stored::all_stored(&self.omma, &self.collection.name, &self.record) => all_stored.ok()?,
            () = stop.clone().begun() => false,
        };
        if all_stored {
            self.unchanged_digest().await
        } else {
            None
        }
    }

    /// Finds images whose files are missing, and deletes them if `--prune` is set.
    async fn handle_missing_files(
        &mut self,
        folder_content: &mut FolderContent,
        tally: &mut Tally,
    ) -> Result<(), SyncError> {
        let has_missing = || self.record.indexed.keys().any(|id| folder_content.is_missing(id));
        if self
            .args
            .prune
            .is_some_and(|prune| prune == Prune::All || has_missing())
        {
            // List again: the first listing may be hours old, and may have missed a file that was being moved.
            folder_content.add(&self.list().await?);
        }

        let omma = &self.omma;
        let name = &self.collection.name;
        let record = &mut self.record;
        tally.missing_images = missing_images::find(omma, name, folder_content, record).await?;
        let is_empty = self.collection.image_count() + tally.created == 0;
        if let Some(prune) = self.args.prune
            && !is_empty
        {
            let prefix = &self.selection.prefix;
            let missing = &mut tally.missing_images;
            tally.deleted =
                Some(missing_images::delete(omma, name, prefix, folder_content, record, missing, prune).await?);
        }
        // A folder without any images is probably an unmounted disk.
        if !folder_content.is_empty() {
            missing_images::mark(omma, name, record, &tally.missing_images).await?;
        }
        Ok(())
    }
}
