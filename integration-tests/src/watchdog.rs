//! Kills all processes of a cluster, however the test ends: by a panic, an abort, Ctrl-C or SIGKILL.
//!
//! A shell waits on a pipe that only the test process holds open. When the test process ends, the pipe closes. The
//! shell then kills every process with a PID file in the cluster's folder, and deletes that folder.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

const SCRIPT: &str = r#"
cat > /dev/null
for f in "$0"/*.pid; do
    [ -f "$f" ] && kill -9 "$(cat "$f")" 2> /dev/null
done
umount -l "$0"/* 2> /dev/null
[ -n "$OMMA_TEST_KEEP" ] || rm -rf "$0"
"#;

/// Watches the folder of one cluster. Dropping it cleans up.
#[derive(Debug)]
pub struct Watchdog(Child);

impl Watchdog {
    /// Starts to watch `folder`.
    pub fn start(folder: &Path) -> Result<Self> {
        let child = Command::new("sh")
            .arg("-c")
            .arg(SCRIPT)
            .arg(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("cannot start sh")?;
        Ok(Self(child))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_registered_processes_and_deletes_the_folder() {
        let folder = std::env::temp_dir().join(format!("omma-watchdog-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let mut sleeper = Command::new("sleep").arg("60").spawn().unwrap();
        std::fs::write(folder.join("a.pid"), sleeper.id().to_string()).unwrap();
        drop(Watchdog::start(&folder).unwrap());
        assert!(!sleeper.wait().unwrap().success());
        assert!(!folder.exists());
    }
}
