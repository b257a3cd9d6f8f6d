//! Creates, reads and deletes collection aliases.

use omma_proto::v1::{
    Alias, DeleteAliasRequest, GetAliasRequest, ListAliasesRequest, SetAliasRequest, SetAliasResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Creates an alias, or atomically switches it to another collection. The response names the previous collection.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn set_alias(&self, name: &str, collection: &str) -> Result<SetAliasResponse, ClientError> {
        let request = SetAliasRequest {
            alias: name.to_owned(),
            collection: collection.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().set_alias(request).await };
        self.call("SetAlias", request, send).await
    }

    /// Returns an alias and the collection that it points to.
    ///
    /// # Errors
    /// Fails with `AliasNotFound` if the alias does not exist.
    pub async fn get_alias(&self, name: &str) -> Result<Alias, ClientError> {
        let send = |request| async move { self.collection_service().get_alias(request).await };
        Ok(self
            .call("GetAlias", GetAliasRequest { alias: name.to_owned() }, send)
            .await?
            .alias
            .unwrap_or_default())
    }

    /// Returns all aliases, sorted by name.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_aliases(&self) -> Result<Vec<Alias>, ClientError> {
        let send = |request| async move { self.collection_service().list_aliases(request).await };
        Ok(self.call("ListAliases", ListAliasesRequest {}, send).await?.aliases)
    }

    /// Deletes an alias without deleting its collection.
    ///
    /// # Errors
    /// Fails with `AliasNotFound` if the alias does not exist.
    pub async fn delete_alias(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteAliasRequest {
            alias: name.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().delete_alias(request).await };
        self.call("DeleteAlias", request, send).await.map(drop)
    }
}
