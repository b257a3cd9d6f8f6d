//! Decodes a set of hostile files: each must give the right picture or a typed error, in time, and never end the
//! process.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::error::ApiError;
use omma_common::limits::DEFAULT_MAX_IMAGE_PIXELS;
use omma_decode::DecodeRequest;
use omma_test_support::shared_data;
use rustix::time::{ClockId, clock_gettime};

/// Of processor time. It catches bombs, not a slow machine: there the largest animation takes nearly a second.
const LIMIT: Duration = Duration::from_secs(3);

/// One line of a CSV file; quotes may hold commas.
pub(crate) fn fields(line: &str) -> Vec<String> {
    let mut all = vec![String::new()];
    let mut quoted = false;
    for c in line.chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => all.push(String::new()),
            c => all.last_mut().unwrap().push(c),
        }
    }
    all
}

/// With the processor time of this thread, which other tests do not stretch.
fn timed(bytes: &[u8]) -> (Result<image::RgbImage, ApiError>, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let start = now();
    let whole = DecodeRequest {
        max_pixels: DEFAULT_MAX_IMAGE_PIXELS,
        min_short_side: u32::MAX,
        page: 0,
        reserve: &mut |_| Ok(()),
    };
    (
        whole
            .run(bytes)
            .map(|picture| picture.pixels)
            .map_err(crate::error::not_decoded),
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
fn every_file_gets_an_answer() {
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
        let (result, took) = timed(&bytes);
        let verdict = result.as_ref().map_or_else(|error| error.reason.name(), |_| "decoded");
        *counts.entry((format!("Pillow: {pillow}"), verdict)).or_default() += 1;
        if pillow == "decodes" && result.is_err() || pillow != "decodes" && result.is_ok() {
            println!(
                "{path} ({note}): Pillow {pillow}, here {:?}",
                result.as_ref().map(|i| i.dimensions())
            );
        }
        if took > slowest.0 {
            slowest = (took, path.clone());
        }
        let right = match &result {
            Ok(_) => pillow != "bomb",
            Err(error) => !note.starts_with("VALID") || error.message.contains("libheif: install it"),
        };
        if !right || took >= LIMIT {
            failures.push(format!(
                "{path} ({note}): {:?} in {took:?}",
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
    // Memory for one picture, and as much again for the tests that run at the same time.
    assert!(
        peak_mebibytes().is_none_or(|peak| peak < 1024),
        "{:?} MiB",
        peak_mebibytes()
    );
}
