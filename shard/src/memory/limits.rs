//! Reads from Linux how much memory this process has taken, and how much it may still take. The page cache counts as free.

use std::path::Path;

/// The bytes that may still be taken, and what sets them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Limit {
    pub(crate) free: u64,
    pub(crate) cause: &'static str,
}

/// One measurement, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// By this process.
    pub(super) taken: u64,
    /// The lowest limit.
    pub(super) total: u64,
    /// The limit that leaves the least. Other processes may share it.
    pub(super) tightest: Limit,
}

/// The folder of a version of cgroups, its name in `/proc/self/cgroup`, its file with the limit, and its line of
/// `memory.stat` with the memory that cannot be reclaimed.
const CGROUPS: [[&str; 4]; 2] = [
    ["/sys/fs/cgroup", "", "memory.max", "anon"],
    ["/sys/fs/cgroup/memory", "memory", "memory.limit_in_bytes", "total_rss"],
];

/// The usage under the limits of the machine, the container and `max_bytes`; `None` if it is unknown. `read` returns a file's text.
pub(super) fn usage(max_bytes: Option<u64>, read: impl Fn(&Path) -> Option<String>) -> Option<Usage> {
    let number = |file: &Path, name: &str| -> Option<u64> {
        let of_line = |line: &str| {
            line.strip_prefix(name)?
                .strip_prefix([' ', ':'])?
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        };
        read(file)?.lines().find_map(of_line)
    };
    let in_kib = |file: &str, name: &str| number(Path::new(file), name).map(|kib| kib << 10);
    let taken = in_kib("/proc/self/status", "RssAnon")?;
    let of = |total: u64, used: u64, cause| {
        (
            total,
            Limit {
                free: total.saturating_sub(used),
                cause,
            },
        )
    };
    let mut limits = Vec::from_iter(max_bytes.map(|total| of(total, taken, "its --max-memory-mib")));
    let machine = in_kib("/proc/meminfo", "MemTotal").zip(in_kib("/proc/meminfo", "MemAvailable"));
    limits.extend(machine.map(|(total, free)| {
        (
            total,
            Limit {
                free,
                cause: "its machine",
            },
        )
    }));
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for [root, controller, limit, used] in CGROUPS {
        let own = memberships
            .lines()
            .find_map(|line| line.split_once(':')?.1.strip_prefix(controller)?.strip_prefix(":/"));
        // In a container, the root may be its own group.
        for group in Path::new(own.unwrap_or_default())
            .ancestors()
            .map(|group| Path::new(root).join(group))
        {
            let total = read(&group.join(limit)).and_then(|text| text.trim().parse::<u64>().ok());
            // The first version has a huge number for "no limit", and its statistics take long to read.
            let total = total.filter(|total| *total < 1 << 60);
            let used = || number(&group.join("memory.stat"), used).unwrap_or(0);
            limits.extend(total.map(|total| of(total, used(), "the memory limit of its container")));
        }
    }
    let (totals, limits): (Vec<_>, Vec<_>) = limits.into_iter().unzip();
    Some(Usage {
        taken,
        total: totals.into_iter().min()?,
        tightest: limits.into_iter().min()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage_with(max_bytes: Option<u64>, more: &[(&str, &str)]) -> (u64, u64, &'static str) {
        let usual = [
            (
                "/proc/meminfo",
                "MemTotal: 8192 kB\nMemFree: 1 kB\nMemAvailable:   4096 kB",
            ),
            ("/proc/self/status", "VmRSS:\t 3000 kB\nRssAnon:\t 2048 kB"),
        ];
        let read = |path: &Path| {
            Some(
                usual
                    .iter()
                    .chain(more)
                    .find(|(name, _)| Path::new(name) == path)?
                    .1
                    .to_owned(),
            )
        };
        let Usage { total, tightest, .. } = usage(max_bytes, read).unwrap();
        (total, tightest.free, tightest.cause)
    }

    #[test]
    fn the_tightest_limit_counts() {
        assert_eq!(usage(Some(1), |_| None), None);
        assert_eq!(usage_with(Some(7 << 20), &[]), (7 << 20, 4 << 20, "its machine"));
        assert_eq!(
            usage_with(Some(5 << 20), &[]),
            (5 << 20, 3 << 20, "its --max-memory-mib")
        );
        let second = [
            ("/proc/self/cgroup", "0::/pod/node"),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5000\n"),
            ("/sys/fs/cgroup/pod/memory.stat", "anon_thp 7\nanon 1000\nfile 3900"),
        ];
        assert_eq!(
            usage_with(None, &second),
            (5000, 4000, "the memory limit of its container")
        );
        let first = [
            ("/proc/self/cgroup", "4:memory:/docker/1\n0::/"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "total_rss 200"),
        ];
        assert_eq!(usage_with(None, &first).1, 700);
    }
}
