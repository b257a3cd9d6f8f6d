//! Tests recommendations for several marked pictures, and the live wall.

use super::*;

/// Stores the thumbnail of `scene` in `inside` under another id.
const COPY: &str = "((id) => fetch('v1/collections/inside/images/scene/thumbnail').then((answer) => answer.blob())
    .then((body) => fetch(`v1/collections/inside/images/${id}`, { method: 'PUT', body })).then(({ ok }) => ok))";
const ARRIVED: &str = "[...document.querySelectorAll('#events li:has(img) b')].map((name) => name.textContent).join()";

/// Expects the collection of `boxes.rs`.
pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=inside&like=scene"))
        .await?;
    browser.wait(SHOWN).await?;
    browser.evaluate("document.querySelector('#to-events').click()").await?;
    browser
        .wait("document.querySelector('#events.first #watch-same:not([hidden])')")
        .await?;
    accessibility::check(browser, "the live wall without a subscription").await?;
    browser
        .evaluate("document.querySelector('#watch-same').click()")
        .await?;
    browser
        .wait("document.querySelector('#events h1').textContent === 'Watching for pictures like scene'")
        .await?;
    // The browser's own reader of server-sent events.
    let listen =
        "window.heard = []; window.source = new EventSource('v1/collections/inside/subscriptions/scene/stream');
        source.onmessage = ({ data }) => heard.push(JSON.parse(data).image_id); 1";
    browser.evaluate(listen).await?;
    for (id, arrived, heard) in [("one", "one", "one"), ("<b>", "<b>,one", "one,<b>")] {
        browser.evaluate(&format!("{COPY}('{id}')")).await?;
        browser
            .wait(&format!("{ARRIVED} === '{arrived}' && heard.join() === '{heard}'"))
            .await?;
    }
    accessibility::check(browser, "the live wall").await?;

    browser
        .open(&format!(
            "http://127.0.0.1:{port}/?collection=inside&like=scene&more=strip&less=%3Cb%3E"
        ))
        .await?;
    browser
        .wait(&format!(
            "{SHOWN} === 'one' && document.querySelector('.hit').hit.seed_id === 'scene'"
        ))
        .await?;
    Ok(())
}
