//! CPU time, memory and files of a process, from Linux's `/proc`. Other systems have no such metrics.

use std::fs;
use std::io;

use super::Scrape;

/// Linux counts CPU time in `/proc` in hundredths of a second, on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds the metrics of this process to `out`.
pub(super) fn scrape(out: &mut Scrape) {
    #[cfg(target_os = "linux")]
    scrape_gauges(out);

    // The collector rounds CPU time down to whole seconds, which is too coarse for rates and benchmarks.
    if let Ok(usage) = process_usage(std::process::id()) {
        let help = "CPU time, user and system.";
        out.counter("omma_process_cpu_seconds_total", help, &[], usage.cpu_seconds);
    }
}

/// Adds the gauges of prometheus's process collector to `out`, under Omma's names.
#[cfg(target_os = "linux")]
fn scrape_gauges(out: &mut Scrape) {
    use std::sync::LazyLock;

    use prometheus::core::Collector;
    use prometheus::process_collector::ProcessCollector;

    static COLLECTOR: LazyLock<ProcessCollector> = LazyLock::new(ProcessCollector::for_self);

    for family in COLLECTOR.collect() {
        let name = match family.name() {
            "process_resident_memory_bytes" => "omma_process_resident_memory_bytes",
            "process_threads" => "omma_process_threads",
            "process_open_fds" => "omma_process_open_files",
            "process_max_fds" => "omma_process_max_open_files",
            "process_start_time_seconds" => "omma_process_start_time_seconds",
            _ => continue,
        };
        out.add_family(name, family);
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
    #[cfg(target_os = "linux")]
    fn each_documented_gauge_has_a_value() {
        let mut out = Scrape::default();
        scrape(&mut out);
        let families: Vec<_> = out.into_families().collect();

        for suffix in [
            "resident_memory_bytes",
            "threads",
            "open_files",
            "max_open_files",
            "start_time_seconds",
        ] {
            let name = format!("omma_process_{suffix}");
            let family = families.iter().find(|family| family.name() == name).expect(&name);
            assert!(family.get_metric()[0].get_gauge().get_value() > 0.0, "{name}");
        }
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
