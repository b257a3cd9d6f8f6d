//! Tests the web page in a real browser.

mod boxes;
mod duplicates;
mod live;
mod map;
pub(crate) mod models;
mod timeline;

use anyhow::{Result, ensure};
use omma_client::Omma;
use serde_json::json;

use crate::browser::Browser;
use crate::{accessibility, thousand_images};

/// The ids of the visible pictures, in their order.
const SHOWN: &str = "[...document.querySelectorAll('.hit')].map((tile) => tile.hit.id).join()";

/// Drops a stored picture on the page, as a file.
const DROP: &str =
    "fetch('v1/collections/pictures/images/%3Cscript%3E/thumbnail').then((answer) => answer.blob()).then((blob) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([blob], 'dropped.jpg', { type: 'image/jpeg' }));
    for (const name of ['dragenter', 'dragover', 'drop']) {
        document.body.dispatchEvent(new DragEvent(name, { dataTransfer, bubbles: true, cancelable: true }));
    }
})";

/// Delays all further answers to searches until `release()` is called.
const HOLD: &str = "(() => {
    const { fetch } = window;
    window.fetch = async (...asked) => {
        const answer = await fetch(...asked);
        if (asked[0].includes('/search')) await new Promise((resolve) => { window.release = resolve; });
        return answer;
    };
})()";

/// Expects a collection `pictures` with some pictures; one is called `<script>`, and some have a `color`.
pub(crate) async fn check(port: u16, omma: &Omma) -> Result<()> {
    let Some(mut browser) = Browser::start(1280, 900).await? else {
        return Ok(());
    };
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=pictures"))
        .await?;
    browser.wait("document.querySelectorAll('.hit img').length > 3").await?;
    accessibility::check(&mut browser, "all pictures").await?;
    find_and_crop(&mut browser).await?;
    accessibility::check(&mut browser, "a search").await?;
    filter(&mut browser).await?;
    by_keyboard(&mut browser).await?;
    type_without_focus(&mut browser).await?;
    unknown_words(&mut browser, port).await?;
    dates_and_negations(&mut browser, port).await?;
    browser.evaluate("location.hash = '#/cluster'").await?;
    browser
        .wait("document.querySelector('#cluster h1').textContent === 'All is well'")
        .await?;
    browser
        .wait("document.querySelector('#cluster').innerText.includes('half within')")
        .await?;
    accessibility::check(&mut browser, "the cluster").await?;
    thousand_images::check(&mut browser, port, omma).await?;
    timeline::check(&mut browser, port).await?;
    duplicates::check(&mut browser, port).await?;
    boxes::check(&mut browser, port).await?;
    live::check(&mut browser, port).await?;
    map::check(&mut browser, port).await?;
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}

async fn find_and_crop(browser: &mut Browser) -> Result<()> {
    browser.evaluate(DROP).await?;
    let found = browser
        .wait(&format!("document.querySelector('.picture') && {SHOWN}"))
        .await?;
    ensure!(
        found.as_str().is_some_and(|ids| ids.starts_with("<script>,")),
        "a picture finds itself: {found}"
    );
    ensure!(
        browser.evaluate("document.querySelectorAll('script').length").await? == 1,
        "an id became markup"
    );
    let count = "performance.getEntriesByType('resource').filter(({ name }) => name.includes('/search')).length";
    let before = browser.evaluate(count).await?;
    browser.drag(".picture", [0.1, 0.1], [0.5, 0.5]).await?;
    browser.wait("!document.querySelector('#whole').hidden").await?;
    browser.wait(&format!("{count} > {before}")).await?;
    browser.evaluate("document.querySelector('#whole').click()").await?;
    browser.wait(&format!("{SHOWN} === {found}")).await?;
    Ok(())
}

async fn filter(browser: &mut Browser) -> Result<()> {
    browser.evaluate("document.querySelector('#filter').focus()").await?;
    browser.wait("document.querySelector('#facets button')").await?;
    browser
        .evaluate("[...document.querySelectorAll('#facets button')].find((b) => b.textContent === 'blue').click()")
        .await?;
    browser.wait("document.querySelectorAll('.hit').length === 1").await?;
    let address = browser
        .evaluate("new URLSearchParams(location.search).get('filter')")
        .await?;
    ensure!(address == "color = 'blue'", "{address}");
    browser
        .evaluate("document.querySelector('#filter').value = ''; document.querySelector('#only').requestSubmit()")
        .await?;
    browser.wait("document.querySelectorAll('.hit').length > 3").await?;
    browser.evaluate("document.querySelector('#filter').focus()").await?;
    browser
        .wait("document.querySelector('#facets:not([hidden]) button')")
        .await?;
    browser.evaluate("document.querySelector('#filter').value = ''").await?;
    browser.write("bl").await?;
    browser
        .wait("document.querySelector('#facets.typed button').textContent === 'blue'")
        .await?;
    browser
        .evaluate("document.querySelector('#only').requestSubmit()")
        .await?;
    browser.wait("document.querySelectorAll('.hit').length === 1").await?;
    browser
        .evaluate("document.querySelector('#filter').value = ''; document.querySelector('#only').requestSubmit()")
        .await?;
    browser.wait("document.querySelectorAll('.hit').length > 3").await?;
    let misspelled =
        "document.querySelector('#filter').value = `colur = 'red'`; document.querySelector('#only').requestSubmit()";
    browser.evaluate(misspelled).await?;
    let said = browser
        .wait("document.querySelector('#filter-error:not([hidden])').textContent")
        .await?;
    ensure!(
        said == "No picture has an attribute colur. There are color, price, bytes, format, height, quality and width.",
        "{said}"
    );
    browser
        .evaluate("document.querySelector('#filter').value = ''; document.querySelector('#only').requestSubmit()")
        .await?;
    browser.wait("document.querySelectorAll('.hit').length > 3").await?;
    Ok(())
}

