//! Tests the view of the duplicates.

use super::*;

/// Makes a collection `twice`: `a` has an identical copy, `b` a smaller mirrored one, and `c` a crop. `d` has none.
const STORE: &str = "(async () => {
    let seed = 1;
    const random = (most) => (seed = seed * 16807 % 2147483647) % most;
    const paint = () => {
        const pen = new OffscreenCanvas(480, 360).getContext('2d');
        for (let i = 0; i < 300; i += 1) {
            pen.fillStyle = `rgb(${random(256)} ${random(256)} ${random(256)})`;
            if (i === 0) pen.fillRect(0, 0, 480, 360);
            pen.beginPath();
            const [x, y, size] = [random(480), random(360), 30 + Math.floor(3000 / (i + 10))];
            for (let corner = 0; corner < 3; corner += 1) pen.lineTo(x + random(size), y + random(size));
            pen.fill();
        }
        return pen.canvas;
    };
    const copy = (picture, width, height, ...matrix) => {
        const pen = new OffscreenCanvas(width, height).getContext('2d');
        pen.transform(...matrix);
        pen.drawImage(picture, 0, 0);
        return pen.canvas;
    };
    const [a, b, c, d] = [paint(), paint(), paint(), paint()];
    const [mirrored, part] = [copy(b, 240, 180, -0.5, 0, 0, 0.5, 240, 0), copy(c, 360, 270, 1, 0, 0, 1, -120, 0)];
    await fetch('v1/collections/twice', { method: 'PUT' });
    for (const [id, picture] of Object.entries({ a, 'a <i>2': a, b, b2: mirrored, c, c2: part, d })) {
        const body = await picture.convertToBlob({ type: 'image/jpeg', quality: 0.9 });
        await fetch(`v1/collections/twice/images/${encodeURIComponent(id)}`, { method: 'PUT', body });
    }
})()";

/// The images of the group that is shown, with their fates.
const CARDS: &str = "[...document.querySelectorAll('.card')]
    .map((card) => `${card.querySelector('.file').textContent} ${card.querySelector('b').textContent}`).join()";

/// The images that a search finds.
const FOUND: &str = "fetch('v1/collections/twice/search?image_id=d').then((answer) => answer.json())
    .then(({ hits }) => hits.map(({ id }) => id).filter((id) => id !== 'd').sort().join())";
const ALL: &str = "a,a <i>2,b,b2,c,c2";

/// Makes the server seem to refuse the next write, as it does for a key that may only read.
const REFUSE: &str = "(() => {
    const { fetch } = window;
    window.fetch = async (...asked) => {
        if (!asked[0].endsWith('/decisions')) return fetch(...asked);
        window.fetch = fetch;
        return Response.json({ error: { reason: 'PERMISSION_DENIED' } }, { status: 403 });
    };
})()";

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(STORE).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=twice&like=d"))
        .await?;
    browser.wait(&format!("{SHOWN}.includes('b2')")).await?;
    let is_loaded = "performance.getEntriesByType('resource').some(({ name }) => name.includes('duplicates'))";
    ensure!(
        browser.evaluate(is_loaded).await? == false,
        "the view is loaded before it is opened"
    );
    click(browser, "#to-duplicates").await?;
    browser
        .wait("document.querySelector('.none #find').textContent === 'Find duplicates'")
        .await?;
    click(browser, "#find").await?;
    browser
        .wait("document.querySelector('#duplicates h1').textContent === '3 duplicates'")
        .await?;
    whole_class(browser).await?;
    keep_and_undo(browser).await?;
    part(browser).await?;

    // The search from before is repeated, without what is hidden now.
    click(browser, "#back").await?;
    browser
        .wait(&format!("{SHOWN}.split(',').sort().join() === 'a,a <i>2,b,c,c2'"))
        .await?;
    click(browser, "#distinct").await?;
    browser.wait("document.querySelectorAll('.hit').length === 4").await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=twice"))
        .await?;
    browser
        .wait(&format!("{SHOWN}.split(',').sort().join() === 'a,a <i>2,b,c,c2,d'"))
        .await?;
    Ok(())
}

