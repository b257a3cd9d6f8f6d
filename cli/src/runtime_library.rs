//! Finds the ONNX Runtime library that shard nodes load, or downloads it once from a package registry.

use std::path::{Path, PathBuf};

use omma_common::{cache, fetch};

use crate::exit::{CliError, blocking};
use crate::output::{Output, note};

/// `omma runtime-library`: prints the library's path.
pub(crate) async fn run(output: Output) -> Result<(), CliError> {
    let path = locate(None).await?;
    output.result(|| serde_json::json!({ "path": path }), || path.display().to_string())
}

/// The library's path: the given one, that of the environment variable, the one that was installed with this
/// program, or the cached one, which is downloaded if missing.
pub(crate) async fn locate(given: Option<PathBuf>) -> Result<PathBuf, CliError> {
    let by_hand = given.or_else(|| {
        std::env::var_os("OMMA_ONNXRUNTIME")
            .filter(|v| !v.is_empty())
            .map(PathBuf::from)
    });
    if let Some(path) = by_hand {
        return match path.is_file() {
            true => Ok(path),
            false => Err(CliError::Usage(format!(
                "there is no ONNX Runtime library at {}",
                path.display()
            ))),
        };
    }
    // On macOS the program's path may be that of a link.
    if let Ok(program) = std::env::current_exe().and_then(std::fs::canonicalize)
        && let Some(path) = in_archive(&program).or_else(|| in_python_environment(&program))
    {
        return Ok(path);
    }
    if !cache::onnxruntime().is_some_and(|path| path.is_file()) {
        note("Downloading the ONNX Runtime library (28 MB, once) from PyPI …");
    }
    let fetched = blocking("downloading the ONNX Runtime library", fetch::onnxruntime).await?;
    fetched.map_err(|e| CliError::Failed(e.to_string()))
}

/// Finds the library in `lib` of an unpacked release. `program` is its `bin/omma`.
fn in_archive(program: &Path) -> Option<PathBuf> {
    Some(
        program
            .parent()?
            .parent()?
            .join("lib")
            .join(cache::onnxruntime_file_name()),
    )
    .filter(|path| path.is_file())
}

/// Finds the library of the Python package `onnxruntime`, which pip installs together with `omma`. `program` is
/// `bin/omma` of the environment; its packages are in `lib/python3.13/site-packages`.
fn in_python_environment(program: &Path) -> Option<PathBuf> {
    let entries = |folder: &Path| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let begins = |path: &PathBuf, with: &str| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(with))
    };
    let pythons = entries(&program.parent()?.parent()?.join("lib")).filter(|path| begins(path, "python3"));
    let libraries = pythons.flat_map(|python| entries(&python.join("site-packages/onnxruntime/capi")));
    libraries.filter(|path| begins(path, "libonnxruntime.")).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_library_of_the_python_environment() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("bin/omma");
        assert_eq!(in_python_environment(&program), None);
        let capi = folder.path().join("lib/python3.13/site-packages/onnxruntime/capi");
        std::fs::create_dir_all(&capi).unwrap();
        std::fs::write(capi.join("libonnxruntime_providers_shared.so"), "").unwrap();
        assert_eq!(in_python_environment(&program), None);
        let library = capi.join("libonnxruntime.so.1.32.0");
        std::fs::write(&library, "").unwrap();
        assert_eq!(in_python_environment(&program), Some(library));
    }
}
