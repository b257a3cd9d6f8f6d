//! The route that streams the events of a subscription as server-sent events.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use futures::{StreamExt, stream};
use omma_proto::v1 as pb;
use serde_json::json;

use super::call::Call;
use super::endpoint::Endpoint;
use super::failure::RestError;
use super::response::Answer;

pub(super) const EVENT_STREAM: &str = "text/event-stream";
/// A browser that connects again sends the last `id` in this header.
const LAST_EVENT_ID: &str = "last-event-id";

pub(crate) fn stream() -> Endpoint {
    Endpoint {
        takes_fields: true,
        is_stream: true,
        ..Endpoint::new::<pb::Event>("", |call| Box::pin(serve(call)))
    }
}

async fn serve(
    Call {
        gateway,
        rpc,
        connection,
        rest_request,
        ..
    }: Call,
) -> Answer {
    rest_request.check_names()?;
    let mut request: pb::FollowEventsRequest = rest_request.parameters()?;
    if let Some(last) = rest_request.headers.get(LAST_EVENT_ID) {
        request.cursor = String::from_utf8_lossy(last.as_bytes()).into_owned();
    }
    let pages = gateway
        .stream_rpc::<_, pb::FollowEventsResponse>(rpc, &rest_request.headers, connection, stream::iter([request]))
        .await?;
    let text = pages.map(|page| match page {
        Ok(page) => Ok::<_, Infallible>(text_of(&page)),
        // Browsers have an "error" of their own.
        Err(status) => Ok(format!(
            "event: failure\ndata: {}\n\n",
            json!(RestError::from(status).failure(""))
        )),
    });
    // The last header is for nginx, which would hold the events back.
    let headers = [
        (header::CONTENT_TYPE, EVENT_STREAM),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, [("x-accel-buffering", "no")], Body::from_stream(text)).into_response())
}

fn text_of(page: &pb::FollowEventsResponse) -> String {
    let mut text = if page.missed { "event: missed\ndata: {}\n\n" } else { "" }.to_owned();
    text.extend(
        page.events
            .iter()
            .map(|event| format!("id: {}\ndata: {}\n\n", event.cursor, json!(event))),
    );
    // Without data this is no event, but the browser remembers it.
    text.extend(page.events.is_empty().then(|| format!("id: {}\n\n", page.cursor)));
    text
}
