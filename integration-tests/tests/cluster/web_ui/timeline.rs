//! Tests the timeline, the orders, and the selection.

use super::*;

/// Stores four pictures, of which `c` has no date. The server has no originals of them.
const STORE: &str = r#"fetch('v1/collections/timed', { method: 'PUT' }).then(async () => {
    for (const [id, day] of [['a', '2019-07-31'], ['b', '2020-02-01'], ['c'], ['d', '2019-07-02']]) {
        const canvas = new OffscreenCanvas(640, 480);
        canvas.getContext('2d').fillText(id, 9, 30);
        const query = day ? `?taken=${day}T00:00:00Z` : '';
        await fetch(`v1/collections/timed/images/${id}${query}`, { method: 'PUT', body: await canvas.convertToBlob() });
    }
})"#;

/// What the steps below use.
const HELPERS: &str = r#"
    window.one = (selector) => document.querySelector(selector);
    window.texts = (selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent).join();
    window.ids = (selector) => [...document.querySelectorAll(selector)].map(({ hit }) => hit.id).join();
    window.click = (id, keys) => one(`.show:has([alt="${id}"])`).dispatchEvent(new MouseEvent('click', { bubbles: true, ...keys }));
    window.order = (value) => Object.assign(one('#order'), { value }).dispatchEvent(new Event('change'));
    window.narrow = (value) => Object.assign(one('#filter'), { value }).form.requestSubmit();
    window.key = (key) => one('#scrubber').dispatchEvent(new KeyboardEvent('keydown', { key }));
    true"#;

/// Each step is an action, and what must become true after it.
const FEW: &[(&str, &str)] = &[
    (
        "0",
        "ids('.row .hit') === 'b,a,d,c' && texts('.month h2') === 'February 2020,July 2019,Without a date'",
    ),
    (
        "narrow('taken = 2019-07')",
        "ids('.hit') === 'a,d' && texts('#count') === '2 of 4 pictures'",
    ),
    ("narrow('')", "ids('.hit') === 'b,a,d,c'"),
    (
        "order('taken')",
        "ids('#hits .hit') === 'd,a,b,c' && texts('.under').startsWith('2 Jul 2019,')",
    ),
    ("history.back()", "ids('.row .hit') === 'b,a,d,c'"),
    (
        "click('d')",
        "texts('#only-small').includes('omma serve --originals timed=FOLDER')",
    ),
    (
        "one('[title=\"Next picture\"]').click()",
        "texts('#viewer-name') === 'c'",
    ),
    (
        "one('#viewer .close').click()",
        "document.activeElement.closest('.hit').hit.id === 'c'",
    ),
    ("click('b', { ctrlKey: true })", "texts('#selected b') === '1 selected'"),
    ("click('d', { shiftKey: true })", "ids('.picked') === 'b,a,d'"),
    ("one('#selected .plain').click()", "one('#set').open"),
    (
        "one('#set-name').value = 'stars'; one('#set-value').value = '5'; one('#set .main').click()",
        "!one('#set').open",
    ),
    (
        "narrow('stars > 4')",
        "ids('.hit') === 'b,a,d' && texts('#count') === '3 of 4 pictures'",
    ),
    ("narrow('')", "ids('.hit') === 'b,a,d,c' && ids('.picked') === 'b,a,d'"),
    (
        "one('#selected .main').click()",
        "ids('#hits .hit') === 'c' && one('#selected').hidden",
    ),
    (
        "one('#text').value = 'a zebra'; one('#ask').requestSubmit()",
        "ids('#hits .dim').length === 7",
    ),
    ("order('-taken')", "ids('#hits .hit') === 'b,a,d,c'"),
    ("order('taken')", "ids('#hits .hit') === 'd,a,b,c'"),
];

/// After a drag into the month with 300,000 pictures. `seen()` is null while the window has a gap.
const MILLION: &[(&str, &str)] = &[
    ("0", "seen()[0] > 150000 && seen()[0] < 250000"),
    (
        "window.was = seen()[0]; scrollBy(0, -1000)",
        "seen()[0] < was && seen()[0] > was - 100",
    ),
    ("scrollBy(0, 1000)", "seen()[0] === was"),
    ("key('End')", "seen()[0] > 1e6"),
    ("key('ArrowUp')", "seen()[0] === 1e6"),
    ("scrollBy(0, -300)", "seen().includes(999999) && seen().includes(1e6)"),
    ("scrollTo(0, 0)", "seen()[0] === 0"),
    ("0", "listed < 5000 && document.querySelectorAll('.hit').length < 200"),
];

async fn take(browser: &mut Browser, steps: &[(&str, &str)]) -> Result<()> {
    for (action, condition) in steps {
        browser.evaluate(action).await?;
        browser.wait(condition).await?;
    }
    Ok(())
}

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(STORE).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=timed"))
        .await?;
    browser.wait("document.querySelector('.row .hit') !== null").await?;
    accessibility::check(browser, "the timeline").await?;
    browser.evaluate(HELPERS).await?;
    take(browser, FEW).await?;
    browser.evaluate(include_str!("million.js")).await?;
    take(browser, &[("one('#home').click()", "seen()[0] === 0")]).await?;
    browser.drag("#scrubber", [0.5, 0.9], [0.5, 0.2]).await?;
    take(browser, MILLION).await?;
    // An open page would go on asking for the collection.
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=pictures"))
        .await?;
    browser
        .evaluate("fetch('v1/collections/timed', { method: 'DELETE' })")
        .await?;
    Ok(())
}
