//! Finds the binaries under test, the target folder, and the photos for benchmarks.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
pub use omma_test_support::repository;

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

/// Returns the folder of real photos that `OMMA_TEST_DATA` names. `required` lists the paths that the folder must
/// contain, each with a description for the error message.
pub fn benchmark_data(required: &[(&str, &str)]) -> Result<PathBuf> {
    check_benchmark_data(std::env::var_os("OMMA_TEST_DATA").map(PathBuf::from), required)
}

fn check_benchmark_data(folder: Option<PathBuf>, required: &[(&str, &str)]) -> Result<PathBuf> {
    let problem = match folder {
        Some(folder) => {
            // Cargo runs a test in the folder of its package, but commands are typed in the repository's root.
            let folder = repository().join(folder);
            match required.iter().find(|(path, _)| !folder.join(path).exists()) {
                Some((path, _)) => format!("{} is missing", folder.join(path).display()),
                None => return Ok(folder),
            }
        }
        None => "OMMA_TEST_DATA is not set".to_owned(),
    };
    let contents: String = required
        .iter()
        .map(|(path, description)| format!("\n  {path}: {description}"))
        .collect();
    bail!("{problem}. This benchmark needs real photos. Set OMMA_TEST_DATA to a folder that contains:{contents}")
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
    fn missing_benchmark_data_error_says_what_to_provide() {
        let required = [("Cargo.toml", "a manifest"), ("photos", "some photos")];
        for (folder, problem) in [
            (None, "OMMA_TEST_DATA is not set"),
            (Some(repository()), "photos is missing"),
        ] {
            let message = check_benchmark_data(folder, &required).unwrap_err().to_string();
            assert!(
                message.contains(problem) && message.ends_with("photos: some photos"),
                "{message}"
            );
        }
        assert_eq!(
            check_benchmark_data(Some("shard".into()), &required[..1]).unwrap(),
            repository().join("shard")
        );
    }

    #[test]
    fn finds_repository_root() {
        assert!(repository().join("proto/omma/v1/types.proto").is_file());
    }
}
