//! Tests searching for a detected object in the query image.

use omma_integration_tests::ports::free_port;

use super::*;
use crate::home::Home;

/// Drops an image file onto the page, and records the detected objects and the URL of the latest search.
const DROP_AND_RECORD: &str = "(async () => {
    const { fetch } = window;
    window.fetch = async (path, options) => {
        const response = await fetch(path, options);
        if (path.includes('objects=true')) window.objects = (await response.clone().json()).objects;
        else if (path.includes('/search')) window.lastSearch = new URL(path, location.href);
        return response;
    };
    const thumbnail = await fetch('v1/collections/photos/images/1.jpg/thumbnail');
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([await thumbnail.blob()], 'dropped.jpg', { type: 'image/jpeg' }));
    document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }));
})()";

#[tokio::test(flavor = "multi_thread")]
async fn clicking_an_object_searches_for_its_box() -> Result<()> {
    let Some(mut browser) = Browser::start(1280, 900).await? else {
        return Ok(());
    };
    let address = format!("127.0.0.1:{}", free_port()?);
    let home = Home::start_with("query-objects", &[&format!("--http={address}")], &[]).await?;
    home.expect_success("index pictures -c photos", "")?;
    home.expect_success(
        "collection add-model -c photos tiny/owlvit --labels dog,bicycle --min-score 0",
        "",
    )?;

    browser.open(&format!("http://{address}/?collection=photos")).await?;
    browser.wait(DISPLAYED_IDS).await?;
    browser.evaluate(DROP_AND_RECORD).await?;
    browser
        .wait("document.querySelector('.object button').textContent === objects[0].label")
        .await?;
    accessibility::check(&mut browser, "detected objects").await?;

    // A drag without movement is a click.
    let center = [0.5, 0.5];
    browser.drag(".object button", center, center).await?;
    browser
        .wait("lastSearch.searchParams.get('box') === ['left', 'top', 'width', 'height'].map((side) => objects[0].box[side]).join()")
        .await?;
    browser.drag(".object [aria-pressed=true]", center, center).await?;
    browser.wait("!lastSearch.searchParams.has('box')").await?;
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}
