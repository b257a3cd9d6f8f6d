//! A value that is loaded from files, and reloaded when they change.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use super::reload_failure::ReloadedFiles;

/// Interval between two checks of the files. Tests change them often.
const EVERY: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 2000 });

/// The newest good version of a value. Clones share it. The thread that checks the files ends with the last clone.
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
    /// Loads the value now, and again within two seconds of a change of one of `files`. If a version cannot be loaded, the
    /// old one stays, and the log and a metric report it.
    ///
    /// # Errors
    /// The error of the first load.
    pub fn over<E: std::error::Error + Send + 'static>(
        what: ReloadedFiles,
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + 'static,
    ) -> Result<Self, E> {
        // Read before loading, so that a change during the load is noticed by the next check.
        let mut known = stamps(&files);
        let value = Arc::new(RwLock::new(Arc::new(load()?)));
        let weak = Arc::downgrade(&value);
        let (name, mut reload_failure) = (what.names().0, None);
        let watch = move || {
            loop {
                std::thread::sleep(EVERY);
                let Some(value) = weak.upgrade() else { return };
                let now = stamps(&files);
                if now == known {
                    continue;
                }
                known = now;
                match load() {
                    Ok(new) => {
                        *value.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
                        tracing::info!(?files, "{name} reloaded");
                        reload_failure = None;
                    }
                    Err(error) => {
                        tracing::error!(?files, %error, "{name} changed and cannot be used: the old one stays");
                        reload_failure.get_or_insert_with(SystemTime::now);
                    }
                }
                what.reload_failed_since(reload_failure);
            }
        };
        if let Err(error) = std::thread::Builder::new().name("omma-watch".into()).spawn(watch) {
            tracing::error!(%error, "{name} will not be reloaded when it changes");
        }
        Ok(Self(value))
    }

    /// The newest good version.
    pub fn get(&self) -> Arc<T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Identifies a version of a file. Follows symbolic links, because Kubernetes swaps those.
type Stamp = Option<(SystemTime, u64, u64)>;

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |file: &PathBuf| {
        let facts = std::fs::metadata(file).ok()?;
        Some((facts.modified().ok()?, facts.len(), facts.ino()))
    };
    files.iter().map(stamp).collect()
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use super::*;

    /// Value of the metric, once it is as wanted.
    fn reload_failed_since(wanted: impl Fn(i64) -> bool) -> i64 {
        let metric_value = || crate::tls::reload_failure::STALE.with(&["api_keys"]).get();
        for _ in 0..1000 {
            if wanted(metric_value()) {
                break;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        metric_value()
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
        let value = Reloadable::over(ReloadedFiles::ApiKeys, vec![file.clone()], load).unwrap();
        let becomes = |wanted: u32| {
            (0..1000).any(|_| {
                *value.get() == wanted || {
                    std::thread::sleep(Duration::from_millis(5));
                    false
                }
            })
        };
        assert!(becomes(1));
        std::fs::write(&file, "no number").unwrap();
        std::thread::sleep(Duration::from_millis(50));
        assert_eq!(*value.get(), 1);
        let told = reload_failed_since(|since| since > 0);
        std::fs::write(&file, "no number either").unwrap();
        std::thread::sleep(Duration::from_millis(1100));
        assert_eq!(
            reload_failed_since(|since| since > 0),
            told,
            "since the first that could not be used"
        );
        std::fs::write(&file, "23").unwrap();
        assert!(becomes(23));
        assert_eq!(reload_failed_since(|since| since == 0), 0);
        let held = Arc::downgrade(&value.0);
        drop(value);
        assert!((0..1000).any(|_| held.strong_count() == 0 || {
            std::thread::sleep(Duration::from_millis(5));
            false
        }));
        std::fs::remove_dir_all(folder).unwrap();
    }
}
