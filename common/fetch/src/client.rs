//! Runs `pip` and `npm` as child processes, with a timeout.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{FetchError, PinnedPackage};

/// Timeout for one run of a package manager.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Formats the package as `name==version`, for pip and for error messages.
pub(super) fn spec(pin: &PinnedPackage) -> String {
    format!("{}=={}", pin.name, pin.version)
}

/// Runs `pip download` for one wheel into `folder`.
pub(super) fn pip_download(pin: &PinnedPackage, folder: &Path, log_path: &Path) -> Result<(), FetchError> {
    let package_managers = ["python3 -m pip", "pip3", "pip", "python -m pip"];
    let mut arguments: Vec<String> = [
        "download",
        "--no-deps",
        "--only-binary=:all:",
        "--no-cache-dir",
        "--no-input",
        "--disable-pip-version-check",
        "--retries=1",
        "--timeout=20",
        "--quiet",
        "--dest=.",
    ]
    .map(String::from)
    .to_vec();
    if let Some(tag) = &pin.wheel {
        arguments.push(format!("--python-version={}", tag.python));
        arguments.push("--implementation=cp".into());
        arguments.push(format!("--abi={}", tag.abi));
        arguments.extend(tag.platforms.iter().map(|platform| format!("--platform={platform}")));
    }
    arguments.push(spec(pin));
    run_first_installed(pin, &package_managers, &arguments, folder, log_path)
}

/// Runs `npm pack` for one package into `folder`, without the package's scripts.
pub(super) fn npm_pack(pin: &PinnedPackage, folder: &Path, log_path: &Path) -> Result<(), FetchError> {
    let package = format!("{}@{}", pin.name, pin.version);
    let arguments = [
        "pack",
        &package,
        "--ignore-scripts",
        "--silent",
        "--fetch-retries=1",
        "--fetch-timeout=20000",
    ]
    .map(String::from);
    run_first_installed(pin, &["npm"], &arguments, folder, log_path)
}

/// Tries each of the commands in `package_managers`, and runs the first one that is installed. A Python without
/// pip counts as not installed.
fn run_first_installed(
    pin: &PinnedPackage,
    package_managers: &[&str],
    arguments: &[String],
    folder: &Path,
    log_path: &Path,
) -> Result<(), FetchError> {
    for package_manager in package_managers {
        let mut words = package_manager.split(' ');
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).args(arguments).current_dir(folder);
        match run(&mut command, log_path, TIMEOUT) {
            Ok(None) => return Ok(()),
            Ok(Some(failure)) if failure.contains("No module named pip") => {}
            Ok(Some(failure)) => {
                let package = spec(pin);
                let arguments = arguments.join(" ");
                return Err(FetchError(format!(
                    "`{package_manager} {arguments}` failed to download {package}: {failure}"
                )));
            }
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            Err(error) => return Err(FetchError::io(log_path)(error)),
        }
    }

    let package = spec(pin);
    let tried = package_managers.join("`, `");
    Err(FetchError(format!(
        "{package} is needed and none of these could be run to get it: `{tried}`. Install one of them"
    )))
}

/// Runs a command. Returns `None` on success, and otherwise its exit status and the last 1 KiB of its output. The
/// output goes to the file `log_path`, because a pipe would have to be drained while the process runs.
fn run(command: &mut Command, log_path: &Path, timeout: Duration) -> std::io::Result<Option<String>> {
    let output = fs::File::create(log_path)?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()?;

    let deadline = Instant::now() + timeout;
    let failure = loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(None),
            Some(status) => break status.to_string(),
            None if Instant::now() >= deadline => {
                child.kill()?;
                child.wait()?;
                break format!("stopped after {} s", timeout.as_secs());
            }
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    };

    let output = fs::read(log_path)?;
    let output_tail = String::from_utf8_lossy(&output[output.len().saturating_sub(1024)..]);
    Ok(Some(format!("{failure}; {}", output_tail.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, timeout: Duration) -> Option<String> {
        let folder = tempfile::tempdir().unwrap();
        run(
            Command::new("sh").args(["-c", script]),
            &folder.path().join("log"),
            timeout,
        )
        .unwrap()
    }

    #[test]
    fn failures_and_timeouts_are_reported() {
        let long_timeout = Duration::from_secs(30);
        assert_eq!(shell("true", long_timeout), None);
        let failure = shell("echo why >&2; exit 3", long_timeout).unwrap();
        assert!(failure.contains("why") && failure.contains('3'), "{failure}");

        let slow = "for _ in $(seq 600); do sleep 0.1; done; echo finished";
        let failure = shell(slow, Duration::from_millis(100)).unwrap();
        assert!(
            failure.contains("stopped") && !failure.contains("finished"),
            "{failure}"
        );
    }

    #[test]
    fn the_error_names_the_missing_package_manager() {
        let folder = tempfile::tempdir().unwrap();
        let pin = PinnedPackage {
            name: "x",
            version: "1",
            sha256: "",
            wheel: None,
        };
        let package_managers = ["omma-no-such-client -m"];
        let error =
            run_first_installed(&pin, &package_managers, &[], folder.path(), &folder.path().join("log")).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("none of these could be run to get it: `omma-no-such-client -m`"),
            "{error}"
        );
    }
}
