//! CPU time, memory and files of a process, from Linux's `/proc`. Other systems have no such metrics.

use std::fs;
use std::io;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use super::Scrape;

/// Linux counts CPU time in `/proc` in hundredths of a second, on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;

static START_TIME: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);

/// Adds the metrics of this process to `out`. A metric that cannot be read from `/proc` is omitted.
pub(super) fn scrape(out: &mut Scrape) {
    let mut gauge = |name, help, value: Option<f64>| {
        if let Some(value) = value {
            out.gauge(name, help, &[], value);
        }
    };

    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident_bytes = parse_field(&status, "VmRSS:").map(|kib| kib * 1024.0);
    gauge(
        "omma_process_resident_memory_bytes",
        "Resident memory of the process.",
        resident_bytes,
    );
    gauge(
        "omma_process_threads",
        "Threads of the process.",
        parse_field(&status, "Threads:"),
    );

    let open_file_count = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    gauge(
        "omma_process_open_files",
        "Open file descriptors, including sockets.",
        open_file_count,
    );

    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    gauge(
        "omma_process_max_open_files",
        "Maximum number of open file descriptors.",
        parse_field(&limits, "Max open files"),
    );

    let start_unix_seconds = START_TIME
        .duration_since(UNIX_EPOCH)
        .ok()
        .map(|elapsed| elapsed.as_secs_f64());
    gauge(
        "omma_process_start_time_seconds",
        "When the process started, in seconds since 1970.",
        start_unix_seconds,
    );

    if let Some(seconds) = fs::read_to_string("/proc/self/stat")
        .ok()
        .as_deref()
        .and_then(cpu_seconds)
    {
        let help = "CPU time, user and system.";
        out.counter("omma_process_cpu_seconds_total", help, &[], seconds);
    }
}

/// CPU time and memory of a process.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ProcessUsage {
    /// User and system CPU time since the process started.
    pub cpu_seconds: f64,
    /// Current resident memory.
    pub resident_bytes: f64,
}

/// Reads CPU time and memory of the process `pid` on this machine.
///
/// # Errors
/// Fails if the process does not exist or the system has no `/proc`.
pub fn process_usage(pid: u32) -> io::Result<ProcessUsage> {
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}"));
    let stat = read("stat")?;
    let status = read("status")?;

    let malformed = || io::Error::other("unexpected content of /proc");
    let resident_kib = parse_field(&status, "VmRSS:").ok_or_else(malformed)?;
    Ok(ProcessUsage {
        cpu_seconds: cpu_seconds(&stat).ok_or_else(malformed)?,
        resident_bytes: resident_kib * 1024.0,
    })
}

/// Records the current time as the start time of the process. Call it during startup.
pub(crate) fn record_start_time() {
    LazyLock::force(&START_TIME);
}

/// Parses the number that follows `name` on the first line that starts with `name`.
fn parse_field(text: &str, name: &str) -> Option<f64> {
    text.lines()
        .find_map(|line| line.strip_prefix(name))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

/// Returns `utime + stime` (fields 14 and 15 of `/proc/<pid>/stat`) in seconds. Parsing starts after field 2, the
/// command name, which is in parentheses and may contain any character.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: f64 = fields.next()?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn reads_the_usage_of_a_process() {
        let usage = process_usage(std::process::id()).unwrap();
        assert!(usage.resident_bytes > 1e5 && usage.cpu_seconds >= 0.0, "{usage:?}");
        assert!(process_usage(u32::MAX).is_err());
    }

    #[test]
    fn parses_proc_files() {
        let stat = "7 (a ) b) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0";
        assert_eq!(cpu_seconds(stat), Some(3.0));
        assert_eq!(parse_field("Name:\tx\nVmRSS:\t  1234 kB\n", "VmRSS:"), Some(1234.0));
        assert_eq!(
            parse_field(
                "Max open files            1024                 524288               files",
                "Max open files"
            ),
            Some(1024.0)
        );
    }
}
