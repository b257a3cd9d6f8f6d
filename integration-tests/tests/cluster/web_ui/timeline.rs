//! Tests the timeline, sorting and selection.

use super::*;

/// Stores four images without originals. Only `c` has no date.
const CREATE_COLLECTION: &str = r#"fetch('v1/collections/timed', { method: 'PUT' }).then(async () => {
    for (const [id, day] of [['a', '2019-07-31'], ['b', '2020-02-01'], ['c'], ['d', '2019-07-02']]) {
        const canvas = new OffscreenCanvas(640, 480);
        canvas.getContext('2d').fillText(id, 9, 30);
        const query = day ? `?taken=${day}T00:00:00Z` : '';
        await fetch(`v1/collections/timed/images/${id}${query}`, { method: 'PUT', body: await canvas.convertToBlob() });
    }
})"#;

/// JavaScript helpers for the test steps.
pub(super) const HELPERS: &str = r#"
    window.$ = (selector) => document.querySelector(selector);
    window.texts = (selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent).join();
    window.ids = (selector) => [...document.querySelectorAll(selector)].map(({ hit }) => hit.id).join();
    window.click = (id, keys) => $(`.tile-button:has([alt="${id}"])`).dispatchEvent(new MouseEvent('click', { bubbles: true, ...keys }));
    window.order = (value) => Object.assign($('#order'), { value }).dispatchEvent(new Event('change'));
    window.setFilter = (value) => Object.assign($('#filter'), { value }).form.requestSubmit();
    window.key = (key) => $('#scrubber').dispatchEvent(new KeyboardEvent('keydown', { key }));
    true"#;

/// Pairs of an action and a condition to wait for. The action `0` does nothing.
const SMALL_COLLECTION_STEPS: &[(&str, &str)] = &[
    (
        "0",
        "ids('.row .hit') === 'b,a,d,c' && texts('.month h2') === 'February 2020,July 2019,No date'",
    ),
    (
        "setFilter('taken = 2019-07')",
        "ids('.hit') === 'a,d' && texts('#count') === '2 of 4 images'",
    ),
    ("setFilter('')", "ids('.hit') === 'b,a,d,c'"),
    (
        "order('taken')",
        "ids('#hits .hit') === 'd,a,b,c' && texts('.caption').startsWith('2 Jul 2019,')",
    ),
    ("history.back()", "ids('.row .hit') === 'b,a,d,c'"),
    (
        "click('d')",
        "texts('#thumbnail-notice').includes('omma serve --originals timed=FOLDER')",
    ),
    ("$('[title=\"Next\"]').click()", "texts('#viewer-name') === 'c'"),
    (
        "$('#viewer .close').click()",
        "document.activeElement.closest('.hit').hit.id === 'c'",
    ),
    (
        "click('b', { ctrlKey: true })",
        "texts('#selection-bar b') === '1 selected'",
    ),
    ("click('d', { shiftKey: true })", "ids('.is-selected') === 'b,a,d'"),
    ("$('#selection-bar .plain').click()", "$('#set-attribute').open"),
    (
        "$('#set-name').value = 'stars'; $('#set-value').value = '5'; $('#set-value').form.oninput()",
        "!$('#set-attribute .primary').disabled",
    ),
    (
        "$('#set-attribute .primary').click()",
        "texts('#change-notice span') === 'Set stars on 3 images.' && $('#selection-bar').hidden",
    ),
    (
        "setFilter('stars > 4')",
        "ids('.hit') === 'b,a,d' && texts('#count') === '3 of 4 images'",
    ),
    (
        "click('b', { ctrlKey: true }); click('a', { ctrlKey: true }); click('d', { ctrlKey: true })",
        "texts('#selection-bar b') === '3 selected'",
    ),
    (
        "setFilter('')",
        "ids('.hit') === 'b,a,d,c' && ids('.is-selected') === 'b,a,d'",
    ),
    (
        "$('#selection-bar .primary').click()",
        "ids('#hits .hit') === 'c' && $('#selection-bar').hidden",
    ),
    (
        "$('#text').value = 'a zebra'; $('#search-form').requestSubmit()",
        "ids('#hits .less-relevant').length === 7",
    ),
    ("order('-taken')", "ids('#hits .hit') === 'b,a,d,c'"),
    ("order('taken')", "ids('#hits .hit') === 'd,a,b,c'"),
];

/// The steps that follow scrubbing to the month with 300,000 images. See `million.js`.
const LARGE_COLLECTION_STEPS: &[(&str, &str)] = &[
    ("0", "visibleIndexes()[0] > 150000 && visibleIndexes()[0] < 250000"),
    (
        "window.start = visibleIndexes()[0]; scrollBy(0, -1000)",
        "visibleIndexes()[0] < start && visibleIndexes()[0] > start - 100",
    ),
    ("scrollBy(0, 1000)", "visibleIndexes()[0] === start"),
    ("key('End')", "visibleIndexes()[0] > 1e6"),
    ("key('ArrowUp')", "visibleIndexes()[0] === 1e6"),
    (
        "scrollBy(0, -300)",
        "visibleIndexes().includes(999999) && visibleIndexes().includes(1e6)",
    ),
    ("scrollTo(0, 0)", "visibleIndexes()[0] === 0"),
    (
        "0",
        "listedCount < 5000 && document.querySelectorAll('.hit').length < 200",
    ),
];

pub(super) async fn run_steps(browser: &mut Browser, steps: &[(&str, &str)]) -> Result<()> {
    for (action, condition) in steps {
        browser.evaluate(action).await?;
        browser.wait(condition).await?;
    }
    Ok(())
}

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(CREATE_COLLECTION).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=timed"))
        .await?;
    browser.wait("document.querySelector('.row .hit') !== null").await?;
    accessibility::check(browser, "the timeline").await?;
    browser.evaluate(HELPERS).await?;
    run_steps(browser, SMALL_COLLECTION_STEPS).await?;

    browser.evaluate(include_str!("million.js")).await?;
    run_steps(browser, &[("$('#home').click()", "visibleIndexes()[0] === 0")]).await?;
    browser.drag("#scrubber", [0.5, 0.9], [0.5, 0.2]).await?;
    run_steps(browser, LARGE_COLLECTION_STEPS).await?;

    // Navigate away first, because the web UI would keep polling the deleted collection.
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=samples"))
        .await?;
    browser
        .evaluate("fetch('v1/collections/timed', { method: 'DELETE' })")
        .await?;
    Ok(())
}
