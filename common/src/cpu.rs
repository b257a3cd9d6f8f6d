//! The CPU resources of this process.

use std::sync::LazyLock;

/// Returns the number of cores that this process may use, or 1 if the operating system does not report it. The number
/// is cached, because determining it reads several files.
pub fn core_count() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES
}
