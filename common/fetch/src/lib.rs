//! Downloads pinned packages from PyPI and npm, by running the `pip` or `npm` that the user has installed. Of Omma's
//! crates, this one may use only `omma-common` and `omma-proto`.
//!
//! A package is pinned by name, version and SHA-256, and a download that does not match is deleted. Archives and their
//! unpacked files are kept in the [cache folder](omma_common::cache::folder). They are published by atomic rename, so that
//! several processes can fetch the same package at once.
//!
//! All functions block, in the worst case for minutes: call them from a separate thread.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use omma_common::cache;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

mod client;
mod unpack;

use unpack::{unpack_tgz, unpack_zip};

/// Largest accepted package.
const MAX_PACKAGE_BYTES: u64 = 512 << 20;

/// A pinned package: exactly one file in a registry.
#[derive(Debug, Clone, Copy)]
pub struct PinnedPackage {
    /// Name in the registry.
    pub name: &'static str,
    /// Exact version.
    pub version: &'static str,
    /// SHA-256 of the package file, in lower-case hexadecimal.
    pub sha256: &'static str,
    /// For wheels with native code: which of the version's files to download. `None` for platform-independent wheels.
    pub wheel: Option<WheelTag>,
}

/// Selects one of a version's wheels, independent of the Python that runs `pip`.
#[derive(Debug, Clone, Copy)]
pub struct WheelTag {
    /// Value of pip's `--python-version`, such as `3.12`.
    pub python: &'static str,
    /// Value of pip's `--abi`, such as `cp312`.
    pub abi: &'static str,
    /// Values of pip's `--platform`.
    pub platforms: &'static [&'static str],
}

/// Why a package could not be fetched, and what the user can do instead.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FetchError(String);

impl FetchError {
    fn io(path: &Path) -> impl FnOnce(std::io::Error) -> FetchError {
        move |error| FetchError(format!("{}: {error}", path.display()))
    }

    fn no_cache_folder() -> Self {
        Self("no cache folder: set OMMA_CACHE (or XDG_CACHE_HOME, or HOME) to a folder that can be written".into())
    }

    fn archive(archive: &Path, problem: impl std::fmt::Display) -> Self {
        Self(format!("cannot unpack {}: {problem}", archive.display()))
    }
}

/// Downloads a wheel from PyPI (or the index that pip is configured for) with `pip download`. Returns the verified file
/// in the cache folder.
///
/// # Errors
/// Fails if the cache folder is not writable, `pip` is missing or fails, or the checksum does not match.
pub fn download_pypi_wheel(pin: &PinnedPackage) -> Result<PathBuf, FetchError> {
    fetch_package(pin, "whl", client::pip_download)
}

/// Downloads a package from npm's registry with `npm pack`. Returns the verified `.tgz` in the cache folder.
///
/// # Errors
/// Fails if the cache folder is not writable, `npm` is missing or fails, or the checksum does not match.
pub fn download_npm_package(pin: &PinnedPackage) -> Result<PathBuf, FetchError> {
    fetch_package(pin, "tgz", client::npm_pack)
}

/// Unpacks a downloaded wheel or npm package into the cache folder, and returns the resulting folder.
///
/// Only files whose path passes `should_extract` are extracted. The result is cached per archive, so always pass the same
/// filter for the same archive.
///
/// # Errors
/// Fails if the cache folder is not writable, or if the archive is corrupt, too large or contains an unsafe path.
pub fn unpack_cached(archive: &Path, should_extract: impl Fn(&str) -> bool) -> Result<PathBuf, FetchError> {
    let cache = cache::folder().ok_or_else(FetchError::no_cache_folder)?;
    let target = cache.join("unpacked").join(archive.file_stem().unwrap_or_default());
    if target.is_dir() {
        return Ok(target);
    }

    let scratch = create_scratch_dir(&cache)?;
    if archive.extension().is_some_and(|extension| extension == "tgz") {
        unpack_tgz(archive, scratch.path(), should_extract)?;
    } else {
        unpack_zip(archive, scratch.path(), should_extract)?;
    }
    publish(&scratch, &target)?;
    Ok(target)
}

/// Fetches the ONNX Runtime library from the PyPI package `onnxruntime` into the cache folder, to the path of
/// [`cache::onnxruntime_path`].
///
/// # Errors
/// Fails if no library is pinned for this platform, or if the package cannot be downloaded or unpacked.
pub fn onnxruntime() -> Result<PathBuf, FetchError> {
    let target = cache::onnxruntime_path().ok_or_else(FetchError::no_cache_folder)?;
    if target.is_file() {
        return Ok(target);
    }

    let pin = onnxruntime_pin().ok_or_else(|| {
        FetchError(format!(
            "no ONNX Runtime library is pinned for {} on {}. Install ONNX Runtime {} or later by hand and name its \
             shared library with --onnxruntime PATH or OMMA_ONNXRUNTIME=PATH",
            std::env::consts::OS,
            std::env::consts::ARCH,
            cache::ONNXRUNTIME_VERSION
        ))
    })?;

    let wheel = download_pypi_wheel(&pin)?;
    let folder = target.parent().ok_or_else(FetchError::no_cache_folder)?;
    let library = format!("onnxruntime/capi/{}", cache::onnxruntime_file_name());
    let notices = ["onnxruntime/LICENSE", "onnxruntime/ThirdPartyNotices.txt"];
    let cache = cache::folder().ok_or_else(FetchError::no_cache_folder)?;

    // Move the files out of the wheel's subfolders into one flat folder.
    let unpack_dir = create_scratch_dir(&cache)?;
    let flat_dir = create_scratch_dir(&cache)?;
    let files = unpack_zip(&wheel, unpack_dir.path(), |name| {
        name == library || notices.contains(&name)
    })?;
    for file in &files {
        let destination = flat_dir.path().join(file.file_name().unwrap_or_default());
        fs::rename(file, &destination).map_err(FetchError::io(&destination))?;
    }
    publish(&flat_dir, folder)?;

    if !target.is_file() {
        return Err(FetchError::archive(&wheel, format!("it holds no {library}")));
    }
    Ok(target)
}

