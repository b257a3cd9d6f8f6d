//! Finds and loads the ONNX Runtime library, once per process. Never uses the network.

use std::path::{Path, PathBuf};

use omma_common::cache::{self, ONNXRUNTIME_VERSION};
use omma_common::error::ApiError;
use ort::environment::Environment;
use parking_lot::Mutex;

use crate::error::{BoxError, no_encoder};

/// Environment variables with the library's path; the first one that is set wins.
const PATH_VARIABLES: [&str; 2] = ["OMMA_ONNXRUNTIME", "ORT_DYLIB_PATH"];

/// The loaded library.
#[derive(Clone)]
pub(crate) struct Runtime {
    /// Environment for sessions.
    pub environment: Environment,
    /// Path of the library, with links resolved.
    pub path: PathBuf,
}

impl Runtime {
    /// Whether the library was built with CUDA support.
    pub(crate) fn has_cuda(&self) -> bool {
        self.path.with_file_name("libonnxruntime_providers_cuda.so").is_file()
    }
}

/// The loaded library. It stays loaded until the process ends, since sessions must not outlive it. A process can only
/// load one ONNX Runtime library.
static LOADED_RUNTIME: Mutex<Option<Runtime>> = Mutex::new(None);

/// Loads the library, or returns the one that is already loaded. `explicit_path` is the value of `--onnxruntime`.
pub(crate) fn load(explicit_path: Option<&Path>) -> Result<Runtime, ApiError> {
    // Keep the name of the flag or environment variable along with the path, for the error message.
    let setting_and_path = match explicit_path {
        Some(path) => Some(("--onnxruntime", path.to_owned())),
        None => PATH_VARIABLES.iter().find_map(|&variable| {
            Some((
                variable,
                std::env::var_os(variable).filter(|path| !path.is_empty())?.into(),
            ))
        }),
    };

    let mut loaded_runtime = LOADED_RUNTIME.lock();
    if let Some((setting, path)) = setting_and_path {
        // Make the path absolute, because `ort` would resolve a relative path against the executable's directory.
        let file = path.canonicalize().ok().filter(|file| file.is_file()).ok_or_else(|| {
            let path = path.display();
            no_encoder(format!(
                "{setting} names {path}, which is not a file; it must name ONNX Runtime's shared library"
            ))
        })?;
        return match &*loaded_runtime {
            Some(runtime) if runtime.path == file => Ok(runtime.clone()),
            _ => open(&file, &mut loaded_runtime).map_err(|error| {
                no_encoder(format!(
                    "cannot use the ONNX Runtime library {}: {error}",
                    file.display()
                ))
            }),
        };
    }

    if let Some(runtime) = &*loaded_runtime {
        return Ok(runtime.clone());
    }
    let mut attempts = String::new();
    for location in search_path() {
        let result = library_at(&location).map(|path| open(&path, &mut loaded_runtime).map_err(|error| (path, error)));
        let (path, error) = match result {
            Some(Ok(runtime)) => return Ok(runtime),
            Some(Err((path, error))) => (path, error.to_string()),
            None => (location, "not there".to_owned()),
        };
        attempts += &format!("\n  {}: {error}", path.display());
    }
    Err(not_found(&attempts))
}

/// Returns the error for a failed search. `attempts` lists each location, and why it could not be used.
fn not_found(attempts: &str) -> ApiError {
    let name = library_name();
    no_encoder(format!(
        "no ONNX Runtime library ({name}) was found. Set its path with --onnxruntime PATH or OMMA_ONNXRUNTIME=PATH. It is in \
         the PyPI package onnxruntime: `pip download --no-deps onnxruntime=={ONNXRUNTIME_VERSION}`, unzip, \
         onnxruntime/capi/{name}.{ONNXRUNTIME_VERSION}. Looked at:{attempts}"
    ))
}

fn open(path: &Path, loaded_runtime: &mut Option<Runtime>) -> Result<Runtime, BoxError> {
    let environment = ort::init_from(path)?.with_name("omma").with_telemetry(false).build()?;
    // Only warnings and errors are logged, so save ONNX Runtime the work of formatting less severe messages.
    environment.set_log_level(ort::logging::LogLevel::Warning);
    Ok(loaded_runtime
        .insert(Runtime {
            environment,
            path: path.to_owned(),
        })
        .clone())
}