async fn click(browser: &mut Browser, selector: &str) -> Result<()> {
    browser
        .evaluate(&format!("document.querySelector('{selector}').click()"))
        .await?;
    Ok(())
}

/// Waits until the page shows these cards, and takes keys again.
async fn shows(browser: &mut Browser, cards: &str) -> Result<()> {
    browser
        .wait(&format!("{CARDS} === '{cards}' && !document.querySelector('.busy')"))
        .await?;
    Ok(())
}

async fn finds(browser: &mut Browser, ids: &str) -> Result<()> {
    let found = browser.evaluate(FOUND).await?;
    ensure!(found == ids, "a search finds {found}, not {ids}");
    Ok(())
}

async fn whole_class(browser: &mut Browser) -> Result<()> {
    shows(browser, "a Keep,a <i>2 Spare").await?;
    accessibility::check(browser, "a group of duplicates").await?;
    click(browser, "#hide-all").await?;
    shows(browser, "").await?;
    finds(browser, "a,b,b2,c,c2").await?;
    click(browser, "#free").await?;
    let offers = r"/KB in 1 spare copy.*free -c twiceCopy.*KB in 1 picture.*free -c twice --hidden/s";
    browser
        .wait(&format!(
            "{offers}.test(document.querySelector('#freeing').textContent)"
        ))
        .await?;
    accessibility::check(browser, "freeing the disk").await?;
    browser.press("Escape").await?;
    click(browser, "#unhide-all").await?;
    shows(browser, "a Keep,a <i>2 Spare").await?;
    finds(browser, ALL).await
}

async fn keep_and_undo(browser: &mut Browser) -> Result<()> {
    click(browser, "nav [href$=same_image]").await?;
    shows(browser, "b Keep,b2 Look").await?;
    browser
        .wait("/mirrored, 25/s.test(document.querySelector('.cards').textContent)")
        .await?;
    browser.evaluate(REFUSE).await?;
    browser.press("k").await?;
    browser
        .wait("document.querySelector('.problem').textContent.startsWith('Your key may not')")
        .await?;
    browser.press("h").await?;
    shows(browser, "b Hidden,b2 Kept").await?;
    finds(browser, "a,a <i>2,b2,c,c2").await?;
    browser.press("u").await?;
    shows(browser, "b Keep,b2 Look").await?;
    finds(browser, ALL).await?;
    browser.press("ArrowRight").await?;
    browser.press("h").await?;
    shows(browser, "b Keep,b2 Hidden").await?;
    browser.press("ArrowLeft").await?;
    browser.press("k").await?;
    shows(browser, "").await?;
    browser.press("p").await?;
    shows(browser, "b Kept,b2 Hidden").await
}

/// The crop is the top right three quarters of the whole.
async fn part(browser: &mut Browser) -> Result<()> {
    let lies_in = |part: &str, whole: &str| {
        format!(
            "(([part, whole]) => Math.abs((part.left - whole.left) / whole.width - 0.25) < 0.03
                && Math.abs((part.bottom - whole.top) / whole.height - 0.75) < 0.03)
            (['{part}', '{whole}'].map((one) => document.querySelector(one).getBoundingClientRect()))"
        )
    };
    click(browser, "nav [href$=part_of]").await?;
    shows(browser, "c Keep,c2 Look").await?;
    browser.wait(&lies_in(".stays polygon", ".stays image")).await?;
    browser.press("f").await?;
    let shown = "#flip [visibility=visible]";
    let other = "#flip [visibility=hidden]";
    browser.wait(&lies_in(shown, other)).await?;
    accessibility::check(browser, "the flip").await?;
    // The other picture, and then the other way of aligning them.
    for key in ["f", "a"] {
        browser.press(key).await?;
        browser.wait(&lies_in(other, shown)).await?;
    }
    browser.press("Escape").await?;
    browser.wait("!document.querySelector('#flip').open").await?;
    browser.press("x").await?;
    shows(browser, "").await?;
    browser
        .wait("document.querySelector('#duplicates h1').textContent === '2 duplicates'")
        .await?;
    Ok(())
}
