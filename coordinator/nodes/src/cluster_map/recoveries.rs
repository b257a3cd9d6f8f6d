//! Remembers recoveries from quorum loss across restarts, and chooses among the cluster IDs that they produce.
//!
//! Lost nodes that return can form a quorum, and cannot tell a recovery from the failure of the other nodes. Only a
//! coordinator that knows the recovered cluster's ID can avoid them while that cluster is unreachable.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use omma_cluster::generation::{descends_from, generation_of, origin_of};
use parking_lot::Mutex;

/// Returns the newest ID on the branch that was recovered first, which is the one that running coordinators follow.
pub(super) fn preferred_id(cluster_ids: BTreeSet<&str>) -> Option<&str> {
    // Generations are timestamps with the same number of digits, so earlier branches sort first.
    cluster_ids
        .into_iter()
        .reduce(|best, id| if descends_from(id, best) { id } else { best })
}

/// The IDs of the recovered clusters that the coordinators of this user and machine have seen.
#[derive(Debug, Default)]
pub struct Recoveries {
    /// A file with one ID per line. It exists only after a recovery.
    path: Option<PathBuf>,
    cluster_ids: Mutex<BTreeSet<String>>,
}

impl Recoveries {
    /// Returns the path of the file in the user's state directory, as the XDG Base Directory Specification defines it.
    pub fn default_path() -> Option<PathBuf> {
        let state_home = std::env::var_os("XDG_STATE_HOME")
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
            .or_else(|| Some(std::env::home_dir()?.join(".local/state")))?;
        Some(state_home.join("omma/recovered-clusters"))
    }

    /// Reads the file at `path`, if there is one that this process can see.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub async fn load(path: PathBuf) -> Result<Self, String> {
        let text = match tokio::fs::read_to_string(&path).await {
            Ok(text) => text,
            // A service manager may hide the home folder.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
                ) =>
            {
                String::new()
            }
            Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
        };
        Ok(Self {
            path: Some(path),
            cluster_ids: Mutex::new(text.lines().map(str::to_owned).collect()),
        })
    }

    /// Returns whether the nodes with `cluster_id` were left behind by a known recovery of their cluster.
    pub(super) fn excludes(&self, cluster_id: &str) -> bool {
        let cluster_ids = self.cluster_ids.lock();
        let same_origin = cluster_ids
            .iter()
            .map(String::as_str)
            .filter(|known_id| origin_of(known_id) == origin_of(cluster_id));
        preferred_id(same_origin.collect()).is_some_and(|recovered_id| !descends_from(cluster_id, recovered_id))
    }

    /// Returns the path of the file, unless no recovery is known.
    pub(super) fn path_in_use(&self) -> Option<&Path> {
        self.path.as_deref().filter(|_| !self.cluster_ids.lock().is_empty())
    }

    /// Durably stores `cluster_id` if it results from a recovery. A failure is only logged, because the cluster works.
    pub(super) async fn record(&self, cluster_id: &str) {
        let Some(path) = self.path.clone() else { return };
        if generation_of(cluster_id) == 0 || !self.cluster_ids.lock().insert(cluster_id.to_owned()) {
            return;
        }

        let cluster_id = cluster_id.to_owned();
        let write = tokio::task::spawn_blocking(move || {
            if let Err(error) = append_line(&path, &cluster_id) {
                tracing::error!(
                    path = %path.display(),
                    %error,
                    "cannot remember the recovery: restart this coordinator only with --cluster-id {cluster_id}"
                );
            }
        });
        // Joining fails only if the runtime is shutting down.
        let _ = write.await;
    }
}

fn append_line(path: &Path, line: &str) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    std::fs::create_dir_all(folder)?;
    let mut file = File::options().create(true).append(true).open(path)?;
    file.write_all(format!("{line}\n").as_bytes())?;
    file.sync_all()?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_recovery_wins() {
        assert_eq!(preferred_id(["a", "a.7"].into()), Some("a.7"));
        assert_eq!(preferred_id(["a", "a.7.8", "a.5"].into()), Some("a.5"));
        assert_eq!(preferred_id(["a.5.9", "a.7", "a.5"].into()), Some("a.5.9"));
    }

    #[test]
    fn only_the_nodes_that_a_known_recovery_left_behind_are_excluded() {
        let recoveries = Recoveries {
            path: None,
            cluster_ids: Mutex::new(["a.5", "a.5.7", "b.3"].map(str::to_owned).into()),
        };
        for cluster_id in ["a", "a.5", "a.6", "a.5.8", "a.5.77", "b"] {
            assert!(recoveries.excludes(cluster_id), "{cluster_id}");
        }
        for cluster_id in ["a.5.7", "a.5.7.9", "b.3", "c", "c.1"] {
            assert!(!recoveries.excludes(cluster_id), "{cluster_id}");
        }
    }
}
