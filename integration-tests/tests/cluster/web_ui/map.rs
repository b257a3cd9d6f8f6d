//! Tests the embedding map.

use super::*;

/// The number of images in view, once all points are loaded.
const COUNT_IN_VIEW: &str = "(document.querySelector('#map-stage[aria-busy=false]')
    && Number(document.querySelector('#map-count').textContent.replace(/\\D/g, '')))";

/// Draws a lasso around the left half of the view.
const DRAW_LASSO: &str = "(() => {
    const canvas = document.querySelector('#map canvas');
    const { left, top, width, bottom } = canvas.getBoundingClientRect();
    const corners = [[left, top], [left + width / 2, top], [left + width / 2, bottom], [left, bottom], [left, top]];
    corners.forEach(([clientX, clientY], i) => {
        const kind = { 0: 'pointerdown', 4: 'pointerup' }[i] ?? 'pointermove';
        canvas.dispatchEvent(new PointerEvent(kind, { clientX, clientY, pointerId: 1, shiftKey: true }));
    });
})()";

/// Checks that exactly the images in the left half of the map are selected.
const IS_LEFT_HALF_SELECTED: &str = "(async () => {
    const { selection } = await import('./assets/selection.js');
    const { images } = await (await fetch('v1/collections/thousand/images?page_size=1000')).json();
    const xs = images.map(({ fields }) => fields['map.x']);
    const middle = (Math.min(...xs) + Math.max(...xs)) / 2;
    return images.every(({ id }, i) => Math.abs(xs[i] - middle) < 0.002 || selection.has(id) === xs[i] < middle);
})()";

/// Simulates an infinite collection, in which every page has new IDs. Records the request filters in `window.filters`.
const MOCK_INFINITE_COLLECTION: &str = "(() => {
    const { fetch } = window;
    window.filters = [];
    window.fetch = async (path, options) => {
        if (!options?.body?.includes?.('shuffled')) return fetch(path, options);
        const { filter } = JSON.parse(options.body);
        const page = filters.push(filter);
        const fields = () => ({ 'map.x': Math.random(), 'map.y': Math.random() });
        const images = Array.from({ length: 1000 }, (_, i) => ({ id: `${page}-${i}`, fields: fields() }));
        return Response.json({ images, next_page_token: 'more' });
    };
})()";

/// Fills the selection up to its limit.
const FILL_SELECTION: &str = "import('./assets/selection.js')
    .then(({ selection, MAX_SELECTED }) => selection.add(Array.from({ length: MAX_SELECTED }, (_, i) => `x${i}`)))";

/// The position of the focused image in the selection grid, such as "2 of 500".
const FOCUSED_POSITION: &str = "[document.activeElement.closest('#map-selection li')]
    .map((tile) => `${tile.ariaPosInSet} of ${tile.ariaSetSize}`).join()";

/// Opens and closes the export dialog, and returns its Python code.
const EXPORTED_CODE: &str = "document.querySelector('#export-selection').click();
    document.querySelector('#export').close();
    document.querySelector('#export-code').value";

