//! What the tests of all crates share: skipping, the test pictures, and small documents.

#![forbid(unsafe_code)]

pub mod documents;

use std::path::{Path, PathBuf};
use std::process::Command;

/// The repository's root.
pub fn repository() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Without "..", which messages would show.
    here.ancestors().nth(2).unwrap_or(here).to_owned()
}

/// Tells the user that the running test leaves something out for lack of `need`, a name in `scripts/skip`. The test runner
/// does not hide this, because it does not capture the output of a child process.
///
/// # Panics
/// Under CI, unless `OMMA_ALLOWED_SKIPS` names the need.
#[track_caller]
pub fn skip(need: &str) {
    skip_part(need, "");
}

#[track_caller]
fn skip_part(need: &str, part: &str) {
    let status = skip_command(need, part).status();
    assert!(
        status.as_ref().is_ok_and(|status| status.success()),
        "this test needs {need}: {status:?}"
    );
}

fn skip_command(need: &str, part: &str) -> Command {
    let mut command = Command::new(repository().join("scripts/skip"));
    // The test runner names each thread after its test.
    command
        .arg(need)
        .arg(format!("{}{part}", std::thread::current().name().unwrap_or("a test")));
    command
}

/// Path of a shared test file: in the folder `OMMA_TEST_DATA`, else in `shared/data` beside the repository or above it. Calls
/// [`skip`] if it does not exist.
#[track_caller]
pub fn shared_data(relative: &str) -> Option<PathBuf> {
    let found = match std::env::var_os("OMMA_TEST_DATA") {
        Some(folder) => Some(PathBuf::from(folder).join(relative)).filter(|p| p.exists()),
        None => repository()
            .ancestors()
            .map(|a| a.join("shared/data").join(relative))
            .find(|p| p.exists()),
    };
    if found.is_none() {
        skip_part("test-data", &format!(", which reads shared/data/{relative},"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the test would pass, and what the user is told.
    fn skipped(need: &str, ci: &str, allowed: &str) -> (bool, String) {
        let mut command = skip_command(need, "");
        let output = command
            .envs([("CI", ci), ("OMMA_ALLOWED_SKIPS", allowed), ("OMMA_TEST_NOTES", "")])
            .output();
        output
            .map(|output| (output.status.success(), String::from_utf8(output.stderr).unwrap()))
            .unwrap()
    }

    #[test]
    fn a_skip_names_the_test_and_what_to_install() {
        let told = "SKIPPED (ffmpeg): tests::a_skip_names_the_test_and_what_to_install needs ffmpeg (apt-get install ffmpeg)\n";
        assert_eq!(skipped("ffmpeg", "", ""), (true, told.to_owned()));
    }

    #[test]
    fn under_ci_a_skip_fails_unless_its_name_is_allowed() {
        for (allowed, passes) in [
            ("", false),
            ("nginx", false),
            ("hubs no-hub", false),
            ("nginx hub", true),
        ] {
            assert_eq!(skipped("hub", "true", allowed).0, passes, "{allowed}");
        }
    }

    #[test]
    fn an_unknown_need_always_fails() {
        assert!(!skipped("luck", "", "luck").0);
    }

    #[test]
    #[should_panic = "this test needs luck"]
    fn a_refused_skip_fails_its_test() {
        skip("luck");
    }
}
