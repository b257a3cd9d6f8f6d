//! Calls about fields and jobs, which are repeated until they have an outcome.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_proto::v1::job_service_client::JobServiceClient;
use omma_proto::v1::*;
use tokio::time::Instant;

use super::{Client, Link, RETRY_PAUSE, request_id, retrying};

/// Long enough for any fault of a storm to end.
const PATIENCE: Duration = Duration::from_secs(120);

impl Client {
    /// The job service.
    pub fn jobs(&self) -> JobServiceClient<Link> {
        JobServiceClient::new(self.link())
    }

    /// Adds the field of one of the cluster's models. Returns the id of its job.
    ///
    /// # Errors
    /// If that is refused.
    pub async fn add_model(&self, collection: &str, model: &str, background: bool) -> Result<u64> {
        let field = Some(Field {
            model: model.to_owned(),
            background,
            ..Field::default()
        });
        let request = AddFieldRequest {
            collection: collection.to_owned(),
            field,
            request_id: request_id(),
        };
        let answer = retrying("AddField", PATIENCE, || async {
            self.collections().add_field(request.clone()).await
        });
        Ok(answer.await?.into_inner().job_id)
    }

    /// Drops a field.
    ///
    /// # Errors
    /// If that is refused.
    pub async fn drop_field(&self, collection: &str, field: &str) -> Result<()> {
        let request = DropFieldRequest {
            collection: collection.into(),
            field: field.into(),
            request_id: request_id(),
        };
        retrying("DropField", PATIENCE, || async {
            self.collections().drop_field(request.clone()).await
        })
        .await
        .map(drop)
    }

    /// Waits until a job is neither queued nor running.
    ///
    /// # Errors
    /// If that takes longer than `patience`.
    pub async fn wait_for_job(&self, job_id: u64, patience: Duration) -> Result<Job> {
        let deadline = Instant::now() + patience;
        loop {
            let answer = retrying("GetJob", patience, || async {
                self.jobs().get_job(GetJobRequest { job_id }).await
            });
            let job = answer.await?.into_inner().job.unwrap_or_default();
            if !matches!(job.state(), JobState::Queued | JobState::Running) {
                return Ok(job);
            }
            ensure!(
                Instant::now() < deadline,
                "the job still runs after {patience:?}: {job:?}"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// All images of a collection, with their embeddings.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn all_images(&self, collection: &str) -> Result<Vec<Image>> {
        let collection = collection.to_owned();
        let mut request = ListImagesRequest {
            collection,
            include_embeddings: true,
            page_size: 1000,
            ..Default::default()
        };
        let mut images = Vec::new();
        loop {
            let page = retrying("ListImages", PATIENCE, || async {
                self.images().list_images(request.clone()).await
            });
            let page = page.await?.into_inner();
            images.extend(page.images);
            if page.next_page_token.is_empty() {
                return Ok(images);
            }
            request.page_token = page.next_page_token;
        }
    }
}
