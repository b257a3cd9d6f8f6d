//! Client methods for fields and jobs. They retry transient errors.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_proto::v1::job_service_client::JobServiceClient;
use omma_proto::v1::*;
use tokio::time::Instant;

use super::{AuthenticatedChannel, Client, RETRY_INTERVAL, request_id, retrying};

/// The retry timeout, which outlasts any fault of a chaos test.
const TIMEOUT: Duration = Duration::from_secs(120);

impl Client {
    /// Returns a client for the job service.
    pub fn jobs(&self) -> JobServiceClient<AuthenticatedChannel> {
        JobServiceClient::new(self.authenticated_channel())
    }

    /// Adds an embedding field for a loaded model. Returns the ID of the backfill job.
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
        let response = retrying("AddField", TIMEOUT, || async {
            self.collections().add_field(request.clone()).await
        });
        Ok(response.await?.into_inner().job_id)
    }

    /// Drops a field.
    pub async fn drop_field(&self, collection: &str, field: &str) -> Result<()> {
        let request = DropFieldRequest {
            collection: collection.into(),
            field: field.into(),
            request_id: request_id(),
        };
        retrying("DropField", TIMEOUT, || async {
            self.collections().drop_field(request.clone()).await
        })
        .await
        .map(drop)
    }

    /// Waits until a job is neither queued nor running.
    pub async fn wait_for_job(&self, job_id: u64, timeout: Duration) -> Result<Job> {
        let deadline = Instant::now() + timeout;
        loop {
            let response = retrying("GetJob", timeout, || async {
                self.jobs().get_job(GetJobRequest { job_id }).await
            });
            let job = response.await?.into_inner().job.unwrap_or_default();
            if !matches!(job.state(), JobState::Queued | JobState::Running) {
                return Ok(job);
            }
            ensure!(
                Instant::now() < deadline,
                "the job still runs after {timeout:?}: {job:?}"
            );
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Lists all images of a collection, with their embeddings.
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
            let page = retrying("ListImages", TIMEOUT, || async {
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
