//! ID types, and validation of the IDs and names that users choose.

use crate::limits::{MAX_ATTRIBUTE_NAME_BYTES, MAX_COLLECTION_NAME_BYTES, MAX_ID_BYTES, MAX_REQUEST_ID_BYTES};

/// ID of a shard node. Random, never 0, and never reused; chosen when the data folder is created.
pub type NodeId = u64;

/// ID of a Raft group: [`METADATA_GROUP`] or a shard group.
pub type GroupId = u32;

/// ID of a field within its collection. Never reused.
pub type FieldId = u32;

/// The group that owns collections, nodes and the cluster map. Shard groups have IDs from 1.
pub const METADATA_GROUP: GroupId = 0;

/// Ends the first segment of an image ID, which is the image's namespace: `seller1/shoe.jpg` is in `seller1`.
pub const NAMESPACE_DELIMITER: char = '/';

/// Returns the first segment of an image ID with its delimiter, such as `seller1/`, or `""` if the ID has no delimiter.
pub fn namespace_prefix(id: &str) -> &str {
    id.find(NAMESPACE_DELIMITER).map_or("", |position| &id[..=position])
}

/// Why a name is invalid. The text says what is allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// The name is empty.
    #[error("must not be empty")]
    Empty,
    /// The name is too long.
    #[error("is {actual} bytes long; at most {limit} are allowed")]
    TooLong {
        /// The name's length in bytes.
        actual: usize,
        /// The maximum length in bytes.
        limit: usize,
    },
    /// The name has a character that is not allowed.
    #[error("has the character {character:?} at byte {offset}; allowed are {allowed}")]
    Character {
        /// The first such character.
        character: char,
        /// The character's byte offset.
        offset: usize,
        /// The allowed characters.
        allowed: &'static str,
    },
}

fn check_length(text: &str, limit: usize) -> Result<(), InvalidName> {
    match text.len() {
        0 => Err(InvalidName::Empty),
        n if n > limit => Err(InvalidName::TooLong { actual: n, limit }),
        _ => Ok(()),
    }
}

fn check_characters(
    text: &str,
    allowed: &'static str,
    is_allowed: impl Fn(usize, char) -> bool,
) -> Result<(), InvalidName> {
    match text.char_indices().find(|&(offset, c)| !is_allowed(offset, c)) {
        Some((offset, character)) => Err(InvalidName::Character {
            character,
            offset,
            allowed,
        }),
        None => Ok(()),
    }
}

/// Checks an image ID: 1 to 256 bytes of UTF-8 without control characters. IDs are compared byte by byte, without
/// Unicode normalization.
///
/// # Errors
/// Fails if the ID is empty, is too long or contains a control character.
pub fn check_image_id(id: &str) -> Result<(), InvalidName> {
    check_length(id, MAX_ID_BYTES)?;
    check_characters(id, "all characters but control characters", |_, c| !c.is_control())
}

/// Checks an attribute's name: 1 to 256 bytes of UTF-8 without control characters.
///
/// # Errors
/// Fails if the name is empty, is too long or contains a control character.
pub fn check_attribute_name(name: &str) -> Result<(), InvalidName> {
    check_length(name, MAX_ATTRIBUTE_NAME_BYTES)?;
    check_characters(name, "all characters but control characters", |_, c| !c.is_control())
}

/// Checks a collection name: 1 to 64 of `a-z 0-9 - _`, beginning with a letter or digit.
///
/// # Errors
/// Fails if the name is empty, is too long or contains any other character.
pub fn check_collection_name(name: &str) -> Result<(), InvalidName> {
    check_length(name, MAX_COLLECTION_NAME_BYTES)?;
    check_characters(name, "a-z, 0-9, and after the first also '-' and '_'", |offset, c| {
        c.is_ascii_lowercase() || c.is_ascii_digit() || (offset > 0 && (c == '-' || c == '_'))
    })
}

/// Truncates an unvalidated collection name to the maximum valid length, for use in logs and error messages.
pub fn truncate_collection_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_COLLECTION_NAME_BYTES)]
}

/// Checks a request ID: empty (none), or up to 64 visible ASCII characters, such as a UUID.
///
/// # Errors
/// Fails if the ID is too long or contains any other character.
pub fn check_request_id(id: &str) -> Result<(), InvalidName> {
    if id.is_empty() {
        return Ok(());
    }
    check_length(id, MAX_REQUEST_ID_BYTES)?;
    check_characters(id, "visible ASCII characters", |_, c| c.is_ascii_graphic())
}

/// Splits the ID of a video frame, such as `clip.mp4#t=12.0`, into the video's ID and the time in seconds. The time has
/// exactly one decimal. Returns `None` for other IDs.
pub fn parse_frame_id(id: &str) -> Option<(&str, f64)> {
    let (video, second) = id.rsplit_once("#t=")?;
    let (whole, tenths) = second.split_once('.')?;
    let is_time =
        tenths.len() == 1 && !whole.is_empty() && whole.bytes().chain(tenths.bytes()).all(|b| b.is_ascii_digit());
    if !is_time {
        return None;
    }
    Some((video, second.parse().ok()?))
}

