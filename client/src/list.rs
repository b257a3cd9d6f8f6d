//! Lists, counts and deletes images by filter.

use omma_proto::v1::{
    Consistency, CountImagesRequest, CountImagesResponse, DeleteMatchingImagesRequest, DeleteMatchingImagesResponse,
    Filter, Image, ImageOrder, Job, JobState, ListImagesRequest, ListImagesResponse, Period,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// Options for listing images. By default, all images are listed by ID, 100 per page and without embeddings.
#[derive(Debug, Clone, Default)]
pub struct ListOptions {
    /// Only images that satisfy this filter.
    pub filter: Option<Filter>,
    /// Only images whose ID starts with this prefix.
    pub id_prefix: String,
    /// Order by an attribute or by the time of insertion, instead of the ID.
    pub order: Option<ImageOrder>,
    /// The maximum number of images per page, up to 1000. 0 means 100.
    pub page_size: u32,
    /// Return each image's embeddings.
    pub include_embeddings: bool,
    /// Return each image's thumbnail.
    pub include_thumbnail: bool,
    /// The read consistency level.
    pub consistency: Consistency,
}

impl Omma {
    /// Returns one page of images. `page_token` comes from the previous page, and is empty for the first one.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if the options or the page token are invalid.
    pub async fn list_images(
        &self,
        collection: &str,
        options: &ListOptions,
        page_token: &str,
    ) -> Result<ListImagesResponse, ClientError> {
        let request = ListImagesRequest {
            collection: collection.to_owned(),
            filter: options.filter.clone(),
            id_prefix: options.id_prefix.clone(),
            order: options.order.clone(),
            page_size: options.page_size.try_into().unwrap_or(i32::MAX),
            page_token: page_token.to_owned(),
            include_embeddings: options.include_embeddings,
            include_thumbnail: options.include_thumbnail,
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
        };
        let send = |request| async move { self.image_service().list_images(request).await };
        self.call("ListImages", request, send).await
    }

    /// Calls `visit` for each matching image, fetching one page at a time. Stops early if `visit` returns `false`.
    ///
    /// # Errors
    /// Fails if a page cannot be fetched. See [`Omma::list_images`].
    pub async fn for_each_image(
        &self,
        collection: &str,
        options: &ListOptions,
        mut visit: impl FnMut(Image) -> bool,
    ) -> Result<(), ClientError> {
        let mut page_token = String::new();
        loop {
            let page = self.list_images(collection, options, &page_token).await?;
            for image in page.images {
                if !visit(image) {
                    return Ok(());
                }
            }
            if page.next_page_token.is_empty() {
                return Ok(());
            }
            page_token = page.next_page_token;
        }
    }

    /// Counts the images that match `filter`, or all images. For each of up to 16 `attributes`, it also returns counts
    /// for the `max_values` most frequent values. `max_values` is at most 1000, and 0 means 100.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if an argument is invalid.
    pub async fn count_images(
        &self,
        collection: &str,
        filter: Option<Filter>,
        attributes: Vec<String>,
        max_values: u32,
    ) -> Result<CountImagesResponse, ClientError> {
        self.count_by_period(collection, filter, attributes, Period::Unspecified, max_values)
            .await
    }

    /// Like [`Omma::count_images`], but groups timestamps by day, month or year in UTC.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if an argument is invalid.
    pub async fn count_by_period(
        &self,
        collection: &str,
        filter: Option<Filter>,
        attributes: Vec<String>,
        period: Period,
        max_values: u32,
    ) -> Result<CountImagesResponse, ClientError> {
        let request = CountImagesRequest {
            collection: collection.to_owned(),
            filter,
            attributes,
            max_values,
            period: period.into(),
            session_tokens: self.session_tokens(),
            ..CountImagesRequest::default()
        };
        let send = |request| async move { self.image_service().count_images(request).await };
        self.call("CountImages", request, send).await
    }

    /// Starts a job that deletes all images that match `filter`, and waits up to two seconds for it to finish. If
    /// `collection` is an alias, it is resolved once, when the job starts.
    ///
    /// # Errors
    /// See [`Omma::delete_matching_images`].
    pub async fn start_deletion(&self, collection: &str, filter: Filter) -> Result<Job, ClientError> {
        self.job_from_response(self.delete_matching_images(collection, filter).await?.job)
    }

    /// Starts a deletion like [`Omma::start_deletion`], but returns the whole response. The filter may refer to fields
    /// that the server computes in the background, such as tags. For each of them, the response's `missing_counts`
    /// says how many images have no value yet.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if the filter is invalid. A filter that contains an empty list or clause counts as
    /// invalid, because it could match all images by accident.
    pub async fn delete_matching_images(
        &self,
        collection: &str,
        filter: Filter,
    ) -> Result<DeleteMatchingImagesResponse, ClientError> {
        let request = DeleteMatchingImagesRequest {
            collection: collection.to_owned(),
            filter: Some(filter),
            request_id: new_request_id(),
            ..Default::default()
        };
        let send = |request| async move { self.image_service().delete_matching_images(request).await };
        self.call("DeleteMatchingImages", request, send).await
    }

    /// Deletes all images that match `filter`, and waits for the job to finish. Returns the number of deleted images.
    ///
    /// # Errors
    /// Fails if the job cannot be started, is cancelled (code `Cancelled`), or fails (code `Aborted`).
    pub async fn delete_matching_and_wait(
        &self,
        collection: &str,
        filter: Filter,
        progress: impl FnMut(&Job),
    ) -> Result<u64, ClientError> {
        let mut job = self.start_deletion(collection, filter).await?;
        if job.state() != JobState::Done {
            job = self.wait_for_job(job.job_id, progress).await?;
        }

        let Job { job_id, done_count, .. } = job;
        match job.state() {
            JobState::Done => Ok(done_count),
            JobState::Failed => Err(ClientError::aborted(format!(
                "job {job_id} has failed after {done_count} images: {}",
                job.last_error
            ))),
            _ => Err(ClientError::cancelled(format!(
                "job {job_id} was cancelled after {done_count} images"
            ))),
        }
    }
}
