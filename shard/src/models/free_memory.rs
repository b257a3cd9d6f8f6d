//! How much memory this process may still take. Only Linux tells; elsewhere just the flag counts.

use std::path::Path;

/// A number of bytes that may be taken, and what sets it.
pub(super) type Room = (u64, &'static str);

/// The folder of a version of cgroups, its name in `/proc/self/cgroup`, its file with the limit, and its line of
/// `memory.stat` with the memory that cannot be reclaimed.
const CGROUPS: [[&str; 4]; 2] = [
    ["/sys/fs/cgroup", "", "memory.max", "anon"],
    ["/sys/fs/cgroup/memory", "memory", "memory.limit_in_bytes", "total_rss"],
];

/// The least room that the machine, the container and `--memory-limit-mib` leave; `None` if none is known. `read` returns a
/// file's text.
///
/// Added models may have half of that flag, of which others have `taken` some bytes. The size of the process does not count
/// against it, since the flag leaves out the graphs.
pub(super) fn room(limit_mib: Option<u64>, taken: u64, read: impl Fn(&Path) -> Option<String>) -> Option<Room> {
    let number = |file: &Path, name: &str| -> Option<u64> {
        let of_line =
            |line: &str| line.strip_prefix(name)?.strip_prefix([' ', ':'])?.split_whitespace().next()?.parse().ok();
        read(file)?.lines().find_map(of_line)
    };
    let share = |mib: u64| (mib.saturating_mul(1 << 20) / 2).saturating_sub(taken);
    let mut rooms = Vec::from_iter(limit_mib.map(|mib| (share(mib), "half of its --memory-limit-mib")));
    rooms.extend(number(Path::new("/proc/meminfo"), "MemAvailable").map(|kib| (kib << 10, "its machine")));
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for [root, controller, limit, used] in CGROUPS {
        let own =
            memberships.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(controller)?.strip_prefix(":/"));
        // In a container, the root may be its own group.
        for group in Path::new(own.unwrap_or_default()).ancestors().map(|group| Path::new(root).join(group)) {
            let limit = read(&group.join(limit)).and_then(|text| text.trim().parse::<u64>().ok());
            let left = |limit: u64| limit.saturating_sub(number(&group.join("memory.stat"), used).unwrap_or(0));
            rooms.extend(limit.map(|limit| (left(limit), "the memory limit of its container")));
        }
    }
    rooms.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room_with(limit_mib: Option<u64>, taken: u64, more: &[(&str, &str)]) -> Option<Room> {
        let usual = [("/proc/meminfo", "MemFree: 1 kB\nMemAvailable:   4096 kB")];
        let read = |path: &Path| Some(usual.iter().chain(more).find(|(name, _)| Path::new(name) == path)?.1.to_owned());
        room(limit_mib, taken, read)
    }

    #[test]
    fn the_tightest_limit_counts() {
        assert_eq!(room(None, 0, |_| None), None);
        assert_eq!(room_with(Some(9), 0, &[]), Some((4 << 20, "its machine")));
        assert_eq!(room_with(Some(9), 3 << 19, &[]), Some((3 << 20, "half of its --memory-limit-mib")));
        let second = [
            ("/proc/self/cgroup", "0::/pod/node"),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5000\n"),
            ("/sys/fs/cgroup/pod/memory.stat", "anon_thp 7\nanon 1000\nfile 3900"),
        ];
        assert_eq!(room_with(None, 0, &second), Some((4000, "the memory limit of its container")));
        let first = [
            ("/proc/self/cgroup", "4:memory:/docker/1\n0::/"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "total_rss 200"),
        ];
        assert_eq!(room_with(None, 0, &first).unwrap().0, 700);
    }
}
