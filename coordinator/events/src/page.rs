//! Merges a subscription's events from all shard groups into one page, and advances the cursor. A subscription is a
//! saved query, and an event records that an upserted image matched it.
//!
//! An event's origin is the shard group that created it. The events of one origin are ordered by a numeric key, and a
//! cursor holds the last key that was read from each origin. During resharding, one group can take over the events of
//! another, and both may then return the same events.
//!
//! Origins are merged by time. In a change feed, times increase within an origin and across each slot move, so the
//! events of one image keep their order.
//!
//! An *appearance* is a run of matching video frames that is reported as one event.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use omma_cluster::schema::image::micros_to_timestamp;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{EventContent, EventCursor, ListGroupEventsResponse, StoredEvent};
use omma_validate as validate;
use prost::Message;

use super::appearances::{self, MAX_APPEARANCES};

/// The maximum length of a cursor, which takes about 14 bytes per origin and 40 per appearance.
const MAX_CURSOR_BYTES: usize = 16 << 10;
/// The maximum size of an event without its attributes and cursor.
const MAX_EVENT_BYTES: usize = 512;
/// The key of the header of an origin's event log. The header is sent like an event, but only reports the key up to
/// which the origin's events have expired, in `last_removed_key`.
const LOG_HEADER_KEY: u64 = 0;

/// Where a reader begins.
#[derive(Debug)]
pub enum StartPosition {
    /// At the oldest retained event.
    Oldest,
    /// After all existing events.
    Now,
    /// After the events that this cursor has passed.
    After(EventCursor),
}

/// Determines which stored events a page contains.
#[derive(Debug, Clone, Copy)]
pub struct PageSettings {
    /// The maximum number of events in the page.
    pub max_events: usize,
    /// The number of events that was requested from each origin. Merging more could take them out of order.
    pub scan_count: usize,
    /// See `Subscription.appearance_gap`.
    pub appearance_gap: Duration,
}

/// One page of events.
#[derive(Debug)]
pub struct Page {
    /// The page as readers receive it.
    pub response: pb::ListEventsResponse,
    /// For each event of the response, the content of its image, if the subscription has `once_per_file`.
    pub contents: Vec<Option<EventContent>>,
}

/// Decodes a cursor. Returns `None` for an empty string.
///
/// # Errors
/// Fails if the text is not a cursor.
pub fn decode_cursor(text: &str) -> Result<Option<EventCursor>, ApiError> {
    validate::bytes_at_most("cursor", text.len(), "cursor bytes", MAX_CURSOR_BYTES)?;
    if text.is_empty() {
        return Ok(None);
    }

    let bytes = URL_SAFE_NO_PAD.decode(text).ok();
    let cursor = bytes.and_then(|bytes| EventCursor::decode(&bytes[..]).ok());
    cursor
        .filter(|cursor| cursor.appearances.len() <= MAX_APPEARANCES)
        .map(Some)
        .ok_or_else(|| ApiError::invalid_field("cursor", "is not from an earlier response or event"))
}

fn encode_cursor(cursor: &EventCursor) -> String {
    URL_SAFE_NO_PAD.encode(cursor.encode_to_vec())
}

/// Returns a page with the oldest events after `cursor`, and the cursor of the next page. Skips the frames that
/// continue an appearance.
pub fn merge(
    start: &StartPosition,
    mut cursor: EventCursor,
    responses: Vec<(GroupId, ListGroupEventsResponse)>,
    settings: PageSettings,
) -> (Page, EventCursor) {
    let mut logs = BTreeMap::<GroupId, BTreeMap<u64, StoredEvent>>::new();
    let mut missed = matches!(start, StartPosition::After(previous) if may_have_changed_silently(previous, &cursor));
    let last_keys: BTreeMap<GroupId, u64> = responses
        .iter()
        .map(|(group, response)| (*group, response.last_key))
        .collect();
    for event in responses.into_iter().flat_map(|(_, response)| response.events) {
        let position = event.position.unwrap_or_default();
        let cursor_key = cursor.keys.entry(position.origin_group_id).or_default();
        if position.key != LOG_HEADER_KEY {
            logs.entry(position.origin_group_id)
                .or_default()
                .insert(position.key, event);
        } else if event.last_removed_key > *cursor_key {
            // Events after the cursor have expired, so skip them. Only a reader that resumes from an earlier position
            // is told that it has missed events.
            *cursor_key = event.last_removed_key;
            missed |= matches!(start, StartPosition::After(_));
        }
    }

    if let StartPosition::Now = start {
        // Skip all existing events. First move every origin to the maximum key, and then reset each group that
        // responded to its latest key. The origins that stay at the maximum are groups that resharding has removed,
        // which will never have new events.
        for key in cursor.keys.values_mut() {
            *key = u64::MAX;
        }
        cursor.keys.extend(last_keys);
    }

    let unread_events = |(origin, log): (GroupId, BTreeMap<u64, StoredEvent>)| {
        log.into_iter()
            .filter(|(key, _)| *key > cursor.keys[&origin])
            .map(|(_, event)| event)
            .collect()
    };
    let logs = logs.into_iter().map(unread_events).collect();
    let mut page = take_oldest(logs, &mut cursor, settings);
    page.response.missed = missed;
    (page, cursor)
}

