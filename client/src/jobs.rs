//! Jobs: long work of the cluster.

use std::time::Duration;

use omma_proto::v1::{
    CancelJobRequest, GetJobRequest, Job, JobState, ListJobsRequest, ListSkippedImagesRequest,
    ListSkippedImagesResponse, PauseJobRequest, ResumeJobRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// Pause between two looks at a job.
const POLL: Duration = Duration::from_millis(250);

impl Omma {
    /// The jobs that have not ended and the latest that have, the newest first: those of one collection, or of all.
    pub async fn list_jobs(&self, collection: Option<&str>) -> Result<Vec<Job>, ClientError> {
        let request = ListJobsRequest {
            collection: collection.unwrap_or_default().to_owned(),
        };
        let send = |request| async move { self.jobs().list_jobs(request).await };
        Ok(self.call("ListJobs", request, send).await?.jobs)
    }

    /// One job. Fails with the reason `JobNotFound` if it does not exist, or ended long ago.
    pub async fn get_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let send = |request| async move { self.jobs().get_job(request).await };
        self.take_job(self.call("GetJob", GetJobRequest { job_id }, send).await?.job)
    }

    /// A page of the images that a job has skipped, ordered by id. `page_token` is empty for the first one. A page may be empty
    /// although more follow.
    pub async fn list_skipped_images(
        &self,
        job_id: u64,
        page_token: &str,
    ) -> Result<ListSkippedImagesResponse, ClientError> {
        let request = ListSkippedImagesRequest {
            job_id,
            page_size: 1000,
            page_token: page_token.to_owned(),
        };
        let send = |request| async move { self.jobs().list_skipped_images(request).await };
        self.call("ListSkippedImages", request, send).await
    }

    /// Waits until a job is done, cancelled, failed, or waiting because it has done all that it can; also while it is queued
    /// or paused.
    /// Calls `progress` a few times a second. Only each look at the job has a deadline: drop the future to stop waiting,
    /// which leaves the job running.
    pub async fn wait_for_job(&self, job_id: u64, mut progress: impl FnMut(&Job)) -> Result<Job, ClientError> {
        let omma = self.patient();
        loop {
            let job = omma.get_job(job_id).await?;
            if !matches!(job.state(), JobState::Queued | JobState::Running | JobState::Paused) {
                return Ok(job);
            }
            progress(&job);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Pauses a job. Fails with the reason `JobEnded` if it is done or cancelled.
    pub async fn pause_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = PauseJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.jobs().pause_job(request).await };
        self.take_job(self.call("PauseJob", request, send).await?.job)
    }

    /// Resumes a job where it was paused, or where it has failed.
    pub async fn resume_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = ResumeJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.jobs().resume_job(request).await };
        self.take_job(self.call("ResumeJob", request, send).await?.job)
    }

    /// Ends a job for good. What it has done stays done.
    pub async fn cancel_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = CancelJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.jobs().cancel_job(request).await };
        self.take_job(self.call("CancelJob", request, send).await?.job)
    }

    /// The job of an answer. Later reads of the session see what it has done so far.
    pub(crate) fn take_job(&self, job: Option<Job>) -> Result<Job, ClientError> {
        let job = job.ok_or_else(|| ClientError::malformed("job"))?;
        self.remember(job.session_token.as_ref());
        Ok(job)
    }
}
