//! The route that streams the events of a subscription as server-sent events. A subscription is a saved query, which
//! emits an event for each new or updated image that matches.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use futures::{StreamExt, stream};
use omma_proto::v1 as pb;
use serde_json::json;

use super::endpoint::Endpoint;
use super::error::{RestError, RestResult};
use super::gateway::RestCall;

pub(super) const EVENT_STREAM: &str = "text/event-stream";
/// The header in which a reconnecting browser sends the last event ID that it received.
const LAST_EVENT_ID: &str = "last-event-id";

pub(super) fn stream_endpoint() -> Endpoint {
    Endpoint {
        has_fields_in_query: true,
        is_stream: true,
        ..Endpoint::new::<pb::Event>(|call| Box::pin(serve(call)))
    }
}

async fn serve(call: RestCall) -> RestResult {
    let RestCall {
        gateway,
        rpc,
        connection,
        rest_request,
        ..
    } = call;
    rest_request.check_parameter_names()?;
    let mut request: pb::FollowEventsRequest = rest_request.parse_parameters()?;
    if let Some(last_event_id) = rest_request.headers.get(LAST_EVENT_ID) {
        request.cursor = String::from_utf8_lossy(last_event_id.as_bytes()).into_owned();
    }

    let pages = gateway
        .stream_rpc::<_, pb::FollowEventsResponse>(rpc, &rest_request.headers, connection, stream::iter([request]))
        .await?;
    let text = pages.map(|page| match page {
        Ok(page) => Ok::<_, Infallible>(format_events(&page)),
        // The event is named "failure", because the browser's `EventSource` uses "error" for connection errors.
        Err(status) => Ok(format!(
            "event: failure\ndata: {}\n\n",
            json!(RestError::from(status).to_json())
        )),
    });

    // `x-accel-buffering` stops nginx from buffering the events.
    let headers = [
        (header::CONTENT_TYPE, EVENT_STREAM),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, [("x-accel-buffering", "no")], Body::from_stream(text)).into_response())
}

fn format_events(page: &pb::FollowEventsResponse) -> String {
    let mut text = String::new();
    if page.missed {
        // Some events expired before the client read them.
        text.push_str("event: missed\ndata: {}\n\n");
    }
    for event in &page.events {
        text += &format!("id: {}\ndata: {}\n\n", event.cursor, json!(event));
    }
    if page.events.is_empty() {
        // An ID without data fires no event, but advances the position from which the browser resumes.
        text += &format!("id: {}\n\n", page.cursor);
    }
    text
}
