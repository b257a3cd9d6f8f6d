//! Checks the accessibility of the web UI with axe-core.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::target_folder;
use omma_test_support::skip;
use tokio::process::Command;
use tokio::sync::Mutex;

use crate::browser::Browser;

const AXE_VERSION: &str = "4.10.3";

/// Preloading is off, because it copies imported style sheets into the page, which the content security policy forbids.
const FIND_VIOLATIONS: &str = "axe.run({ resultTypes: ['violations'], preload: false })
    .then(({ violations }) => violations
    .filter(({ impact }) => ['serious', 'critical'].includes(impact))
    .map(({ id, nodes }) => `${id}: ${nodes.map(({ target }) => target).join(', ')}`).join('; '))";

/// Returns the source of axe-core, downloading it with npm on first use. Returns `None` if the download fails.
async fn load_axe() -> Result<Option<String>> {
    // Concurrent tests would overwrite each other's download, or read an incomplete file.
    static DOWNLOAD_LOCK: Mutex<()> = Mutex::const_new(());
    let _guard = DOWNLOAD_LOCK.lock().await;

    let folder = target_folder()?.join(format!("axe-core-{AXE_VERSION}"));
    let file: PathBuf = folder.join("package/axe.min.js");
    if !file.exists() {
        std::fs::create_dir_all(&folder)?;
        let command = format!(
            "npm pack --silent axe-core@{AXE_VERSION} && tar -xzf axe-core-{AXE_VERSION}.tgz package/axe.min.js"
        );
        let output = Command::new("sh")
            .args(["-c", &command])
            .current_dir(&folder)
            .output()
            .await?;
        if !output.status.success() {
            return Ok(None);
        }
    }
    std::fs::read_to_string(&file)
        .map(Some)
        .with_context(|| file.display().to_string())
}

/// Fails if axe-core finds a serious violation in the current view, in either the light or the dark color scheme.
pub(crate) async fn check(browser: &mut Browser, view: &str) -> Result<()> {
    let Some(script) = load_axe().await? else {
        skip("npm");
        return Ok(());
    };
    browser.evaluate(&format!("{script}; true")).await?;

    for scheme in ["dark", "light"] {
        browser.set_color_scheme(scheme).await?;
        let violations = browser.evaluate(FIND_VIOLATIONS).await?;
        ensure!(violations == "", "{view}, {scheme}: {violations}");
    }
    Ok(())
}
