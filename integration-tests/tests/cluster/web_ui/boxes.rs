//! Tests cropping a stored image, and drawing a hit's bounding box.

use super::*;

/// Creates the collection `inside`. The image `strip` contains `scene` at its right end, and is wide enough that its
/// tile crops it.
const CREATE_COLLECTION: &str = "(async () => {
    let seed = 1;
    const random = (limit) => (seed = seed * 16807 % 2147483647) % limit;
    const paint = (width) => {
        const context = new OffscreenCanvas(width, 360).getContext('2d');
        for (let i = 0; i < width; i += 1) {
            context.fillStyle = `rgb(${random(256)} ${random(256)} ${random(256)})`;
            if (i === 0) context.fillRect(0, 0, width, 360);
            context.beginPath();
            const x = random(width) - 60;
            const y = random(360) - 60;
            for (let corner = 0; corner < 3; corner += 1) context.lineTo(x + random(150), y + random(150));
            context.fill();
        }
        return context;
    };
    const scene = paint(480);
    const strip = paint(1600);
    strip.drawImage(scene.canvas, 1120, 0);
    await fetch('v1/collections/inside', { method: 'PUT' });
    for (const [id, { canvas }] of Object.entries({ scene, strip })) {
        const body = await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.9 });
        await fetch(`v1/collections/inside/images/${id}`, { method: 'PUT', body });
    }
})()";

/// Records the body of the latest search request in `window.lastSearch`.
const RECORD_SEARCHES: &str = "(() => {
    const { fetch } = window;
    window.fetch = (...args) => {
        if (args[0].includes('/search')) window.lastSearch = args[1].body;
        return fetch(...args);
    };
})()";

/// Checks that the outline in an element is within two pixels of the hit's box, allowing for how the image is scaled.
const OUTLINE_MATCHES_BOX: &str = "((selector) => {
    const image = document.querySelector(`${selector} img`);
    const container = image.getBoundingClientRect();
    const outline = document.querySelector(`${selector} .verified i`).getBoundingClientRect();
    const style = getComputedStyle(image);
    const scales = [container.width / image.naturalWidth, container.height / image.naturalHeight];
    const scale = style.objectFit === 'cover' ? Math.max(...scales) : Math.min(...scales);
    const [x, y] = style.objectPosition.split(' ').map((percent) => parseFloat(percent) / 100);
    const { box } = document.querySelector('.hit').hit;

    const matchesAxis = (start, side, naturalSize, position) => {
        const size = naturalSize * scale;
        const imageStart = container[start] + (container[side] - size) * position;
        const errors = [imageStart + box[start] * size - outline[start], box[side] * size - outline[side]];
        return errors.every((error) => Math.abs(error) < 2);
    };
    return matchesAxis('left', 'width', image.naturalWidth, x) && matchesAxis('top', 'height', image.naturalHeight, y);
})";

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(CREATE_COLLECTION).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=inside&like=scene"))
        .await?;
    browser.wait(&format!("{DISPLAYED_IDS} === 'strip'")).await?;

    browser.evaluate(RECORD_SEARCHES).await?;
    browser.drag(".query-image", [0.15, 0.15], [0.9, 0.9]).await?;
    let request = browser.wait("JSON.parse(lastSearch)").await?;
    ensure!(
        request["image_id"] == "scene" && request["box"].is_array() && request["image"].is_null(),
        "{request}"
    );
    browser
        .wait(&format!(
            "{OUTLINE_MATCHES_BOX}('.hit') && location.search.includes('crop=')"
        ))
        .await?;

    browser.evaluate("location.reload()").await?;
    browser
        .wait(&format!("!window.lastSearch && {OUTLINE_MATCHES_BOX}('.hit')"))
        .await?;
    let label = browser
        .evaluate("document.querySelector('.tile-button .box-overlay').ariaLabel")
        .await?;
    ensure!(label == "Found at the right", "{label}");
    accessibility::check(browser, "a hit with a box").await?;
    browser
        .evaluate("document.querySelector('.tile-button').click()")
        .await?;
    browser
        .wait(&format!("{OUTLINE_MATCHES_BOX}('#viewer[open] .hit-figure')"))
        .await?;
    Ok(())
}
