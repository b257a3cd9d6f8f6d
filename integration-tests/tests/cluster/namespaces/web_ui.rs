//! Checks that the web UI offers a seller only what its key can do.

use anyhow::{Result, ensure};

use super::Marketplace;
use crate::browser::Browser;

/// Drops an image file on the page.
const DROP_FILE: &str =
    "Object.assign(document.createElement('canvas'), { width: 900, height: 600 }).toBlob((blob) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([blob], 'new.png', { type: blob.type }));
    document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true }));
})";

pub(super) async fn check(marketplace: &Marketplace) -> Result<()> {
    let Some(mut browser) = Browser::start(1000, 700).await? else {
        return Ok(());
    };
    let seller = &marketplace.seller_with_key;
    marketplace.operator.grpc.create("uploads", None).await?;

    browser
        .open(&format!("http://{}/?collection=uploads", seller.http_address))
        .await?;
    sign_in(&mut browser, &seller.key).await?;
    browser
        .wait("document.querySelectorAll('#tabs a:not([hidden])').length === 1")
        .await?;

    browser
        .wait("document.querySelector('#panel').matches('.empty')")
        .await?;
    browser.evaluate(DROP_FILE).await?;
    browser
        .wait("document.querySelector('#search img')?.naturalWidth > 0")
        .await?;
    let images = marketplace.operator.grpc.all_images("uploads").await?;
    ensure!(images.len() == 1 && images[0].id == "seller1/new.png");

    browser
        .evaluate("document.querySelector('#search img').click()")
        .await?;
    browser
        .wait("document.querySelector('#download').textContent === 'Download thumbnail'")
        .await?;

    // The next request prompts for another key.
    browser
        .evaluate("sessionStorage.setItem('omma.key', 'revoked')")
        .await?;
    browser.evaluate(DROP_FILE).await?;
    sign_in(&mut browser, &marketplace.operator.key).await?;
    browser.wait("!document.querySelector('#tabs a[hidden]')").await?;
    Ok(())
}

async fn sign_in(browser: &mut Browser, key: &str) -> Result<()> {
    browser
        .wait("document.activeElement.matches('#key[open] input')")
        .await?;
    let submit =
        format!("Object.assign(document.activeElement, {{ value: {key:?} }}).form.querySelector('button').click()");
    browser.evaluate(&submit).await?;
    Ok(())
}
