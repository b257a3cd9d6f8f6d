//! Paths of the user's cache folder and of the files in it.
//!
//! This module only computes paths, and touches neither disk nor network. The `fetch` module downloads the files.

use std::ffi::OsString;
use std::path::PathBuf;

/// The version of ONNX Runtime that Omma is tested with and that `fetch` downloads.
pub const ONNXRUNTIME_VERSION: &str = "1.32.0";

/// Returns `$OMMA_CACHE`, else `$XDG_CACHE_HOME/omma`, else `~/.cache/omma`. `None` if none of the three is set.
pub fn folder() -> Option<PathBuf> {
    resolve_folder(
        std::env::var_os("OMMA_CACHE"),
        std::env::var_os("XDG_CACHE_HOME"),
        std::env::var_os("HOME"),
    )
}

/// Path of the ONNX Runtime library in the cache folder. `fetch` puts it there; it may not exist yet.
pub fn onnxruntime_path() -> Option<PathBuf> {
    let version = format!("onnxruntime-{ONNXRUNTIME_VERSION}-{}", std::env::consts::ARCH);
    Some(folder()?.join(version).join(onnxruntime_file_name()))
}

/// Name of the library's file on this operating system.
pub fn onnxruntime_file_name() -> String {
    match std::env::consts::OS {
        "macos" => format!("libonnxruntime.{ONNXRUNTIME_VERSION}.dylib"),
        _ => format!("libonnxruntime.so.{ONNXRUNTIME_VERSION}"),
    }
}

fn resolve_folder(
    omma_cache: Option<OsString>,
    xdg_cache_home: Option<OsString>,
    home: Option<OsString>,
) -> Option<PathBuf> {
    let non_empty_path = |value: Option<OsString>| value.filter(|v| !v.is_empty()).map(PathBuf::from);
    non_empty_path(omma_cache)
        // A relative XDG path is invalid and to be ignored (XDG Base Directory Specification).
        .or_else(|| {
            non_empty_path(xdg_cache_home)
                .filter(|path| path.is_absolute())
                .map(|path| path.join("omma"))
        })
        .or_else(|| non_empty_path(home).map(|path| path.join(".cache").join("omma")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_variable_takes_precedence() {
        let some = |s: &str| Some(OsString::from(s));
        assert_eq!(
            resolve_folder(some("/a"), some("/b"), some("/c")),
            Some(PathBuf::from("/a"))
        );
        assert_eq!(
            resolve_folder(some(""), some("/b"), some("/c")),
            Some(PathBuf::from("/b/omma"))
        );
        assert_eq!(
            resolve_folder(None, some("relative"), some("/c")),
            Some(PathBuf::from("/c/.cache/omma"))
        );
        assert_eq!(resolve_folder(None, None, None), None);
    }
}
