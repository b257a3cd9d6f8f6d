//! Aliases of collections.

use omma_proto::v1::{
    Alias, DeleteAliasRequest, GetAliasRequest, ListAliasesRequest, SetAliasRequest, SetAliasResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Creates an alias, or switches it to another collection in one step. Returns which collection had it before.
    pub async fn set_alias(&self, name: &str, collection: &str) -> Result<SetAliasResponse, ClientError> {
        let request = SetAliasRequest {
            alias: name.to_owned(),
            collection: collection.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().set_alias(request).await };
        self.call("SetAlias", request, send).await
    }

    /// One alias, with the collection that has it.
    pub async fn get_alias(&self, name: &str) -> Result<Alias, ClientError> {
        let send = |request| async move { self.collections().get_alias(request).await };
        Ok(self
            .call("GetAlias", GetAliasRequest { alias: name.to_owned() }, send)
            .await?
            .alias
            .unwrap_or_default())
    }

    /// All aliases, ordered by name.
    pub async fn list_aliases(&self) -> Result<Vec<Alias>, ClientError> {
        let send = |request| async move { self.collections().list_aliases(request).await };
        Ok(self.call("ListAliases", ListAliasesRequest {}, send).await?.aliases)
    }

    /// Deletes an alias, and not its collection.
    pub async fn delete_alias(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteAliasRequest {
            alias: name.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().delete_alias(request).await };
        self.call("DeleteAlias", request, send).await.map(drop)
    }
}