async fn by_keyboard(browser: &mut Browser) -> Result<()> {
    let focused = "document.activeElement.closest('.hit').hit.id";
    browser.evaluate("document.querySelector('.show').focus()").await?;
    let first = browser.wait(focused).await?;
    browser.press("ArrowRight").await?;
    let second = browser.wait(&format!("{focused} !== {first} && {focused}")).await?;
    browser.evaluate("document.activeElement.click()").await?;
    let name = "document.querySelector('#viewer[open] #viewer-name').textContent";
    ensure!(browser.wait(name).await? == second);
    browser.press("ArrowLeft").await?;
    browser.wait(&format!("{name} === {first}")).await?;
    browser.press("Escape").await?;
    browser.wait("!document.querySelector('#viewer').open").await?;
    browser.wait(&format!("{focused} === {first}")).await?;
    browser.press("Enter").await?;
    browser.wait("document.activeElement.matches('#viewer .main')").await?;
    browser.press("Enter").await?;
    let like = browser.wait("new URLSearchParams(location.search).get('like')").await?;
    ensure!(like == first, "{}", json!([like, first]));
    Ok(())
}

/// Checks that typed letters go into the search field wherever the focus is, and that answers do not change the typed text.
async fn type_without_focus(browser: &mut Browser) -> Result<()> {
    let written = "document.activeElement.id === 'text' && document.activeElement.value";
    let held = "typeof release === 'function'";
    let like = "document.querySelector('.picture img').alt === new URLSearchParams(location.search).get('like')";
    browser.wait(like).await?;
    browser.evaluate(HOLD).await?;
    browser.evaluate("document.querySelector('.show').focus()").await?;
    browser.write("vase").await?;
    browser.press("Enter").await?;
    browser.wait(held).await?;
    browser.write(" on a").await?;
    browser.evaluate("release()").await?;
    browser.wait("document.querySelector('#panel.strip')").await?;
    let after_words = browser.evaluate(written).await?;
    ensure!(after_words == "vase on a", "{after_words}");
    let said = browser.evaluate("document.querySelector('#sum').textContent").await?;
    ensure!(said == "Nothing fits well.", "no picture shows a vase: {said}");
    let dimmed =
        "[...document.querySelectorAll('.hit')].every((tile) => tile.matches('.dim') && tile.hit.relevance < 0.5)";
    ensure!(
        browser.evaluate(dimmed).await? == true,
        "pictures that do not fit are dimmed"
    );
    browser
        .evaluate("delete window.release; document.querySelector('[data-act=like]').click()")
        .await?;
    browser.wait(held).await?;
    browser.write(" table").await?;
    browser.evaluate("release()").await?;
    browser.wait("document.querySelector('#panel.query')").await?;
    let after_picture = browser.evaluate(written).await?;
    ensure!(after_picture == "vase on a table", "{after_picture}");
    Ok(())
}

/// Checks that a date among the words is shown and can be removed, and that a negation is named.
async fn dates_and_negations(browser: &mut Browser, port: u16) -> Result<()> {
    const STORE: &str = "fetch('v1/collections/dated', { method: 'PUT' }).then(() => Promise.all(['2019', '2020'].map(async (year) => {
        const canvas = new OffscreenCanvas(64, 64);
        canvas.getContext('2d').fillText(year, 9, 30);
        const picture = (await canvas.convertToBlob().then((blob) => blob.bytes())).reduce((all, byte) => all + String.fromCharCode(byte), '');
        const body = JSON.stringify({ picture: btoa(picture), attributes: { taken: { time: `${year}-07-01T00:00:00Z` } } });
        await fetch(`v1/collections/dated/images/${year}`, { method: 'PUT', body, headers: { 'content-type': 'application/json' } });
    })))";
    browser.evaluate(STORE).await?;
    browser
        .open(&format!(
            "http://127.0.0.1:{port}/?collection=dated&text=dog+without+a+hat+2019"
        ))
        .await?;
    browser
        .wait(&format!(
            "{SHOWN} === '2019' && document.querySelector('#notice').textContent.includes('“a hat”')"
        ))
        .await?;
    browser
        .evaluate("document.querySelector('[aria-label=\"Remove the date\"]').click()")
        .await?;
    browser
        .wait(&format!("{SHOWN}.length === 9 && !document.querySelector('.chip')"))
        .await?;
    // An open page would go on asking for the collection.
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=pictures"))
        .await?;
    browser
        .evaluate("fetch('v1/collections/dated', { method: 'DELETE' })")
        .await?;
    Ok(())
}

/// Checks that unknown words lead to the command that helps, whether the search finds nothing or goes on without them.
async fn unknown_words(browser: &mut Browser, port: u16) -> Result<()> {
    const ADD_MODEL: &str = "omma collection add-model pictures siglip2";
    for text in ["a+quokka+and+a+cat", "Hund"] {
        browser
            .open(&format!("http://127.0.0.1:{port}/?collection=pictures&text={text}"))
            .await?;
        let command = browser
            .wait("document.querySelector('#notice:not([hidden]) code').textContent")
            .await?;
        ensure!(
            command.as_str().is_some_and(|command| command.starts_with(ADD_MODEL)),
            "{text}: {command}"
        );
    }
    Ok(())
}
