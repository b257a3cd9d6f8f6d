//! Tests the map.

use super::*;

/// The number of pictures in view, once all points are loaded.
const IN_VIEW: &str = "(document.querySelector('#map-stage[aria-busy=false]')
    && Number(document.querySelector('#map-count').textContent.replace(/\\D/g, '')))";

/// Draws a lasso around the left half of the view.
const LASSO: &str = "(() => {
    const canvas = document.querySelector('#map canvas');
    const { left, top, width, bottom } = canvas.getBoundingClientRect();
    const corners = [[left, top], [left + width / 2, top], [left + width / 2, bottom], [left, bottom], [left, top]];
    corners.forEach(([clientX, clientY], i) => {
        const kind = { 0: 'pointerdown', 4: 'pointerup' }[i] ?? 'pointermove';
        canvas.dispatchEvent(new PointerEvent(kind, { clientX, clientY, pointerId: 1, shiftKey: true }));
    });
})()";

/// Whether the selection has exactly the pictures that the server has in the left half of the map.
const IS_LEFT_HALF: &str = "(async () => {
    const { selection } = await import('./page/selection.js');
    const { images } = await (await fetch('v1/collections/thousand/images?page_size=1000')).json();
    const xs = images.map(({ fields }) => fields['map.x']);
    const middle = (Math.min(...xs) + Math.max(...xs)) / 2;
    return images.every(({ id }, i) => Math.abs(xs[i] - middle) < 0.002 || selection.has(id) === xs[i] < middle);
})()";

/// Makes the collection seem endless: each page of a sample has new ids and a successor. Notes the filters in `asked`.
const ENDLESS: &str = "(() => {
    const { fetch } = window;
    window.asked = [];
    window.fetch = async (path, options) => {
        if (!options?.body?.includes?.('shuffled')) return fetch(path, options);
        const { filter } = JSON.parse(options.body);
        const page = asked.push(filter);
        const fields = () => ({ 'map.x': Math.random(), 'map.y': Math.random() });
        const images = Array.from({ length: 1000 }, (_, i) => ({ id: `${page}-${i}`, fields: fields() }));
        return Response.json({ images, next_page_token: 'more' });
    };
})()";

/// Expects the collection of `thousand_images.rs`.
pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    let page = format!("http://127.0.0.1:{port}/?collection=thousand");
    browser.open(&format!("{page}#/map")).await?;
    let command = browser
        .wait("document.querySelector('#map-offer:not([hidden]) code').textContent")
        .await?;
    ensure!(command == "omma collection add-field thousand map", "{command}");
    browser.evaluate("document.querySelector('#map-make').click()").await?;
    browser
        .wait(&format!(
            "{IN_VIEW} === 1000 && document.querySelector('#map-job').hidden"
        ))
        .await?;
    browser.wait("document.querySelector('#map-legend button')").await?;
    accessibility::check(browser, "the map").await?;
    browser.evaluate(LASSO).await?;
    browser
        .wait("document.querySelector('#selected:not([hidden]) b').textContent")
        .await?;
    ensure!(
        browser.evaluate(IS_LEFT_HALF).await? == true,
        "the lasso has selected other pictures"
    );

    browser
        .evaluate("document.querySelector('#map canvas').focus()")
        .await?;
    browser.press("Enter").await?;
    browser.wait("document.activeElement.matches('#viewer .main')").await?;
    browser.press("Enter").await?;
    browser
        .wait("document.querySelector('#map-found:not([hidden]) img') && location.hash === '#/map'")
        .await?;
    let filter =
        "document.querySelector('#filter').value = `id in ('1', '2')`; document.querySelector('#only').requestSubmit()";
    browser.evaluate(filter).await?;
    browser.wait(&format!("{IN_VIEW} === 2")).await?;
    browser.evaluate("document.querySelector('#to-wall').click()").await?;
    browser
        .wait(&format!(
            "document.querySelector('#map').hidden && /^[12](,[12])?$/.test({SHOWN})"
        ))
        .await?;
    only_samples(browser, &page).await
}

/// Checks that the map stops loading, and asks for a smaller area after a zoom.
async fn only_samples(browser: &mut Browser, page: &str) -> Result<()> {
    browser.open(page).await?;
    browser.wait("document.querySelectorAll('.hit').length > 10").await?;
    browser.evaluate(ENDLESS).await?;
    browser.evaluate("document.querySelector('#to-map').click()").await?;
    browser.wait(&format!("{IN_VIEW} && asked.length === 12")).await?;
    browser
        .evaluate("document.querySelector('#map canvas').focus()")
        .await?;
    browser.press("+").await?;
    browser
        .wait("document.querySelector('#map-sample').textContent === 'in view'")
        .await?;
    browser.press("+").await?;
    browser
        .wait(&format!(
            "{IN_VIEW} !== null && asked.length >= 20 && asked.at(-1) !== asked[0]"
        ))
        .await?;
    Ok(())
}
