//! Reads what earlier tries of a put have done.

use std::sync::atomic::Ordering;

use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{GroupRequestHeader, ImageOutcome, PutRecord, PutRecords};

use crate::group::state_machine::StateError;
use crate::images::apply::{command, retry};
use crate::images::state::ImageState;
use crate::images::store::{keys, outcomes};

/// What a group remembers of a put.
#[derive(Default)]
pub(crate) struct FirstTry {
    /// For each record: its effect, if it was written. Empty if the request is new.
    pub(crate) effects: Vec<Option<i32>>,
    /// Only its duplicates and remarks.
    pub(crate) outcome: ImageOutcome,
    /// The log index from which reads see all of it.
    pub(crate) index: u64,
}

impl ImageState {
    /// Whether a request id has been used before, with this scope or else in this collection. It reads one key.
    pub(crate) fn knows_request(&self, request_scope: u64, uid: u64, request_id: &str) -> Result<bool, StateError> {
        let key = keys::request(outcomes::scope(request_scope, uid), request_id);
        Ok(!request_id.is_empty() && self.data().table.get(key)?.is_some())
    }

    /// Looks up `records` that have their intents. Blocks.
    pub(crate) fn first_try(
        &self,
        header: &GroupRequestHeader,
        request_id: &str,
        records: &[PutRecord],
    ) -> Result<FirstTry, StateError> {
        let (data, scope) = (
            self.data(),
            outcomes::scope(header.request_scope, header.collection_uid),
        );
        // In this order, because outcomes are removed only after they are forgotten.
        let (applied, table, forgotten) = (
            data.applied(),
            data.table.view(),
            data.forgotten.load(Ordering::Relaxed),
        );
        let mut stored = outcomes::find_by_request(&table, forgotten, scope, request_id)?;
        // The first answer must not tell of images that are gone with their collection.
        let is_dropped = |uid| {
            data.collections
                .stored(uid)
                .is_some_and(|collection| collection.dropped)
        };
        stored.retain(|outcome| outcome.index <= applied && !is_dropped(outcome.collection_uid));
        let Some(index) = stored.iter().map(|outcome| outcome.index).max() else {
            return Ok(FirstTry::default());
        };
        let parts = command::parts(&Command::Put(PutRecords {
            records: records.to_vec(),
            ..Default::default()
        }));
        Ok(FirstTry {
            effects: retry::known_effects(&stored, &parts),
            outcome: ImageOutcome {
                duplicates: retry::duplicates(&stored, None),
                remarks: retry::remarks(&stored),
                ..ImageOutcome::default()
            },
            index,
        })
    }
}
