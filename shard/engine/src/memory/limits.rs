//! Reads from procfs and cgroups how much memory this process uses, and how much more it may use.
//!
//! The page cache counts as free, because the kernel can reclaim it.

use std::path::Path;

/// The memory that is still available under one limit. Values are ordered by their free bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Headroom {
    /// The bytes that can still be allocated.
    pub free: u64,
    /// What imposes the limit, as a phrase for error messages about the node, such as "its machine".
    pub cause: &'static str,
}

/// One measurement of the process's memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// The anonymous resident memory of this process, in bytes.
    pub(super) used: u64,
    /// The lowest limit, in bytes.
    pub(super) limit_bytes: u64,
    /// The least headroom under any limit. This need not be the lowest limit, because other processes also count
    /// toward the limits of the machine and the container.
    pub(super) min_headroom: Headroom,
}

/// The size of a limit in bytes, and the headroom under it.
struct MemoryLimit {
    limit_bytes: u64,
    headroom: Headroom,
}

impl MemoryLimit {
    fn new(limit_bytes: u64, free: u64, cause: &'static str) -> Self {
        Self {
            limit_bytes,
            headroom: Headroom { free, cause },
        }
    }
}

/// Where one version of cgroups keeps its memory accounting.
struct CgroupLayout {
    mount_point: &'static str,
    /// The name of the controller in `/proc/self/cgroup`.
    controller: &'static str,
    limit_file: &'static str,
    /// The key in `memory.stat` for the memory that cannot be reclaimed.
    used_key: &'static str,
}

const CGROUP_V2: CgroupLayout = CgroupLayout {
    mount_point: "/sys/fs/cgroup",
    controller: "",
    limit_file: "memory.max",
    used_key: "anon",
};
const CGROUP_V1: CgroupLayout = CgroupLayout {
    mount_point: "/sys/fs/cgroup/memory",
    controller: "memory",
    limit_file: "memory.limit_in_bytes",
    used_key: "total_rss",
};
/// cgroup v1 represents "no limit" by a number of at least this size.
const UNLIMITED_BYTES: u64 = 1 << 60;

/// Measures the usage under the limits of the machine, the container and `max_bytes`. Returns `None` without procfs.
///
/// `read` returns the contents of a file, so that tests can replace the file system.
pub(super) fn usage(max_bytes: Option<u64>, read: impl Fn(&Path) -> Option<String>) -> Option<Usage> {
    let procfs_bytes = |file: &str, key: &str| -> Option<u64> {
        let kib = parse_value(&read(Path::new(file))?, key)?;
        Some(kib * 1024)
    };
    // gVisor only reports the whole resident memory.
    let used = procfs_bytes("/proc/self/status", "RssAnon").or_else(|| procfs_bytes("/proc/self/status", "VmRSS"))?;

    let mut limits = Vec::new();
    if let Some(limit_bytes) = max_bytes {
        limits.push(MemoryLimit::new(
            limit_bytes,
            limit_bytes.saturating_sub(used),
            "its --max-memory-mib",
        ));
    }
    let machine_total = procfs_bytes("/proc/meminfo", "MemTotal");
    let machine_free = procfs_bytes("/proc/meminfo", "MemAvailable");
    if let Some((limit_bytes, free)) = machine_total.zip(machine_free) {
        limits.push(MemoryLimit::new(limit_bytes, free, "its machine"));
    }
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for layout in [CGROUP_V2, CGROUP_V1] {
        limits.extend(layout.limits(&memberships, &read));
    }

    Some(Usage {
        used,
        limit_bytes: limits.iter().map(|limit| limit.limit_bytes).min()?,
        min_headroom: limits.iter().map(|limit| limit.headroom).min()?,
    })
}

