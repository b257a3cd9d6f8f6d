//! A response body that keeps a guard, such as a semaphore permit, alive until the body has been sent.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

/// The largest chunk that is handed to the HTTP/2 transport. The transport only polls for the next chunk when the
/// client's flow control window has room. Splitting a large response therefore keeps the body, and with it the guard,
/// alive until nearly all data has been sent.
const CHUNK_BYTES: usize = 64 << 10;

/// Keeps `guard` until the response was sent or dropped. A response without a body counts as sent at once.
pub fn hold_until_sent<G: Send + Unpin + 'static>(response: Response<Body>, guard: G) -> Response<Body> {
    response.map(|inner| {
        Body::new(GuardedBody {
            inner,
            unsent_data: Bytes::new(),
            _guard: guard,
        })
    })
}

struct GuardedBody<G> {
    inner: Body,
    /// The part of the current frame that has not been handed to the transport yet.
    unsent_data: Bytes,
    _guard: G,
}

impl<G: Unpin> http_body::Body for GuardedBody<G> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.unsent_data.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => self.unsent_data = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }

        let length = self.unsent_data.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.unsent_data.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent_data.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.unsent_data.is_empty() {
            self.inner.size_hint()
        } else {
            SizeHint::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_large_response_keeps_its_guard_until_its_last_chunk() {
        let guard = Arc::new(());
        let text = "x".repeat(2 * CHUNK_BYTES + 1);
        let mut body = hold_until_sent(Response::new(Body::new(text.clone())), guard.clone()).into_body();

        let mut sizes = Vec::new();
        while let Some(frame) = body.frame().await {
            assert_eq!(Arc::strong_count(&guard), 2);
            sizes.push(frame.unwrap().into_data().unwrap().len());
        }
        assert_eq!(sizes, [CHUNK_BYTES, CHUNK_BYTES, 1]);

        drop(body);
        assert_eq!(Arc::strong_count(&guard), 1);
    }
}
