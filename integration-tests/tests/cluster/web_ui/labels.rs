//! Tests the label review.

use serde_json::Value;

use super::*;

/// Labels the images 1 to 4 as "cap", and all others as "hat".
const SET_LABELS: &str = "(async () => {
    const { fetchJson, jsonPost, listImages } = await import('./assets/api.js');
    const { images } = await listImages('thousand', { page_size: 1000 });
    const updates = images.map(({ id }) => ({ id, set: { label: /^[1-4]$/.test(id) ? 'cap' : 'hat' } }));
    await fetchJson('v1/collections/thousand/update', jsonPost({ updates }));
})()";

/// Simulates an API key without write permission.
const MOCK_READ_ONLY_KEY: &str = "(async () => {
    const { auth } = await import('./assets/api.js');
    Object.defineProperty(auth, 'key', { value: 'reader' });
    const { fetch } = window;
    window.fetch = async (path, options) => {
        delete options?.headers?.authorization;
        return path.endsWith('/update') ? Response.json({}, { status: 403 }) : fetch(path, options);
    };
})()";

const OPEN_TAB: &str = "document.querySelector('#to-labels').click()";

/// Expects the collection that `thousand_images.rs` creates, and labels its images.
pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    let url = format!("http://127.0.0.1:{port}/?collection=thousand");
    open_images(browser, &url).await?;
    browser.evaluate(SET_LABELS).await?;
    browser.evaluate(OPEN_TAB).await?;
    add_field(browser).await?;
    decide_and_undo(browser).await?;
    concurrent_change(browser).await?;

    // Of the four images, one was accepted and one was kept. They do not come back after a reload.
    open_images(browser, &url).await?;
    browser.evaluate(MOCK_READ_ONLY_KEY).await?;
    browser.evaluate(OPEN_TAB).await?;
    wait_for_position(browser, "1 of 2").await?;

    let keys = "[...document.querySelectorAll('#labels .key:not([hidden])')].map((key) => key.ariaKeyShortcuts).join()";
    let keys = browser.evaluate(keys).await?;
    ensure!(keys == "P,N", "a read-only key should only allow browsing: {keys}");
    browser.press("ArrowRight").await?;
    wait_for_position(browser, "2 of 2").await?;
    open_images(browser, &url).await
}

async fn add_field(browser: &mut Browser) -> Result<()> {
    let command = browser
        .wait("document.querySelector('#mislabeled-setup:not([hidden]):has(option) code').textContent")
        .await?;
    let prefix = "omma collection add-field -c thousand mislabeled --labels label --endpoint http";
    ensure!(command.as_str().unwrap_or_default().starts_with(prefix), "{command}");
    accessibility::check(browser, "the prompt to check labels").await?;

    browser
        .evaluate("document.querySelector('#mislabeled-create').click()")
        .await?;
    wait_for_position(browser, "1 of 4").await?;
    browser
        .wait("/cap.*→.*hat/.test(document.querySelector('.label-comparison').textContent)")
        .await?;
    accessibility::check(browser, "the label review").await
}

async fn decide_and_undo(browser: &mut Browser) -> Result<()> {
    let first = wait_for_position(browser, "1 of 4").await?;
    for (key, position, expected) in [
        ("a", "2 of 4", json!(["hat", "hat"])),
        ("p", "1 of 4", json!(["hat", "hat"])),
        ("k", "2 of 4", json!(["cap", "cap"])),
        ("u", "1 of 4", json!(["hat", "hat"])),
        ("n", "2 of 4", json!(["hat", "hat"])),
        ("u", "1 of 4", json!(["cap", null])),
        ("a", "2 of 4", json!(["hat", "hat"])),
    ] {
        browser.press(key).await?;
        wait_for_position(browser, position).await?;
        let stored = stored_labels(browser, &first).await?;
        ensure!(stored == expected, "after {key}: {stored}, not {expected}");
    }
    browser.press("k").await
}

/// Checks that a decision does not overwrite a label that another client has changed.
async fn concurrent_change(browser: &mut Browser) -> Result<()> {
    let id = wait_for_position(browser, "3 of 4").await?;
    let body = json!({ "updates": [{ "id": id, "set": { "label": "beret" } }] });
    let update = format!(
        "import('./assets/api.js').then((api) => api.fetchJson('v1/collections/thousand/update', api.jsonPost({body})))"
    );
    browser.evaluate(&update).await?;

    browser.press("a").await?;
    browser
        .wait("document.querySelector('#labels .error-message').textContent.includes('has changed this label')")
        .await?;
    ensure!(stored_labels(browser, &id).await? == json!(["beret", null]));
    Ok(())
}

async fn open_images(browser: &mut Browser, url: &str) -> Result<()> {
    browser.open(url).await?;
    browser
        .wait("location.href.endsWith('=thousand') && document.querySelectorAll('.hit').length > 10")
        .await?;
    Ok(())
}

/// Waits until the review is idle at a position such as "1 of 4", and returns the ID of the image.
async fn wait_for_position(browser: &mut Browser, position: &str) -> Result<Value> {
    let image_id = format!(
        "document.querySelector('[aria-busy=false] #label-position').textContent === '{position}'
            && document.querySelector('.label-image img').alt"
    );
    browser.wait(&image_id).await
}

/// Returns an image's attributes `label` and `label_reviewed`.
async fn stored_labels(browser: &mut Browser, id: &Value) -> Result<Value> {
    let labels = format!(
        "fetch('v1/collections/thousand/images/' + {id}).then((response) => response.json())
            .then(({{ attributes }}) => [attributes.label, attributes.label_reviewed ?? null])"
    );
    browser.evaluate(&labels).await
}
