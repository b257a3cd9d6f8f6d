//! Enforces the tenants' quotas on metadata changes.
//!
//! The metadata is the cluster-wide state, such as collections and jobs, which a dedicated Raft group replicates.
//! `client` identifies the tenant, API key or network address behind a request, so that the node can share its
//! resources fairly.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{MetadataCommand, MetadataOutcome, Quotas};
use omma_raft::group::Barrier;
use omma_server::threads::blocking;
use prost::Message;

use super::Admission;
use crate::cluster::proposals::decode_metadata_outcome;
use crate::metrics::count_rejected_proposal;

impl Admission {
    /// Proposes a client's metadata change, unless a dry run shows that it would be rejected or would exceed a quota.
    ///
    /// Changes are serialized: each one is applied before the next is checked, so that the quotas are exact.
    pub(crate) async fn propose_for_client(
        &self,
        client: u64,
        command: MetadataCommand,
        quotas: Quotas,
        is_dry_run: bool,
        deadline: Deadline,
    ) -> Result<MetadataOutcome, ApiError> {
        let replica = self.cluster.replicas.metadata();
        replica.check_leader()?;
        self.cluster.check_not_recovering()?;

        let permit = deadline
            .run(
                "waiting for other changes",
                self.limiters.metadata_changes.acquire(client),
            )
            .await?;
        let Some(permit) = permit else {
            return Err(ApiError::new(
                Reason::Overloaded,
                "too many metadata changes are waiting: send fewer at once",
            ));
        };

        // Wait until all committed changes are applied, so that the dry run starts from the latest metadata.
        replica.read_barrier(Barrier::Linearizable, deadline).await?;
        let metadata = self.cluster.metadata.clone();
        // The blocking task keeps running if this future is canceled. The task therefore owns the permit, so that the
        // next change cannot start before the dry run has ended.
        let (bytes, dry_run, permit) = blocking(move || {
            let bytes = command.encode_to_vec();
            let dry_run = metadata.dry_run(command, &quotas);
            (bytes, dry_run, permit)
        })
        .await;
        let dry_run = dry_run?;
        if is_dry_run || matches!(dry_run.outcome, Some(Outcome::Rejection(_))) {
            return Ok(dry_run);
        }

        let proposal = replica
            .propose_with_permit(bytes.into(), Arc::new(permit), deadline)
            .await
            .inspect_err(count_rejected_proposal)?;
        decode_metadata_outcome(proposal)
    }
}
