//! A server process that can be started, killed, paused and restarted.

use std::fs::OpenOptions;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// A server process. It has the same settings at each start.
#[derive(Debug)]
pub struct Process {
    name: String,
    binary: Mutex<PathBuf>,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    log: PathBuf,
    pid_file: PathBuf,
    child: Mutex<Option<Child>>,
    kills: AtomicUsize,
}

impl Process {
    /// Prepares a process without starting it. `log` receives the output of all runs. The PID is written to
    /// `run_folder` for the watchdog.
    pub fn new(name: String, binary: PathBuf, arguments: Vec<String>, log: PathBuf, run_folder: &Path) -> Self {
        let pid_file = run_folder.join(format!("{name}.pid"));
        let environment = Vec::new();
        let child = Mutex::new(None);
        let kills = AtomicUsize::new(0);
        Self {
            name,
            binary: Mutex::new(binary),
            arguments,
            environment,
            log,
            pid_file,
            child,
            kills,
        }
    }

    /// Adds environment variables.
    #[must_use]
    pub fn environment(mut self, extra: &[(String, String)]) -> Self {
        self.environment.extend_from_slice(extra);
        self
    }

    /// Returns the name, such as "shard-0".
    pub fn name(&self) -> &str {
        &self.name
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all later starts run `binary`, as after an upgrade.
    pub fn set_binary(&self, binary: PathBuf) {
        *self.binary.lock().unwrap_or_else(PoisonError::into_inner) = binary;
    }

    /// Starts the process.
    pub fn start(&self) -> Result<()> {
        self.start_with(&[])
    }

    /// Starts the process with `extra` arguments, which apply to this run only.
    pub fn start_with(&self, extra: &[&str]) -> Result<()> {
        let mut child = self.child();
        if child.is_some() {
            bail!("{} is already running", self.name);
        }
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let binary = self.binary.lock().unwrap_or_else(PoisonError::into_inner);
        let new_child = Command::new(&*binary)
            .args(&self.arguments)
            .args(extra)
            // The default would be the same port for all processes. Flags can set another one.
            .env("OMMA_ADMIN_LISTEN", "off")
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", binary.display()))?;
        std::fs::write(&self.pid_file, new_child.id().to_string())?;
        *child = Some(new_child);
        Ok(())
    }

    /// Returns the process ID, if the process has been started and not killed.
    pub fn pid(&self) -> Option<u32> {
        self.child().as_ref().map(Child::id)
    }

    /// Returns the exit status, if the process has exited on its own.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child().as_mut().and_then(|c| c.try_wait().ok().flatten())
    }

    /// Returns how many times the process was killed.
    pub fn kills(&self) -> usize {
        self.kills.load(Ordering::Relaxed)
    }

    /// Sends SIGKILL and waits for the process to exit. Does nothing if it is not running.
    pub fn kill(&self) {
        if let Some(mut child) = self.child().take() {
            self.kills.fetch_add(1, Ordering::Relaxed);
            let _ = child.kill();
            let _ = child.wait();
            let _ = std::fs::remove_file(&self.pid_file);
        }
    }

    /// Sends SIGTERM, and fails unless the process exits successfully within `timeout`.
    pub fn terminate(&self, timeout: Duration) -> Result<()> {
        self.signal("TERM")?;
        let started_at = Instant::now();
        while started_at.elapsed() < timeout {
            if let Some(status) = self.exit_status() {
                self.kill();
                return if status.success() {
                    Ok(())
                } else {
                    bail!("{} ended with {status}", self.name)
                };
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        bail!("{} still runs {timeout:?} after SIGTERM", self.name)
    }

    /// Reads the whole log.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned())
    }

    /// Sends a signal by name ("STOP", "CONT", "TERM").
    pub fn signal(&self, signal: &str) -> Result<()> {
        let pid = self.pid().with_context(|| format!("{} is not running", self.name))?;
        // Uses the shell's `kill`: std can only send SIGKILL, and this crate forbids unsafe code.
        let status = Command::new("sh")
            .args(["-c", "kill -s \"$0\" \"$1\"", signal, &pid.to_string()])
            .status()?;
        if !status.success() {
            bail!("cannot send {signal} to {} (pid {pid})", self.name);
        }
        Ok(())
    }

    /// Returns the current and peak resident memory. Linux only.
    pub fn memory(&self) -> Result<Memory> {
        let pid = self.pid().with_context(|| format!("{} is not running", self.name))?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        parse_memory(&status).context("/proc/PID/status has no VmRSS")
    }

    /// Reads the last `bytes` bytes of the log.
    pub fn log_tail(&self, bytes: u64) -> String {
        let read = || -> std::io::Result<String> {
            let mut file = std::fs::File::open(&self.log)?;
            let length = file.metadata()?.len();
            file.seek(SeekFrom::Start(length.saturating_sub(bytes)))?;
            let mut tail = Vec::new();
            file.read_to_end(&mut tail)?;
            Ok(String::from_utf8_lossy(&tail).into_owned())
        };
        read().unwrap_or_else(|e| format!("no log: {e}"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Resident memory of a process, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Current memory.
    pub current: u64,
    /// Peak memory.
    pub peak: u64,
}

fn parse_memory(status: &str) -> Option<Memory> {
    let field = |name: &str| {
        let line = status.lines().find_map(|l| l.strip_prefix(name))?;
        let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
        Some(kib << 10)
    };
    Some(Memory {
        current: field("VmRSS:")?,
        peak: field("VmHWM:")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(arguments: &[&str], folder: &Path) -> Process {
        std::fs::create_dir_all(folder).unwrap();
        let arguments = arguments.iter().map(|&a| a.to_owned()).collect();
        Process::new(
            "p".to_owned(),
            PathBuf::from("sh"),
            arguments,
            folder.join("p.log"),
            folder,
        )
    }

    #[test]
    fn reads_memory_from_proc() {
        let text = "Name:\tx\nVmHWM:\t   2048 kB\nVmRSS:\t   1024 kB\n";
        assert_eq!(
            parse_memory(text),
            Some(Memory {
                current: 1 << 20,
                peak: 2 << 20
            })
        );
        assert_eq!(parse_memory("Name:\tx\n"), None);
    }

    #[test]
    fn starts_pauses_kills_and_starts_again() {
        let folder = std::env::temp_dir().join(format!("omma-process-{}", std::process::id()));
        let process = process(&["-c", "echo begun; exec sleep 60"], &folder);
        for _ in 0..2 {
            process.start().unwrap();
            assert!(process.start().is_err(), "it is already running");
            process.signal("STOP").unwrap();
            process.signal("CONT").unwrap();
            assert!(process.exit_status().is_none());
            assert!(process.memory().unwrap().current > 0);
            while !process.log_tail(100).ends_with("begun\n") {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            process.kill();
            assert_eq!(process.pid(), None);
        }
        assert!(process.signal("STOP").is_err());
        std::fs::remove_dir_all(folder).unwrap();
    }
}
