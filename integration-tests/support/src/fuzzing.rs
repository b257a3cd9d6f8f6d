//! Runs the fuzz targets of `integration-tests/fuzz` as ordinary tests.

use std::path::PathBuf;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The CPU time limit for one input. The slowest one takes 1% of it. Slower inputs would allow a denial of service.
const CPU_TIME_LIMIT: Duration = Duration::from_secs(5);

/// The CPU time that this thread has used. Unlike wall-clock time, it does not grow while other processes run.
fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.try_into().unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the folder with the corpus of `target`.
pub fn corpus_folder(target: &str) -> PathBuf {
    crate::repository().join("integration-tests/fuzz/corpus").join(target)
}

/// Calls `run` with every file in the corpus of `target`.
///
/// # Panics
/// Panics if the corpus is empty, or if a file exceeds the time limit.
pub fn replay_corpus(target: &str, run: impl Fn(&[u8])) -> std::io::Result<()> {
    let mut files = 0;
    for entry in std::fs::read_dir(corpus_folder(target))? {
        let path = entry?.path();
        let bytes = std::fs::read(&path)?;

        let cpu_time_before = thread_cpu_time();
        run(&bytes);
        let cpu_time = thread_cpu_time() - cpu_time_before;

        assert!(
            cpu_time < CPU_TIME_LIMIT,
            "{} took {cpu_time:?} of CPU time",
            path.display()
        );
        files += 1;
    }
    assert!(files > 0, "the corpus of {target} is empty");
    Ok(())
}

/// Calls `run` with each of `seeds`. Also writes them to `OMMA_FUZZ_SEEDS/<target>`, if that variable is set.
pub fn run_seeds(target: &str, seeds: impl IntoIterator<Item = Vec<u8>>, run: impl Fn(&[u8])) -> std::io::Result<()> {
    let output_dir = std::env::var_os("OMMA_FUZZ_SEEDS").map(|folder| PathBuf::from(folder).join(target));
    for (n, bytes) in seeds.into_iter().enumerate() {
        run(&bytes);
        if let Some(output_dir) = &output_dir {
            std::fs::create_dir_all(output_dir)?;
            std::fs::write(output_dir.join(format!("seed-{n}")), bytes)?;
        }
    }
    Ok(())
}

/// Prefixes each input with its position, for a target whose first byte selects the type of the input.
pub fn with_type_bytes(inputs: Vec<Vec<u8>>) -> impl Iterator<Item = Vec<u8>> {
    inputs
        .into_iter()
        .zip(0u8..)
        .map(|(bytes, kind)| [vec![kind], bytes].concat())
}