/// Fills a page from the unread events of each origin, and advances `cursor` past them.
fn take_oldest(mut logs: Vec<VecDeque<StoredEvent>>, cursor: &mut EventCursor, settings: PageSettings) -> Page {
    let mut events = Vec::new();
    let mut contents = Vec::new();
    let pop_oldest = |logs: &mut Vec<VecDeque<StoredEvent>>| {
        logs.iter_mut()
            .filter(|log| !log.is_empty())
            .min_by_key(|log| log[0].write_micros)?
            .pop_front()
    };

    let mut scanned_count = 0;
    // Each event carries a cursor, so a page can get large. Leave room for the last event and the page's own cursor.
    let mut page_bytes = MAX_EVENT_BYTES + 2 * MAX_CURSOR_BYTES;
    while events.len() < settings.max_events
        && scanned_count < settings.scan_count
        && page_bytes <= MAX_PAGE_BYTES
        && let Some(event) = pop_oldest(&mut logs)
    {
        if let Some(position) = event.position {
            cursor.keys.insert(position.origin_group_id, position.key);
        }
        scanned_count += 1;
        if let Some(frame) = event.frame {
            let is_new = appearances::add_frame(&mut cursor.appearances, frame, settings.appearance_gap);
            if !is_new {
                continue;
            }
        }

        let event_cursor = encode_cursor(cursor);
        page_bytes += MAX_EVENT_BYTES + event_cursor.len();
        let kind = match event.kind() {
            pb::EventKind::Unspecified => pb::EventKind::Matched,
            kind => kind,
        };
        contents.push(event.content);
        events.push(pb::Event {
            kind: kind.into(),
            image_id: event.image_id,
            score: event.score,
            r#box: event.r#box,
            time: Some(micros_to_timestamp(event.write_micros)),
            cursor: event_cursor,
            ..Default::default()
        });
    }

    let response = pb::ListEventsResponse {
        has_more: events.is_empty() && scanned_count == settings.scan_count,
        events,
        cursor: encode_cursor(cursor),
        missed: false,
    };
    Page { response, contents }
}

