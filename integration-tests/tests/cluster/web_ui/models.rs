//! Tests the web UI with a collection that has several models.

use super::*;

const URL_MODELS: &str = "new URLSearchParams(location.search).getAll('model').join()";
const SELECTED_MODEL: &str = "document.querySelector('#model').selectedOptions[0].textContent";
const HIT_COUNT: &str = "document.querySelectorAll('.hit').length";

/// Expects a collection `several` with four images, one of which the model `tiny` has not indexed yet.
/// `finish_backfill` uploads that image again. `tiny` has no text encoder.
pub(crate) async fn check(port: u16, finish_backfill: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    let Some(mut browser) = Browser::start(1280, 900).await? else {
        return finish_backfill().await;
    };
    let url = format!("http://127.0.0.1:{port}/?collection=several");
    browser.open(&format!("{url}&like=0")).await?;
    browser.wait(&format!("{SELECTED_MODEL} === 'Built-in'")).await?;
    let banner = browser
        .wait("document.querySelector('#job:not([hidden])').textContent")
        .await?;
    ensure!(
        banner
            .as_str()
            .is_some_and(|banner| banner.starts_with("Adding tiny") && banner.contains("1 image without")),
        "{banner}"
    );

    select_models(&mut browser, "tiny").await?;
    let note = browser
        .wait("document.querySelector('#coverage-note:not([hidden])').textContent")
        .await?;
    ensure!(note == "tiny has not indexed 1 image yet.", "{note}");
    browser.wait(&format!("{HIT_COUNT} === 2")).await?;
    let has_tiny_relevance =
        "fetch('v1/collections/several/search?image_id=0&field=tiny').then((response) => response.json())
        .then(({ hits }) => hits[0].relevance === document.querySelector('.hit').hit.relevance)";
    ensure!(
        browser.evaluate(has_tiny_relevance).await? == true,
        "the displayed relevance comes from the wrong model"
    );
    accessibility::check(&mut browser, "a search while a model is added").await?;
    pause_and_resume_job(&mut browser).await?;

    browser.open(&format!("{url}&like=0&model=tiny")).await?;
    browser.wait("!document.querySelector('#job').hidden").await?;
    finish_backfill().await?;
    browser
        .wait("document.querySelector('#job').hidden && document.querySelector('#toast').textContent")
        .await?;
    browser.open(&format!("{url}&like=0")).await?;
    browser
        .wait(&format!(
            "{SELECTED_MODEL} === 'tiny' && {HIT_COUNT} === 3 && document.querySelector('#coverage-note').hidden"
        ))
        .await?;
    select_models(&mut browser, "efficientnet-lite0,tiny").await?;
    ensure!(browser.evaluate(SELECTED_MODEL).await? == "All models");
    browser.evaluate("history.back()").await?;
    browser.wait(&format!("{SELECTED_MODEL} === 'tiny'")).await?;

    // The web UI falls back to the default model if the selected one has no text encoder or does not exist.
    for (query, expected_model) in [("text=cat&model=tiny", "Built-in"), ("like=0&model=gone", "tiny")] {
        browser.open(&format!("{url}&{query}")).await?;
        let has_notice = "!document.querySelector('#notice').hidden";
        browser
            .wait(&format!(
                "{SELECTED_MODEL} === '{expected_model}' && {URL_MODELS} === '' && {has_notice}"
            ))
            .await?;
    }

    // Chromium logs these expected rejections as errors.
    browser.problems.retain(|problem| {
        !["status of 404", "status of 412"]
            .iter()
            .any(|status| problem.contains(status))
    });
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}

/// Expects a field `mine` with client-supplied embeddings, whose hits have no relevance.
pub(crate) async fn without_relevance(port: u16) -> Result<()> {
    let Some(mut browser) = Browser::start(390, 800).await? else {
        return Ok(());
    };
    browser
        .open(&format!(
            "http://127.0.0.1:{port}/?collection=several&like=0&good_matches=1"
        ))
        .await?;
    browser.wait("document.querySelector('#good-matches').checked").await?;
    select_models(&mut browser, "mine").await?;
    browser
        .wait(&format!(
            "{HIT_COUNT} === 1 && !document.querySelector('#good-matches, .less-relevant')"
        ))
        .await?;
    Ok(())
}

async fn select_models(browser: &mut Browser, models: &str) -> Result<()> {
    let change = format!("list.focus(); list.value = '{models}'; list.dispatchEvent(new Event('change'))");
    browser
        .evaluate(&format!(
            "{{ const list = window.old = document.querySelector('#model'); {change} }}"
        ))
        .await?;
    browser
        .wait(&format!(
            "{URL_MODELS} === '{models}' && !old.isConnected && document.activeElement.id === 'model'"
        ))
        .await?;
    Ok(())
}

/// Pauses and resumes the job with the keyboard, and checks that the button keeps the focus.
async fn pause_and_resume_job(browser: &mut Browser) -> Result<()> {
    browser.evaluate("location.hash = '#/cluster'").await?;
    browser
        .wait("document.querySelector('.cluster-details').innerText.includes('models: efficientnet-lite0 and tiny')")
        .await?;
    browser
        .wait("document.querySelector('.jobs li').innerText.includes('Adding tiny')")
        .await?;
    let first_heading = "document.querySelector('#cluster h2').textContent";
    ensure!(browser.evaluate(first_heading).await? == "Nodes");
    accessibility::check(browser, "the cluster with a job").await?;

    browser
        .evaluate("document.querySelector('.jobs button').focus()")
        .await?;
    for (next_label, is_paused) in [("Resume", true), ("Pause", false)] {
        browser.press("Enter").await?;
        browser
            .wait(&format!("document.activeElement.textContent === '{next_label}'"))
            .await?;
        let state =
            "fetch('v1/jobs?collection=several').then((response) => response.json()).then(({ jobs }) => jobs[0].state)";
        ensure!((browser.evaluate(state).await? == "paused") == is_paused);
    }
    Ok(())
}
