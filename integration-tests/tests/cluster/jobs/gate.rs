//! Keeps a collection's jobs by filter from running, so that a test can write while they are unfinished.

use anyhow::{Result, bail};
use omma_client::attributes::boolean;
use omma_client::proto::UpdateMatchingImagesRequest;
use omma_client::{Omma, filter};
use omma_common::error::Reason;

const MAX_ATTEMPTS: usize = 200;

/// Returns the ID of a paused job that matches no image. Later jobs stay queued until it is resumed or canceled.
///
/// Such a job ends within milliseconds, so this tries to pause it under its predicted ID while it is being started.
/// No other job may start meanwhile.
pub(crate) async fn hold_jobs(omma: &Omma, collection: &str) -> Result<u64> {
    let request = UpdateMatchingImagesRequest {
        collection: collection.into(),
        filter: Some(filter::exists("gate")),
        set: [("gate".into(), boolean(true))].into(),
        ..Default::default()
    };
    let start = async || anyhow::Ok(omma.start_update(request.clone()).await?.job_id);

    let mut job_id = start().await?;
    for _ in 0..MAX_ATTEMPTS {
        job_id += 1;
        let (_, is_paused) = tokio::try_join!(start(), pause_once_started(omma, job_id))?;
        if is_paused {
            return Ok(job_id);
        }
    }
    bail!("each of {MAX_ATTEMPTS} jobs has ended before it could be paused")
}

/// Returns whether the job was paused before its end.
async fn pause_once_started(omma: &Omma, job_id: u64) -> Result<bool> {
    let pause = async {
        loop {
            match omma.pause_job(job_id).await {
                Ok(_) => return Ok(true),
                Err(error) if error.reason() == Some(Reason::JobEnded) => return Ok(false),
                Err(error) if error.reason() == Some(Reason::JobNotFound) => {}
                Err(error) => return Err(error.into()),
            }
        }
    };
    tokio::time::timeout(super::TIMEOUT, pause).await?
}
