//! Provides the binaries of the release from which a rolling upgrade is supported.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::folders::{repository, target_folder};

const COMMIT: &str = "1d0925bc2904ba71af2991b425f31d153820c5cf";
/// Names a folder with `omma`, `omma-shard` and `omma-coordinator` of [`COMMIT`], which are then not built.
const FOLDER_VARIABLE: &str = "OMMA_OLD_BINARIES";

/// Returns the folder with the binaries. Builds them from the repository's history if necessary.
pub(super) fn binaries() -> Result<PathBuf> {
    if let Some(folder) = std::env::var_os(FOLDER_VARIABLE) {
        return std::fs::canonicalize(folder).with_context(|| format!("cannot use {FOLDER_VARIABLE}"));
    }

    let source = target_folder()?.join("releases").join(COMMIT);
    let archive = source.with_extension("tar");
    std::fs::create_dir_all(&source)?;
    let mut git = Command::new("git");
    git.current_dir(repository()).args(["archive", COMMIT, "--output"]);
    run(git.arg(&archive)).context("the clone lacks the release: run `git fetch --unshallow`")?;
    run(Command::new("tar").current_dir(&source).arg("-xf").arg(&archive))?;

    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(&source);
    cargo.args(["build", "--locked", "--workspace", "--bins", "--target-dir", "target"]);
    // CI lints while it compiles, and a newer Clippy may reject the old code.
    run(cargo.env_remove("RUSTC_WORKSPACE_WRAPPER"))?;
    Ok(source.join("target/debug"))
}

fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