/// Expects the collection that `thousand_images.rs` creates, with the labels from `labels.rs`.
pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    let url = format!("http://127.0.0.1:{port}/?collection=thousand");
    browser.open(&format!("{url}#/map")).await?;
    let command = browser
        .wait("document.querySelector('#map-setup:not([hidden]) code').textContent")
        .await?;
    let prefix = "omma collection add-field -c thousand map --endpoint http";
    ensure!(command.as_str().unwrap_or_default().starts_with(prefix), "{command}");

    browser
        .evaluate("document.querySelector('#map-create').click()")
        .await?;
    browser
        .wait(&format!(
            "{COUNT_IN_VIEW} === 1000 && document.querySelector('#map-job').hidden"
        ))
        .await?;
    let name = browser
        .wait("document.querySelector('#map-legend button').value")
        .await?;
    ensure!(name == "hat", "clusters should be named after their labels: {name}");
    accessibility::check(browser, "the map").await?;

    browser.evaluate(DRAW_LASSO).await?;
    browser
        .wait("document.querySelector('#selection-bar:not([hidden]) b').textContent")
        .await?;
    ensure!(
        browser.evaluate(IS_LEFT_HALF_SELECTED).await? == true,
        "the lasso selected the wrong images"
    );
    selection_grid(browser).await?;
    largest_selection(browser).await?;

    browser
        .evaluate("document.querySelector('#map canvas').focus()")
        .await?;
    browser.press("Enter").await?;
    browser
        .wait("document.activeElement.matches('#viewer .primary')")
        .await?;
    browser.press("Enter").await?;
    browser
        .wait("document.querySelector('#map-search:not([hidden]) img') && location.hash === '#/map'")
        .await?;

    let filter = "document.querySelector('#filter').value = `id in ('1', '2')`; document.querySelector('#filter-form').requestSubmit()";
    browser.evaluate(filter).await?;
    browser.wait(&format!("{COUNT_IN_VIEW} === 2")).await?;
    browser.evaluate("document.querySelector('#to-grid').click()").await?;
    browser
        .wait(&format!(
            "document.querySelector('#map').hidden && /^[12](,[12])?$/.test({DISPLAYED_IDS})"
        ))
        .await?;
    bounded_sampling(browser, &url).await
}

/// Checks that the selected images are shown, that the viewer steps through them, and that they can be exported.
async fn selection_grid(browser: &mut Browser) -> Result<()> {
    let second_id = browser
        .wait("document.querySelector('#map-selection li:nth-child(2) img').alt")
        .await?;
    accessibility::check(browser, "the map with a selection").await?;
    let code = browser.evaluate(EXPORTED_CODE).await?;
    let quoted_id = second_id.to_string();
    ensure!(code.as_str().is_some_and(|code| code.contains(&quoted_id)), "{code}");

    browser
        .evaluate("document.querySelector('#map-selection .open-image').focus()")
        .await?;
    browser.press("Enter").await?;
    browser.wait("document.querySelector('#viewer').open").await?;
    browser.press("ArrowRight").await?;
    browser
        .wait(&format!(
            "new URLSearchParams(location.search).get('show') === {quoted_id}"
        ))
        .await?;
    browser.press("Escape").await?;
    browser.wait(&format!("{FOCUSED_POSITION}.startsWith('2 of')")).await?;
    Ok(())
}

/// Checks that the selection grid renders only the images in view. Expects the focus to be in the grid.
async fn largest_selection(browser: &mut Browser) -> Result<()> {
    browser.evaluate(FILL_SELECTION).await?;
    for (key, position) in [("End", "100000 of 100000"), (" ", "99999 of 99999")] {
        browser.press(key).await?;
        browser.wait(&format!("{FOCUSED_POSITION} === '{position}'")).await?;
    }
    browser
        .wait("document.querySelectorAll('#map-selection li').length < 100")
        .await?;
    let code = browser.evaluate(EXPORTED_CODE).await?;
    ensure!(code.as_str().is_some_and(|code| code.contains("thousand-ids.txt")));

    browser.press("Escape").await?;
    browser.wait("document.querySelector('#map-selection').hidden").await?;
    Ok(())
}

/// Checks that the map loads only a bounded sample, and requests a smaller area after zooming in.
async fn bounded_sampling(browser: &mut Browser, url: &str) -> Result<()> {
    browser.open(url).await?;
    browser.wait("document.querySelectorAll('.hit').length > 10").await?;
    browser.evaluate(MOCK_INFINITE_COLLECTION).await?;
    browser.evaluate("document.querySelector('#to-map').click()").await?;
    browser
        .wait(&format!("{COUNT_IN_VIEW} && filters.length === 12"))
        .await?;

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
            "{COUNT_IN_VIEW} !== null && filters.length >= 20 && filters.at(-1) !== filters[0]"
        ))
        .await?;
    Ok(())
}
