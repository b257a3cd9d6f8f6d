//! Decodes a corpus of malicious files. Each must yield an image or a typed error within the time limit, and must never
//! crash the process.

use std::time::Duration;

use omma_media::error::DecodeError;
use omma_test_support::malformed::{Expected, all_files};
use rustix::time::{ClockId, clock_gettime};

use super::tests::decode;

/// The default of `--max-image-pixels`.
const MAX_PIXELS: u64 = 64_000_000;
/// Catches decompression bombs, but allows for slow machines, on which the largest animation takes almost a second.
const CPU_TIME_LIMIT: Duration = Duration::from_secs(3);

/// Decodes a file, and measures the CPU time of this thread, which concurrent tests do not affect.
fn decode_timed(bytes: &[u8]) -> (Result<image::RgbImage, DecodeError>, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let start = now();
    (decode(bytes, MAX_PIXELS), now() - start)
}

/// Peak memory of this process, if the system reports it.
fn peak_mebibytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim()
        .strip_suffix(" kB")?
        .parse::<u64>()
        .ok()
        .map(|kib| kib / 1024)
}

#[test]
fn every_file_is_decoded_or_rejected_in_time() {
    crate::load_libheif();
    let files = all_files().unwrap();
    let mut failures = Vec::new();
    for file in &files {
        let (result, elapsed) = decode_timed(&file.bytes);
        let is_expected = match &result {
            Ok(_) => file.expected != Expected::Rejected,
            Err(error) => file.expected != Expected::Accepted || error.to_string().contains("libheif: install it"),
        };
        if !is_expected || elapsed >= CPU_TIME_LIMIT {
            let size = result.map(|image| image.dimensions());
            failures.push(format!("{}: {size:?} in {elapsed:?}", file.name));
        }
    }
    assert!(files.len() > 400, "{}", files.len());
    assert!(failures.is_empty(), "{failures:#?}");
    // Memory for one image, and as much again for the tests that run at the same time.
    assert!(
        peak_mebibytes().is_none_or(|peak| peak < 1024),
        "{:?} MiB",
        peak_mebibytes()
    );
}
