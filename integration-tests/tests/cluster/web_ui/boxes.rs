//! Tests the crop of a stored picture, and the outline of a hit's box.

use super::*;

/// Makes a collection `inside`. `strip` ends with `scene`, and is so long that its tile trims it.
const STORE: &str = "(async () => {
    let seed = 1;
    const random = (most) => (seed = seed * 16807 % 2147483647) % most;
    const paint = (width) => {
        const pen = new OffscreenCanvas(width, 360).getContext('2d');
        for (let i = 0; i < width; i += 1) {
            pen.fillStyle = `rgb(${random(256)} ${random(256)} ${random(256)})`;
            if (i === 0) pen.fillRect(0, 0, width, 360);
            pen.beginPath();
            const [x, y] = [random(width) - 60, random(360) - 60];
            for (let corner = 0; corner < 3; corner += 1) pen.lineTo(x + random(150), y + random(150));
            pen.fill();
        }
        return pen;
    };
    const [scene, strip] = [paint(480), paint(1600)];
    strip.drawImage(scene.canvas, 1120, 0);
    await fetch('v1/collections/inside', { method: 'PUT' });
    for (const [id, { canvas }] of Object.entries({ scene, strip })) {
        const body = await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.9 });
        await fetch(`v1/collections/inside/images/${id}`, { method: 'PUT', body });
    }
})()";

/// Keeps the body of the latest search in `sent`.
const RECORD: &str = "(() => {
    const { fetch } = window;
    window.fetch = (...asked) => {
        if (asked[0].includes('/search')) window.sent = asked[1].body;
        return fetch(...asked);
    };
})()";

/// Whether the outline in an element is within two pixels of the hit's box, wherever the browser has put the picture.
const FITS: &str = "((selector) => {
    const [image, line] = ['img', '.verified i'].map((part) => document.querySelector(`${selector} ${part}`));
    const [space, drawn, style] = [image.getBoundingClientRect(), line.getBoundingClientRect(), getComputedStyle(image)];
    const scales = [space.width / image.naturalWidth, space.height / image.naturalHeight];
    const scale = style.objectFit === 'cover' ? Math.max(...scales) : Math.min(...scales);
    const [x, y] = style.objectPosition.split(' ').map((share) => parseFloat(share) / 100);
    const { box } = document.querySelector('.hit').hit;
    return [['left', 'width', image.naturalWidth, x], ['top', 'height', image.naturalHeight, y]].every(([start, side, natural, share]) => {
        const [size, spare] = [natural * scale, space[side] - natural * scale];
        const errors = [space[start] + spare * share + box[start] * size - drawn[start], box[side] * size - drawn[side]];
        return errors.every((error) => Math.abs(error) < 2);
    });
})";

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(STORE).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=inside&like=scene"))
        .await?;
    browser.wait(&format!("{SHOWN} === 'strip'")).await?;
    browser.evaluate(RECORD).await?;
    browser.drag(".picture", [0.15, 0.15], [0.9, 0.9]).await?;
    let sent = browser.wait("JSON.parse(sent)").await?;
    ensure!(
        sent["image_id"] == "scene" && sent["box"].is_array() && sent["picture"].is_null(),
        "{sent}"
    );
    browser
        .wait(&format!("{FITS}('.hit') && location.search.includes('part=')"))
        .await?;

    browser.evaluate("location.reload()").await?;
    browser.wait(&format!("!window.sent && {FITS}('.hit')")).await?;
    let name = browser
        .evaluate("document.querySelector('.show .spot').ariaLabel")
        .await?;
    ensure!(name == "Found at the right", "{name}");
    accessibility::check(browser, "a hit with a box").await?;
    browser.evaluate("document.querySelector('.show').click()").await?;
    browser.wait(&format!("{FITS}('#viewer[open] .theirs')")).await?;
    Ok(())
}
