//! The part of a delete by filter that forgets *absent* images: those whose files are missing, or that have expired.
//! They are not in the attribute index, so each of them is compared with the filter.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::v1::Filter;

use super::{JobStep, PROPOSAL_TIMEOUT};
use crate::runtime::blocking;

impl JobStep<'_> {
    /// Forgets the absent images that match `filter`. No stored image may match it anymore, because such an image
    /// could still become absent.
    pub(super) async fn forget_absent_images(&mut self, filter: &Filter) -> Result<(), ApiError> {
        let uid = self.uid;
        let mut next_key = Some(0);
        while let Some(first_key) = next_key {
            let state = self.replica.state.clone();
            let filter = filter.clone();
            let slots = self.slots.clone();
            let find = move || {
                let snapshot = state.collection_snapshot(uid)?;
                snapshot.find_matching_absent_images(&filter, &slots, first_key)
            };
            let (command, key) = blocking(find).await?;
            if command.absent_image_keys.is_empty() {
                next_key = key;
                continue;
            }

            // The next iteration examines the same batch again, and fails if a slot move has made the command skip it.
            let deadline = Deadline::after(PROPOSAL_TIMEOUT);
            let proposal = self
                .replica
                .propose_without_request_id(uid, Command::ExpireTombstones(command), deadline);
            (_, self.progress.applied_index) = proposal.await?;
        }
        Ok(())
    }
}
