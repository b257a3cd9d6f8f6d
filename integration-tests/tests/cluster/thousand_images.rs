//! Tests the web page with a thousand pictures of many shapes.

use anyhow::{Result, ensure};
use omma_client::Omma;
use omma_client::proto::{BackupImage, BackupValue};
use omma_common::embeddings::Embeddings;
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::vectors::{generator, unit_vector};

use crate::browser::Browser;

const PICTURES: u64 = 1000;
/// Number of different shapes.
const SHAPES: u64 = 40;

/// The sum of layout shifts: how much visible pictures have moved, without scrolling.
const SHIFT: &str = "new Promise((done) => {
    const observer = new PerformanceObserver((list) => {
        observer.disconnect();
        done(list.getEntries().reduce((sum, { value }) => sum + value, 0));
    });
    observer.observe({ type: 'layout-shift', buffered: true });
    // Without a shift, the observer is never called.
    setTimeout(() => done(0), 300);
})";

/// Scrolls down until all pictures have their places.
const SCROLL: &str = "(async () => {
    while (document.querySelectorAll('.hit').length < 999) {
        scrollTo({ top: document.body.scrollHeight, behavior: 'instant' });
        await new Promise(requestAnimationFrame);
    }
    return true;
})()";

/// Milliseconds until 25 pictures are loaded, more than a window shows.
const FIRST: &str =
    "[...document.querySelectorAll('.show img')].filter((image) => image.complete).length >= 25 && performance.now()";

/// The page's first requests. Each one costs a browser about ten milliseconds.
const ASKED: &str = "performance.getEntriesByType('resource').map(({ name }) => new URL(name).pathname)
    .filter((path) => path.startsWith('/v1/')).slice(0, 6).join()";

/// Restores images with thumbnails, as from a backup, so that no picture is encoded.
async fn store(omma: &Omma) -> Result<()> {
    let made = omma.create_collection("thousand", None).await?;
    let dimension = made.vector_space.as_ref().map_or(0, |space| space.dimension as usize);
    let thumbnails = (0..SHAPES).map(|n| jpeg(&draw(n, 24 + 2 * n as u32, 48), 60));
    let thumbnails = thumbnails.collect::<Result<Vec<_>>>()?;
    let mut rng = generator(1, 1);
    let mut image = |n: u64| {
        let embedding = Embeddings::from(unit_vector(&mut rng, dimension)).to_value();
        let thumbnail = thumbnails[(n * 7 % SHAPES) as usize].clone();
        let values = [(made.default_field.as_str(), embedding), ("omma.thumbnail", thumbnail)];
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
    let images: Vec<_> = (0..PICTURES).map(&mut image).collect();
    for some in images.chunks(250) {
        omma.restore_images(&made, some.to_vec()).await?;
    }
    Ok(())
}

pub(crate) async fn check(browser: &mut Browser, port: u16, omma: &Omma) -> Result<()> {
    store(omma).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=thousand"))
        .await?;
    let took = browser.wait(FIRST).await?;
    note!(
        "the first 25 pictures of 1,000 are on the page after {} ms",
        took.as_f64().unwrap_or_default().round()
    );
    let asked = browser.evaluate(ASKED).await?;
    const EXPECTED: &str = "/v1/collections/thousand/images,\
                            /v1/collections/thousand/count,/v1/collections,\
                            /v1/collections/thousand,/v1/collections/thousand/get,/v1/collections/thousand/get";
    ensure!(asked == EXPECTED, "before the first pictures: {asked}");
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=thousand&like=0"))
        .await?;
    browser.wait("document.querySelectorAll('.hit').length > 10").await?;
    browser.evaluate(SCROLL).await?;
    let shift = browser.evaluate(SHIFT).await?;
    ensure!(shift == 0, "pictures have moved by {shift}");
    Ok(())
}
