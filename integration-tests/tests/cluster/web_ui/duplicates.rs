//! Tests the duplicates view.

use super::*;

/// Creates the collection `twice`. `a` has an identical copy, `b` a smaller mirrored copy, `c` a crop, and `d` no
/// duplicate.
const CREATE_COLLECTION: &str = "(async () => {
    let seed = 1;
    const random = (limit) => (seed = seed * 16807 % 2147483647) % limit;
    const paint = () => {
        const context = new OffscreenCanvas(480, 360).getContext('2d');
        for (let i = 0; i < 300; i += 1) {
            context.fillStyle = `rgb(${random(256)} ${random(256)} ${random(256)})`;
            if (i === 0) context.fillRect(0, 0, 480, 360);
            context.beginPath();
            const x = random(480);
            const y = random(360);
            const size = 30 + Math.floor(3000 / (i + 10));
            for (let corner = 0; corner < 3; corner += 1) context.lineTo(x + random(size), y + random(size));
            context.fill();
        }
        return context.canvas;
    };
    const copy = (image, width, height, ...matrix) => {
        const context = new OffscreenCanvas(width, height).getContext('2d');
        context.transform(...matrix);
        context.drawImage(image, 0, 0);
        return context.canvas;
    };
    const [a, b, c, d] = Array.from({ length: 4 }, paint);
    const mirrored = copy(b, 240, 180, -0.5, 0, 0, 0.5, 240, 0);
    const crop = copy(c, 360, 270, 1, 0, 0, 1, -120, 0);
    await fetch('v1/collections/twice', { method: 'PUT' });
    for (const [id, image] of Object.entries({ a, 'a <i>2': a, b, b2: mirrored, c, c2: crop, d })) {
        const body = await image.convertToBlob({ type: 'image/jpeg', quality: 0.9 });
        await fetch(`v1/collections/twice/images/${encodeURIComponent(id)}`, { method: 'PUT', body });
    }
})()";

/// The ID and status label of each card in the current group.
const CARDS: &str = "[...document.querySelectorAll('.card')]
    .map((card) => `${card.querySelector('.file').textContent} ${card.querySelector('b').textContent}`).join()";

/// The sorted IDs of the images that a search returns.
const SEARCH_IDS: &str = "fetch('v1/collections/twice/search?image_id=d').then((response) => response.json())
    .then(({ hits }) => hits.map(({ id }) => id).filter((id) => id !== 'd').sort().join())";
const ALL_IDS: &str = "a,a <i>2,b,b2,c,c2";

/// Makes the next decision fail with status 403, as it would with a read-only API key.
const REJECT_NEXT_DECISION: &str = "(() => {
    const { fetch } = window;
    window.fetch = async (...args) => {
        if (!args[0].endsWith('/decisions')) return fetch(...args);
        window.fetch = fetch;
        return Response.json({ error: { reason: 'PERMISSION_DENIED' } }, { status: 403 });
    };
})()";

/// Whether hiding one of two images that both need review keeps the other one.
const HIDING_RESOLVES_TIE: &str = "import('/assets/duplicate_group.js').then(({ buildToggleDecision }) => {
    const images = ['a', 'b'].map((id) => ({ id, keep: true, verdict: 'review' }));
    return buildToggleDecision({ images }, images[0]).keep.join() === 'b';
})";

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(CREATE_COLLECTION).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=twice&like=d"))
        .await?;
    browser.wait(&format!("{DISPLAYED_IDS}.includes('b2')")).await?;
    let is_loaded = "performance.getEntriesByType('resource').some(({ name }) => name.includes('duplicates'))";
    ensure!(
        browser.evaluate(is_loaded).await? == false,
        "the view is loaded before it is opened"
    );

    click(browser, "#to-duplicates").await?;
    browser
        .wait("document.querySelector('.no-duplicates #find').textContent === 'Find duplicates'")
        .await?;
    click(browser, "#find").await?;
    browser
        .wait("document.querySelector('#duplicates h1').textContent === '3 duplicates'")
        .await?;
    bulk_actions(browser).await?;
    keep_and_undo(browser).await?;
    compare_crop(browser).await?;
    ensure!(browser.evaluate(HIDING_RESOLVES_TIE).await? == true);

    // Going back repeats the earlier search, which now excludes the hidden image.
    click(browser, "#to-grid").await?;
    browser
        .wait(&format!(
            "{DISPLAYED_IDS}.split(',').sort().join() === 'a,a <i>2,b,c,c2'"
        ))
        .await?;
    click(browser, "#hide-duplicates").await?;
    browser.wait("document.querySelectorAll('.hit').length === 4").await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=twice"))
        .await?;
    browser
        .wait(&format!(
            "{DISPLAYED_IDS}.split(',').sort().join() === 'a,a <i>2,b,c,c2,d'"
        ))
        .await?;
    Ok(())
}

