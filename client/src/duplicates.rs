//! Duplicates, and the copies of single pictures.

use bytes::Bytes;
use omma_proto::v1::{
    CompareCollectionsRequest, CompareCollectionsResponse, DecideDuplicatesRequest, DuplicateKind,
    FindDuplicatesRequest, Job, ListDuplicatesRequest, ListDuplicatesResponse, SearchDuplicatesRequest,
    SearchDuplicatesResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Starts a job that puts a collection's duplicates into groups. It covers every write that was acknowledged before
    /// this call, and is queued if another such job is running. See [`Omma::wait_for_job`].
    pub async fn find_duplicates(&self, collection: &str) -> Result<Job, ClientError> {
        let request = FindDuplicatesRequest {
            collection: collection.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.duplicates().find_duplicates(request).await };
        self.take_job(self.call("FindDuplicates", request, send).await?.job)
    }

    /// A page of the groups with an image of this `kind`; `Unspecified`: with any copy. The first page has an empty token.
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

    /// As [`Omma::list_duplicates`], with all options.
    pub async fn list_duplicates_with(
        &self,
        request: ListDuplicatesRequest,
    ) -> Result<ListDuplicatesResponse, ClientError> {
        let send = |request| async move { self.duplicates().list_duplicates(request).await };
        self.call("ListDuplicates", request, send).await
    }

    /// Stores decisions about up to 1000 images. The request needs no `request_id`.
    pub async fn decide_duplicates(&self, decisions: DecideDuplicatesRequest) -> Result<(), ClientError> {
        let request = DecideDuplicatesRequest {
            request_id: new_request_id(),
            ..decisions
        };
        let send = |request| async move { self.duplicates().decide_duplicates(request).await };
        self.remember(
            self.call("DecideDuplicates", request, send)
                .await?
                .session_token
                .as_ref(),
        );
        Ok(())
    }

    /// The stored copies and other shots of an encoded picture, the closest first.
    pub async fn duplicates_of_picture(
        &self,
        collection: &str,
        picture: impl Into<Bytes>,
    ) -> Result<SearchDuplicatesResponse, ClientError> {
        self.search_duplicates(SearchDuplicatesRequest {
            collection: collection.to_owned(),
            image: picture.into(),
            image_id: String::new(),
        })
        .await
    }

    /// Returns the stored copies and other shots of the image `id`, closest first.
    pub async fn duplicates_of_image(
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
        let send = |request| async move { self.duplicates().search_duplicates(request).await };
        self.call("SearchDuplicates", request, send).await
    }

    /// Looks for a page of the images of `collection` in `reference`. The first page has an empty token.
    pub async fn compare_collections(
        &self,
        collection: &str,
        reference: &str,
        page_token: String,
    ) -> Result<CompareCollectionsResponse, ClientError> {
        let collection = collection.to_owned();
        let reference = reference.to_owned();
        let send = |request| async move { self.duplicates().compare_collections(request).await };
        self.call(
            "CompareCollections",
            CompareCollectionsRequest {
                collection,
                reference,
                page_size: 0,
                page_token,
            },
            send,
        )
        .await
    }
}
