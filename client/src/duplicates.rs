//! Finds duplicates within and across collections, and records decisions about them.
//!
//! A *copy* shows the same photo as another image, possibly resized or re-encoded. A *similar shot* is a different
//! photo of the same scene, such as the next one in a burst.

use bytes::Bytes;
use omma_proto::v1::{
    CompareCollectionsRequest, CompareCollectionsResponse, DecideDuplicatesRequest, DuplicateKind,
    FindDuplicatesRequest, Job, ListDuplicatesRequest, ListDuplicatesResponse, SearchDuplicatesRequest,
    SearchDuplicatesResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Starts a job that groups a collection's duplicates. It covers all previously acknowledged writes, and is queued
    /// if another such job is running. Use [`Omma::wait_for_job`] to wait for it.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn find_duplicates(&self, collection: &str) -> Result<Job, ClientError> {
        let request = FindDuplicatesRequest {
            collection: collection.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.duplicate_service().find_duplicates(request).await };
        self.job_from_response(self.call("FindDuplicates", request, send).await?.job)
    }

    /// Returns one page of duplicate groups. Only groups that contain a duplicate of this `kind` are listed;
    /// `Unspecified` matches all kinds of copies. `page_token` is empty for the first page.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn list_duplicates(
        &self,
        collection: &str,
        kind: DuplicateKind,
        page_token: String,
    ) -> Result<ListDuplicatesResponse, ClientError> {
        let collection = collection.to_owned();
        let kind = kind.into();
        self.list_duplicates_with(ListDuplicatesRequest {
            collection,
            kind,
            page_token,
            ..Default::default()
        })
        .await
    }

    /// Like [`Omma::list_duplicates`], but with all options of the request.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn list_duplicates_with(
        &self,
        request: ListDuplicatesRequest,
    ) -> Result<ListDuplicatesResponse, ClientError> {
        let send = |request| async move { self.duplicate_service().list_duplicates(request).await };
        self.call("ListDuplicates", request, send).await
    }

    /// Records the user's review decisions for up to 1000 images, such as which copy to keep. The request ID is
    /// generated automatically.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if the decisions are invalid.
    pub async fn decide_duplicates(&self, decisions: DecideDuplicatesRequest) -> Result<(), ClientError> {
        let request = DecideDuplicatesRequest {
            request_id: new_request_id(),
            ..decisions
        };
        let send = |request| async move { self.duplicate_service().decide_duplicates(request).await };
        let response = self.call("DecideDuplicates", request, send).await?;
        self.record_session_token(response.session_token.as_ref());
        Ok(())
    }

    /// Returns the stored copies and similar shots of an image file, closest first.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if the file cannot be decoded.
    pub async fn search_duplicates_by_content(
        &self,
        collection: &str,
        content: impl Into<Bytes>,
    ) -> Result<SearchDuplicatesResponse, ClientError> {
        self.search_duplicates(SearchDuplicatesRequest {
            collection: collection.to_owned(),
            image: content.into(),
            image_id: String::new(),
        })
        .await
    }

    /// Returns the stored copies and similar shots of the image `id`, closest first.
    ///
    /// # Errors
    /// Fails if the collection or the image does not exist.
    pub async fn search_duplicates_by_id(
        &self,
        collection: &str,
        id: impl Into<String>,
    ) -> Result<SearchDuplicatesResponse, ClientError> {
        self.search_duplicates(SearchDuplicatesRequest {
            collection: collection.to_owned(),
            image: Bytes::new(),
            image_id: id.into(),
        })
        .await
    }

    async fn search_duplicates(
        &self,
        request: SearchDuplicatesRequest,
    ) -> Result<SearchDuplicatesResponse, ClientError> {
        let send = |request| async move { self.duplicate_service().search_duplicates(request).await };
        self.call("SearchDuplicates", request, send).await
    }

    /// Finds the images in `collection` that have a copy in the collection `reference`. Each call checks one page of
    /// images. `page_token` is empty for the first page.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if either collection does not exist.
    pub async fn compare_collections(
        &self,
        collection: &str,
        reference: &str,
        page_token: String,
    ) -> Result<CompareCollectionsResponse, ClientError> {
        let request = CompareCollectionsRequest {
            collection: collection.to_owned(),
            reference: reference.to_owned(),
            // 0 selects the server's default page size.
            page_size: 0,
            page_token,
        };
        let send = |request| async move { self.duplicate_service().compare_collections(request).await };
        self.call("CompareCollections", request, send).await
    }
}
