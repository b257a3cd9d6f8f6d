//! Tests the navigation tabs, the width of the search box, and the order of the keyboard focus.

use super::*;

/// The centers of the tabs, rounded to pixels.
const TAB_POSITIONS: &str = "[...document.querySelectorAll('#tabs a')].map((tab) => tab.getBoundingClientRect())
    .map(({ x, y, width, height }) => [x + width / 2, y + height / 2].map(Math.round)).join(' ')";
/// Whether the search box is wide enough for the placeholder that is shown on devices with a mouse, and the header for
/// all of its controls, even with a long name and count.
const HEADER_FITS: &str = "(() => {
    document.querySelector('#collection').selectedOptions[0].textContent = 'holiday-photos-of-the-whole-family';
    document.querySelector('#count').textContent = '1,234,567 files, 123,456 hidden';
    document.querySelector('#change-key').hidden = false;
    const [input, header] = ['#text', 'header'].map((selector) => document.querySelector(selector));
    input.value = 'Search, or drop an image';
    const fits = [input, header].every((element) => element.scrollWidth <= element.clientWidth);
    input.value = '';
    return fits;
})()";
const IS_FILTER_LABELED: &str = "document.querySelector('#filter-form label').offsetWidth > 0";
const IS_IMAGE_FOCUSED: &str = "document.activeElement.matches('.tile-button')";
const MAX_TAB_PRESSES: usize = 4;

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    for (width, height) in [(390, 800), (1280, 900)] {
        browser.resize(width, height).await?;
        browser.evaluate("window.isOldPage = true").await?;
        browser
            .open(&format!("http://127.0.0.1:{port}/?collection=samples"))
            .await?;
        browser.wait(&format!("!window.isOldPage && {DISPLAYED_IDS}")).await?;
        tab_to_first_image(browser).await?;
        leave_the_filter(browser).await?;
        visit_every_view(browser).await?;
        accessibility::check(browser, "the navigation tabs").await?;
    }

    // After a search, the search box also holds the button for a search by image.
    browser.evaluate(DROP_FILE).await?;
    browser.wait("document.querySelector('.query-image') !== null").await?;
    browser.resize(1024, 900).await?;
    browser.wait(IS_FILTER_LABELED).await?;
    for width in [1200, 1241, 1280, 1601] {
        browser.resize(width, 900).await?;
        browser.wait(HEADER_FITS).await?;
    }
    Ok(())
}

async fn tab_to_first_image(browser: &mut Browser) -> Result<()> {
    for _ in 0..MAX_TAB_PRESSES {
        browser.press("Tab").await?;
        if browser.evaluate(IS_IMAGE_FOCUSED).await? == true {
            return Ok(());
        }
    }
    anyhow::bail!("the first image is more than {MAX_TAB_PRESSES} presses of Tab away")
}

async fn leave_the_filter(browser: &mut Browser) -> Result<()> {
    browser.evaluate("document.querySelector('#filter').focus()").await?;
    browser.wait("!document.querySelector('#facets').hidden").await?;
    for (key, focused) in [
        ("ArrowDown", "#facets button"),
        ("Escape", "#filter:has(~ #facets[hidden])"),
        ("ArrowDown", "#facets button"),
        ("ArrowUp", "#filter"),
    ] {
        browser.press(key).await?;
        browser
            .wait(&format!("document.activeElement.matches('{focused}')"))
            .await?;
    }
    tab_to_first_image(browser).await
}

async fn visit_every_view(browser: &mut Browser) -> Result<()> {
    let positions = browser.evaluate(TAB_POSITIONS).await?;
    for view in ["map", "duplicates", "events", "cluster", "search"] {
        let tab = format!("document.querySelector('#tabs [data-view={view}]')");
        browser.evaluate(&format!("{tab}.click()")).await?;
        let has_content = format!("document.querySelector('#{view}:not([hidden])').innerText");
        browser.wait(&format!("{tab}.ariaCurrent && {has_content}")).await?;
        ensure!(browser.evaluate(TAB_POSITIONS).await? == positions, "{view}");
    }
    browser.wait(DISPLAYED_IDS).await?;
    Ok(())
}
