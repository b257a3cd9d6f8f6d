//! Looks up the outcome of earlier attempts of a write request, so that a retry can skip the work of preparing it
//! again.
//!
//! An *outcome* is the stored result of one attempt. A *request scope* is the namespace in which a request ID is
//! unique: a hash of the caller and of the collection name or alias that the caller used.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{GroupRequestHeader, ImageOutcome, UpsertRecord, UpsertRecords};
use omma_raft::LogIndex;

use crate::error::StateError;
use crate::images::apply::{command, retry};
use crate::images::state::ImageState;
use crate::images::store::{keys, outcomes};

/// What a group remembers about earlier attempts of a write request.
#[derive(Default)]
pub struct EarlierAttempts {
    /// For each record (image) in the request, what was done to it, as a value of the protobuf enum `WriteEffect`, or
    /// `None` if it was not written. Empty if the request is new.
    pub effects: Vec<Option<i32>>,
    /// The merged outcome of all attempts. Only its reports and its `details` (such as why an image was not written)
    /// are set.
    pub outcome: ImageOutcome,
    /// The log index from which reads see the effects of all earlier attempts.
    pub index: LogIndex,
}

impl ImageState {
    /// Whether `request_id` has been used in `request_scope`, or in the collection `uid` if the scope is 0. Reads one
    /// key.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn has_seen_request(
        &self,
        request_scope: u64,
        uid: CollectionUid,
        request_id: &str,
    ) -> Result<bool, StateError> {
        let key = keys::request(outcomes::scope(request_scope, uid), request_id);
        Ok(!request_id.is_empty() && self.data().table.get(key)?.is_some())
    }

    /// Returns the UIDs of the other collections to which earlier attempts of a request went. Does blocking I/O.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn find_earlier_collections(
        &self,
        request_scope: u64,
        uid: CollectionUid,
        request_id: &str,
    ) -> Result<Vec<CollectionUid>, StateError> {
        let data = self.data();
        let scope = outcomes::scope(request_scope, uid);
        let table = data.table.snapshot_view();
        let last_expired_log_index = data.last_expired_log_index();
        let earlier_outcomes = outcomes::find_by_request(&table, last_expired_log_index, scope, request_id)?;

        let earlier_uids = earlier_outcomes.into_iter().map(|outcome| outcome.uid());
        Ok(earlier_uids.filter(|earlier_uid| *earlier_uid != uid).collect())
    }

    /// Looks up the effects of earlier attempts on `records`, each of which must have its `request_fingerprint` set.
    /// Does blocking I/O.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn find_earlier_attempts(
        &self,
        header: &GroupRequestHeader,
        request_id: &str,
        records: &[UpsertRecord],
    ) -> Result<EarlierAttempts, StateError> {
        let data = self.data();
        let scope = outcomes::scope(header.request_scope, header.uid());

        // Outcomes up to `last_expired_log_index` have expired, and may be deleted at any time. Reading that index
        // after taking the table snapshot guarantees that the snapshot has every outcome above it.
        let applied_index = data.applied_index();
        let table = data.table.snapshot_view();
        let last_expired_log_index = data.last_expired_log_index();
        let mut earlier_outcomes = outcomes::find_by_request(&table, last_expired_log_index, scope, request_id)?;

        // Ignore outcomes that describe the images of a collection that has since been dropped.
        let is_dropped = |uid| data.collections.get(uid).is_some_and(|collection| collection.dropped);
        earlier_outcomes.retain(|outcome| LogIndex(outcome.log_index) <= applied_index && !is_dropped(outcome.uid()));
        let Some(index) = earlier_outcomes.iter().map(|outcome| LogIndex(outcome.log_index)).max() else {
            return Ok(EarlierAttempts::default());
        };

        let image_fingerprints = command::image_fingerprints(&Command::Upsert(UpsertRecords {
            records: records.to_vec(),
            ..Default::default()
        }));
        let mut outcome = ImageOutcome {
            details: retry::merge_image_details(&earlier_outcomes),
            ..ImageOutcome::default()
        };
        retry::merge_reports(&earlier_outcomes, None).store_in(&mut outcome);
        Ok(EarlierAttempts {
            effects: retry::known_effects(&earlier_outcomes, &image_fingerprints),
            outcome,
            index,
        })
    }
}