/// Returns the ONNX Runtime wheel for this platform, if one is pinned. The library does not depend on the Python
/// version, but `pip` requires one.
fn onnxruntime_pin() -> Option<PinnedPackage> {
    let pin = |sha256, platforms| PinnedPackage {
        name: "onnxruntime",
        version: cache::ONNXRUNTIME_VERSION,
        sha256,
        wheel: Some(WheelTag {
            python: "3.12",
            abi: "cp312",
            platforms,
        }),
    };
    match (std::env::consts::OS, std::env::consts::ARCH) {
        ("linux", "x86_64") => Some(pin(
            "99e1074c4b2197accd5073052a465361be17b89c093b8ffb6e6bd8f986c52df8",
            &["manylinux_2_28_x86_64"],
        )),
        ("linux", "aarch64") => Some(pin(
            "e36c187006e7a7c8b8d6d57f1a209dd63f52430dca6c282b177718ad6b841054",
            &["manylinux_2_28_aarch64"],
        )),
        ("macos", "aarch64") => Some(pin(
            "d52510bbbcc880c13b826f7d75cdf33ac5cf0bb864d960000fc29ce73f0cb83e",
            &["macosx_14_0_arm64"],
        )),
        _ => None,
    }
}

/// Returns the cached package if its checksum matches. Otherwise downloads, verifies and caches the package.
/// `run_package_manager(pin, download_folder, log_file)` must download exactly one file.
fn fetch_package(
    pin: &PinnedPackage,
    extension: &str,
    run_package_manager: impl FnOnce(&PinnedPackage, &Path, &Path) -> Result<(), FetchError>,
) -> Result<PathBuf, FetchError> {
    let cache = cache::folder().ok_or_else(FetchError::no_cache_folder)?;
    let folder = cache.join("packages");
    let short_hash = pin.sha256.get(..16).unwrap_or(pin.sha256);
    let name = format!("{}-{}-{short_hash}", pin.name.replace(['/', '@'], "_"), pin.version);
    let target = folder.join(format!("{name}.{extension}"));
    if target.is_file() && sha256_hex(&target)? == pin.sha256 {
        return Ok(target);
    }

    fs::create_dir_all(&folder).map_err(FetchError::io(&folder))?;
    let scratch = create_scratch_dir(&cache)?;
    let download = scratch.path().join("download");
    fs::create_dir(&download).map_err(FetchError::io(&download))?;
    run_package_manager(pin, &download, &scratch.path().join("log"))?;

    let file = fs::read_dir(&download)
        .map_err(FetchError::io(&download))?
        .flatten()
        .next()
        .ok_or_else(|| {
            FetchError(format!(
                "the package manager reported success, but downloaded no file for {}",
                client::spec(pin)
            ))
        })?;

    let actual = sha256_hex(&file.path())?;
    if actual != pin.sha256 {
        let package = client::spec(pin);
        let expected = pin.sha256;
        let text = format!("{package} has SHA-256 {actual}, but {expected} is expected; it was deleted");
        return Err(FetchError(text));
    }

    fs::rename(file.path(), &target).map_err(FetchError::io(&target))?;
    Ok(target)
}

/// Creates a temporary folder in the cache folder, so that an atomic rename can publish its content.
fn create_scratch_dir(cache: &Path) -> Result<TempDir, FetchError> {
    fs::create_dir_all(cache).map_err(FetchError::io(cache))?;
    tempfile::Builder::new()
        .prefix(".scratch-")
        .tempdir_in(cache)
        .map_err(FetchError::io(cache))
}

/// Renames a temporary folder to `target`. If another process was faster, its folder stays: both have the same content.
fn publish(scratch: &TempDir, target: &Path) -> Result<(), FetchError> {
    if let Some(parent) = target.parent() {
        fs::create_dir_all(parent).map_err(FetchError::io(parent))?;
    }
    match fs::rename(scratch.path(), target) {
        Err(error) if !target.is_dir() => Err(FetchError::io(target)(error)),
        _ => Ok(()),
    }
}

/// Returns the hexadecimal SHA-256 of the first [`MAX_PACKAGE_BYTES`] of a file.
fn sha256_hex(path: &Path) -> Result<String, FetchError> {
    let mut file = fs::File::open(path)
        .map_err(FetchError::io(path))?
        .take(MAX_PACKAGE_BYTES);
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        let bytes_read = file.read(&mut buffer).map_err(FetchError::io(path))?;
        if bytes_read == 0 {
            break;
        }
        hasher.update(&buffer[..bytes_read]);
    }
    Ok(hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_match_sha256sum() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("abc");
        fs::write(&file, "abc").unwrap();
        assert_eq!(
            sha256_hex(&file).unwrap(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }

    #[test]
    fn publishing_twice_keeps_the_first_folder() {
        let home = tempfile::tempdir().unwrap();
        let target = home.path().join("deep").join("target");
        for text in ["first", "second"] {
            let scratch = create_scratch_dir(home.path()).unwrap();
            fs::write(scratch.path().join("file"), text).unwrap();
            publish(&scratch, &target).unwrap();
        }
        assert_eq!(fs::read_to_string(target.join("file")).unwrap(), "first");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }

    #[test]
    fn pinned_checksums_have_full_length() {
        if let Some(pin) = onnxruntime_pin() {
            assert_eq!(pin.sha256.len(), 64);
        }
    }
}
