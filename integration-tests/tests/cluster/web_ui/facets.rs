//! Tests the facets, the total and the sorting of a search.

use super::timeline::{HELPERS, run_steps};
use super::*;

/// Stores the products 0 to 14, which have the same embedding, and the product 15, which has the opposite one.
const CREATE_COLLECTION: &str = "(async () => {
    const { fetchJson, jsonPost } = await import('./assets/api.js');
    const { embeddings } = await fetchJson('v1/collections/samples/images/%3Cscript%3E?include_embeddings=true');
    const [embedding] = Object.values(embeddings);
    const images = Array.from({ length: 16 }, (_, i) => ({
        id: `${i}`,
        embedding: i < 15 ? embedding : embedding.map((value) => -value),
        attributes: {
            brand: i < 4 ? 'Zenith' : 'acme', price: 10 * i, sizes: [i, 40 + i], ean: 4006381333900 + i,
            ...Object.fromEntries(Array.from({ length: 9 }, (_, n) => [`code${n}`, `D-${i}`])),
        },
    }));
    await fetchJson('v1/collections/shop', { method: 'PUT' });
    await fetchJson('v1/collections/shop/images', jsonPost({ images }));
})()";

const FACET_HELPERS: &str = "
    window.buttons = (name) => [...document.querySelectorAll(`#facets:not([hidden]) [aria-label=${name}] button`)];
    window.facet = (name) => buttons(name).map((button) => `${button.textContent}:${button.dataset.count}`).join();
    true";

/// Pairs of an action and a condition to wait for. The query is product 0.
const FILTER_STEPS: &[(&str, &str)] = &[
    (
        "0",
        "texts('#summary') === '14 results' && ids('.less-relevant') === '15'",
    ),
    ("$('#open-filters').click()", "facet('brand') === 'acme:11,Zenith:3'"),
    (
        "0",
        "facet('price') === 'less than 40:3,40 to 70:4,80 to 100:3,at least 110:4'",
    ),
    // Identifiers are not facets, and do not displace the attributes after them.
    ("0", "!facet('ean') && !facet('code0') && facet('sizes') !== ''"),
    // One member of a list must be within the range.
    (
        "window.range = buttons('sizes')[1]; range.click()",
        "texts('#summary') === `${range.dataset.count} results` && !range.isConnected",
    ),
    ("buttons('sizes')[1].click()", "facet('brand') === 'acme:11,Zenith:3'"),
    // A facet's own condition does not change its counts.
    (
        "buttons('brand')[1].click()",
        "facet('price') === '10:1,20:1,30:1' && facet('brand') === 'acme:11,Zenith:3'",
    ),
];

const SORT_STEPS: &[(&str, &str)] = &[
    ("order('-price')", "ids('.hit') === '3,2,1'"),
    ("order('sizes')", "ids('.hit') === '1,2,3'"),
    ("setFilter('price between 30 and 40')", "ids('.hit') === '3,4'"),
    ("order('brand')", "ids('.hit') === '4,3'"),
];

pub(super) async fn check(browser: &mut Browser, port: u16) -> Result<()> {
    browser.evaluate(CREATE_COLLECTION).await?;
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=shop&like=0"))
        .await?;
    browser.wait("document.querySelector('#summary') !== null").await?;
    browser.evaluate(HELPERS).await?;
    browser.evaluate(FACET_HELPERS).await?;
    run_steps(browser, FILTER_STEPS).await?;

    browser.resize(390, 800).await?;
    browser.wait("document.documentElement.scrollWidth <= 390").await?;
    accessibility::check(browser, "the facets of a search").await?;
    browser.resize(1280, 900).await?;
    run_steps(browser, SORT_STEPS).await?;

    // Navigate away first, because the web UI would keep polling the deleted collection.
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=samples"))
        .await?;
    browser
        .evaluate("fetch('v1/collections/shop', { method: 'DELETE' })")
        .await?;
    Ok(())
}
