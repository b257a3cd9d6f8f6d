//! Tests that the web UI follows a collection that is being filled, without a reload.

use super::*;

/// Defines helpers, and adds `window.fake` to the server's responses about activities.
const HELPERS: &str = "(() => {
    window.$ = (selector) => document.querySelector(selector);
    window.fake = { activities: [], collection: {} };
    window.searchCount = 0;
    const { fetch } = window;
    window.fetch = async (path, options) => {
        const response = await fetch(path, options);
        if (path.includes('/search')) searchCount += 1;
        if (!path.endsWith('/activities')) return response;
        const { collection } = await response.json();
        return Response.json({ activities: fake.activities, collection: { ...collection, ...fake.collection } });
    };
    window.store = async (id) => {
        const canvas = new OffscreenCanvas(64, 64);
        canvas.getContext('2d').fillText(id, 9, 30);
        await fetch(`v1/collections/growing/images/${id}`, { method: 'PUT', body: await canvas.convertToBlob() });
    };
})()";

/// Pairs of an action and a condition to wait for.
const STEPS: &[(&str, &str)] = &[
    (
        "fake.activities = [{ kind: 'indexing', done: 1, total: 2 }]",
        "$('#activities').innerText.includes('1 of 2 files') && !$('#panel').innerText.includes('omma index')",
    ),
    ("store('a')", "$('.hit') && !$('#search-form').hidden"),
    ("store('b')", "$('.hit + .hit') && $('#count').innerText === '2 images'"),
    (
        "$('#text').value = 'zebra'; $('#search-form').requestSubmit()",
        "$('#model-hint code').innerText.startsWith('omma collection add-model siglip2 -c growing')",
    ),
    (
        "fake.activities = [{ kind: 'downloading_model', done: 2e7, total: 4e8 }]",
        "$('#activities').innerText.includes('20 MB of 400 MB') && $('#model-hint').innerText.includes('on its way')",
    ),
    ("fake.collection.default_field = 'better'", "searchCount === 2"),
];

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser
        .evaluate("fetch('v1/collections/growing', { method: 'PUT' })")
        .await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=growing"))
        .await?;
    browser.wait("document.querySelector('#panel.empty') !== null").await?;
    browser.evaluate(HELPERS).await?;
    for (action, condition) in STEPS {
        browser.evaluate(action).await?;
        browser.wait(condition).await?;
    }
    accessibility::check(browser, "a search while a model is downloaded").await?;

    // Navigate away first, because the web UI would keep polling the deleted collection.
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=samples"))
        .await?;
    browser.wait(&format!("!window.fake && {DISPLAYED_IDS}")).await?;
    browser
        .evaluate("fetch('v1/collections/growing', { method: 'DELETE' })")
        .await?;
    Ok(())
}
