//! Checks the accessibility of the web page with axe-core.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::target_folder;
use omma_test_support::skip;
use tokio::process::Command;

use crate::browser::Browser;

const VERSION: &str = "4.10.3";

const RUN: &str = "axe.run({ resultTypes: ['violations'] }).then(({ violations }) => violations
    .filter(({ impact }) => ['serious', 'critical'].includes(impact))
    .map(({ id, nodes }) => `${id}: ${nodes.map(({ target }) => target).join(', ')}`).join('; '))";

/// Source of axe-core, which npm downloads once; `None` if that fails.
async fn script() -> Result<Option<String>> {
    let folder = target_folder()?.join(format!("axe-core-{VERSION}"));
    let file: PathBuf = folder.join("package/axe.min.js");
    if !file.exists() {
        std::fs::create_dir_all(&folder)?;
        let fetch =
            format!("npm pack --silent axe-core@{VERSION} && tar -xzf axe-core-{VERSION}.tgz package/axe.min.js");
        let fetched = Command::new("sh")
            .args(["-c", &fetch])
            .current_dir(&folder)
            .output()
            .await?;
        if !fetched.status.success() {
            return Ok(None);
        }
    }
    std::fs::read_to_string(&file)
        .map(Some)
        .with_context(|| file.display().to_string())
}

/// Fails if axe-core finds a serious problem in the current view of the page, with light or dark colors.
pub(crate) async fn check(browser: &mut Browser, view: &str) -> Result<()> {
    let Some(script) = script().await? else {
        skip("npm");
        return Ok(());
    };
    browser.evaluate(&format!("{script}; true")).await?;
    for colors in ["dark", "light"] {
        browser.prefer(colors).await?;
        let found = browser.evaluate(RUN).await?;
        ensure!(found == "", "{view}, {colors}: {found}");
    }
    Ok(())
}
