//! Merges the groups' events into a page, and moves the cursor. Pure.
//!
//! A cursor has a position in the log of each origin. While one group takes over the events of another, both have some
//! of them.

use std::collections::{BTreeMap, VecDeque};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_common::schema::image::timestamp;
use omma_proto::internal::v1::{EventCursor, ListGroupEventsResponse, StoredEvent};
use omma_proto::v1 as pb;
use prost::Message;

use crate::validate;

/// Longest cursor. It has about 14 bytes for each origin.
const MAX_CURSOR_BYTES: usize = 16 << 10;
/// Most bytes of an event without its attributes and its cursor, and of each origin in that.
const EVENT_BYTES: usize = 512;
const ORIGIN_BYTES: usize = 26;

/// Where a reader begins.
#[derive(Debug)]
pub(super) enum Start {
    Oldest,
    Now,
    After(EventCursor),
}

/// `None` for an empty text.
pub(super) fn read_cursor(text: &str) -> Result<Option<EventCursor>, ApiError> {
    validate::bytes_at_most("cursor", text.len(), "cursor bytes", MAX_CURSOR_BYTES)?;
    let read = || {
        URL_SAFE_NO_PAD
            .decode(text)
            .ok()
            .and_then(|bytes| EventCursor::decode(&bytes[..]).ok())
    };
    let wrong = || ApiError::field("cursor", "is not from an earlier answer or event");
    (!text.is_empty()).then(|| read().ok_or_else(wrong)).transpose()
}

fn write_cursor(cursor: &EventCursor) -> String {
    URL_SAFE_NO_PAD.encode(cursor.encode_to_vec())
}

/// The first `count` of the events that the groups have found after `cursor`, and the cursor after them.
pub(super) fn merge(
    start: &Start,
    mut cursor: EventCursor,
    responses: Vec<(GroupId, ListGroupEventsResponse)>,
    count: usize,
) -> (pb::ListEventsResponse, EventCursor) {
    let mut logs = BTreeMap::<GroupId, BTreeMap<u64, StoredEvent>>::new();
    let mut missed = false;
    let last_keys: BTreeMap<GroupId, u64> = responses
        .iter()
        .map(|(group, response)| (*group, response.last_key))
        .collect();
    for event in responses.into_iter().flat_map(|(_, response)| response.events) {
        let place = event.place.unwrap_or_default();
        let known = cursor.keys.entry(place.origin).or_default();
        if place.key != 0 {
            logs.entry(place.origin).or_default().insert(place.key, event);
        } else if event.forgotten_key > *known {
            (*known, missed) = (event.forgotten_key, matches!(start, Start::After(_)));
        }
    }
    if let Start::Now = start {
        // An origin that has not answered is retired, and gets no more events.
        cursor.keys.values_mut().for_each(|key| *key = u64::MAX);
        cursor.keys.extend(last_keys);
    }
    let unread = |(origin, log): (GroupId, BTreeMap<u64, StoredEvent>)| {
        log.into_iter()
            .filter(|(key, _)| *key > cursor.keys[&origin])
            .map(|(_, event)| event)
            .collect()
    };
    let mut logs: Vec<VecDeque<StoredEvent>> = logs.into_iter().map(unread).collect();
    let mut events = Vec::new();
    let oldest = |logs: &mut Vec<VecDeque<StoredEvent>>| {
        logs.iter_mut()
            .filter(|log| !log.is_empty())
            .min_by_key(|log| log[0].write_micros)?
            .pop_front()
    };
    // Each event has a cursor, which is long in a cluster of hundreds of groups.
    let count = count.min(MAX_PAGE_BYTES / (EVENT_BYTES + ORIGIN_BYTES * cursor.keys.len()));
    for StoredEvent {
        place,
        image_id,
        score,
        r#box,
        write_micros,
        ..
    } in std::iter::from_fn(|| oldest(&mut logs)).take(count)
    {
        cursor.keys.extend(place.map(|place| (place.origin, place.key)));
        let time = Some(timestamp(write_micros));
        events.push(pb::Event {
            image_id,
            score,
            r#box,
            time,
            cursor: write_cursor(&cursor),
            ..Default::default()
        });
    }
    (
        pb::ListEventsResponse {
            events,
            cursor: write_cursor(&cursor),
            missed,
        },
        cursor,
    )
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::EventPlace;

    use super::*;

    /// A group's answer. Each log is an origin, its forgotten key, and the keys of its events, which are their times,
    /// too.
    fn response(group: GroupId, logs: &[(GroupId, u64, &[u64])]) -> (GroupId, ListGroupEventsResponse) {
        let event = |origin, key: u64, forgotten_key| StoredEvent {
            place: Some(EventPlace {
                subscription_id: 1,
                origin,
                key,
            }),
            image_id: format!("{origin}.{key}"),
            write_micros: key as i64,
            forgotten_key,
            ..Default::default()
        };
        let log = |&(origin, forgotten, keys): &(GroupId, u64, &[u64])| {
            [event(origin, 0, forgotten)]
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

    fn read(start: Start, count: usize) -> (String, bool, Start) {
        // Group 2 is taking over from group 3, and has all of the retired group 4.
        let responses = vec![
            response(2, &[(2, 2, &[4, 8]), (3, 0, &[3]), (4, 0, &[7])]),
            response(3, &[(3, 0, &[3, 5])]),
        ];
        let cursor = if let Start::After(cursor) = &start {
            cursor.clone()
        } else {
            EventCursor::default()
        };
        let (page, next) = merge(&start, cursor, responses, count);
        assert_eq!(read_cursor(&page.cursor).unwrap().as_ref(), Some(&next));
        assert!(page.events.last().is_none_or(|last| last.cursor == page.cursor));
        (
            page.events
                .iter()
                .map(|event| event.image_id.as_str())
                .collect::<Vec<_>>()
                .join(" "),
            page.missed,
            Start::After(next),
        )
    }

    #[test]
    fn a_page_of_a_very_large_cluster_fits_into_an_answer() {
        let responses = (1..=400)
            .map(|group| response(group, &[(group, 1 << 60, &[1 << 61, 1 << 62])]))
            .collect();
        let (page, _) = merge(&Start::Oldest, EventCursor::default(), responses, 1000);
        assert!(page.events.len() > 100 && page.encoded_len() < 4 << 20);
        assert_eq!(page.cursor, page.events.last().unwrap().cursor);
    }

    #[test]
    fn each_event_comes_once_and_a_gap_is_told_once() {
        let (first, missed, next) = read(Start::Oldest, 2);
        assert_eq!((first.as_str(), missed), ("3.3 2.4", false));
        assert!(matches!(read(next, 9), (rest, false, _) if rest == "3.5 4.7 2.8"));
        let (_, missed, next) = read(
            Start::After(EventCursor {
                keys: [(2, 1)].into(),
                ..Default::default()
            }),
            1,
        );
        assert!(missed && !read(next, 1).1);
        let (none, missed, next) = read(Start::Now, 9);
        assert!(none.is_empty() && !missed && read(next, 9).0.is_empty());
    }
}
