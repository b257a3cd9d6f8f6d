//! Proposes commands on images.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::schema::built_in::DUPLICATES;
use omma_common::schema::stored;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    GroupRequestHeader, ImageCommand, ImageOutcome, ImageRejection, UpsertRecord, UpsertRecords,
};
use prost::Message;

use super::{LocalReplica, blocking};
use crate::accounts::write_cost;
use crate::group::state_machine::StateError;
use crate::images::command;

/// How often a write looks whether a slow read has ended.
const DEFERRED_POLL: Duration = Duration::from_millis(10);

/// Whether the storage limits of a collection's tenant apply to a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TenantLimits {
    Enforce,
    Ignore,
}

/// The time by this machine's clock, in microseconds since 1970. Only leaders use it: applying a command must not depend on
/// a clock.
pub(crate) fn now_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// The command of a request with this header.
pub(crate) fn command_for(header: &GroupRequestHeader, request_id: &str, command: Command) -> ImageCommand {
    ImageCommand {
        request_scope: header.request_scope,
        ..command::new(request_id, header.collection_uid, command)
    }
}

/// The put of `records` that makes no events.
pub(crate) fn put_of(header: &GroupRequestHeader, records: Vec<UpsertRecord>) -> UpsertRecords {
    let schema = Some(stored::of(header));
    let expiry_attribute = header.expiry_attribute.clone();
    UpsertRecords {
        schema,
        records,
        write_micros: now_micros(),
        expiry_attribute,
        last_subscription_id: None,
        group_id: header.group_id,
        is_partial: false,
        limits: None,
    }
}

/// Whether a record is more than a mark on a stored image.
fn is_sent_image(record: &UpsertRecord) -> bool {
    record.update.is_some() || record.values.keys().any(|field| *field != DUPLICATES)
}

impl LocalReplica {
    /// Checks that the tenant of a collection may store more on every member of the group.
    pub(super) fn check_account(&self, uid: u64) -> Result<(), ApiError> {
        self.accounts.check(uid, |node| {
            let state = self.replica.status();
            state.voters.contains(&node) || state.learners.contains(&node)
        })
    }

    async fn catch_up(&self, uid: u64) -> Result<(), StateError> {
        while self.state.has_deferred(uid) {
            let state = self.state.clone();
            blocking(move || state.try_catch_up(uid)).await?;
            tokio::time::sleep(DEFERRED_POLL).await;
        }
        Ok(())
    }

    /// Proposes a command on the images of a collection. Returns its outcome and its log index.
    pub(crate) async fn propose(
        &self,
        request_id: &str,
        uid: u64,
        command: Command,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        self.propose_command(command::new(request_id, uid, command), deadline)
            .await
    }

    pub(crate) async fn propose_command(
        &self,
        mut request: ImageCommand,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        match request.command.take() {
            Some(Command::Delete(delete)) => self.propose_delete(request, delete, deadline).await,
            command => self.propose_whole(ImageCommand { command, ..request }, deadline).await,
        }
    }

    pub(super) async fn propose_whole(
        &self,
        command: ImageCommand,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        let uid = command.collection_uid;
        self.try_propose(command, deadline)
            .await?
            .ok_or_else(|| rejection(ImageRejection::Raced, uid))
    }

    /// As [`LocalReplica::propose_command`]. `None` if the command relies on values that have changed: read them again.
    pub(crate) async fn try_propose(
        &self,
        command: ImageCommand,
        deadline: Deadline,
    ) -> Result<Option<(ImageOutcome, u64)>, ApiError> {
        self.submit(command, TenantLimits::Enforce, deadline).await
    }

    /// Proposes a command even if the collection's tenant has reached a storage limit. Returns its outcome and its log index.
    pub(crate) async fn propose_ignoring_tenant_limits(
        &self,
        command: ImageCommand,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        let uid = command.collection_uid;
        let applied = self.submit(command, TenantLimits::Ignore, deadline).await?;
        applied.ok_or_else(|| rejection(ImageRejection::Raced, uid))
    }

    async fn submit(
        &self,
        command: ImageCommand,
        tenant_limits: TenantLimits,
        deadline: Deadline,
    ) -> Result<Option<(ImageOutcome, u64)>, ApiError> {
        let uid = command.collection_uid;
        let bytes = command.encode_to_vec();
        // Many small images lower the mean.
        let mean = self.state.mean_bytes(uid);
        let largest = self.state.largest_bytes(uid);
        let mut cost = write_cost::estimate(
            command.command.as_ref(),
            bytes.len(),
            (mean.0.max(largest), mean.1.max(largest)),
        );
        // Applying it reads all earlier outcomes of its request.
        if self
            .state
            .knows_request(command.request_scope, uid, &command.request_id)?
        {
            cost = cost.max(write_cost::BUDGET as usize / 2);
        }
        let stores = matches!(&command.command, Some(Command::Upsert(put)) if put.records.iter().any(is_sent_image));
        drop(command);
        let turn = self.write_budgets.acquire(self.accounts.client_of(uid), cost);
        let turn = deadline.run("waiting for the tenant's earlier writes", turn).await?;
        if self.state.has_deferred(uid) {
            deadline
                .run("waiting for the collection's attribute index", self.catch_up(uid))
                .await??;
        }
        // Those writes may have filled the account since this one was admitted.
        if stores && tenant_limits == TenantLimits::Enforce {
            self.check_account(uid)?;
        }
        let proposed = self
            .replica
            .propose_with_permit(bytes.into(), Arc::new(turn), deadline)
            .await?;
        let outcome = command::decode_outcome(&proposed.outcome);
        match outcome.rejection() {
            ImageRejection::Unspecified => Ok(Some((outcome, proposed.index))),
            ImageRejection::Raced => Ok(None),
            why => Err(rejection(why, uid)),
        }
    }
}

/// A command was refused and had no effect.
pub(crate) fn rejection(why: ImageRejection, uid: u64) -> ApiError {
    match why {
        ImageRejection::CollectionDropped => {
            ApiError::new(Reason::CollectionNotFound, format!("collection {uid} was deleted")).with("uid", uid)
        }
        ImageRejection::Dimension => ApiError::new(
            Reason::InvalidEmbedding,
            format!("collection {uid} has embeddings of another dimension; refresh the collection"),
        ),
        ImageRejection::RequestIdReused => ApiError::field(
            "request_id",
            "was used before, for another write or in a collection that is deleted now: use a new one for each write",
        ),
        ImageRejection::StaleSchema => ApiError::new(
            Reason::SchemaChanged,
            format!("collection {uid} has got another field just now: try again"),
        ),
        ImageRejection::SlotsMoved => StateError::SlotsMoved.into(),
        ImageRejection::OutOfStep => ApiError::new(
            Reason::MembersChanged,
            "the move of slots is at another step than the request expects",
        ),
        ImageRejection::Raced | ImageRejection::Invalid | ImageRejection::Unspecified => {
            ApiError::new(Reason::Internal, "a replicated command was not understood")
        }
    }
}
