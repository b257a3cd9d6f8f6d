//! Finds the binaries under test, the target folder, and the shared test images.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
pub use omma_test_support::{repository, shared_data};

/// Returns the `target/<profile>` folder of the running test, which contains the workspace's binaries.
pub fn profile_folder() -> Result<PathBuf> {
    let exe = std::env::current_exe().context("cannot locate the test executable")?;
    // target/<profile>/deps/<test>-<hash>
    let folder = exe
        .parent()
        .and_then(Path::parent)
        .context("the test does not run from a target folder")?;
    Ok(folder.to_owned())
}

/// Returns the `target` folder of the running test.
pub fn target_folder() -> Result<PathBuf> {
    Ok(profile_folder()?
        .parent()
        .context("the test does not run from a target folder")?
        .to_owned())
}

/// Returns the flags that make `cargo build` write to [`profile_folder`].
pub fn build_flags() -> Result<Vec<String>> {
    let mut flags = vec!["--target-dir".to_owned(), target_folder()?.display().to_string()];
    if profile_folder()?.ends_with("release") {
        flags.push("--release".to_owned());
    }
    Ok(flags)
}

/// Returns the path of a workspace binary, which must already be built.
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
    fn missing_binary_error_explains_how_to_build_it() {
        let message = binary("omma-no-such-thing").unwrap_err().to_string();
        assert!(message.contains("cargo test --workspace"), "{message}");
    }

    #[test]
    fn finds_repository_root() {
        assert!(repository().join("proto/omma/v1/types.proto").is_file());
    }
}
