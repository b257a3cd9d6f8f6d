//! Monitors and controls background jobs.

use std::time::Duration;

use omma_proto::v1::{
    CancelJobRequest, GetJobRequest, Job, JobState, ListJobsRequest, ListSkippedImagesRequest,
    ListSkippedImagesResponse, PauseJobRequest, ResumeJobRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Omma {
    /// Returns the active and recently finished jobs, newest first, of one collection or of all collections.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_jobs(&self, collection: Option<&str>) -> Result<Vec<Job>, ClientError> {
        let request = ListJobsRequest {
            collection: collection.unwrap_or_default().to_owned(),
        };
        let send = |request| async move { self.job_service().list_jobs(request).await };
        Ok(self.call("ListJobs", request, send).await?.jobs)
    }

    /// Returns a job's state and progress.
    ///
    /// # Errors
    /// Fails with `JobNotFound` if the job does not exist, or finished long ago.
    pub async fn get_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let send = |request| async move { self.job_service().get_job(request).await };
        self.job_from_response(self.call("GetJob", GetJobRequest { job_id }, send).await?.job)
    }

    /// Returns one page of the images that a job has skipped, sorted by ID. `page_token` is empty for the first page. A
    /// page can be empty even if more follow.
    ///
    /// # Errors
    /// Fails with `JobNotFound` if the job does not exist.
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
        let send = |request| async move { self.job_service().list_skipped_images(request).await };
        self.call("ListSkippedImages", request, send).await
    }

    /// Polls a job while it is queued, running or paused, and calls `progress` after each poll. Returns the job once it
    /// is done, cancelled, failed, or idle until more work arrives.
    ///
    /// There is no overall timeout. Dropping the future stops waiting, and leaves the job running.
    ///
    /// # Errors
    /// Fails if polling fails. A job that has failed is not an error, so check the state of the returned job.
    pub async fn wait_for_job(&self, job_id: u64, mut progress: impl FnMut(&Job)) -> Result<Job, ClientError> {
        let omma = self.for_long_operation();
        loop {
            let job = omma.get_job(job_id).await?;
            if !matches!(job.state(), JobState::Queued | JobState::Running | JobState::Paused) {
                return Ok(job);
            }
            progress(&job);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Pauses a job.
    ///
    /// # Errors
    /// Fails with `JobNotFound` if the job does not exist, and with `JobEnded` if it is done or canceled.
    pub async fn pause_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = PauseJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.job_service().pause_job(request).await };
        self.job_from_response(self.call("PauseJob", request, send).await?.job)
    }

    /// Resumes a paused or failed job from where it stopped.
    ///
    /// # Errors
    /// Fails with `JobNotFound` if the job does not exist.
    pub async fn resume_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = ResumeJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.job_service().resume_job(request).await };
        self.job_from_response(self.call("ResumeJob", request, send).await?.job)
    }

    /// Cancels a job permanently, without undoing its completed work.
    ///
    /// # Errors
    /// Fails with `JobNotFound` if the job does not exist.
    pub async fn cancel_job(&self, job_id: u64) -> Result<Job, ClientError> {
        let request = CancelJobRequest {
            job_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.job_service().cancel_job(request).await };
        self.job_from_response(self.call("CancelJob", request, send).await?.job)
    }

    /// Unwraps the job in a response, and records its session token. The token gives read-your-writes consistency:
    /// later reads in this client's session see everything that the job has written so far.
    pub(crate) fn job_from_response(&self, job: Option<Job>) -> Result<Job, ClientError> {
        let job = job.ok_or_else(|| ClientError::missing_in_response("job"))?;
        self.record_session_token(job.session_token.as_ref());
        Ok(job)
    }
}