/// Returns the ID of the video that the image `id` is a frame of, or `None` if it is not a frame.
pub fn video_of(id: &str) -> Option<&str> {
    parse_frame_id(id).map(|(video, _)| video)
}

/// Separates a video's ID from the number of a further video track, as in `drive.mp4#track=2`.
pub const TRACK_SEPARATOR: &str = "#track=";
/// Separates a file's ID from a page number, as in PDF URLs. The first page has the ID of the file.
pub const PAGE_SEPARATOR: &str = "#page=";

/// Where a frame or page is in its file. Positions sort in the order of playing or reading.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartPosition {
    /// The video track, counted from 0.
    pub track: u8,
    /// The time of a frame in tenths of a second, or the number of a page counted from 0.
    pub offset: u64,
}

/// Splits the ID of a video into the ID of its file and its track, counted from 0.
pub fn split_video_id(video: &str) -> (&str, u8) {
    match video.rsplit_once(TRACK_SEPARATOR) {
        Some((file, number)) if let [digit @ b'2'..=b'9'] = number.as_bytes() => (file, digit - b'1'),
        _ => (video, 0),
    }
}

/// Splits the ID of a frame or page into the ID of its file and its position. Any other ID is the start of its own file.
pub fn split_part_id(id: &str) -> (&str, PartPosition) {
    if let Some((video, second)) = parse_frame_id(id) {
        let (file, track) = split_video_id(video);
        let offset = (second * 10.0).round() as u64;
        return (file, PartPosition { track, offset });
    }

    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    match id.rsplit_once(PAGE_SEPARATOR) {
        Some((file, page))
            if is_number(page)
                && let Ok(page) = page.parse::<u64>() =>
        {
            let offset = page.saturating_sub(1);
            (file, PartPosition { track: 0, offset })
        }
        _ => (id, PartPosition::default()),
    }
}

/// Returns the ID of the video or document that the image `id` is a frame or page of, or else `id` itself.
pub fn file_of(id: &str) -> &str {
    split_part_id(id).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_ids_are_utf8_without_control_characters() {
        for valid in ["a", "shop/1 2.jpg", "Ωμμα", "e\u{301}", "👁️‍🗨️", &"x".repeat(256)] {
            assert_eq!(check_image_id(valid), Ok(()), "{valid}");
        }
        assert_eq!(check_image_id(""), Err(InvalidName::Empty));
        assert!(matches!(
            check_image_id(&"é".repeat(129)),
            Err(InvalidName::TooLong { actual: 258, .. })
        ));
        for invalid in ["a\0b", "a\nb", "\u{7f}", "\u{85}"] {
            assert!(
                matches!(check_image_id(invalid), Err(InvalidName::Character { .. })),
                "{invalid:?}"
            );
        }
    }

    #[test]
    fn frames_and_pages_name_their_file_and_position() {
        for (id, file, track, offset) in [
            ("a.mp4#t=12.3", "a.mp4", 0, 123),
            ("a.mp4#track=2#t=0.1", "a.mp4", 1, 1),
            ("a.mp4#track=1#t=0.0", "a.mp4#track=1", 0, 0),
            ("a.pdf", "a.pdf", 0, 0),
            ("a.zip#b.pdf#page=10", "a.zip#b.pdf", 0, 9),
        ] {
            assert_eq!(split_part_id(id), (file, PartPosition { track, offset }), "{id}");
        }
        for id in ["a#page=", "a#page=+2", "a#page=2.jpg", "a#t=2", "a#track=2"] {
            assert_eq!(file_of(id), id);
        }
    }

    #[test]
    fn collection_names_allow_only_lowercase_letters_digits_and_separators() {
        for valid in ["photos", "a", "0-shop_x"] {
            assert_eq!(check_collection_name(valid), Ok(()));
        }
        for invalid in ["", "-a", "_a", "Photos", "a b", "ä", &"a".repeat(65)] {
            assert!(check_collection_name(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn long_names_are_shortened_for_messages() {
        assert_eq!(truncate_collection_name("photos"), "photos");
        assert_eq!(truncate_collection_name(&"é".repeat(1000)), "é".repeat(32));
        assert_eq!(truncate_collection_name(&format!("x{}", "é".repeat(1000))).len(), 63);
    }

    #[test]
    fn request_ids_are_optional() {
        assert_eq!(check_request_id(""), Ok(()));
        assert_eq!(check_request_id("0b8f0c5e-7b4f-4c8e-9d53-0e6f6f7a1f10"), Ok(()));
        assert!(check_request_id("a b").is_err());
        assert!(check_request_id(&"a".repeat(65)).is_err());
    }
}
