//! Tests zooming and downloading in the viewer.

use super::*;

/// Defines helpers, and records downloads in `window.saved` instead of writing them to disk.
const HELPERS: &str = "(() => {
    window.$ = (selector) => document.querySelector(selector);
    window.scale = () => Math.round($('#viewer[open] .zoom-layer').clientWidth / $('.hit-figure').clientWidth);
    window.left = () => $('.zoom-layer').getBoundingClientRect().left;
    window.touch = (type, pointerId, clientX) => $('.hit-figure').dispatchEvent(
        new PointerEvent(type, { pointerId, clientX, clientY: 200, pointerType: 'touch' }));

    const blobs = new Map();
    const { createObjectURL } = URL;
    URL.createObjectURL = (blob) => {
        const url = createObjectURL(blob);
        blobs.set(url, blob);
        return url;
    };
    HTMLAnchorElement.prototype.click = function () {
        window.saved = { name: this.download, size: blobs.get(this.href).size };
    };
})()";

/// Pairs of an action and a condition to wait for.
const ZOOM_STEPS: &[(&str, &str)] = &[
    ("$('#viewer [title=\"Zoom in\"]').click()", "scale() === 2"),
    ("$('#viewer [title=\"Zoom out\"]').click()", "scale() === 1"),
    (
        "touch('pointerdown', 8, 100); touch('pointerdown', 9, 150); touch('pointermove', 9, 250)",
        "scale() === 3",
    ),
    (
        "$('.hit-figure').dispatchEvent(new WheelEvent('wheel', { deltaY: 150 }))",
        "scale() === 2",
    ),
];

/// Expects the image `2024/a.png`, which is 900 pixels wide and has `file_bytes` bytes, in two collections: `photos`
/// with originals, and `other` without.
pub(crate) async fn check(address: &str, key: &str, file_bytes: usize) -> Result<()> {
    let Some(mut browser) = Browser::start(390, 800).await? else {
        return Ok(());
    };
    let url = format!("http://{address}/?show=2024/a.png");
    browser.open(&format!("{url}&collection=photos")).await?;
    browser.wait("document.activeElement.id === 'key-field'").await?;
    browser.type_text(key).await?;
    browser.press("Enter").await?;
    browser.evaluate(HELPERS).await?;
    browser.wait("$('.hit-figure img').naturalWidth === 512").await?;
    accessibility::check(&mut browser, "the viewer").await?;

    zoom_and_pan(&mut browser).await?;
    browser.evaluate("$('#download').click()").await?;
    let saved = browser.wait("window.saved").await?;
    ensure!(saved == json!({ "name": "a.png", "size": file_bytes }), "{saved}");

    // The URL still links to the image, and the viewer does not cover another view.
    browser.wait("location.search.includes('show=')").await?;
    browser.evaluate("location.hash = '#/labels'").await?;
    browser.wait("!$('#viewer').open").await?;

    browser.open(&format!("{url}&collection=other")).await?;
    browser
        .wait("document.querySelector('#download').textContent === 'Download thumbnail'")
        .await?;
    browser.evaluate(HELPERS).await?;
    browser.evaluate("$('#download').click()").await?;
    browser.wait("saved.name === 'a-thumbnail.jpg'").await?;
    browser.press("Escape").await?;
    browser.wait("document.activeElement.matches('.tile-button')").await?;

    // Requests were rejected until the key was entered.
    browser.problems.retain(|problem| !problem.contains("status of 401"));
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}

async fn zoom_and_pan(browser: &mut Browser) -> Result<()> {
    let center = [0.5, 0.5];
    // A drag without movement is a click.
    browser.drag(".hit-figure", center, center).await?;
    browser
        .wait("scale() > 1 && $('.hit-figure img').naturalWidth === 900")
        .await?;
    let left = browser.evaluate("left()").await?;
    browser.drag(".hit-figure", center, [0.3, 0.5]).await?;
    browser.wait(&format!("scale() > 1 && left() < {left}")).await?;

    for (key, scale) in [("0", 1), ("+", 2), ("ArrowRight", 2), ("-", 1), ("-", 1)] {
        browser.press(key).await?;
        browser.wait(&format!("scale() === {scale}")).await?;
    }
    for (action, condition) in ZOOM_STEPS {
        browser.evaluate(action).await?;
        browser.wait(condition).await?;
    }
    Ok(())
}
