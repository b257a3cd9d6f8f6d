//! Stores changes of what is known and decided about duplicates. The leader reads each state, and proposes the changed one.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::duplicates::state;
use omma_common::error::ApiError;
use omma_common::schema::built_in::DUPLICATES;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{DuplicateChange, GroupRequestHeader, UpsertMode, UpsertRecord};
use prost::Message;

use crate::group::state_machine::StateError;
use crate::images::Snapshot;
use crate::node::propose::{command_for, put_of};
use crate::node::{LocalReplica, Node};

/// Returns the log index of the changes.
pub(crate) async fn store(
    node: &Node,
    shard: &LocalReplica,
    header: &GroupRequestHeader,
    request_id: &str,
    changes: Vec<DuplicateChange>,
    deadline: Deadline,
) -> Result<u64, ApiError> {
    let changes = Arc::new(changes);
    let uid = header.collection_uid;
    loop {
        let images = shard.state.clone();
        let changes = changes.clone();
        let records = node.compute(node.accounts.client_of(uid), move || {
            let snapshot = images.snapshot_of(uid)?;
            changes
                .iter()
                .map(|change| record(&snapshot, change))
                .collect::<Result<_, _>>()
        });
        let put = command_for(header, request_id, Command::Upsert(put_of(header, records.await?)));
        if let Some((_, index)) = shard.try_propose(put, deadline).await? {
            return Ok(index);
        }
    }
}

fn record(snapshot: &Snapshot, change: &DuplicateChange) -> Result<UpsertRecord, StateError> {
    let stored = snapshot.document(&change.id, [DUPLICATES])?.unwrap_or_default();
    Ok(UpsertRecord {
        id: change.id.clone(),
        mode: UpsertMode::Update.into(),
        values: [(
            DUPLICATES,
            state::to_value(&state::changed(state::read(&stored.values), change)),
        )]
        .into(),
        expected_etag: change.expected_etag.clone(),
        expected_versions: [(DUPLICATES, stored.versions.get(&DUPLICATES).copied().unwrap_or(0))].into(),
        // A retry may choose another image to stand in.
        intent: DuplicateChange {
            kept_copy: 0,
            ..change.clone()
        }
        .encode_to_vec()
        .into(),
        ..UpsertRecord::default()
    })
}
