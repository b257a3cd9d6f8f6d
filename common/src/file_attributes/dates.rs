//! Decides which of two capture times is more reliable.

use omma_proto::v1::attribute_value::Kind;

use super::{Attributes, TAKEN_ATTRIBUTE};

/// The attribute that says where the capture time (the attribute `taken`) comes from: [`SOURCE_UTC`],
/// [`SOURCE_CREATION_TIME`] or [`SOURCE_FILE_NAME`]. It is absent if the time comes from the camera's local clock.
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
    let Some((incoming_seconds, incoming_source)) = capture_time(incoming) else {
        return false;
    };
    let Some((existing_seconds, existing_source)) = capture_time(existing) else {
        return true;
    };

    let incoming_is_utc = incoming_source == SOURCE_UTC;
    let existing_is_utc = existing_source == SOURCE_UTC;
    // If both are the same moment, prefer the local time, because the UTC time may fall on a different calendar day.
    if incoming_is_utc != existing_is_utc && differ_only_by_time_zone(incoming_seconds, existing_seconds) {
        return existing_is_utc;
    }

    // A lower rank is more reliable. A recorded capture time, whether local or in UTC, is the most reliable.
    let rank = |source: &str| match source {
        SOURCE_FILE_NAME => 2,
        SOURCE_CREATION_TIME => 1,
        _ => 0,
    };
    rank(incoming_source) <= rank(existing_source)
}

/// Whether two timestamps, in seconds, could be the same moment in different time zones.
pub fn differ_only_by_time_zone(first: i64, second: i64) -> bool {
    let difference = first.abs_diff(second);
    let remainder = difference % ZONE_STEP_SECONDS;
    let seconds_from_nearest_offset = remainder.min(ZONE_STEP_SECONDS - remainder);
    difference <= MAX_ZONE_OFFSET_SECONDS + TOLERANCE_SECONDS && seconds_from_nearest_offset <= TOLERANCE_SECONDS
}

/// Returns the capture time in Unix seconds, and its source. The source is empty for the camera's local clock.
fn capture_time(file: &Attributes) -> Option<(i64, &str)> {
    let Some(Kind::TimestampValue(time)) = file.get(TAKEN_ATTRIBUTE)?.kind else {
        return None;
    };
    match file.get(TAKEN_SOURCE).and_then(|source| source.kind.as_ref()) {
        Some(Kind::StringValue(source)) => Some((time.seconds, source)),
        _ => Some((time.seconds, "")),
    }
}