/// Returns the locations to search, in order: next to the executable, the download cache, and the system directories.
fn search_path() -> Vec<PathBuf> {
    let mut locations = Vec::new();
    if let Some(folder) = std::env::current_exe().ok().as_deref().and_then(Path::parent) {
        locations.push(folder.to_owned());
        if let Some(parent) = folder.parent() {
            locations.push(parent.join("lib"));
        }
    }
    locations.extend(cache::onnxruntime_path());
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let system_folders = [
        "/opt/onnxruntime/lib",
        "/usr/local/lib",
        &multiarch,
        "/usr/lib64",
        "/usr/lib",
        "/opt/homebrew/lib",
    ];
    locations.extend(system_folders.map(PathBuf::from));
    locations
}

/// Returns `location` if it is a file. In a directory, returns the unversioned library, or else the highest version.
fn library_at(location: &Path) -> Option<PathBuf> {
    if location.is_file() {
        return location.canonicalize().ok();
    }
    let unversioned = location.join(library_name());
    let library_version = |name: &str| match std::env::consts::OS {
        "macos" => name
            .strip_prefix("libonnxruntime.")
            .and_then(|rest| rest.strip_suffix(".dylib"))
            .and_then(parse_version),
        _ => name.strip_prefix("libonnxruntime.so.").and_then(parse_version),
    };
    let find_highest_version = || {
        let entries = std::fs::read_dir(location).ok()?;
        let libraries = entries
            .flatten()
            .filter_map(|entry| Some((library_version(entry.file_name().to_str()?)?, entry.path())));
        libraries.max().map(|(_version, path)| path)
    };
    let path = if unversioned.is_file() {
        unversioned
    } else {
        find_highest_version()?
    };
    path.canonicalize().ok().filter(|path| path.is_file())
}

/// Parses `1.24.4` into numbers, so that 1.9 sorts before 1.24.
fn parse_version(text: &str) -> Option<Vec<u32>> {
    text.split('.').map(|part| part.parse().ok()).collect()
}

fn library_name() -> &'static str {
    match std::env::consts::OS {
        "macos" => "libonnxruntime.dylib",
        "windows" => "onnxruntime.dll",
        _ => "libonnxruntime.so",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn takes_the_highest_version_in_a_folder() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(library_at(folder.path()), None);
        for name in [
            "libonnxruntime.so.1.9.0",
            "libonnxruntime.so.1.24.4",
            "libonnxruntime.so.x",
            "libonnxruntime.sox",
        ] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        let library = library_at(folder.path()).unwrap();
        assert_eq!(library.file_name().unwrap(), "libonnxruntime.so.1.24.4");
        assert_eq!(library_at(&library), Some(library));
    }

    #[test]
    fn an_invalid_library_path_is_reported() {
        let missing = load(Some(Path::new("/no/such/lib.so"))).err().unwrap().to_string();
        assert!(missing.contains("--onnxruntime names /no/such/lib.so"), "{missing}");
        let folder = tempfile::tempdir().unwrap();
        let text = folder.path().join("lib.so");
        std::fs::write(&text, "no library").unwrap();
        let unusable = load(Some(&text)).err().unwrap().to_string();
        assert!(unusable.contains("cannot use the ONNX Runtime library"), "{unusable}");
    }

    /// Telemetry stores a device ID and a queue of events in the home folder. It is off if `CI` is set, so the library is
    /// loaded by a new process with an empty environment.
    #[test]
    fn the_library_collects_no_telemetry() {
        const NAME: &str = "inference::runtime::tests::the_library_collects_no_telemetry";
        if std::env::var_os("IS_CHILD").is_some() {
            load(None).unwrap();
            return;
        }

        let home = tempfile::tempdir().unwrap();
        let child = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", NAME])
            .env_clear()
            .env("IS_CHILD", "1")
            .env("HOME", home.path())
            .env("OMMA_ONNXRUNTIME", omma_fetch::onnxruntime().unwrap())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&child.stdout).contains("1 passed"), "{child:?}");
        assert_eq!(home.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn the_error_lists_the_searched_places() {
        let message = not_found("\n  /usr/lib: not there").to_string();
        for part in [
            "--onnxruntime",
            "OMMA_ONNXRUNTIME",
            "/usr/lib: not there",
            ONNXRUNTIME_VERSION,
        ] {
            assert!(message.contains(part), "{message}");
        }
    }
}
