//! Reads original files for the routes, within the limits of each client.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use omma_rest::{AuthorizedCall, ExtraRoute, RestResult, RouteSpec};
use omma_server::fair::FairSemaphore;

use crate::limiters::Limiters;
use crate::source::Originals;

/// The state that the routes for original files share.
#[derive(Debug)]
pub(crate) struct OriginalReader {
    originals: Option<Arc<dyn Originals>>,
    pub(crate) limiters: Limiters,
}

impl OriginalReader {
    pub(crate) fn new(originals: Option<Arc<dyn Originals>>) -> Arc<Self> {
        Arc::new(Self {
            originals,
            limiters: Limiters::default(),
        })
    }

    /// Returns a route that requires the same permissions as `GetImage`. `handler` receives the image in the path.
    pub(crate) fn image_route<Fut: Future<Output = RestResult> + Send + 'static>(
        self: &Arc<Self>,
        spec: RouteSpec,
        handler: fn(Arc<Self>, AuthorizedCall, pb::Image) -> Fut,
    ) -> ExtraRoute {
        let reader = Arc::clone(self);
        ExtraRoute::get::<pb::GetImageRequest, pb::GetImageResponse>(spec, move |call, response| {
            Box::pin(handler(Arc::clone(&reader), call, response.image.unwrap_or_default()))
        })
    }

    /// Calls `read` with the name of the call's collection on a blocking thread, while holding one of `permits`.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        call: &AuthorizedCall,
        permits: &FairSemaphore,
        read: impl FnOnce(&dyn Originals, &str) -> Result<T, String> + Send + 'static,
    ) -> Result<T, ApiError> {
        let unavailable_error =
            |cause: &str| ApiError::new(Reason::ImageNotFound, format!("no original is available: {cause}"));
        let originals = self
            .originals
            .clone()
            .ok_or_else(|| unavailable_error("start `omma serve` with --originals"))?;

        let overloaded_error = || {
            ApiError::new(
                Reason::Overloaded,
                "too many pending requests for originals: send fewer concurrent requests",
            )
        };
        let permit = permits.acquire(call.client().0).await.ok_or_else(overloaded_error)?;
        let collection = call.collection_name();
        let task = tokio::task::spawn_blocking(move || {
            // Hold the permit until reading ends, even if the client disconnects.
            let _permit = permit;
            read(&*originals, &collection)
        });
        task.await
            .map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?
            .map_err(|cause| unavailable_error(&cause))
    }
}
