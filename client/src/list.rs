//! Lists, counts and deletes images by filter.

use omma_proto::v1::{
    Consistency, CountImagesRequest, CountImagesResponse, DeleteMatchingImagesRequest, DeleteMatchingImagesResponse,
    Filter, Image, ImageOrder, Job, JobState, ListImagesRequest, ListImagesResponse, Period,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// What to list. By default all images, ordered by id, without embeddings, 100 per page.
#[derive(Debug, Clone, Default)]
pub struct ListOptions {
    /// Only images that satisfy this filter.
    pub filter: Option<Filter>,
    /// Only images whose id begins with this.
    pub id_prefix: String,
    /// Order by an attribute or by the time of insertion, instead of the id.
    pub order: Option<ImageOrder>,
    /// Most images per page, up to 1000; 0 means 100.
    pub page_size: u32,
    /// Return each image's embeddings.
    pub include_embeddings: bool,
    /// Return each image's thumbnail.
    pub include_thumbnail: bool,
    /// How fresh the answer must be.
    pub consistency: Consistency,
}

impl Omma {
    /// One page of images. `page_token` comes from the previous page, and is empty for the first one.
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
        let send = |request| async move { self.images().list_images(request).await };
        self.call("ListImages", request, send).await
    }

    /// Calls `take` with each image of a list, page by page, until the end or until `take` returns `false`.
    pub async fn each_image(
        &self,
        collection: &str,
        options: &ListOptions,
        mut take: impl FnMut(Image) -> bool,
    ) -> Result<(), ClientError> {
        let mut page_token = String::new();
        loop {
            let page = self.list_images(collection, options, &page_token).await?;
            if !page.images.into_iter().all(&mut take) || page.next_page_token.is_empty() {
                return Ok(());
            }
            page_token = page.next_page_token;
        }
    }

    /// Number of images that satisfy a filter, or of all images. Also the number of images for each value of up to 16
    /// `attributes`: the `max_values` most frequent ones, up to 1000, where 0 means 100.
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

    /// As [`Omma::count_images`], with each time as the beginning of its day, month or year in UTC.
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
        let send = |request| async move { self.images().count_images(request).await };
        self.call("CountImages", request, send).await
    }

    /// Starts a job that deletes all images that satisfy a filter, and gives it two seconds. If `collection` is an alias,
    /// the job stays with the collection that has it now.
    pub async fn start_deletion(&self, collection: &str, filter: Filter) -> Result<Job, ClientError> {
        self.take_job(self.delete_matching_images(collection, filter).await?.job)
    }

    /// Starts a deletion like [`Omma::start_deletion`], and returns the whole response, including its `missing_counts`.
    ///
    /// # Errors
    /// Fails with `InvalidArgument` if the filter is invalid, or may match more images than intended.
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
        let send = |request| async move { self.images().delete_matching_images(request).await };
        self.call("DeleteMatchingImages", request, send).await
    }

    /// As [`Omma::start_deletion`], and then [`Omma::wait_for_job`]. Returns the number of deleted images, which may be
    /// too low if a shard node has failed meanwhile. Fails with the code `Cancelled` if the job is cancelled, and
    /// with `Aborted` if it fails.
    pub async fn delete_matching(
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
