//! A response body that holds a guard until it is sent.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

/// Bytes that the transport gets at once. It asks for more when the client's window has room.
const PIECE: usize = 64 << 10;

/// Keeps `guard` until the response was sent or dropped. A response without a body counts as sent at once.
pub fn hold_until_sent<G: Send + Unpin + 'static>(response: Response<Body>, guard: G) -> Response<Body> {
    response.map(|inner| {
        Body::new(HeldBody {
            inner,
            rest: Bytes::new(),
            _guard: guard,
        })
    })
}

struct HeldBody<G> {
    inner: Body,
    /// What the transport did not get yet of the last frame.
    rest: Bytes,
    _guard: G,
}

impl<G: Unpin> http_body::Body for HeldBody<G> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) if frame.is_data() => self.rest = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }
        let length = self.rest.len().min(PIECE);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_empty() {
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
    async fn a_large_response_keeps_its_guard_until_its_last_piece() {
        let (guard, text) = (Arc::new(()), "x".repeat(2 * PIECE + 1));
        let mut body = hold_until_sent(Response::new(Body::new(text.clone())), guard.clone()).into_body();
        let mut sizes = Vec::new();
        while let Some(frame) = body.frame().await {
            assert_eq!(Arc::strong_count(&guard), 2);
            sizes.push(frame.unwrap().into_data().unwrap().len());
        }
        assert_eq!(sizes, [PIECE, PIECE, 1]);
        drop(body);
        assert_eq!(Arc::strong_count(&guard), 1);
    }
}
