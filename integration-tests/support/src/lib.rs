//! Helpers for the tests of all crates: skipping tests, and generating small PDFs and malformed images. This crate uses
//! no other crate of Omma and no image library, so that it adds little to the build of any test.

#![forbid(unsafe_code)]
#![allow(clippy::missing_errors_doc, reason = "in test code, any error fails the test")]

pub mod documents;
pub mod fuzzing;
pub mod malformed;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Returns the root directory of the repository.
pub fn repository() -> PathBuf {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Joining "../.." would clutter the paths in error messages.
    manifest_dir.ancestors().nth(2).unwrap_or(manifest_dir).to_owned()
}

/// Reports that the current test is skipped because `requirement`, a name listed in `scripts/skip`, is missing. A child
/// process prints the message, so the test runner does not capture it.
///
/// # Panics
/// Panics in CI, unless `OMMA_ALLOWED_SKIPS` lists the requirement.
#[track_caller]
pub fn skip(requirement: &str) {
    let status = skip_command(requirement).status();
    assert!(
        status.as_ref().is_ok_and(|status| status.success()),
        "this test needs {requirement}: {status:?}"
    );
}

fn skip_command(requirement: &str) -> Command {
    let mut command = Command::new(repository().join("scripts/skip"));
    // The test runner names each thread after its test.
    command
        .arg(requirement)
        .arg(std::thread::current().name().unwrap_or("a test"));
    command
}

/// Returns the files below `folder` that contain any of `needles`. Files that disappear meanwhile are skipped.
pub fn files_containing(folder: &Path, needles: &[impl AsRef<[u8]>]) -> Vec<PathBuf> {
    const ZEROS_PER_STEP: usize = 4096;

    let contains_needle = |path: &PathBuf| {
        let mut bytes = std::fs::read(path).unwrap_or_default();
        // Logs and journals end in many megabytes of zeros, which an unoptimized search is slow to scan.
        while bytes.ends_with(&[0; 2 * ZEROS_PER_STEP]) {
            bytes.truncate(bytes.len() - ZEROS_PER_STEP);
        }
        needles
            .iter()
            .any(|needle| memchr::memmem::find(&bytes, needle.as_ref()).is_some())
    };
    let entries = walkdir::WalkDir::new(folder).into_iter().flatten();
    entries
        .map(walkdir::DirEntry::into_path)
        .filter(contains_needle)
        .collect()
}

/// Waits until `holds` returns `true`.
///
/// # Panics
/// Panics with the message `what` after two minutes.
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the highest number of LSM tree versions that any table of the store in `store_dir` retains.
///
/// Each retained version keeps its memtables in memory, and has a manifest file, which is what this counts.
pub fn max_retained_versions(store_dir: &Path) -> usize {
    let list_dir = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let is_manifest = |file: &std::fs::DirEntry| file.file_name().to_string_lossy().starts_with('v');

    // Keyspace 0 is fjall's internal list of tables. It gains versions with each new key-value table, but they hold no
    // memtables.
    list_dir(&store_dir.join("keyspaces"))
        .filter(|table_dir| table_dir.file_name() != "0")
        .map(|table_dir| list_dir(&table_dir.path()).filter(is_manifest).count())
        .max()
        .unwrap_or_else(|| panic!("the store in {} has no table", store_dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the skip script. Returns whether the test would pass, and the printed message.
    fn run_skip_script(requirement: &str, ci: &str, allowed: &str) -> (bool, String) {
        let mut command = skip_command(requirement);
        let output = command
            .envs([("CI", ci), ("OMMA_ALLOWED_SKIPS", allowed), ("OMMA_TEST_NOTES", "")])
            .output();
        output
            .map(|output| (output.status.success(), String::from_utf8(output.stderr).unwrap()))
            .unwrap()
    }

    #[test]
    fn a_skip_names_the_test_and_what_to_install() {
        let expected = "SKIPPED (ffmpeg): tests::a_skip_names_the_test_and_what_to_install needs ffmpeg (apt-get install ffmpeg)\n";
        assert_eq!(run_skip_script("ffmpeg", "", ""), (true, expected.to_owned()));
    }

    #[test]
    fn under_ci_a_skip_fails_unless_its_name_is_allowed() {
        for (allowed, passes) in [
            ("", false),
            ("nginx", false),
            ("hubs no-hub", false),
            ("nginx hub", true),
        ] {
            assert_eq!(run_skip_script("hub", "true", allowed).0, passes, "{allowed}");
        }
    }

    #[test]
    fn unknown_requirement_always_fails() {
        assert!(!run_skip_script("luck", "", "luck").0);
    }

    #[test]
    #[should_panic = "this test needs luck"]
    fn disallowed_skip_fails_the_test() {
        skip("luck");
    }
}
