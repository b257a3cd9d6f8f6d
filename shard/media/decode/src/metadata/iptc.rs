//! Parses the IPTC record that press agencies, archives and Picasa write (IPTC IIM 4.2).

use omma_media::metadata::{FileMetadata, decode_text, description_metadata, parse_time, time_metadata};

/// The byte that starts each data set, which is IPTC's term for one tagged value.
pub(super) const TAG_MARKER: u8 = 0x1C;
const APPLICATION_RECORD: u8 = 2;
const MAX_DATA_SETS: usize = 1024;

// Data set numbers in the application record.
const TITLE: u8 = 5;
const KEYWORD: u8 = 25;
const DATE_CREATED: u8 = 55;
const TIME_CREATED: u8 = 60;
const DATE_DIGITIZED: u8 = 62;
const TIME_DIGITIZED: u8 = 63;
const CAPTION: u8 = 120;

/// Searches `bytes` for the Photoshop image resource that holds the IPTC record, and returns its content.
pub(super) fn find(bytes: &[u8]) -> Option<&[u8]> {
    const RESOURCE_ID: &[u8] = b"8BIM\x04\x04";
    let resource = &bytes[memchr::memmem::find(bytes, RESOURCE_ID)? + RESOURCE_ID.len()..];

    // The resource begins with a length-prefixed name that is padded to an even number of bytes.
    let name_bytes = (1 + usize::from(*resource.first()?)).next_multiple_of(2);
    let (length, content) = resource.get(name_bytes..)?.split_first_chunk()?;
    Some(&content[..content.len().min(u32::from_be_bytes(*length) as usize)])
}

/// Reads the title, caption, keywords and capture time.
pub(super) fn read(mut record: &[u8]) -> FileMetadata {
    let mut data_sets = Vec::new();
    while let Some((&[TAG_MARKER, record_number, tag, high, low], rest)) = record.split_first_chunk()
        && let Some((value, rest)) = rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        && data_sets.len() < MAX_DATA_SETS
    {
        if record_number == APPLICATION_RECORD {
            data_sets.push((tag, decode_text(value)));
        }
        record = rest;
    }

    let values = |requested_tag: u8| {
        data_sets
            .iter()
            .filter(move |(tag, _)| *tag == requested_tag)
            .map(|(_, text)| text.as_str())
    };
    // Dates look like "20240501", and times like "123000+0200".
    let read_time = |date_tag, time_tag| {
        let date = values(date_tag).next()?;
        let year = date.get(..4)?;
        let month = date.get(4..6)?;
        let day = date.get(6..8)?;

        let time = values(time_tag).next().unwrap_or_default();
        let [hour, minute, second] = [0, 2, 4].map(|offset| time.get(offset..offset + 2).unwrap_or("0"));
        parse_time(&format!("{year}:{month}:{day} {hour}:{minute}:{second}"))
    };
    let captured = read_time(DATE_CREATED, TIME_CREATED);
    let digitized = read_time(DATE_DIGITIZED, TIME_DIGITIZED);

    let mut metadata = description_metadata(values(TITLE).next(), values(CAPTION).next(), values(KEYWORD));
    metadata.extend(time_metadata(captured, digitized));
    metadata
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn strings_are_decoded_as_utf_8_or_latin_1() {
        let record = b"\x1C\x02\x19\0\x03K\xF6l\x1C\x02\x19\0\x02\xC3\xA4\x1C\x02\x37\0\x0819780615\x1C\x02\x05\0\x01T";
        let file = [b"junk8BIM\x04\x04\0\0\0\0\0", &[record.len() as u8][..], record].concat();
        let expected = json!({ "keywords": ["Köl", "ä"], "title": "T", "taken": "1978-06-15T00:00:00Z" });
        assert_eq!(json!(read(find(&file).unwrap())), expected);

        // Truncation must not cause a panic.
        for end in 0..file.len() {
            drop(find(&file[..end]).map(read));
        }
    }
}
