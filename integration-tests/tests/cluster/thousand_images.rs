//! Tests the web UI with a thousand images of different aspect ratios.

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_client::proto::{BackupImage, BackupValue};
use omma_cluster::embeddings::Embeddings;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, unit_vector};

use crate::browser::Browser;

const IMAGE_COUNT: u64 = 1000;
/// Number of different shapes.
const SHAPES: u64 = 40;

/// A script that returns the cumulative layout shift.
const LAYOUT_SHIFT_SCRIPT: &str = "new Promise((done) => {
    const observer = new PerformanceObserver((list) => {
        observer.disconnect();
        done(list.getEntries().reduce((sum, { value }) => sum + value, 0));
    });
    observer.observe({ type: 'layout-shift', buffered: true });

    // Without a shift, the observer is never called.
    setTimeout(() => done(0), 300);
})";

/// A script that scrolls down until all images are in the grid.
const SCROLL_SCRIPT: &str = "(async () => {
    while (document.querySelectorAll('.hit').length < 999) {
        scrollTo({ top: document.body.scrollHeight, behavior: 'instant' });
        await new Promise(requestAnimationFrame);
    }
    return true;
})()";

/// A script that returns the elapsed milliseconds once 25 images have loaded, which is more than fit in the window.
const LOAD_TIME_SCRIPT: &str = "[...document.querySelectorAll('.tile-button img')].filter((image) => image.complete).length >= 25 && performance.now()";

/// A script that lists the web UI's first API requests. Each takes a browser about ten milliseconds.
const REQUESTS_SCRIPT: &str = "performance.getEntriesByType('resource').map(({ name }) => new URL(name).pathname)
    .filter((path) => path.startsWith('/v1/')).slice(0, 7).join()";

/// Restores images with thumbnails, as from a backup, so that no image is encoded.
async fn store(omma: &Omma) -> Result<()> {
    let collection = omma.create_collection("thousand", None).await?;
    let dimension = collection
        .vector_space
        .as_ref()
        .map_or(0, |space| space.dimension as usize);
    let thumbnails = (0..SHAPES).map(|n| jpeg(&draw(n, 24 + 2 * n as u32, 48), 60));
    let thumbnails = thumbnails.collect::<Result<Vec<_>>>()?;
    let mut rng = generator(1, 1);
    let mut image = |n: u64| {
        let embedding = Embeddings::from(unit_vector(&mut rng, dimension)).to_value();
        let thumbnail = thumbnails[(n * 7 % SHAPES) as usize].clone();
        let values = [
            (collection.default_field.as_str(), embedding),
            ("omma.thumbnail", thumbnail),
        ];
        let values = values
            .map(|(field, value)| BackupValue {
                field: field.into(),
                value,
            })
            .into();
        BackupImage {
            id: n.to_string(),
            values,
            ..Default::default()
        }
    };

    let images: Vec<_> = (0..IMAGE_COUNT).map(&mut image).collect();
    for batch in images.chunks(250) {
        omma.restore_images(&collection, batch.to_vec()).await?;
    }
    Ok(())
}

pub(crate) async fn check(browser: &mut Browser, port: u16, omma: &Omma) -> Result<()> {
    store(omma).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=thousand"))
        .await?;
    let elapsed_ms = browser.wait(LOAD_TIME_SCRIPT).await?;
    note!(
        "the first 25 of 1,000 images loaded after {} ms",
        elapsed_ms.as_f64().unwrap_or_default().round()
    );

    const EXPECTED: &str = "/v1/collections/thousand,/v1/collections,/v1/collections/thousand/images,\
                            /v1/collections/thousand/count,/v1/collections/thousand/count,\
                            /v1/collections/thousand/get,/v1/collections/thousand/get";
    // The browser lists a request only once it has finished, and the second batch of thumbnails may still be loading.
    let outcome = browser.wait(&format!("{REQUESTS_SCRIPT} === '{EXPECTED}'")).await;
    let requests = browser.evaluate(REQUESTS_SCRIPT).await?;
    outcome.with_context(|| format!("unexpected initial requests: {requests}"))?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=thousand&like=0"))
        .await?;
    browser.wait("document.querySelectorAll('.hit').length > 10").await?;
    browser.evaluate(SCROLL_SCRIPT).await?;
    let shift = browser.evaluate(LAYOUT_SHIFT_SCRIPT).await?;
    ensure!(shift == 0, "the layout shifted by {shift}");
    Ok(())
}
