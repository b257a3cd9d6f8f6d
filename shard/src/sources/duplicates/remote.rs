//! Reads and changes the *duplicate state* of images in all shard groups: which group of duplicates an image belongs
//! to, and whether a user has hidden it from search results.

use omma_cluster::duplicates::hidden::OrphanedKeys;
use omma_common::error::ApiError;
use omma_proto_internal::v1::{ChangeDuplicatesRequest, DuplicateChange, GetKeptCopiesRequest};
use omma_server::threads::blocking;

use crate::cluster::remote_collection::{MAX_IMAGES_PER_REQUEST, RemoteCollection};

impl RemoteCollection<'_> {
    /// Applies changes to the duplicate state of images.
    pub(crate) async fn change_duplicates(&self, changes: Vec<DuplicateChange>) -> Result<(), ApiError> {
        let requests = self
            .batch_by_group(changes, |change| &change.id, MAX_IMAGES_PER_REQUEST)?
            .into_iter()
            .map(|(group, changes)| {
                (
                    group,
                    ChangeDuplicatesRequest {
                        header: self.header_for(group),
                        changes,
                        request_id: String::new(),
                    },
                )
            });
        self.send_to_leaders(requests.collect(), |mut client, request| async move {
            client.change_duplicates(request).await
        })
        .await
        .map(drop)
    }

    /// Finds the kept copies that are missing from all shard groups, and returns their content hashes.
    ///
    /// A hidden duplicate refers to its kept copy, the visible image that represents it in search results. If the kept
    /// copy has been deleted, the duplicate is an orphan, and must be shown again.
    pub(crate) async fn find_orphans(&self) -> Result<OrphanedKeys, ApiError> {
        let requests = self.groups().into_iter().map(|group| {
            let header = self.header_for(group);
            let slots = group.slots.clone();
            let client = self.requester.client_id();
            (
                group,
                GetKeptCopiesRequest {
                    header,
                    slots,
                    client,
                    ..Default::default()
                },
            )
        });
        let responses = self
            .send_to_leaders(requests.collect(), |mut client, request| async move {
                client.get_kept_copies(request).await
            })
            .await?;
        Ok(blocking(move || OrphanedKeys::from_responses(&responses)).await)
    }
}
