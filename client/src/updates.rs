//! Changes the attributes of stored images.

use omma_proto::v1::{
    AttributeUpdate, AttributeValue, Job, UpdateAttributesRequest, UpdateMatchingImagesRequest,
    UpdateMatchingImagesResponse,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;
use crate::images::UpsertOutcome;

/// An update that sets these attributes of an image, and keeps its others.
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
    /// Sets and removes attributes of 1 to 1000 images, each atomically. The outcomes have the same order. An update fails alone
    /// with `ImageNotFound`, `ImageChanged` or `ConditionNotMet`, or if its image would exceed a limit.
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
            collection_uid: 0,
        };
        let send = |request| async move { self.images().update_attributes(request).await };
        let response = self
            .call_batch("UpdateAttributes", request, send, |answer| &answer.results)
            .await?;
        self.remember(response.session_token.as_ref());
        Ok(response.results.into_iter().map(UpsertOutcome::from_result).collect())
    }

    /// Starts a job that updates all images that satisfy a filter, and gives it two seconds. [`Omma::wait_for_job`] follows it.
    /// The request id is set here.
    pub async fn start_update(&self, request: UpdateMatchingImagesRequest) -> Result<Job, ClientError> {
        self.take_job(self.update_matching_images(request).await?.job)
    }

    /// Starts an update like [`Omma::start_update`], and returns the whole response, including its `missing_counts`.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if the update or its filter is invalid, or if the filter may match more images than intended.
    pub async fn update_matching_images(
        &self,
        request: UpdateMatchingImagesRequest,
    ) -> Result<UpdateMatchingImagesResponse, ClientError> {
        let request = UpdateMatchingImagesRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.images().update_matching_images(request).await };
        self.call("UpdateMatchingImages", request, send).await
    }
}
