//! Prepares as many images of a put as its time allows.

use futures::StreamExt;
use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::UpsertRecord;
use omma_proto::v1::{DuplicatesOfImage, NewImage};
use tonic::Code;

use super::duplicates::duplicates_of;
use super::shard_api::ApiResult;
use crate::features::on_write::RecordBuilder;

/// Most images whose copies are looked for together. If the time ends meanwhile, none of them is done.
const AT_ONCE: usize = 16;

/// An entry for each image of a put.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) records: Vec<ApiResult<UpsertRecord>>,
    /// They are found before the write, so that two copies never name each other.
    pub(super) duplicates: Vec<DuplicatesOfImage>,
}

impl Batch {
    /// An image that is unusable, or for which time, room or a decoder is lacking, gets an error. Any other error fails the whole call, so
    /// that it is retried; so does a lack if no image is done.
    pub(super) async fn prepare(builder: &RecordBuilder<'_>, images: Vec<NewImage>) -> ApiResult<Self> {
        let asks = Vec::from_iter(images.iter().map(|image| image.find_duplicates));
        let mut batch = Self::default();
        let count = images.len();
        let mut chunks = builder.records(images).ready_chunks(AT_ONCE).boxed();
        while let Some(mut records) = chunks.next().await {
            for (position, record) in (batch.records.len()..).zip(&records) {
                if let Some(error) = record.as_ref().err().filter(|error| fails_call(error.reason, position)) {
                    return Err(error.clone());
                }
            }
            let asks = &asks[batch.records.len()..][..records.len()];
            match builder
                .deadline
                .run("finding its copies", duplicates_of(builder, &records, asks))
                .await
                .flatten()
            {
                Ok(duplicates) => batch.duplicates.extend(duplicates),
                Err(error) if is_lack(error.reason) || builder.deadline.passed() => {
                    let lack = if is_lack(error.reason) {
                        error
                    } else {
                        ApiError::new(Reason::DeadlineExceeded, error.message)
                    };
                    let asking = records
                        .iter_mut()
                        .zip(asks)
                        .filter(|(record, asks)| **asks && record.is_ok());
                    asking.for_each(|(record, _)| *record = Err(lack.clone()));
                }
                Err(error) => return Err(error),
            }
            batch.records.extend(
                records
                    .into_iter()
                    .map(|record| record.map_err(ApiError::unfinished_if_late)),
            );
            batch
                .duplicates
                .resize(batch.records.len(), DuplicatesOfImage::default());
            // Raft runs on the same threads.
            if batch.records.len() < count {
                tokio::task::yield_now().await;
            }
        }
        match batch.unfinished() {
            Some(error) if batch.records.iter().all(Result::is_err) => Err(error.clone()),
            _ => Ok(batch),
        }
    }

    /// The error of the first image that a retry may store.
    pub(super) fn unfinished(&self) -> Option<&ApiError> {
        self.records
            .iter()
            .filter_map(|record| record.as_ref().err())
            .find(|error| is_lack(error.reason))
    }
}

fn is_lack(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::Overloaded | Reason::DeadlineExceeded | Reason::WorkerKilled
    )
}

/// Whether the error of the image at `position` ends the put at once. A full encoder refuses a put before it has any work.
fn fails_call(reason: Reason, position: usize) -> bool {
    match reason {
        Reason::Overloaded => position == 0,
        _ => !is_lack(reason) && !matches!(reason.code(), Code::InvalidArgument | Code::FailedPrecondition),
    }
}
