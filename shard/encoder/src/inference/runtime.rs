//! Finds and loads the ONNX Runtime library, once per process. Never uses the network.

use std::path::{Path, PathBuf};

use omma_common::cache::{self, ONNXRUNTIME_VERSION};
use omma_common::error::ApiError;
use ort::environment::Environment;
use parking_lot::Mutex;

use crate::error::{Problem, no_encoder};

/// Environment variables with the library's path; the first one that is set wins.
const VARIABLES: [&str; 2] = ["OMMA_ONNXRUNTIME", "ORT_DYLIB_PATH"];

/// The loaded library.
#[derive(Clone)]
pub(crate) struct Runtime {
    /// Environment for sessions.
    pub environment: Environment,
    /// Path of the library, with links resolved.
    pub path: PathBuf,
}

impl Runtime {
    /// Whether it is a build for CUDA.
    pub(crate) fn has_cuda(&self) -> bool {
        self.path.with_file_name("libonnxruntime_providers_cuda.so").is_file()
    }
}

/// The loaded library. It stays loaded until the process ends, since sessions must not outlive it. A process can only
/// load one.
static LOADED: Mutex<Option<Runtime>> = Mutex::new(None);

/// Loads the library, or returns the loaded one. `named` is the value of `--onnxruntime`.
pub(crate) fn load(named: Option<&Path>) -> Result<Runtime, ApiError> {
    let named = match named {
        Some(path) => Some(("--onnxruntime", path.to_owned())),
        None => VARIABLES
            .iter()
            .find_map(|&v| Some((v, std::env::var_os(v).filter(|p| !p.is_empty())?.into()))),
    };
    let mut loaded = LOADED.lock();
    if let Some((from, path)) = named {
        // Resolved here: the loader would take a relative path as relative to the executable.
        let file = path.canonicalize().ok().filter(|file| file.is_file()).ok_or_else(|| {
            let path = path.display();
            no_encoder(format!(
                "{from} names {path}, which is not a file; it must name ONNX Runtime's shared library"
            ))
        })?;
        return match &*loaded {
            Some(runtime) if runtime.path == file => Ok(runtime.clone()),
            _ => open(&file, &mut loaded).map_err(|problem| {
                no_encoder(format!(
                    "cannot use the ONNX Runtime library {}: {problem}",
                    file.display()
                ))
            }),
        };
    }
    if let Some(runtime) = &*loaded {
        return Ok(runtime.clone());
    }
    let mut tried = String::new();
    for location in search_path() {
        let opened = library_at(&location).map(|path| open(&path, &mut loaded).map_err(|problem| (path, problem)));
        let (path, problem) = match opened {
            Some(Ok(runtime)) => return Ok(runtime),
            Some(Err((path, problem))) => (path, problem.to_string()),
            None => (location, "not there".to_owned()),
        };
        tried += &format!("\n  {}: {problem}", path.display());
    }
    Err(not_found(&tried))
}

/// No usable library was found; `tried` lists the locations and what is wrong with each.
fn not_found(tried: &str) -> ApiError {
    let name = library_name();
    no_encoder(format!(
        "no ONNX Runtime library ({name}) was found. Name it with --onnxruntime PATH or OMMA_ONNXRUNTIME=PATH. It is in \
         the PyPI package onnxruntime: `pip download --no-deps onnxruntime=={ONNXRUNTIME_VERSION}`, unzip, \
         onnxruntime/capi/{name}.{ONNXRUNTIME_VERSION}. Looked at:{tried}"
    ))
}

fn open(path: &Path, loaded: &mut Option<Runtime>) -> Result<Runtime, Problem> {
    let environment = ort::init_from(path)?.with_name("omma").with_telemetry(false).build()?;
    // Messages below a warning would be formatted only to be dropped.
    environment.set_log_level(ort::logging::LogLevel::Warning);
    Ok(loaded
        .insert(Runtime {
            environment,
            path: path.to_owned(),
        })
        .clone())
}

/// Locations of the library in search order: beside the executable, where `omma_common::fetch` stores it, the system's
/// folders.
fn search_path() -> Vec<PathBuf> {
    let mut locations = Vec::new();
    if let Some(folder) = std::env::current_exe().ok().as_deref().and_then(Path::parent) {
        locations.push(folder.to_owned());
        locations.extend(folder.parent().map(|up| up.join("lib")));
    }
    locations.extend(cache::onnxruntime());
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let system = [
        "/opt/onnxruntime/lib",
        "/usr/local/lib",
        &multiarch,
        "/usr/lib64",
        "/usr/lib",
        "/opt/homebrew/lib",
    ];
    locations.extend(system.map(PathBuf::from));
    locations
}

/// The library at `location`: the file itself; in a folder, the library without a version, else the one with the
/// highest.
fn library_at(location: &Path) -> Option<PathBuf> {
    if location.is_file() {
        return location.canonicalize().ok();
    }
    let plain = location.join(library_name());
    let versioned = |name: &str| match std::env::consts::OS {
        "macos" => name
            .strip_prefix("libonnxruntime.")
            .and_then(|rest| rest.strip_suffix(".dylib"))
            .and_then(version),
        _ => name.strip_prefix("libonnxruntime.so.").and_then(version),
    };
    let highest = || {
        let entries = std::fs::read_dir(location).ok()?;
        let found = entries
            .flatten()
            .filter_map(|e| Some((versioned(e.file_name().to_str()?)?, e.path())));
        Some(found.max()?.1)
    };
    let path = if plain.is_file() { plain } else { highest()? };
    path.canonicalize().ok().filter(|p| p.is_file())
}

/// Parses `1.24.4` into numbers, so that 1.9 sorts before 1.24.
fn version(text: &str) -> Option<Vec<u32>> {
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
        let found = library_at(folder.path()).unwrap();
        assert_eq!(found.file_name().unwrap(), "libonnxruntime.so.1.24.4");
        assert_eq!(library_at(&found), Some(found));
    }

    #[test]
    fn errors_of_a_named_library() {
        let missing = load(Some(Path::new("/no/such/lib.so"))).err().unwrap().to_string();
        assert!(missing.contains("--onnxruntime names /no/such/lib.so"), "{missing}");
        let folder = tempfile::tempdir().unwrap();
        let text = folder.path().join("lib.so");
        std::fs::write(&text, "no library").unwrap();
        let unusable = load(Some(&text)).err().unwrap().to_string();
        assert!(unusable.contains("cannot use the ONNX Runtime library"), "{unusable}");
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
