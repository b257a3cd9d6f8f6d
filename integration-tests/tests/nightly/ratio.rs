//! Reports ratios between two timings. A benchmark does not assert them, because they depend on the CPU. Instead,
//! `integration-tests/benchmarks/check-ratios` reads them from the notes, and compares them with the recorded ones.

use omma_integration_tests::note;
use serde_json::json;

/// Reports a ratio that should be low. It may be at most `target` on a class of CPUs that has no record for `name`.
pub(crate) fn report_cost(name: &str, value: f64, target: f64) {
    let ratio = json!({ "name": name, "value": value, "better": "lower", "target": target });
    note!("RATIO {ratio}");
}

/// Reports a ratio that should be high.
pub(crate) fn report_speed(name: &str, value: f64) {
    let ratio = json!({ "name": name, "value": value, "better": "higher" });
    note!("RATIO {ratio}");
}
