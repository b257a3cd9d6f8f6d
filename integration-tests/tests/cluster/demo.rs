//! Runs `omma demo` on a folder, without access to the Hugging Face Hub.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::images::{jpeg, scene};
use omma_integration_tests::runtime::onnxruntime;

use crate::home::Home;

const SCREEN_LINES: usize = 40;

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_fits_on_one_screen_and_keeps_the_original() -> Result<()> {
    let home = Home::start("demo").await?;
    std::fs::create_dir(home.folder.join("scenes"))?;
    for seed in 1..=5 {
        // The quality is lower than that of the demo's mirrored copy, which must not be preferred for that reason.
        std::fs::write(home.folder.join(format!("scenes/{seed}.jpg")), jpeg(&scene(seed), 85)?)?;
    }

    let library = onnxruntime().await?;
    let command_line = format!("demo scenes --data=demo-data --onnxruntime={}", library.display());
    let (succeeded, stdout, stderr) = home.run(&command_line)?;
    ensure!(succeeded, "{stdout}{stderr}");
    ensure!(stdout.lines().count() <= SCREEN_LINES, "{stdout}");

    let without_padding = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut rest = without_padding.as_str();
    for expected in [
        "Text search with the built-in model",
        "Search by image",
        // The model cannot tell these synthetic scenes apart at half size, so that rank is not checked.
        "cropped 1 ",
        "JPEG quality 25 1 ",
        "Duplicates",
        "original keep",
        "half size review",
        "cropped review",
        "mirrored review",
        "JPEG quality 25 review",
        "Failover",
        "Writes: 1 succeeded, 0 failed",
        "No acknowledged write was lost",
    ] {
        (_, rest) = rest
            .split_once(expected)
            .with_context(|| format!("{expected:?} is missing or out of order:\n{stdout}"))?;
    }
    Ok(())
}
