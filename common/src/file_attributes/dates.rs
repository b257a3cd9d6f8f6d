//! Which of two times says better when a picture was taken.

use omma_proto::v1::attribute_value::Kind;

use super::{Attributes, TAKEN};

/// Where `taken` is from, if it is not the time of taking on the photographer's clock: one of the three below.
pub const SOURCE: &str = "taken_source";
/// The time of taking, but in UTC, as videos and Google Takeout have it.
pub const UTC: &str = "utc";
/// The time at which the file was created, or the photo was scanned.
pub const CREATED: &str = "created";
/// A date in the file's name.
pub const GUESSED: &str = "guessed";

/// Time zones are whole quarters of an hour, and at most 14 hours, from UTC. In seconds.
const ZONES: (u64, u64) = (15 * 60, 14 * 3600);
/// Seconds by which the times that one device notes for one picture may differ.
const SLACK: u64 = 3;

/// Whether the time that is `sent` replaces the one that is `known`. Of equally good ones it does: sidecars have corrections.
pub(super) fn replaces(sent: &Attributes, known: &Attributes) -> bool {
    let Some((new, new_source)) = time(sent) else {
        return false;
    };
    let Some((old, old_source)) = time(known) else {
        return true;
    };
    let [new_is_utc, old_is_utc] = [new_source, old_source].map(|source| source == UTC);
    // They are the same moment, and the local clock has the photographer's day.
    if new_is_utc != old_is_utc && differ_by_zone(new, old) {
        return old_is_utc;
    }
    let weakness = |source| [CREATED, GUESSED].iter().position(|weak| *weak == source);
    weakness(new_source) <= weakness(old_source)
}

/// Whether two times in seconds may be one moment in two time zones.
pub(crate) fn differ_by_zone(one: i64, other: i64) -> bool {
    let apart = one.abs_diff(other);
    apart <= ZONES.1 + SLACK && (apart + SLACK) % ZONES.0 <= 2 * SLACK
}

/// In seconds, with its source.
fn time(file: &Attributes) -> Option<(i64, &str)> {
    let Some(Kind::TimestampValue(time)) = file.get(TAKEN)?.kind else {
        return None;
    };
    match file.get(SOURCE).and_then(|source| source.kind.as_ref()) {
        Some(Kind::StringValue(source)) => Some((time.seconds, source)),
        _ => Some((time.seconds, "")),
    }
}
