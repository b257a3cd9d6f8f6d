//! Decides which of two capture times is more reliable.

use omma_proto::v1::attribute_value::Kind;

use super::{Attributes, TAKEN_ATTRIBUTE};

/// The attribute that says where `taken` comes from: [`SOURCE_UTC`], [`SOURCE_CREATION_TIME`] or [`SOURCE_FILE_NAME`]. It is absent if `taken` is
/// the capture time on the camera's local clock.
pub const TAKEN_SOURCE: &str = "taken_source";
/// The capture time in UTC, as recorded in videos and by Google Takeout.
pub const SOURCE_UTC: &str = "utc";
/// The time at which the file was created, or the photo was scanned.
pub const SOURCE_CREATION_TIME: &str = "created";
/// A date in the file's name.
pub const SOURCE_FILE_NAME: &str = "guessed";

/// Time zone offsets are multiples of 15 minutes.
const ZONE_STEP_SECONDS: u64 = 15 * 60;
const MAX_ZONE_OFFSET_SECONDS: u64 = 14 * 3600;
/// How much the timestamps that one device records for the same image may differ.
const TOLERANCE_SECONDS: u64 = 3;

/// Whether the `incoming` capture time should replace the `existing` one. The more reliable time wins. If both are
/// equally reliable, the incoming time wins, because it may be a correction from a sidecar file.
pub(super) fn prefers_incoming_time(incoming: &Attributes, existing: &Attributes) -> bool {
    let Some((new, new_source)) = capture_time(incoming) else {
        return false;
    };
    let Some((old, old_source)) = capture_time(existing) else {
        return true;
    };

    let new_is_utc = new_source == SOURCE_UTC;
    let old_is_utc = old_source == SOURCE_UTC;
    // If both are the same moment, prefer the local time, because the UTC time may fall on a different calendar day.
    if new_is_utc != old_is_utc && differ_only_by_time_zone(new, old) {
        return old_is_utc;
    }

    // A lower rank is more reliable. Real capture times have the lowest rank, `None`.
    let rank = |source| {
        [SOURCE_CREATION_TIME, SOURCE_FILE_NAME]
            .iter()
            .position(|candidate| *candidate == source)
    };
    rank(new_source) <= rank(old_source)
}

/// Whether two timestamps, in seconds, could be the same moment in different time zones.
pub(crate) fn differ_only_by_time_zone(first: i64, second: i64) -> bool {
    let difference = first.abs_diff(second);
    difference <= MAX_ZONE_OFFSET_SECONDS + TOLERANCE_SECONDS
        && (difference + TOLERANCE_SECONDS) % ZONE_STEP_SECONDS <= 2 * TOLERANCE_SECONDS
}

/// Returns the capture time in Unix seconds, and its source.
fn capture_time(file: &Attributes) -> Option<(i64, &str)> {
    let Some(Kind::TimestampValue(time)) = file.get(TAKEN_ATTRIBUTE)?.kind else {
        return None;
    };
    match file.get(TAKEN_SOURCE).and_then(|source| source.kind.as_ref()) {
        Some(Kind::StringValue(source)) => Some((time.seconds, source)),
        _ => Some((time.seconds, "")),
    }
}