impl CgroupLayout {
    /// Returns the limits of this process's cgroup and of its ancestors. `memberships` is the text of
    /// `/proc/self/cgroup`.
    fn limits(&self, memberships: &str, read: &impl Fn(&Path) -> Option<String>) -> Vec<MemoryLimit> {
        // Each line has the form `hierarchy:controller:/path`.
        let process_cgroup = memberships.lines().find_map(|line| {
            let (_hierarchy, rest) = line.split_once(':')?;
            rest.strip_prefix(self.controller)?.strip_prefix(":/")
        });

        let mut limits = Vec::new();
        // The ancestors include the mount point itself, which in a container may be the process's cgroup.
        for cgroup in Path::new(process_cgroup.unwrap_or_default()).ancestors() {
            let directory = Path::new(self.mount_point).join(cgroup);
            let limit_bytes = read(&directory.join(self.limit_file)).and_then(|text| text.trim().parse::<u64>().ok());
            // Skip unlimited cgroups, because the statistics of cgroup v1 are slow to read.
            let Some(limit_bytes) = limit_bytes.filter(|limit_bytes| *limit_bytes < UNLIMITED_BYTES) else {
                continue;
            };

            let statistics = read(&directory.join("memory.stat")).unwrap_or_default();
            let used = parse_value(&statistics, self.used_key).unwrap_or(0);
            limits.push(MemoryLimit::new(
                limit_bytes,
                limit_bytes.saturating_sub(used),
                "the memory limit of its container",
            ));
        }
        limits
    }
}

/// Finds the number for `key` in lines of the form `key value` or `key: value unit`.
fn parse_value(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let rest = line.strip_prefix(key)?.strip_prefix([' ', ':'])?;
        rest.split_whitespace().next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures a machine with 8 MiB. Returns the lowest limit, the least headroom, and the cause of that headroom.
    fn usage_with(max_bytes: Option<u64>, cgroup_files: &[(&str, &str)]) -> (u64, u64, &'static str) {
        let procfs_files = [
            (
                "/proc/meminfo",
                "MemTotal: 8192 kB\nMemFree: 1 kB\nMemAvailable:   4096 kB",
            ),
            ("/proc/self/status", "VmRSS:\t 3000 kB\nRssAnon:\t 2048 kB"),
        ];
        let read = |path: &Path| {
            let (_, contents) = procfs_files
                .iter()
                .chain(cgroup_files)
                .find(|(name, _)| Path::new(name) == path)?;
            Some((*contents).to_owned())
        };
        let Usage {
            limit_bytes,
            min_headroom,
            ..
        } = usage(max_bytes, read).unwrap();
        (limit_bytes, min_headroom.free, min_headroom.cause)
    }

    #[test]
    fn all_resident_memory_counts_if_the_anonymous_part_is_unknown() {
        let read = |path: &Path| path.ends_with("status").then(|| "VmRSS:\t 3072 kB".to_owned());
        assert_eq!(usage(Some(5 << 20), read).unwrap().min_headroom.free, 2 << 20);
    }

    #[test]
    fn the_limit_with_the_least_headroom_applies() {
        assert_eq!(usage(Some(1), |_| None), None);
        assert_eq!(usage_with(Some(7 << 20), &[]), (7 << 20, 4 << 20, "its machine"));
        assert_eq!(
            usage_with(Some(5 << 20), &[]),
            (5 << 20, 3 << 20, "its --max-memory-mib")
        );

        let cgroup_v2 = [
            ("/proc/self/cgroup", "0::/pod/node"),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5000\n"),
            ("/sys/fs/cgroup/pod/memory.stat", "anon_thp 7\nanon 1000\nfile 3900"),
        ];
        assert_eq!(
            usage_with(None, &cgroup_v2),
            (5000, 4000, "the memory limit of its container")
        );

        let cgroup_v1 = [
            ("/proc/self/cgroup", "4:memory:/docker/1\n0::/"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "total_rss 200"),
        ];
        assert_eq!(usage_with(None, &cgroup_v1).1, 700);
    }
}
