//! Formats the moments of a search: the parts of videos that match.

use std::collections::HashMap;

use omma_client::proto::{Hit, Moment, Query, SearchResponse};
use omma_common::file_attributes::Attributes;
use omma_common::frames::{SECOND, VIDEO};
use omma_common::ids::parse_frame_id;
use omma_terminal::output::print_note;
use prost_types::Timestamp;

/// Formats a moment as in "cam2.mp4, 1:34–1:58", or for a camera as in "door, 2024-05-01 14:03:10–14:03:25 UTC".
pub(super) fn describe(moment: &Moment) -> String {
    let format_time = if moment.live {
        format_time_of_day
    } else {
        format_position
    };
    let start = format_time(moment.start_second as i64);
    let end = format_time(moment.end_second as i64);
    let span = if start == end {
        start
    } else {
        format!("{start}–{end}")
    };
    if !moment.live {
        return format!("{}, {span}", moment.video);
    }

    let timestamp = Timestamp {
        seconds: moment.start_second as i64,
        nanos: 0,
    };
    let text = timestamp.to_string();
    let date = text.split('T').next().unwrap_or_default();
    format!("{}, {date} {span} UTC", moment.video)
}

fn format_position(seconds: i64) -> String {
    match seconds / 3600 {
        0 => format!("{}:{:02}", seconds / 60, seconds % 60),
        hours => format!("{hours}:{:02}:{:02}", seconds / 60 % 60, seconds % 60),
    }
}

fn format_time_of_day(seconds: i64) -> String {
    format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Returns the ID suffix of the moment's best frame, such as `#t=101.0` for the frame `cam2.mp4#t=101.0`.
pub(super) fn best_frame(moment: &Moment) -> String {
    format!("#t={:.1}", moment.best_second)
}

/// Returns the attributes of a hit, without those that its moment already shows.
pub(super) fn other_attributes(hit: &Hit) -> Attributes {
    let mut attributes = hit.attributes.clone();
    if hit.moment.is_some() {
        attributes.remove(VIDEO);
        attributes.remove(SECOND);
    }
    attributes
}

/// Maps the ID of each hit in a video to its time as a W3C media fragment, such as `#t=94,118.5`.
pub(super) fn media_fragments(hits: &[Hit]) -> HashMap<String, String> {
    let fragment = |hit: &Hit| match &hit.moment {
        Some(moment) if moment.end_second > moment.start_second => {
            Some(format!("#t={},{}", moment.start_second, moment.end_second))
        }
        _ => parse_frame_id(&hit.id).map(|(_, second)| format!("#t={second}")),
    };
    hits.iter()
        .filter_map(|hit| Some((hit.id.clone(), fragment(hit)?)))
        .collect()
}

/// Prints a note if a page has fewer than `k` moments because their frames have reached the `--max-total` limit.
pub(super) fn print_note_if_capped(query: &Query, response: &SearchResponse) {
    let is_short = response.hits.len() < query.k as usize && !response.truncated;
    if query.moments && is_short && !response.next_page_token.is_empty() {
        print_note("omma: there may be more moments: raise --max-total, or narrow the search with --where");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_shown_like_the_times_of_a_player() {
        for (start_second, end_second, live, expected) in [
            (94.0, 118.5, false, "cam2, 1:34–1:58"),
            (5.1, 5.9, false, "cam2, 0:05"),
            (3599.0, 3661.0, false, "cam2, 59:59–1:01:01"),
            (86_410.4, 86_425.0, true, "cam2, 1970-01-02 00:00:10–00:00:25 UTC"),
        ] {
            let moment = Moment {
                video: "cam2".to_owned(),
                start_second,
                end_second,
                live,
                ..Moment::default()
            };
            assert_eq!(describe(&moment), expected);
        }
    }
}
