//! The end of a pass: images whose files are gone, and the record for the next run.

use omma_common::shutdown::Shutdown;

use super::{Job, verify_stored};
use crate::changes::folder_content::FolderContent;
use crate::changes::missing_images::{self, Prune};
use crate::error::SyncError;
use crate::ids::container_of;
use crate::send::RecordTrust;
use crate::tally::Tally;

impl Job<'_> {
    /// Looks for images whose files are gone, and writes the record. `has_all`: the run was over all files of the
    /// record.
    pub(super) async fn finish(
        &mut self,
        tally: &mut Tally,
        folder_content: &mut FolderContent,
        trust: RecordTrust,
        has_all: bool,
        stop: &Shutdown,
    ) -> Result<(), SyncError> {
        let is_unchanged = trust == RecordTrust::Stored && tally.indexed.is_empty() && tally.unanswered.is_empty();
        let is_unchanged = is_unchanged && tally.containers.values().all(|container| container.decoded.is_none());
        let recorded = self.record.counts();
        self.record.take(tally);
        let interrupted = tally.interrupted;
        let whole = self.source.is_whole();
        let complete = tally.fatal_error.is_none() && !interrupted;
        let cleaned = tokio::select! {
            cleaned = self.clean(folder_content, tally), if complete && whole => cleaned,
            () = stop.clone().begun(), if interrupted || (complete && whole) => Err(SyncError::Interrupted),
            else => Ok(()),
        };
        if is_unchanged && self.record.counts() == recorded && tally.deleted.unwrap_or(0) == 0 {
            return cleaned;
        }
        let is_unstored = folder_content.unstored(&self.record);
        self.record
            .retain_replaced(|stamp| is_unstored(stamp) || folder_content.is_changing());
        let was_current = self.record.is_current(&self.collection.digest);
        let was_looked_up = |id: &String| {
            let was_read = container_of(id).is_none_or(|file| tally.containers.contains_key(file));
            folder_content.is_missing(id) || (folder_content.has(id) && was_read)
        };
        let knows_all = has_all && self.record.indexed.keys().all(was_looked_up);
        let digest = match self.unchanged_digest().await {
            _ if !complete || cleaned.is_err() => None,
            None => self.confirmed_digest(tally.stored(), stop).await,
            digest => digest.filter(|_| was_current || knows_all),
        };
        if let Err(error) = self.record.write(digest.unwrap_or_default()) {
            self.observer.note(&format!(
                "cannot save the list of indexed files, so the next run will read them again: {error}"
            ));
        }
        cleaned
    }

    /// Digest of the collection, if nobody has written to it since it was read last. After a run that has sent
    /// something, it does not show whether others have written, too: the next run asks the collection what it has.
    async fn unchanged_digest(&mut self) -> Option<Vec<u8>> {
        let before = std::mem::take(&mut self.collection.digest);
        self.collection = self.omma.get_collection(&self.collection.name).await.ok()?;
        (before == self.collection.digest).then_some(before)
    }

    /// Digest of the collection, if it has all images of the record. Only looks if the run has sent many.
    async fn confirmed_digest(&mut self, sent: u64, stop: &Shutdown) -> Option<Vec<u8>> {
        if sent * verify_stored::FOR_EACH_SENT < self.record.indexed.len() as u64 {
            return None;
        }
        let has_all = tokio::select! {
            has_all = verify_stored::has_all(&self.omma, &self.collection.name, &self.record) => has_all.ok()?,
            () = stop.clone().begun() => false,
        };
        if has_all { self.unchanged_digest().await } else { None }
    }

    /// Finds images whose files are gone, and deletes them if `--prune` says so.
    async fn clean(&mut self, folder_content: &mut FolderContent, tally: &mut Tally) -> Result<(), SyncError> {
        let has_missing = || self.record.indexed.keys().any(|id| folder_content.is_missing(id));
        if self
            .args
            .prune
            .is_some_and(|prune| prune == Prune::All || has_missing())
        {
            // The first list may be hours old, and misses a file that was moved while it was made.
            folder_content.add(&self.list().await?);
        }
        let omma = &self.omma;
        let name = &self.collection.name;
        let record = &mut self.record;
        tally.missing_images = missing_images::find(omma, name, folder_content, record).await?;
        let is_empty = self.collection.image_count() + tally.created == 0;
        if let Some(prune) = self.args.prune.filter(|_| !is_empty) {
            let prefix = &self.selection.prefix;
            let missing = &mut tally.missing_images;
            tally.deleted =
                Some(missing_images::delete(omma, name, prefix, folder_content, record, missing, prune).await?);
        }
        // A folder without a single picture is more likely a disk that is not there.
        if !folder_content.is_empty() {
            missing_images::mark(omma, name, record, &tally.missing_images).await?;
        }
        Ok(())
    }
}
