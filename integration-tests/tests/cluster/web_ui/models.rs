//! Tests the page with a collection that has several models.

use super::*;

const MODELS: &str = "new URLSearchParams(location.search).getAll('model').join()";
const CHOSEN: &str = "document.querySelector('#model').selectedOptions[0].textContent";
const HITS: &str = "document.querySelectorAll('.hit').length";

/// Expects a collection `several` with four images, of which the model `tiny` lacks one; `complete` sends its picture.
/// That model takes no words.
pub(crate) async fn check(port: u16, complete: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    let Some(mut browser) = Browser::start(1280, 900).await? else {
        return complete().await;
    };
    let page = format!("http://127.0.0.1:{port}/?collection=several");
    browser.open(&format!("{page}&like=0")).await?;
    browser.wait(&format!("{CHOSEN} === 'built-in'")).await?;
    let line = browser
        .wait("document.querySelector('#job:not([hidden])').textContent")
        .await?;
    ensure!(
        line.as_str()
            .is_some_and(|line| line.starts_with("Adding tiny") && line.contains("1 picture without")),
        "{line}"
    );
    choose(&mut browser, "tiny").await?;
    let note = browser
        .wait("document.querySelector('#left-out:not([hidden])').textContent")
        .await?;
    ensure!(note == "tiny has not seen 1 picture yet.", "{note}");
    browser.wait(&format!("{HITS} === 2")).await?;
    let is_of_tiny = "fetch('v1/collections/several/search?image_id=0&field=tiny').then((answer) => answer.json())
        .then(({ hits }) => hits[0].relevance === document.querySelector('.hit').hit.relevance)";
    ensure!(
        browser.evaluate(is_of_tiny).await? == true,
        "the relevance is that of another model"
    );
    accessibility::check(&mut browser, "a search while a model is added").await?;
    steer_job(&mut browser).await?;

    browser.open(&format!("{page}&like=0&model=tiny")).await?;
    browser.wait("!document.querySelector('#job').hidden").await?;
    complete().await?;
    browser
        .wait("document.querySelector('#job').hidden && document.querySelector('#toast').textContent")
        .await?;
    browser.open(&format!("{page}&like=0")).await?;
    browser
        .wait(&format!(
            "{CHOSEN} === 'tiny' && {HITS} === 3 && document.querySelector('#left-out').hidden"
        ))
        .await?;
    choose(&mut browser, "efficientnet-lite0,tiny").await?;
    ensure!(browser.evaluate(CHOSEN).await? == "all together");
    browser.evaluate("history.back()").await?;
    browser.wait(&format!("{CHOSEN} === 'tiny'")).await?;

    // The server's choice answers for a model that takes no words, and for one that is gone.
    for (query, chosen) in [("text=cat&model=tiny", "built-in"), ("like=0&model=gone", "tiny")] {
        browser.open(&format!("{page}&{query}")).await?;
        let is_told = "!document.querySelector('#notice').hidden";
        browser
            .wait(&format!("{CHOSEN} === '{chosen}' && {MODELS} === '' && {is_told}"))
            .await?;
    }
    // Chromium logs the rejections.
    browser.problems.retain(|problem| {
        !["status of 404", "status of 412"]
            .iter()
            .any(|said| problem.contains(said))
    });
    ensure!(browser.problems.is_empty(), "{:?}", browser.problems);
    Ok(())
}

/// Expects a field `mine` with embeddings of the caller, whose hits have no relevance.
pub(crate) async fn without_relevance(port: u16) -> Result<()> {
    let Some(mut browser) = Browser::start(390, 800).await? else {
        return Ok(());
    };
    browser
        .open(&format!("http://127.0.0.1:{port}/?collection=several&like=0&alike=1"))
        .await?;
    browser.wait("document.querySelector('#alike').checked").await?;
    choose(&mut browser, "mine").await?;
    browser
        .wait(&format!("{HITS} === 1 && !document.querySelector('#alike, .dim')"))
        .await?;
    Ok(())
}

async fn choose(browser: &mut Browser, models: &str) -> Result<()> {
    let change = format!("list.focus(); list.value = '{models}'; list.dispatchEvent(new Event('change'))");
    browser
        .evaluate(&format!(
            "{{ const list = window.old = document.querySelector('#model'); {change} }}"
        ))
        .await?;
    browser
        .wait(&format!(
            "{MODELS} === '{models}' && !old.isConnected && document.activeElement.id === 'model'"
        ))
        .await?;
    Ok(())
}

/// Pauses and resumes the job by keyboard: the button keeps the focus.
async fn steer_job(browser: &mut Browser) -> Result<()> {
    browser.evaluate("location.hash = '#/cluster'").await?;
    browser
        .wait("document.querySelector('.figures').innerText.includes('runs efficientnet-lite0 and tiny')")
        .await?;
    browser
        .wait("document.querySelector('.jobs li').innerText.includes('Adding tiny')")
        .await?;
    accessibility::check(browser, "the cluster with a job").await?;
    browser
        .evaluate("document.querySelector('.jobs button').focus()")
        .await?;
    for (then, is_paused) in [("Resume", true), ("Pause", false)] {
        browser.press("Enter").await?;
        browser
            .wait(&format!("document.activeElement.textContent === '{then}'"))
            .await?;
        let state =
            "fetch('v1/jobs?collection=several').then((answer) => answer.json()).then(({ jobs }) => jobs[0].state)";
        ensure!((browser.evaluate(state).await? == "paused") == is_paused);
    }
    Ok(())
}
