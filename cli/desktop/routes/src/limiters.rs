//! The limiters that keep one client's requests for original files from starving those of other clients.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_coordinator::access::ClientId;
use omma_server::fair::{FairQuota, FairSemaphore, QuotaGuard};

const MAX_CONCURRENT_RENDERS: usize = 2;
const MAX_QUEUED_RENDERS: usize = 16;
const MAX_CONCURRENT_VIDEO_OPENS: usize = 8;
const MAX_QUEUED_VIDEO_OPENS: usize = 64;
const MAX_CONCURRENT_DOWNLOADS: usize = 128;

#[derive(Debug)]
pub(crate) struct Limiters {
    /// Requests that verify or render an original image file. Each holds the whole file in memory.
    pub(crate) renders: FairSemaphore,
    /// Requests that open a video for playback. The first one hashes the whole file, which is slow but uses little
    /// memory.
    pub(crate) video_opens: FairSemaphore,
    /// Downloads of original files. Each keeps a file open until it ends, or its connection reaches the maximum age.
    downloads: Arc<FairQuota>,
}

impl Default for Limiters {
    fn default() -> Self {
        Self {
            renders: FairSemaphore::new(MAX_CONCURRENT_RENDERS, MAX_QUEUED_RENDERS),
            video_opens: FairSemaphore::new(MAX_CONCURRENT_VIDEO_OPENS, MAX_QUEUED_VIDEO_OPENS),
            downloads: FairQuota::new(MAX_CONCURRENT_DOWNLOADS),
        }
    }
}

impl Limiters {
    /// Counts a download against the limit on concurrent downloads.
    pub(crate) fn reserve_download(&self, client: ClientId) -> Result<QuotaGuard, ApiError> {
        self.downloads.try_reserve(client.0, 1).ok_or_else(|| {
            ApiError::new(
                Reason::Overloaded,
                "too many downloads are in progress: download fewer files at a time",
            )
        })
    }
}
