//! Tests the alerts view, and recommendations from several example images.

use super::*;

/// Stores the thumbnail of `scene` in the collection `inside` under a new ID.
const STORE_COPY: &str =
    "((id) => fetch('v1/collections/inside/images/scene/thumbnail').then((response) => response.blob())
    .then((body) => fetch(`v1/collections/inside/images/${id}`, { method: 'PUT', body })).then(({ ok }) => ok))";
const ALERT_IDS: &str =
    "[...document.querySelectorAll('#events li:has(img) b')].map((name) => name.textContent).join()";

/// Expects the collection that `boxes.rs` creates.
pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=inside&like=scene"))
        .await?;
    browser.wait(DISPLAYED_IDS).await?;
    browser.evaluate("document.querySelector('#to-events').click()").await?;
    browser
        .wait("document.querySelector('#events.no-alerts #alert-from-image:not([hidden])')")
        .await?;
    accessibility::check(browser, "the alerts view without a subscription").await?;
    browser
        .evaluate("document.querySelector('#alert-from-image').click()")
        .await?;
    browser
        .wait("document.querySelector('#events h1').textContent === 'Alert for images like scene'")
        .await?;

    // Also check that the browser's `EventSource` can read the server-sent events.
    let listen =
        "window.streamed = []; window.source = new EventSource('v1/collections/inside/subscriptions/scene/stream');
        source.onmessage = ({ data }) => streamed.push(JSON.parse(data).image_id); 1";
    browser.evaluate(listen).await?;
    for (id, displayed_ids, streamed) in [("one", "one", "one"), ("<b>", "<b>,one", "one,<b>")] {
        browser.evaluate(&format!("{STORE_COPY}('{id}')")).await?;
        browser
            .wait(&format!(
                "{ALERT_IDS} === '{displayed_ids}' && streamed.join() === '{streamed}'"
            ))
            .await?;
    }
    accessibility::check(browser, "the alerts view").await?;

    browser
        .open(&format!(
            "http://127.0.0.1:{port}/?collection=inside&like=scene&more=strip&less=%3Cb%3E"
        ))
        .await?;
    browser
        .wait(&format!(
            "{DISPLAYED_IDS} === 'one' && document.querySelector('.hit').hit.seed_id === 'scene'"
        ))
        .await?;
    Ok(())
}
