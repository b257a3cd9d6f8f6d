//! Reads keywords, title, caption and time from the record that press agencies, archives and Picasa write. IPTC IIM 4.2.

use super::{Facts, decoded, taken, time, words};

const TITLE: u8 = 5;
const KEYWORD: u8 = 25;
const CAPTION: u8 = 120;
/// The day and the time of taking, and those of digitising.
const TIMES: [(u8, u8); 2] = [(55, 60), (62, 63)];
const MAX_DATA_SETS: usize = 1024;

/// The record among the resources of Photoshop somewhere in `bytes`.
pub(super) fn find(bytes: &[u8]) -> Option<&[u8]> {
    let named = &bytes[memchr::memmem::find(bytes, b"8BIM\x04\x04")? + 6..];
    // The name has its length before it, and fills an even number of bytes.
    let (length, rest) = named
        .get((usize::from(*named.first()?) + 2) & !1..)?
        .split_first_chunk()?;
    Some(&rest[..rest.len().min(u32::from_be_bytes(*length) as usize)])
}

pub(super) fn read(mut record: &[u8]) -> Facts {
    let mut sets = Vec::new();
    while let Some((&[0x1C, part, tag, high, low], rest)) = record.split_first_chunk()
        && let Some((value, rest)) = rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        && sets.len() < MAX_DATA_SETS
    {
        sets.extend((part == 2).then(|| (tag, decoded(value))));
        record = rest;
    }
    let all = |wanted: u8| {
        sets.iter()
            .filter(move |(tag, _)| *tag == wanted)
            .map(|(_, text)| text.as_str())
    };
    // "20240501" and "123000+0200"
    let [taking, creating] = TIMES.map(|(day, clock)| {
        let (day, clock) = (all(day).next()?, all(clock).next().unwrap_or_default());
        let [hour, minute, second] = [0, 2, 4].map(|at| clock.get(at..at + 2).unwrap_or("0"));
        time(&format!(
            "{}:{}:{} {hour}:{minute}:{second}",
            day.get(..4)?,
            day.get(4..6)?,
            day.get(6..8)?
        ))
    });
    let mut facts = words(all(TITLE).next(), all(CAPTION).next(), all(KEYWORD));
    facts.extend(taken(taking, creating));
    facts
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn texts_are_utf_8_or_latin_1() {
        let record = b"\x1C\x02\x19\0\x03K\xF6l\x1C\x02\x19\0\x02\xC3\xA4\x1C\x02\x37\0\x0819780615\x1C\x02\x05\0\x01T";
        let file = [b"junk8BIM\x04\x04\0\0\0\0\0", &[record.len() as u8][..], record].concat();
        let expected = json!({ "keywords": ["Köl", "ä"], "title": "T", "taken": "1978-06-15T00:00:00Z" });
        assert_eq!(json!(read(find(&file).unwrap())), expected);
        (0..file.len()).for_each(|end| drop(find(&file[..end]).map(read)));
    }
}
