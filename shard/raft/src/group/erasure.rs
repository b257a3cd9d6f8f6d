//! Removes applied entries from the disk. They hold the data of the images that they wrote, even after a later entry
//! has deleted these images.

use std::path::PathBuf;

use futures::future::BoxFuture;
use omma_common::ids::{GroupId, METADATA_GROUP};
use openraft::{Instant as _, LogIdOptionExt};
use tokio::sync::oneshot;

use super::error::GroupError;
use super::host::RaftHost;
use super::replica::Replica;
use crate::LogIndex;
use crate::log::queue::WriterRequest;

impl Replica {
    /// Returns whether this replica is the leader, and has a follower that responds but lacks the entry at `index`.
    /// Purging that entry now would cost the follower a whole snapshot.
    pub fn has_follower_catching_up_to(&self, index: LogIndex) -> bool {
        let metrics = self.metrics();
        let is_responding = |follower| {
            let last_response = metrics.heartbeat.as_ref().and_then(|times| *times.get(follower)?);
            last_response.is_some_and(|time| time.elapsed() <= self.inner.max_election_time)
        };
        let mut followers = metrics.replication.iter().flatten();
        followers.any(|(follower, matched)| matched.index() < Some(index.0) && is_responding(follower))
    }
}

impl RaftHost {
    /// Takes the next step toward purging the log of `group` up to the applied entry at `index`. Returns whether the
    /// purge is complete and durable.
    ///
    /// # Errors
    /// Fails if the replica is not running.
    pub fn advance_purge(&self, group: GroupId, index: LogIndex) -> BoxFuture<'_, Result<bool, GroupError>> {
        Box::pin(async move {
            let entry_range = self.shared_log.reader.index().entry_range(group);
            if entry_range.is_none_or(|(first_index, _)| first_index > index.0) {
                return Ok(true);
            }

            let replica = self.get(group).ok_or_else(|| GroupError::stopped(group))?;
            let trigger = replica.inner.raft.trigger();
            // When openraft asks for a snapshot, the state machine only flushes itself to disk.
            let is_flushed = replica.metrics().snapshot.index() >= Some(index.0);
            let result = if is_flushed {
                trigger.purge_log(index.0).await
            } else {
                trigger.snapshot().await
            };
            result.map_err(|error| replica.fatal_error(&error))?;
            Ok(false)
        })
    }

    /// Rewrites the write-ahead log without the purged entries of all groups. Returns the paths of its old files, which
    /// are deleted in the background.
    ///
    /// # Errors
    /// Fails if the log cannot be written, or has been closed.
    pub fn replace_log_files(&self) -> BoxFuture<'_, Result<Vec<PathBuf>, GroupError>> {
        Box::pin(async move {
            let (sender, receiver) = oneshot::channel();
            let request = WriterRequest::ReplaceSegments(sender);
            // If the writer has stopped, this drops `sender`.
            drop(self.shared_log.writer_queue.send(request).await);
            let result = receiver.await.map_err(|_| GroupError::stopped(METADATA_GROUP))?;
            Ok(result?)
        })
    }
}
