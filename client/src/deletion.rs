//! Deletes, undeletes and purges collections.

use omma_proto::v1::{
    Collection, DeleteCollectionRequest, DeleteCollectionResponse, DeletedCollection, ListDeletedCollectionsRequest,
    PurgeCollectionRequest, UndeleteCollectionRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Deletes a collection. [`Self::undelete_collection`] can recover it until the response's `purge_time`, which is
    /// `None` if the cluster retains no deleted collections.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if it does not exist, and with `CollectionInUse` if an alias points to it.
    pub async fn delete_collection(&self, name: &str) -> Result<DeleteCollectionResponse, ClientError> {
        self.send_deletion(name, /* purge */ false).await
    }

    /// Deletes a collection, and purges its data at once.
    ///
    /// # Errors
    /// Fails if [`Self::delete_collection`] would.
    pub async fn delete_collection_permanently(&self, name: &str) -> Result<(), ClientError> {
        self.send_deletion(name, /* purge */ true).await.map(drop)
    }

    async fn send_deletion(&self, name: &str, purge: bool) -> Result<DeleteCollectionResponse, ClientError> {
        let request = DeleteCollectionRequest {
            collection: name.to_owned(),
            purge,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().delete_collection(request).await };
        self.call("DeleteCollection", request, send).await
    }

    /// Returns the collections that can be undeleted, sorted by UID.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_deleted_collections(&self) -> Result<Vec<DeletedCollection>, ClientError> {
        let send = |request| async move { self.collection_service().list_deleted_collections(request).await };
        let response = self
            .call("ListDeletedCollections", ListDeletedCollectionsRequest {}, send)
            .await?;
        Ok(response.collections)
    }

    /// Recovers a deleted collection, under `new_name` if that is set. `uid` is required only if several deleted
    /// collections have this name.
    ///
    /// # Errors
    /// Fails with `DeletedCollectionNotFound` if it has been purged, and with `CollectionExists` if the name is taken.
    pub async fn undelete_collection(
        &self,
        name: &str,
        uid: Option<u64>,
        new_name: Option<&str>,
    ) -> Result<Collection, ClientError> {
        let request = UndeleteCollectionRequest {
            collection: name.to_owned(),
            uid: uid.unwrap_or_default(),
            new_name: new_name.unwrap_or_default().to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().undelete_collection(request).await };
        let response = self.call("UndeleteCollection", request, send).await?;
        response
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }

    /// Permanently removes the data of a deleted collection. `uid` is required only if several have this name.
    ///
    /// # Errors
    /// Fails with `DeletedCollectionNotFound` if there is no such deleted collection.
    pub async fn purge_collection(&self, name: &str, uid: Option<u64>) -> Result<(), ClientError> {
        let request = PurgeCollectionRequest {
            collection: name.to_owned(),
            uid: uid.unwrap_or_default(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().purge_collection(request).await };
        self.call("PurgeCollection", request, send).await.map(drop)
    }
}