async fn click(browser: &mut Browser, selector: &str) -> Result<()> {
    browser
        .evaluate(&format!("document.querySelector('{selector}').click()"))
        .await?;
    Ok(())
}

/// Waits until the view shows these cards and accepts input again.
async fn wait_for_cards(browser: &mut Browser, cards: &str) -> Result<()> {
    browser
        .wait(&format!("{CARDS} === '{cards}' && !document.querySelector('.busy')"))
        .await?;
    Ok(())
}

async fn assert_search_returns(browser: &mut Browser, ids: &str) -> Result<()> {
    let actual_ids = browser.evaluate(SEARCH_IDS).await?;
    ensure!(actual_ids == ids, "the search returned {actual_ids}, expected {ids}");
    Ok(())
}

async fn bulk_actions(browser: &mut Browser) -> Result<()> {
    wait_for_cards(browser, "a Keep,a <i>2 Duplicate").await?;
    accessibility::check(browser, "a group of duplicates").await?;
    click(browser, "#hide-all").await?;
    wait_for_cards(browser, "").await?;
    assert_search_returns(browser, "a,b,b2,c,c2").await?;

    click(browser, "#free-space").await?;
    let pattern = r"/KB in 1 duplicate.*clean -c twice --endpoint.*KB in 1 hidden image.*clean -c twice .*--hidden/s";
    browser
        .wait(&format!(
            "{pattern}.test(document.querySelector('#cleanup').textContent)"
        ))
        .await?;
    accessibility::check(browser, "the cleanup dialog").await?;
    browser.press("Escape").await?;

    click(browser, "#unhide-all").await?;
    wait_for_cards(browser, "a Keep,a <i>2 Duplicate").await?;
    assert_search_returns(browser, ALL_IDS).await
}

async fn keep_and_undo(browser: &mut Browser) -> Result<()> {
    click(browser, "nav [href$=same_image]").await?;
    wait_for_cards(browser, "b Keep,b2 Review").await?;
    browser
        .wait("/mirrored, 25/s.test(document.querySelector('.cards').textContent)")
        .await?;

    browser.evaluate(REJECT_NEXT_DECISION).await?;
    browser.press("k").await?;
    browser
        .wait("document.querySelector('.error-message').textContent.startsWith('Your API key needs')")
        .await?;

    browser.press("h").await?;
    wait_for_cards(browser, "b Hidden,b2 Kept").await?;
    assert_search_returns(browser, "a,a <i>2,b2,c,c2").await?;
    browser.press("u").await?;
    wait_for_cards(browser, "b Keep,b2 Review").await?;
    assert_search_returns(browser, ALL_IDS).await?;

    browser.press("ArrowRight").await?;
    browser.press("h").await?;
    wait_for_cards(browser, "b Keep,b2 Hidden").await?;
    browser.press("ArrowLeft").await?;
    browser.press("k").await?;
    wait_for_cards(browser, "").await?;
    browser.press("p").await?;
    wait_for_cards(browser, "b Kept,b2 Hidden").await
}

/// Checks the outline and alignment of a crop that covers three quarters of each side, at the top right.
async fn compare_crop(browser: &mut Browser) -> Result<()> {
    let is_aligned = |part: &str, whole: &str| {
        format!(
            "(([part, whole]) => Math.abs((part.left - whole.left) / whole.width - 0.25) < 0.03
                && Math.abs((part.bottom - whole.top) / whole.height - 0.75) < 0.03)
            (['{part}', '{whole}'].map((selector) => document.querySelector(selector).getBoundingClientRect()))"
        )
    };
    click(browser, "nav [href$=part_of]").await?;
    wait_for_cards(browser, "c Keep,c2 Review").await?;
    browser.wait(&is_aligned(".kept polygon", ".kept image")).await?;

    browser.press("f").await?;
    let visible_layer = "#compare [visibility=visible]";
    let hidden_layer = "#compare [visibility=hidden]";
    browser.wait(&is_aligned(visible_layer, hidden_layer)).await?;
    accessibility::check(browser, "the compare dialog").await?;
    browser
        .wait("document.querySelector('#compare').textContent.includes('Keep all')")
        .await?;
    // Switch to the other image, and then change the reference image.
    for key in ["f", "a"] {
        browser.press(key).await?;
        browser.wait(&is_aligned(hidden_layer, visible_layer)).await?;
    }
    browser.press("Escape").await?;
    browser.wait("!document.querySelector('#compare').open").await?;

    browser.press("x").await?;
    wait_for_cards(browser, "").await?;
    browser
        .wait("document.querySelector('#duplicates h1').textContent === '2 duplicates'")
        .await?;
    Ok(())
}