/// Whether images may have changed without an event between two cursors of a change feed.
fn may_have_changed_silently(previous: &EventCursor, current: &EventCursor) -> bool {
    // An image that has expired, but is not yet deleted, returns if its attribute no longer counts.
    let may_unexpire = !previous.expiry_attribute.is_empty() && previous.expiry_attribute != current.expiry_attribute;
    // A recovery from quorum loss starts a new generation, and may undo writes.
    may_unexpire || previous.generation != current.generation
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{EventPosition, FrameRange};

    use super::*;

    fn merge(
        start: &StartPosition,
        cursor: EventCursor,
        responses: Vec<(GroupId, ListGroupEventsResponse)>,
        settings: PageSettings,
    ) -> (pb::ListEventsResponse, EventCursor) {
        let (page, next_cursor) = super::merge(start, cursor, responses, settings);
        assert_eq!(page.contents.len(), page.response.events.len());
        (page.response, next_cursor)
    }

    fn settings(max_events: usize) -> PageSettings {
        PageSettings {
            max_events,
            scan_count: max_events,
            appearance_gap: Duration::ZERO,
        }
    }

    /// Builds a group's response. Each log has an origin, its last expired key, and the keys of its events, which also
    /// serve as their timestamps.
    fn response(group: GroupId, logs: &[(GroupId, u64, &[u64])]) -> (GroupId, ListGroupEventsResponse) {
        let event = |origin, key: u64, last_removed_key| StoredEvent {
            position: Some(EventPosition {
                subscription_id: 1,
                origin_group_id: origin,
                key,
            }),
            image_id: format!("{origin}.{key}"),
            write_micros: key as i64,
            last_removed_key,
            ..Default::default()
        };
        let log = |&(origin, expired_key, keys): &(GroupId, u64, &[u64])| {
            [event(origin, LOG_HEADER_KEY, expired_key)]
                .into_iter()
                .chain(keys.iter().map(|key| event(origin, *key, 0)))
                .collect::<Vec<_>>()
        };
        (
            group,
            ListGroupEventsResponse {
                events: logs.iter().flat_map(log).collect(),
                last_key: 99,
            },
        )
    }

    /// Reads a page from a fixed set of events. Returns the events as `origin.key`, separated by spaces, whether any
    /// events were missed, and the start of the next page.
    fn read(start: StartPosition, max_events: usize) -> (String, bool, StartPosition) {
        // Group 2 is taking over the events of group 3, and has all events of the removed group 4.
        let responses = vec![
            response(2, &[(2, 2, &[4, 8]), (3, 0, &[3]), (4, 0, &[7])]),
            response(3, &[(3, 0, &[3, 5])]),
        ];
        let cursor = if let StartPosition::After(cursor) = &start {
            cursor.clone()
        } else {
            EventCursor::default()
        };
        let (page, next_cursor) = merge(&start, cursor, responses, settings(max_events));
        assert_eq!(decode_cursor(&page.cursor).unwrap().as_ref(), Some(&next_cursor));
        assert!(page.events.last().is_none_or(|last| last.cursor == page.cursor));
        (
            page.events
                .iter()
                .map(|event| event.image_id.as_str())
                .collect::<Vec<_>>()
                .join(" "),
            page.missed,
            StartPosition::After(next_cursor),
        )
    }

    #[test]
    fn an_appearance_spans_groups_and_pages() {
        let mut responses = vec![
            response(1, &[(1, 0, &[1, 3, 4, 9])]),
            response(2, &[(2, 0, &[2, 5, 8])]),
        ];
        for event in responses.iter_mut().flat_map(|(_, response)| &mut response.events) {
            let key = event.position.unwrap().key;
            event.frame = Some(FrameRange {
                video_hash: 1,
                first_number: key,
                last_number: key,
                start_millis: key,
                end_millis: key,
                object_count: 0,
            });
        }

        let mut cursor = EventCursor::default();
        for expected in [("1.1", false), ("", true), ("2.8", false), ("", false)] {
            let (page, _) = merge(&StartPosition::Oldest, cursor, responses.clone(), settings(2));
            let ids: String = page.events.iter().map(|event| event.image_id.as_str()).collect();
            assert_eq!((ids.as_str(), page.has_more), expected);
            cursor = decode_cursor(&page.cursor).unwrap().unwrap();
        }
    }

    #[test]
    fn a_page_of_a_very_large_cluster_fits_into_a_message() {
        let responses = (1..=400)
            .map(|group| response(group, &[(group, 1 << 60, &[1 << 61, 1 << 62])]))
            .collect();
        let (page, _) = merge(
            &StartPosition::Oldest,
            EventCursor::default(),
            responses,
            settings(1000),
        );
        assert!(page.events.len() > 100 && page.encoded_len() < 4 << 20);
        assert_eq!(page.cursor, page.events.last().unwrap().cursor);
    }

    #[test]
    fn a_change_of_the_expiry_attribute_is_missed_if_it_can_bring_images_back() {
        let cursor = |name: &str| EventCursor {
            expiry_attribute: name.to_owned(),
            ..Default::default()
        };
        for (before, after, is_missed) in [("a", "", true), ("a", "b", true), ("a", "a", false), ("", "a", false)] {
            let start = StartPosition::After(cursor(before));
            let (page, _) = merge(&start, cursor(after), Vec::new(), settings(1));
            assert_eq!(page.missed, is_missed, "{before:?} to {after:?}");
        }
    }

    #[test]
    fn a_cursor_from_before_a_recovery_has_missed_changes() {
        let cursor = |generation| EventCursor {
            generation: Some(generation),
            ..Default::default()
        };
        let read_after = |previous| merge(&StartPosition::After(previous), cursor(7), Vec::new(), settings(1));

        let (page, next_cursor) = read_after(cursor(0));
        assert!(page.missed);
        assert!(!read_after(next_cursor).0.missed);
    }

    #[test]
    fn events_and_gaps_are_reported_exactly_once() {
        let (first_ids, missed, next_start) = read(StartPosition::Oldest, 2);
        assert_eq!((first_ids.as_str(), missed), ("3.3 2.4", false));
        assert!(matches!(read(next_start, 9), (rest, false, _) if rest == "3.5 4.7 2.8"));

        // This cursor is at key 1 of origin 2, whose events have expired up to key 2.
        let (_, missed, next_start) = read(
            StartPosition::After(EventCursor {
                keys: [(2, 1)].into(),
                ..Default::default()
            }),
            1,
        );
        let (_, missed_again, _) = read(next_start, 1);
        assert!(missed && !missed_again);

        let (ids, missed, next_start) = read(StartPosition::Now, 9);
        let (next_ids, _, _) = read(next_start, 9);
        assert!(ids.is_empty() && !missed && next_ids.is_empty());
    }
}
