//! A value that is loaded from files, and reloaded when they change.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

/// How often the files are checked for changes. Tests use a short interval.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 2000 });

/// A kind of file that a [`Reloadable`] watches.
pub trait WatchedFiles: Send + 'static {
    /// Returns how log messages refer to the files, such as "the API keys".
    fn description(&self) -> &'static str;

    /// Is told after each reload since when reloads have been failing. `None` means that the reload succeeded.
    fn set_failed_since(&self, _since: Option<SystemTime>) {}
}

/// The latest valid version of a value that is loaded from files. Clones share the value. The polling thread exits
/// after the last clone is dropped.
pub struct Reloadable<T>(Arc<RwLock<Arc<T>>>);

impl<T> Clone for Reloadable<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reloadable")
    }
}

impl<T: Send + Sync + 'static> Reloadable<T> {
    /// Loads the value now, and reloads it within two seconds after any of `files` changes. If a reload fails, the
    /// previous value stays in use, and the failure is logged and reported to `kind`. The reload is then retried
    /// every two seconds, because a remedy such as `chmod` does not count as a change.
    ///
    /// # Errors
    /// Returns the error of the initial load.
    pub fn watch_files<E: std::error::Error + Send + 'static>(
        kind: impl WatchedFiles,
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + 'static,
    ) -> Result<Self, E> {
        Self::watch_files_with_fallback(kind, files, load, || None)
    }

    /// Like [`Self::watch_files`], for a value that must not outlive its files, such as a list of credentials. Once a
    /// reload has failed twice in a row, the result of `fallback` replaces the previous value. A single failure may
    /// only mean that an editor is saving the file.
    ///
    /// # Errors
    /// Returns the error of the initial load.
    pub fn watch_files_with_fallback<E: std::error::Error + Send + 'static>(
        kind: impl WatchedFiles,
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + 'static,
        fallback: impl Fn() -> Option<T> + Send + 'static,
    ) -> Result<Self, E> {
        // Read the file versions before loading, so that a change during the load is noticed by the next check.
        let mut last_seen_versions = file_versions(&files);
        let value = Arc::new(RwLock::new(Arc::new(load()?)));
        let weak_value = Arc::downgrade(&value);

        let name = kind.description();
        let mut failed_since: Option<SystemTime> = None;
        let poll_for_changes = move || {
            loop {
                std::thread::sleep(POLL_INTERVAL);
                let Some(value) = weak_value.upgrade() else { return };
                let current_versions = file_versions(&files);
                let has_changed = current_versions != last_seen_versions;
                if !has_changed && failed_since.is_none() {
                    continue;
                }
                last_seen_versions = current_versions;

                match load() {
                    Ok(new) => {
                        *value.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
                        tracing::info!(?files, "{name} reloaded");
                        failed_since = None;
                    }
                    Err(error) => {
                        // A failure without a change has already been logged.
                        if has_changed {
                            tracing::error!(?files, %error, "{name} changed and cannot be used");
                        }
                        if failed_since.is_some()
                            && let Some(new) = fallback()
                        {
                            *value.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
                        }
                        failed_since.get_or_insert_with(SystemTime::now);
                    }
                }
                kind.set_failed_since(failed_since);
            }
        };

        if let Err(error) = std::thread::Builder::new()
            .name("omma-watch".into())
            .spawn(poll_for_changes)
        {
            tracing::error!(%error, "{name} will not be reloaded when it changes");
        }
        Ok(Self(value))
    }

    /// Returns the latest valid version.
    pub fn get(&self) -> Arc<T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Identifies a version of a file.
#[derive(PartialEq, Eq)]
struct FileVersion {
    modified: SystemTime,
    size: u64,
    inode: u64,
}

/// Returns the version of each file, or `None` for a file that is inaccessible. Follows symbolic links, because
/// Kubernetes updates mounted secrets by swapping a link.
fn file_versions(files: &[PathBuf]) -> Vec<Option<FileVersion>> {
    let version_of = |file: &PathBuf| {
        let metadata = std::fs::metadata(file).ok()?;
        Some(FileVersion {
            modified: metadata.modified().ok()?,
            size: metadata.len(),
            inode: metadata.ino(),
        })
    };
    files.iter().map(version_of).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};

    use super::*;

    /// Polls `condition` for up to five seconds, and returns whether it became true.
    fn eventually(condition: impl Fn() -> bool) -> bool {
        for _ in 0..1000 {
            if condition() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        false
    }

    /// Records the Unix time at which reloads began to fail, or 0.
    #[derive(Clone, Default)]
    struct Files(Arc<AtomicI64>);

    impl WatchedFiles for Files {
        fn description(&self) -> &'static str {
            "the number"
        }

        fn set_failed_since(&self, since: Option<SystemTime>) {
            let seconds = since.map_or(0, |time| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs());
            self.0.store(seconds as i64, Ordering::SeqCst);
        }
    }

    impl Files {
        /// Waits until the recorded time satisfies `expected`, and returns it.
        fn wait_for_report(&self, expected: impl Fn(i64) -> bool) -> i64 {
            eventually(|| expected(self.0.load(Ordering::SeqCst)));
            self.0.load(Ordering::SeqCst)
        }
    }

    #[test]
    fn an_invalid_file_keeps_the_last_valid_version() {
        let folder = std::env::temp_dir().join(format!("omma-watched-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("n");
        std::fs::write(&file, "1").unwrap();
        let load = {
            let file = file.clone();
            move || std::fs::read_to_string(&file).unwrap_or_default().parse::<u32>()
        };
        let files = Files::default();
        let value = Reloadable::watch_files(files.clone(), vec![file.clone()], load).unwrap();
        let wait_for_value = |expected: u32| eventually(|| *value.get() == expected);
        assert!(wait_for_value(1));

        std::fs::write(&file, "no number").unwrap();
        std::thread::sleep(Duration::from_millis(50));
        assert_eq!(*value.get(), 1);
        let first_failure = files.wait_for_report(|since| since > 0);

        std::fs::write(&file, "no number either").unwrap();
        std::thread::sleep(Duration::from_millis(1100));
        assert_eq!(
            files.wait_for_report(|since| since > 0),
            first_failure,
            "the metric keeps the time of the first failure"
        );

        std::fs::write(&file, "23").unwrap();
        assert!(wait_for_value(23));
        assert_eq!(files.wait_for_report(|since| since == 0), 0);

        let weak_value = Arc::downgrade(&value.0);
        drop(value);
        assert!(eventually(|| weak_value.strong_count() == 0));
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_failed_reload_is_retried_without_another_change() {
        let folder = std::env::temp_dir().join(format!("omma-retried-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("n");
        let attempt_count = AtomicU32::new(0);
        let load = move || match attempt_count.fetch_add(1, Ordering::Relaxed) {
            1..5 => Err(std::io::Error::from(std::io::ErrorKind::PermissionDenied)),
            attempt => Ok(attempt),
        };
        let value = Reloadable::watch_files(Files::default(), vec![file.clone()], load).unwrap();

        std::fs::write(&file, "").unwrap();
        assert!(eventually(|| *value.get() >= 5));
        std::fs::remove_dir_all(folder).unwrap();
    }
}
