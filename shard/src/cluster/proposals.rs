//! Proposes commands to the metadata group, the Raft group that stores the cluster's nodes, collections and placement.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_metadata::feature_level;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{MetadataCommand, MetadataOutcome, MetadataRejection};
use omma_raft::group::{AppliedProposal, Barrier, Role};
use prost::Message;

use super::Cluster;
use crate::metrics::count_rejected_proposal;

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Returns whether this node leads the metadata group, as confirmed by a linearizable read barrier. Returns
    /// `false` during a recovery from quorum loss, when the cluster map may be wrong and must not be acted on.
    pub(super) async fn is_metadata_leader(&self) -> bool {
        let replica = self.replicas.metadata();
        replica.status().role == Role::Leader
            && !self.is_recovering()
            && replica
                .read_barrier(Barrier::Linearizable, Deadline::after(PROPOSAL_TIMEOUT))
                .await
                .is_ok()
    }

    /// Proposes a metadata change, and returns its outcome. Fails unless this node leads the metadata group.
    pub(crate) async fn propose(
        &self,
        command: MetadataCommand,
        deadline: Deadline,
    ) -> Result<MetadataOutcome, ApiError> {
        match &command.command {
            Some(Command::CompleteRecovery(recovery)) => self.check_in_recovery(recovery.generation)?,
            _ => self.check_not_recovering()?,
        }
        // Older nodes would not order later writes after a job by filter, so it would overwrite or delete them.
        if matches!(
            command.command,
            Some(Command::RequestErasure(_) | Command::StartDeletion(_) | Command::StartUpdate(_))
        ) {
            feature_level::require_upgraded(&self.metadata.current())?;
        }
        // Older nodes do not know these commands.
        if let Some(Command::SetReplication(_) | Command::PutReadReplica(_)) = command.command {
            feature_level::require_upgraded(&self.metadata.current())?;
        }

        let proposal = self
            .replicas
            .metadata()
            .propose(command.encode_to_vec().into(), deadline)
            .await
            .inspect_err(count_rejected_proposal)?;
        decode_metadata_outcome(proposal)
    }

    /// Proposes a command on behalf of a background task rather than a client, with a fixed timeout. Unlike
    /// [`Self::propose`], this also returns an error if the state machine rejects the command.
    pub(crate) async fn propose_command(&self, command: Command) -> Result<(), String> {
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        let outcome = self
            .propose(command, Deadline::after(PROPOSAL_TIMEOUT))
            .await
            .map_err(|error| error.message)?;

        match outcome.outcome {
            Some(Outcome::Done(_)) => Ok(()),
            Some(Outcome::Rejection(code)) => {
                Err(format!("{:?}", MetadataRejection::try_from(code).unwrap_or_default()))
            }
            None => Err("no outcome".to_owned()),
        }
    }
}

pub(crate) fn decode_metadata_outcome(proposal: AppliedProposal) -> Result<MetadataOutcome, ApiError> {
    MetadataOutcome::decode(proposal.outcome)
        .map_err(|error| ApiError::new(Reason::Internal, format!("cannot decode a metadata outcome: {error}")))
}
