//! Finds the binaries under test, the target folder, and the shared test pictures.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
pub use omma_test_support::{repository, shared_data};

/// The folder `target/<profile>` of the running test, which has the workspace's binaries.
///
/// # Errors
/// If the running executable is not in a Cargo target folder.
pub fn profile_folder() -> Result<PathBuf> {
    let exe = std::env::current_exe().context("where is the running test?")?;
    // target/<profile>/deps/<test>-<hash>
    let folder = exe
        .parent()
        .and_then(Path::parent)
        .context("the test does not run from a target folder")?;
    Ok(folder.to_owned())
}

/// The `target` folder of the running test.
///
/// # Errors
/// Like [`profile_folder`].
pub fn target_folder() -> Result<PathBuf> {
    Ok(profile_folder()?
        .parent()
        .context("the test does not run from a target folder")?
        .to_owned())
}

/// Flags with which `cargo build` writes to [`profile_folder`].
///
/// # Errors
/// Like [`profile_folder`].
pub fn build_flags() -> Result<Vec<String>> {
    let mut flags = vec!["--target-dir".to_owned(), target_folder()?.display().to_string()];
    if profile_folder()?.ends_with("release") {
        flags.push("--release".to_owned());
    }
    Ok(flags)
}

/// Path of a binary of this workspace.
///
/// # Errors
/// If the binary was not built.
pub fn binary(name: &str) -> Result<PathBuf> {
    let path = profile_folder()?.join(name);
    if !path.is_file() {
        bail!(
            "{} is missing: `cargo test --workspace` builds it, or run `cargo build --workspace --bins` first",
            path.display()
        );
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_binary_is_told_how_to_build() {
        let message = binary("omma-no-such-thing").unwrap_err().to_string();
        assert!(message.contains("cargo test --workspace"), "{message}");
    }

    #[test]
    fn the_repository_has_the_protocol() {
        assert!(repository().join("proto/omma/v1/types.proto").is_file());
    }
}
