//! Decodes a corpus of malicious files. Each must yield an image or a typed error within the time limit, and must never
//! crash the process.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::error::ApiError;
use omma_common::limits::DEFAULT_MAX_IMAGE_PIXELS;
use omma_decode::DecodeRequest;
use omma_test_support::shared_data;
use rustix::time::{ClockId, clock_gettime};

/// Catches decompression bombs, but allows for slow machines, on which the largest animation takes almost a second.
const CPU_TIME_LIMIT: Duration = Duration::from_secs(3);

/// Splits a CSV line into fields. Quoted fields may contain commas.
pub(crate) fn fields(line: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut quoted = false;
    for c in line.chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => fields.push(String::new()),
            c => fields.last_mut().unwrap().push(c),
        }
    }
    fields
}

/// Decodes a file, and measures the CPU time of this thread, which concurrent tests do not affect.
fn decode_timed(bytes: &[u8]) -> (Result<image::RgbImage, ApiError>, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let start = now();
    let request = DecodeRequest {
        max_pixels: DEFAULT_MAX_IMAGE_PIXELS,
        min_short_side: u32::MAX,
        page: 0,
        reserve_memory: &mut |_| Ok(()),
    };
    (
        request
            .run(bytes)
            .map(|image| image.pixels)
            .map_err(crate::error::from_decode_error),
        now() - start,
    )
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
    let Some(folder) = shared_data("malformed") else { return };
    let manifest = std::fs::read_to_string(folder.join("manifest.csv")).unwrap();
    let mut counts = BTreeMap::<(String, &str), usize>::new();
    let mut failures = Vec::new();
    let mut slowest = (Duration::ZERO, String::new());
    for line in manifest.lines().skip(1) {
        let row = fields(line);
        let path = &row[0];
        let note = &row[4];
        let pillow = &row[5];
        let bytes = std::fs::read(folder.join(path)).unwrap();
        let (result, elapsed) = decode_timed(&bytes);
        let verdict = result.as_ref().map_or_else(|error| error.reason.name(), |_| "decoded");
        *counts.entry((format!("Pillow: {pillow}"), verdict)).or_default() += 1;
        if pillow == "decodes" && result.is_err() || pillow != "decodes" && result.is_ok() {
            println!(
                "{path} ({note}): Pillow {pillow}, here {:?}",
                result.as_ref().map(|i| i.dimensions())
            );
        }
        if elapsed > slowest.0 {
            slowest = (elapsed, path.clone());
        }
        let is_expected = match &result {
            Ok(_) => pillow != "bomb",
            Err(error) => !note.starts_with("VALID") || error.message.contains("libheif: install it"),
        };
        if !is_expected || elapsed >= CPU_TIME_LIMIT {
            failures.push(format!(
                "{path} ({note}): {:?} in {elapsed:?}",
                result.as_ref().map(|i| i.dimensions())
            ));
        }
    }
    println!(
        "{counts:#?}\nslowest: {slowest:?}, peak memory of the process: {:?} MiB",
        peak_mebibytes()
    );
    assert!(counts.values().sum::<usize>() > 400, "{counts:?}");
    assert!(failures.is_empty(), "{failures:#?}");
    // Memory for one image, and as much again for the tests that run at the same time.
    assert!(
        peak_mebibytes().is_none_or(|peak| peak < 1024),
        "{:?} MiB",
        peak_mebibytes()
    );
}
