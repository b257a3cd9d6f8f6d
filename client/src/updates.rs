//! Changes the attributes of stored images.

use omma_proto::v1::{
    AttributeUpdate, AttributeValue, Job, UpdateAttributesRequest, UpdateMatchingImagesRequest,
    UpdateMatchingImagesResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;
use crate::images::UpsertOutcome;

/// Creates an update that sets the given attributes of an image, and leaves its other attributes unchanged.
pub fn attribute_update<N: Into<String>>(
    id: impl Into<String>,
    set: impl IntoIterator<Item = (N, AttributeValue)>,
) -> AttributeUpdate {
    let set = set.into_iter().map(|(name, value)| (name.into(), value)).collect();
    AttributeUpdate {
        id: id.into(),
        set,
        ..AttributeUpdate::default()
    }
}

impl Omma {
    /// Sets and removes attributes of 1 to 1000 images, and returns the outcomes in the same order. Each image is
    /// updated atomically.
    ///
    /// # Errors
    /// Fails if the whole request fails. Errors for individual images, such as `ImageNotFound`, `ImageChanged`,
    /// `ConditionNotMet` or an exceeded limit, are reported in their outcomes.
    pub async fn update_attributes(
        &self,
        collection: &str,
        updates: Vec<AttributeUpdate>,
    ) -> Result<Vec<UpsertOutcome>, ClientError> {
        let collection = collection.to_owned();
        let request_id = new_request_id();
        let request = UpdateAttributesRequest {
            collection,
            updates,
            request_id,
            // A nonzero UID would make the server check that the name still refers to that collection. 0 skips this.
            collection_uid: 0,
        };
        let send = |request| async move { self.image_service().update_attributes(request).await };
        let response = self
            .call_batch("UpdateAttributes", request, send, |response| &response.results)
            .await?;
        self.record_session_token(response.session_token.as_ref());
        Ok(response.results.into_iter().map(UpsertOutcome::from_result).collect())
    }

    /// Starts a job that updates all images that match a filter, and waits up to two seconds for it to finish. Use
    /// [`Omma::wait_for_job`] to wait longer. The request ID is generated automatically.
    ///
    /// # Errors
    /// See [`Omma::update_matching_images`].
    pub async fn start_update(&self, request: UpdateMatchingImagesRequest) -> Result<Job, ClientError> {
        self.job_from_response(self.update_matching_images(request).await?.job)
    }

    /// Starts an update like [`Omma::start_update`], but returns the whole response. The filter may refer to fields
    /// that the server computes in the background, such as tags. For each of them, the response's `missing_counts`
    /// says how many images have no value yet.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if the update or its filter is invalid. As a safeguard, that includes empty lists
    /// and clauses, which could match all images by accident.
    pub async fn update_matching_images(
        &self,
        request: UpdateMatchingImagesRequest,
    ) -> Result<UpdateMatchingImagesResponse, ClientError> {
        let request = UpdateMatchingImagesRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.image_service().update_matching_images(request).await };
        self.call("UpdateMatchingImages", request, send).await
    }
}
