//! Finds the ONNX Runtime library that shard nodes load, or downloads it once from a package registry.

use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use omma_common::cache;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::print_note;

/// Returns the library's path. Tries `explicit_path`, `OMMA_ONNXRUNTIME`, a copy installed with this program, and
/// finally the cache. If the library is not cached, it is downloaded.
///
/// # Errors
/// Fails if a configured library does not exist, or if the download fails.
pub fn locate(explicit_path: Option<PathBuf>) -> LocalBoxFuture<'static, Result<PathBuf, CliError>> {
    Box::pin(async move {
        let configured_path = explicit_path.or_else(|| {
            std::env::var_os("OMMA_ONNXRUNTIME")
                .filter(|value| !value.is_empty())
                .map(PathBuf::from)
        });
        if let Some(path) = configured_path {
            if !path.is_file() {
                return Err(CliError::Usage(format!(
                    "there is no ONNX Runtime library at {}",
                    path.display()
                )));
            }
            return Ok(path);
        }

        // On macOS, `current_exe` can return a symlink. Resolve it, because the library is installed near the real
        // file.
        if let Ok(program) = std::env::current_exe().and_then(std::fs::canonicalize)
            && let Some(path) = find_in_release(&program).or_else(|| find_in_python_environment(&program))
        {
            return Ok(path);
        }
        if !cache::onnxruntime_path().is_some_and(|path| path.is_file()) {
            print_note("Downloading the ONNX Runtime library (28 MB, once) from PyPI …");
        }
        let result = run_blocking("downloading the ONNX Runtime library", omma_fetch::onnxruntime).await?;
        result.map_err(|error| CliError::Failed(error.to_string()))
    })
}

/// Finds the library in the `lib` folder of an unpacked release. `program` is the release's `bin/omma`.
fn find_in_release(program: &Path) -> Option<PathBuf> {
    let root = program.parent()?.parent()?;
    let path = root.join("lib").join(cache::onnxruntime_file_name());
    path.is_file().then_some(path)
}

/// Finds the library of the Python package `onnxruntime`, which pip installs together with `omma`. If `program` is
/// `ENV/bin/omma`, the package is in a folder such as `ENV/lib/python3.13/site-packages`.
fn find_in_python_environment(program: &Path) -> Option<PathBuf> {
    let entries = |folder: &Path| {
        std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let has_prefix = |path: &PathBuf, prefix: &str| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(prefix))
    };
    let python_folders = entries(&program.parent()?.parent()?.join("lib")).filter(|path| has_prefix(path, "python3"));
    let libraries = python_folders.flat_map(|python| entries(&python.join("site-packages/onnxruntime/capi")));
    // The file name includes the version. If there are several, take the path that sorts last.
    libraries.filter(|path| has_prefix(path, "libonnxruntime.")).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_library_of_the_python_environment() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("bin/omma");
        assert_eq!(find_in_python_environment(&program), None);
        let capi = folder.path().join("lib/python3.13/site-packages/onnxruntime/capi");
        std::fs::create_dir_all(&capi).unwrap();
        std::fs::write(capi.join("libonnxruntime_providers_shared.so"), "").unwrap();
        assert_eq!(find_in_python_environment(&program), None);
        let library = capi.join("libonnxruntime.so.1.32.0");
        std::fs::write(&library, "").unwrap();
        assert_eq!(find_in_python_environment(&program), Some(library));
    }
}
